// Runs in Jest's node and jsdom environments, without any configuration for the package.
const {connect, Result, WampError} = require("kleeblatt");

test.each(["msgpack", "json"])("calls, errors and binary data work in %s", async (serializer) => {
  const session = await connect(process.env.KLEEBLATT_URL, {serializer});
  try {
    const uri = `jest.${session.id}`;
    await session.register(uri, ({args}) => new Result(args, {text: "grüße"}));

    const {args, kwargs} = await session.call(uri, [new Uint8Array([1, 2]), new ArrayBuffer(1), 2n ** 60n]);
    expect([[...args[0]], [...args[1]], `${args[2]}`, kwargs.text]).toEqual([[1, 2], [0], `${2n ** 60n}`, "grüße"]);

    await expect(session.call(`${uri}.missing`)).rejects.toBeInstanceOf(WampError);
    expect((await session.presence(uri, undefined, {state: {n: 1}})).members).toHaveLength(1);
  } finally {
    await session.close();
  }
});

test("streams and the outbox work", async () => {
  const session = await connect(process.env.KLEEBLATT_URL);
  const uri = `jest.${session.id}`;
  const received = [];
  async function* echo({args}) {
    received.push(args[0]);
    yield args[0];
  }
  await session.register(uri, echo, {resumable: true});

  for await (const item of session.stream(uri, ["streamed"])) expect(item).toBe("streamed");

  const box = await require("kleeblatt/outbox").openOutbox(session, uri, {anonymous: true, file: `${uri}.db`});
  await box.send("stored");
  await box.flush();
  await Promise.all([box.close(), session.close()]);

  expect(received).toEqual(["streamed", "stored"]);
});

test("connect needs a URL", async () => {
  await expect(connect({realm: "realm1"})).rejects.toThrow("a URL is required");
});
