// What flush, drain and close do beyond the client suite: signals, loops, pages and the end of the process.
import assert from "node:assert/strict";
import {spawn} from "node:child_process";
import {once} from "node:events";
import {test} from "node:test";
import {open, Proxy, uniqueUri, until} from "./helpers.mjs";

const noWait = {acknowledge: false};

/** Runs a program that has a `session`. @param {string} url @param {string} code */
function run(url, code) {
  const module = JSON.stringify(new URL("../kleeblatt.js", import.meta.url));
  const program = `import {connect} from ${module}; const session = await connect("${url}"); ${code}`;
  return spawn(process.execPath, ["--input-type=module", "--eval", program], {stdio: ["pipe", "pipe", "ignore"]});
}

/** @type {[string, string, number][]} */
const endings = [
  ["an awaited close fails its script", "await session.close()", 1],
  ["an ignored close is no unhandled rejection", "session.close()", 0],
];
for (const [name, ending, status] of endings) {
  test(`after a refusal, ${name}`, async (t) => {
    const {url} = await Proxy.start(t);
    const script = run(url, `await session.publish("not a topic", [], {acknowledge: false}); ${ending}`);

    assert.deepEqual(await once(script, "exit"), [status, null]);
  });
}

test("the process ends after close although its node is frozen", {timeout: 30_000}, async (t) => {
  const proxy = await Proxy.start(t);
  const script = run(proxy.url, "console.log(); for await (const _ of process.stdin) break; await session.close()");
  t.after(() => script.kill());
  await once(script.stdout, "data");

  proxy.freeze();
  script.stdin.end();

  assert.deepEqual(await once(script, "exit"), [0, null]);
});

test("a signal ends the wait of a publication, which is still sent", async (t) => {
  const [proxy, reader, topic] = [await Proxy.start(t), await open(t), uniqueUri()];
  const session = await open(t, {url: proxy.url});
  const events = reader.subscribe(topic);
  await events.ready;
  proxy.down();
  await until(() => session.losses());

  const controller = new AbortController();
  await assert.rejects(session.publish(topic, ["never"], {signal: AbortSignal.abort()}), {name: "AbortError"});
  const published = session.publish(topic, ["later"], {signal: controller.signal});
  controller.abort();
  await assert.rejects(published, {name: "AbortError"});
  proxy.up = true;

  assert.deepEqual((await events[Symbol.asyncIterator]().next()).value.args, ["later"]);
});

/** Returns a subscription that has three events queued. @param {import("../kleeblatt.js").Session} session */
async function queueEvents(session) {
  const events = session.subscribe(uniqueUri());
  await events.ready;
  for (const i of [1, 2, 3]) await session.publish(events.topic, [i], {excludeMe: false});
  await session.call("kleeblatt.session.flush", [], {kwargs: {incoming: true}});
  return events;
}

test("close discards the events that a loop has not taken", async (t) => {
  const session = await open(t);
  const handled = [];

  for await (const {args} of await queueEvents(session)) {
    handled.push(args[0]);
    await session.close();
  }

  assert.deepEqual(handled, [1]);
});

test("drain waits for a loop", async (t) => {
  const session = await open(t);
  const events = await queueEvents(session);
  /** @type {number[]} */
  const handled = [];
  const handle = async () => {
    for await (const {args} of events) {
      await session.call("wamp.session.count");
      handled.push(args[0]);
    }
  };

  handle();
  await session.drain();

  assert.deepEqual(handled, [1, 2, 3]);
});

test("close neither waits nor fails in a page that unloads", async (t) => {
  t.mock.method(console, "error", () => {});
  const page = new EventTarget();
  const globals = {
    document: {},
    addEventListener: page.addEventListener.bind(page),
    removeEventListener: page.removeEventListener.bind(page),
  };
  const proxy = await Proxy.start(t);
  Object.assign(globalThis, globals);
  t.after(() => Object.keys(globals).forEach((name) => Reflect.deleteProperty(globalThis, name)));
  const session = await open(t, {url: proxy.url, timing: {closePatience: 1e9}});
  proxy.freeze();
  await session.publish(uniqueUri(), [], noWait);

  page.dispatchEvent(new Event("pagehide"));
  await session.close();

  assert.equal(session.status.state, "closed");
});
