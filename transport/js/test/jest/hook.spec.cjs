// Tests the CommonJS build of kleeblatt/react. The tests of its behavior are in test/react.
const {connect} = require("kleeblatt");
const {KleeblattProvider, useLatest} = require("kleeblatt/react");
const {act, createElement} = require("react");

globalThis.IS_REACT_ACT_ENVIRONMENT = true;

(typeof document === "undefined" ? test.skip : test)("a hook shows the retained value", async () => {
  const session = await connect(process.env.KLEEBLATT_URL);
  const topic = `jest.temperature.${session.id}`;
  await session.publish(topic, [21], {retain: true, acknowledge: true});

  const Temperature = () => useLatest(topic).value;
  const container = document.createElement("div");
  const root = require("react-dom/client").createRoot(container);

  await act(async () => root.render(createElement(KleeblattProvider, {urls: process.env.KLEEBLATT_URL}, createElement(Temperature))));
  while (!container.textContent) await act(() => session.call("wamp.session.count"));
  expect(container.textContent).toBe("21");

  await act(async () => root.unmount());
  await session.close();
});
