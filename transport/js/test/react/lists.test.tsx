import {render} from "@testing-library/react";
import {KleeblattProvider, useEvents, useHistory, useLatest, usePresence, useStatus, useSync} from "kleeblatt/react";
import {Profiler, useEffect, useLayoutEffect, useReducer, useRef} from "react";
import {describe, expect, onTestFinished, test, vi} from "vitest";
import {createApp, h} from "vue";
import {backend, cluster, eventually, mount, publish, tokenFor, uniqueUri, useNode} from "./helpers";
import {syncedStore} from "./manual/svelte";
import {useSync as useVueSync} from "./manual/vue";

useNode();

const nextTask = () => new Promise((resolve) => setImmediate(resolve));
const topicsOf = (count: number, prefix = uniqueUri()) => Array.from({length: count}, (_, i) => `${prefix}.${i}`);

/** Makes the client get each message in a task of its own, as in a browser without batches. Returns its sockets. */
function deliverInSeparateTasks() {
  const sockets: WebSocket[] = [];
  class BrowserSocket extends WebSocket {
    constructor(url: string) {
      super(url, "wamp.2.msgpack");
      sockets.push(this);
    }

    override set onmessage(handler: ((event: MessageEvent) => void) | null) {
      super.onmessage = handler && ((event) => setImmediate(handler, event));
    }
  }

  vi.stubGlobal("WebSocket", BrowserSocket);
  onTestFinished(() => void vi.unstubAllGlobals());
  return sockets;
}

/** Renders a row for each topic, which shows a "+" while its hook returns true. */
function renderList(topics: string[], useRow: (topic: string) => boolean) {
  const Row = ({topic}: {topic: string}) => <li>{useRow(topic) ? "+" : ""}</li>;
  const onRender = vi.fn();
  const {container} = render(
    <KleeblattProvider urls={[cluster.url]} auth={{ticket: () => tokenFor("ann")}}>
      <Profiler id="list" onRender={onRender}>
        {topics.map((topic) => (
          <Row key={topic} topic={topic} />
        ))}
      </Profiler>
    </KleeblattProvider>,
    {reactStrictMode: false},
  );
  return {renders: () => onRender.mock.calls.length, shown: () => container.textContent.length};
}

describe("a long list", {timeout: 120_000}, () => {
  const load = () => nextTask().then(() => ({state: 7}));
  const lists: [string, number, (topic: string) => boolean][] = [
    ["useLatest", 3000, (topic) => useLatest(topic).value === 7],
    ["useSync", 3000, (topic) => useSync(topic, {load}).state === 7],
    ["useEvents", 500, (topic) => useEvents(topic, () => {}).status === "live"],
    ["useHistory", 500, (topic) => useHistory(topic).events[0]?.args[0] === 7],
    ["usePresence", 500, (topic) => usePresence(topic).members.length === 1],
  ];

  test.each(lists)("of %s with %i rows renders at most 100 times", async (_, count, useRow) => {
    const topics = topicsOf(count);
    await Promise.all(topics.map((topic) => backend.publish(topic, [7], {retain: true, acknowledge: true})));
    deliverInSeparateTasks();

    const list = renderList(topics, useRow);

    await expect.poll(list.shown, {timeout: 100_000, interval: 200}).toBe(count);
    expect(list.renders()).toBeLessThanOrEqual(100);
  });

  const refusedLists: [string, (topic: string) => {status: string}][] = [
    ["useLatest", (topic) => useLatest(topic)],
    ["useSync", (topic) => useSync(topic, {load})],
    ["useEvents", (topic) => useEvents(topic, () => {})],
    ["useHistory", (topic) => useHistory(topic)],
    ["usePresence", (topic) => usePresence(topic)],
  ];

  test.each(refusedLists)("of %s that is refused renders at most 100 times", async (_, useRow) => {
    const topics = topicsOf(500, "private");
    deliverInSeparateTasks();

    const list = renderList(topics, (topic) => useRow(topic).status === "ended");

    await expect.poll(list.shown, {timeout: 100_000, interval: 200}).toBe(topics.length);
    expect(list.renders()).toBeLessThanOrEqual(100);
  });

  test("below a component that shows the status renders at most 100 times if it loses its access", async () => {
    let rooms = Array.from({length: 300}, (_, i) => `${i}`);
    const topics = topicsOf(rooms.length, "private");
    const Row = ({topic}: {topic: string}) => <li>{useSync(topic, {load}).status}</li>;
    const List = vi.fn(() => (
      <ul title={useStatus().text}>
        {topics.map((topic) => (
          <Row key={topic} topic={topic} />
        ))}
      </ul>
    ));
    const sockets = deliverInSeparateTasks();
    const {container} = render(
      <KleeblattProvider urls={[cluster.url]} auth={{ticket: () => tokenFor("eve", rooms)}}>
        <List />
      </KleeblattProvider>,
      {reactStrictMode: false},
    );
    await eventually(() => container.textContent).toBe("live".repeat(topics.length));

    rooms = [];
    sockets.at(-1)!.close();

    await eventually(() => container.textContent).toBe("ended".repeat(topics.length));
    expect(List.mock.calls.length).toBeLessThanOrEqual(100);
  });

  test.each([
    ["value", () => uniqueUri(), "live 7"],
    ["refusal", () => "private", "ended undefined"],
  ])("shows a topic's %s in all its components at once", async (_, prefix, expected) => {
    const topics = topicsOf(150, prefix());
    const useText = (topic: string) => {
      const {status, value} = useLatest(topic);
      return `${status} ${value}`;
    };
    const Row = ({topic}: {topic: string}) => <li>{useText(topic)}</li>;
    const differences: string[] = [];
    function Header() {
      const header = useRef<HTMLElement>(null);
      const [, tick] = useReducer((n: number) => n + 1, 0);
      useEffect(() => {
        const timer = setInterval(tick, 1);
        return () => clearInterval(timer);
      }, []);
      useLayoutEffect(() => {
        const {textContent, nextSibling} = header.current!;
        if (textContent !== nextSibling!.textContent) differences.push(`${textContent}, ${nextSibling!.textContent}`);
      });
      return <b ref={header}>{useText(topics[0]!)}</b>;
    }
    await backend.publish(topics[0]!, [7], {retain: true, acknowledge: true});

    const {container} = render(
      <KleeblattProvider urls={[cluster.url]} auth={{ticket: () => tokenFor("ann")}}>
        <Header />
        {topics.map((topic) => (
          <Row key={topic} topic={topic} />
        ))}
      </KleeblattProvider>,
    );

    await eventually(() => container.querySelector("li")!.textContent).toBe(expected);
    expect(differences).toEqual([]);
  });

  test("in Vue renders only the rows that change", async () => {
    const topics = topicsOf(300);
    const container = document.createElement("ul");
    const renderRow = vi.fn((state?: number) => h("li", state));
    const Row = {
      props: ["topic"],
      setup({topic}: any) {
        const view = useVueSync(backend, topic, {load});
        return () => renderRow(view.value.state);
      },
    };
    const renderRows = vi.fn(() => topics.map((topic) => h(Row, {topic})));
    const app = createApp({render: renderRows});
    onTestFinished(app.unmount);

    app.mount(container);

    await eventually(() => container.textContent).toBe("7".repeat(topics.length));
    expect(renderRows).toHaveBeenCalledOnce();
    expect(renderRow.mock.calls.length).toBeLessThanOrEqual(3 * topics.length);
  });

  test("in Svelte notifies only the rows that change", async () => {
    const topics = topicsOf(300);
    const states: unknown[] = [];

    for (const topic of topics) {
      onTestFinished(syncedStore(backend, topic, {load}).subscribe(({state}) => states.push(state)));
    }

    await eventually(() => states.filter(Boolean).length).toBeGreaterThanOrEqual(topics.length);
    expect(states.length).toBeLessThanOrEqual(3 * topics.length);
  });
});

test("a small page shows each event while the timers are frozen", async () => {
  const topic = uniqueUri();
  const page = mount(() => useLatest(topic));
  await eventually(() => page.value().status).toBe("live");
  vi.useFakeTimers({toFake: ["setTimeout", "clearTimeout"]});
  onTestFinished(() => void vi.useRealTimers());

  for (const value of [1, 2, 3]) {
    await publish(topic, value);
    while (page.value().value !== value) await nextTask();
  }
});
