// The parts of resumable calls that the client suite cannot observe: the JavaScript API and memory limits.
import assert from "node:assert/strict";
import {setMaxListeners} from "node:events";
import {test} from "node:test";
import {manualExample, open, Proxy, tokenFor, uniqueUri, until} from "./helpers.mjs";

const resumable = /** @type {const} */ ({resumable: true});
const runLost = {uri: "kleeblatt.error.run_lost"};
const mebibyte = new Uint8Array(1 << 20);

/** @param {AsyncIterable<unknown>} run */
async function collect(run) {
  const items = [];
  for await (const item of run) items.push(item);
  return items;
}

/** @param {import("../kleeblatt.js").Invocation} call */
function* countTo({args: [count]}) {
  for (let i = 0; i < count; i++) yield i;
  return "done";
}

/** Opens a run without reading it, and returns its handle. @param {any} session @param {string} uri @param {unknown[]} args */
async function openOnly(session, uri, args) {
  const reading = new AbortController();
  const {send} = WebSocket.prototype;

  // The first read follows the response at once, so it is turned into a read of another run.
  WebSocket.prototype.send = function (/** @type {any} */ data) {
    send.call(this, typeof data === "string" ? data.replace(/\["read","\w+"/, '["read","other"') : data);
  };

  try {
    return await session.stream(uri, args, {signal: reading.signal}).handle;
  } finally {
    reading.abort();
    WebSocket.prototype.send = send;
  }
}

test("the manual's example streams, and a reloaded page reads the run again", async (t) => {
  const [service, session] = [await open(t), await open(t)];
  const sessionStorage = {run: ""};
  /** @type {string[]} */
  const shown = [];
  const model = (/** @type {string} */ prompt) => prompt.split(" ");

  await manualExample("streams.md", 0, {service, session, sessionStorage, model, prompt: "a b c", show: shown.push.bind(shown)});

  assert.deepEqual(shown, ["a", "b", "c"]);
  assert.deepEqual(await collect((await open(t)).attach(sessionStorage.run, {from: 1})), ["b", "c"]);
});

test("a later loop continues where the previous one ended", async (t) => {
  const session = await open(t);
  const uri = uniqueUri();
  await session.register(uri, countTo, resumable);

  const run = session.stream(uri, [20_000]);
  for await (const item of run) if (item === 2) break;
  assert.equal(run.position, 3);

  const result = run.result;
  assert.deepEqual(await collect(run), Array.from({length: 19_997}, (_, i) => i + 3));
  assert.equal(await result, "done");
});

test("awaiting the result without a loop discards the items, and a later loop says so", async (t) => {
  const session = await open(t);
  const uri = uniqueUri();
  await session.register(uri, countTo, {...resumable, buffer: 10_000});

  const run = session.stream(uri, [20_000]);
  assert.equal(await run.result, "done");
  await assert.rejects(collect(run), /discarded/);
});

test("a signal stops the reader and not the run, which expires when no reader is left", async (t) => {
  const session = await open(t, {timing: {minKeepFor: 0, readDuration: 20}});
  const uri = uniqueUri();
  /** @type {string[]} */
  const ends = [];
  /** @param {import("../kleeblatt.js").Invocation} call */
  async function* endless({signal}) {
    try {
      for (;;) yield "x".repeat(1000);
    } finally {
      ends.push(signal.reason.uri);
    }
  }
  await session.register(uri, endless, {...resumable, keepFor: 2000});

  const controller = new AbortController();
  const run = session.stream(uri, [], {signal: controller.signal});
  const loop = async () => {
    for await (const _ of run) controller.abort(new Error("unmounted"));
  };
  await assert.rejects(loop, /unmounted/);
  assert.equal(run.position, 1);

  for await (const _ of session.attach(await run.handle)) break;
  await until(() => ends.length);
  assert.deepEqual(ends, [runLost.uri]);
});

test("progress throws in a run, and works in an ordinary call", async (t) => {
  const session = await open(t, {hideErrors: false});
  const uri = uniqueUri();
  await session.register(uri, ({progress}) => progress(1), resumable);

  await assert.rejects(session.stream(uri).result, /yield the value/);
  await session.call(uri);
});

test("an ordinary call can cancel a generator that never waits", async (t) => {
  const session = await open(t);
  const uri = uniqueUri();
  await session.register(uri, countTo, {...resumable, concurrency: 1});

  await assert.rejects(session.call(uri, [Infinity], {timeout: 50}), {uri: "wamp.error.timeout"});
  await until(() => session.call(uri, [1]).catch(() => false));
});

test("mistaken options are a TypeError", async (t) => {
  /** @type {any} */
  const session = await open(t);
  for (const options of [{...resumable, keepFor: 1000}, {...resumable, match: "prefix"}, {...resumable, buffer: 0}, {buffer: 100}]) {
    await assert.rejects(session.register(uniqueUri(), countTo, options), TypeError);
  }

  assert.throws(() => session.attach("[object Promise]"), /invalid handle/);
  assert.throws(() => session.stream("a.b", [], {timeout: 1}), /no option timeout/);
});

test("a realm that never discloses callers has streams", async (t) => {
  const session = await open(t, {realm: "undisclosed", auth: {ticket: tokenFor("ann")}});
  const uri = uniqueUri();
  await session.register(uri, countTo, resumable);
  assert.deepEqual(await collect(session.stream(uri, [2])), [0, 1]);
});

test("an item or result above the limit of the node fails its run, and keeps the connection", async (t) => {
  const [callee, caller] = [await open(t), await open(t)];
  const uri = uniqueUri();
  const tooLarge = new Uint8Array(3 << 20);
  /** @param {import("../kleeblatt.js").Invocation} call */
  function* produce({args: [kind]}) {
    yield "small";
    if (kind === "item") yield tooLarge;
    return kind === "huge" ? new Uint8Array(17 << 20) : tooLarge;
  }
  await callee.register(uri, produce, {...resumable, buffer: 4 << 20});

  for (const kind of ["huge", "item", "result"]) {
    const run = caller.stream(uri, [kind]);
    await assert.rejects(collect(run), {uri: "wamp.error.payload_size_exceeded"}, kind);
    assert.equal(run.position, 1);
  }
  assert.equal(callee.losses(), 0);
});

test("beyond 64 MiB of ended runs, the caller that holds the most loses its oldest", async (t) => {
  const callee = await open(t);
  const [ann, bob] = [await open(t, {auth: {ticket: tokenFor("ann")}}), await open(t, {auth: {ticket: tokenFor("bob")}})];
  const uri = uniqueUri();
  await callee.register(uri, () => mebibyte, resumable);

  const handles = [];
  for (const session of [ann, ...Array(66).fill(bob)]) {
    const run = session.stream(uri);
    await run.result;
    handles.push(await run.handle);
  }

  await assert.rejects(bob.attach(handles[1]).result, runLost);
  await bob.attach(handles[10]).result;
  await ann.attach(handles[0]).result;
});

test("beyond 64 MiB of unstarted runs, the oldest is forgotten", async (t) => {
  const [callee, caller] = [await open(t), await open(t, {serializer: "json"})];
  const uri = uniqueUri();
  let starts = 0;
  await callee.register(uri, () => ++starts, {...resumable, perCaller: 100});

  const handles = [];
  for (let i = 0; i < 66; i++) handles.push(await openOnly(caller, uri, ["x".repeat(1 << 20)]));

  await assert.rejects(caller.attach(handles[0]).result, runLost);
  assert.equal(await caller.attach(handles[10]).result, 1);
});

test("results that are not sent yet are never forgotten, and their caller's opens are refused instead", async (t) => {
  const [callee, caller] = [await open(t), await open(t, {timing: {giveUpAfter: 1}})];
  const uri = uniqueUri();
  const finish = Promise.withResolvers();
  let starts = 0;
  const handler = () => {
    starts++;
    return finish.promise;
  };
  await callee.register(uri, handler, {...resumable, perCaller: 100});

  const reading = new AbortController();
  setMaxListeners(0, reading.signal);
  const handles = await Promise.all(Array.from({length: 66}, () => caller.stream(uri, [], {signal: reading.signal}).handle));
  await until(() => starts === 66);

  reading.abort();
  // This call follows the cancellations of the reads through the node to the callee.
  await callee.register(`${uri}.sync`, () => {});
  await caller.call(`${uri}.sync`);
  finish.resolve(mebibyte);

  await assert.rejects(caller.stream(uri).handle, {uri: "wamp.error.unavailable"});
  await callee.stream(uri).result;
  for (const handle of handles.slice(0, 3)) await caller.attach(handle).result;
  await caller.stream(uri).result;
});

test("runs finish when another client takes the procedure over, and fail when it is unregistered", async (t) => {
  const auth = {ticket: tokenFor("service")};
  const [old, next, caller] = [await open(t, {auth}), await open(t, {auth}), await open(t, {timing: {giveUpAfter: 100}})];
  const uri = uniqueUri();
  const options = {...resumable, forceReregister: true};
  const finish = Promise.withResolvers();

  const first = await old.register(uri, () => finish.promise, options);
  const run = caller.stream(uri);
  await run.handle;

  /** @type {AbortSignal[]} */
  const signals = [];
  const second = await next.register(uri, ({signal}) => new Promise(() => signals.push(signal)), options);
  assert.equal((await first.ended)?.uri, "wamp.error.unregistered");

  finish.resolve("old");
  assert.equal(await run.result, "old");

  const aborted = caller.stream(uri).result;
  await until(() => signals.length);
  await Promise.all([second.unregister(), assert.rejects(aborted, runLost)]);
  assert(signals[0].aborted);
});

test("a resumable registration ends after a reconnect to a router without streams", async (t) => {
  const proxy = await Proxy.start(t);
  const session = await open(t, {url: proxy.url, serializer: "json"});
  const registration = await session.register(uniqueUri(), countTo, resumable);

  const {parse} = JSON;
  t.mock.method(JSON, "parse", (/** @type {string} */ text, /** @type {any} */ reviver) => {
    return parse(text.startsWith("[2,") ? text.replace("x_run", "other") : text, reviver);
  });

  proxy.cut();
  assert.equal((await registration.ended)?.uri, "wamp.error.feature_not_supported");
  await session.call("wamp.session.count");
});

test("a drain with a timeout aborts the runs that remain", async (t) => {
  const session = await open(t);
  const uri = uniqueUri();
  /** @type {AbortSignal[]} */
  const signals = [];
  const registration = await session.register(uri, ({signal}) => new Promise(() => signals.push(signal)), resumable);
  const run = session.stream(uri);
  await until(() => signals.length);

  await registration.drain({timeout: 1});
  assert(signals[0].aborted);
  await assert.rejects(run.result, runLost);
});
