// Tests kleeblatt.js against real nodes.
import assert from "node:assert/strict";
import {test} from "node:test";
import {connect, Result, WampError} from "../../kleeblatt.js";
import {startCluster} from "../../kleeblatt-testing.js";
import {binary} from "../environment.mjs";
import {until} from "../wait.mjs";

const {urls} = await startCluster({binary, nodes: 2});
const pause = (ms) => new Promise((done) => setTimeout(done, ms));

// settled calls until the other nodes know the procedure.
const settled = async (session, ...call) => {
  for (const end = Date.now() + 10_000; ; await pause(10)) {
    try {
      return await session.call(...call);
    } catch (e) {
      if (e.uri !== "wamp.error.no_such_procedure" || Date.now() > end) throw e;
    }
  }
};

const values = {
  bytes: new Uint8Array([0, 1, 2, 254, 255]),
  none: new Uint8Array(),
  integers: [0, 127, 128, 255, 256, 65535, 65536, 2 ** 32, 2 ** 53, -1, -32, -33, -129, -32769, -(2 ** 31) - 1],
  large: [2n ** 53n + 1n, 2n ** 64n - 1n, -(2n ** 63n)],
  floats: [0.5, -1.25e-7, 1e300],
  texts: ["", "grüße 🍀", "x".repeat(40), "y".repeat(300), "z".repeat(70_000)],
  others: [null, true, false, [], {}, [[{deep: [1]}]]],
  many: Array.from({length: 3000}, (_, i) => [i / 7, i * 2 ** 33, -i, 2n ** 60n + BigInt(i)][i % 4]),
  names: Object.fromEntries(Array.from({length: 20}, (_, i) => ["ü".repeat(i), i])),
  lengths: Array.from({length: 70}, (_, i) => ["a".repeat(i), "b".repeat(i) + "é", {["k".repeat(i)]: i}]),
  similarKeys: [{a1bcd: 1, a2bcd: 2}, {a2bcd: 3, a1bcd: 4}, {"é": 5, "Ã©": 6}],
  // More texts than the decoder's cache has slots. They differ in one byte, or only in their length.
  similarTexts: Array.from({length: 32 * 32 * 3}, (_, i) => {
    const text = "x" + "\0".repeat(i % 32) + "\0ab"[i >> 10] + "\0".repeat((i >> 5) % 32); // a leading NUL would mean bytes in JSON
    return {[text]: text};
  }),
};

const tests = {
  async "values arrive as they were sent"(a, b) {
    await b.register("js.echo", ({args, kwargs}) => new Result(args, kwargs));

    const got = await settled(a, "js.echo", [values, 1], {kwargs: values});
    assert.deepEqual(got.args, [values, 1]);
    assert.deepEqual(got.kwargs, values);

    assert.equal(await a.call("js.echo", ["one"]), "one");
    assert.equal(await a.call("js.echo"), undefined);
    assert.deepEqual(await a.call("js.echo", [{at: new Date(0), nothing: undefined}]), {at: "1970-01-01T00:00:00.000Z"});
  },

  async "a call is cancelled, and the callee is told"(a, b) {
    const reasons = [];
    await b.register("js.hang", ({signal, progress}) => {
      progress("begun");
      return new Promise(() => signal.addEventListener("abort", () => reasons.push(signal.reason.uri)));
    });

    const stop = new AbortController();
    const onprogress = () => stop.abort(new Error("enough"));
    await assert.rejects(settled(a, "js.hang", [], {signal: stop.signal, onprogress}), /enough/);
    await assert.rejects(a.call("js.hang", [], {timeout: 50}), {uri: "wamp.error.timeout"});
    await assert.rejects(a.call("js.hang", [], {signal: AbortSignal.abort()}), {name: "AbortError"});

    await until(() => reasons.length === 2, "the callee hears of it");
    assert.deepEqual(reasons, ["wamp.error.canceled", "wamp.error.canceled"]);
  },

  async "errors say what is wrong"(a, b) {
    await assert.rejects(a.call("js.typo"), {name: "WampError", uri: "wamp.error.no_such_procedure", message: /js\.typo.*the procedure is not registered/});
    await assert.rejects(a.call("js.echo", "one"), {uri: "wamp.error.invalid_argument", message: /\[value\]/});

    await b.register("js.bad", ({args: [own]}) => {
      throw own ? new WampError("com.example.oops", [5], {why: "so"}) : new TypeError("a mistake");
    });
    await assert.rejects(settled(a, "js.bad", [true]), {uri: "com.example.oops", args: [5], kwargs: {why: "so"}});
    await assert.rejects(a.call("js.bad"), {uri: "wamp.error.runtime_error", message: /the callee's log has the cause/});

    await assert.rejects(a.subscribe("js..bad", () => {}), {uri: "wamp.error.invalid_uri"});
    await assert.rejects(async () => {
      for await (const _ of a.subscribe("js..bad"));
    }, {uri: "wamp.error.invalid_uri"});

    await assert.rejects(connect("ws://127.0.0.1:2/ws"), {uri: "wamp.error.network_failure", message: /127\.0\.0\.1:2.*check that the node is running/});
    await assert.rejects(connect(urls[0], {realm: "nowhere"}), {uri: "wamp.error.no_such_realm"});
    await assert.rejects(connect(), /connect\("ws:/);
  },

  async "a procedure that another client has taken is over"(a, b) {
    // b is on another node, which has to know the registration to replace it.
    const mine = await a.register("js.taken", () => "a", {forceReregister: true, x_barrier: 10000});

    await b.register("js.taken", () => "b", {forceReregister: true});
    assert.equal((await mine.ended).uri, "wamp.error.unregistered");
    assert.equal(await settled(a, "js.taken"), "b");
  },

  async "an option of the wrong type fails only its own request"(a, b) {
    await a.register("js.typed", () => 1, {x_barrier: 10000});
    const mistakes = {
      shard: () => a.register("js.mistyped", () => 1, {invoke: "roundrobin", shard: 1}),
      x_shard: () => a.register("js.mistyped", () => 1, {invoke: "roundrobin", x_shard: 1}),
      rkey: () => a.call("js.typed", [], {rkey: {}}),
      last: () => a.subscribe("js.mistyped", () => {}, {last: "5"}),
      retainFor: () => a.publish("js.mistyped", [], {retainFor: "5"}),
      x_retain_for: () => a.publish("js.mistyped", [], {x_retain_for: -1}),
      state: () => a.presence("js.mistyped", () => {}, {state: ["away"]}),
    };

    for (const [option, mistake] of Object.entries(mistakes)) {
      await assert.rejects(async () => mistake(), {name: "TypeError", message: new RegExp(`^${option} must be`)});
    }
    assert.equal(await b.call("js.typed"), 1);
  },

  async "calls with one key reach one shard"(a, b) {
    await a.register("js.keyed", () => "b", {invoke: "roundrobin", shard: "b", x_barrier: 10000});
    await b.register("js.keyed", () => "c", {invoke: "roundrobin", shard: "c", x_barrier: 10000});

    for (const caller of [a, b]) {
      const owners = await Promise.all([0, 1, "1", 4, 5, "5"].map((rkey) => caller.call("js.keyed", [], {rkey})));
      assert.equal(owners.join(""), "bbbccc");
    }
  },

  async "a loop takes events, and its end unsubscribes"(a) {
    const events = a.subscribe("js.loop", {match: "prefix"});
    await events.ready;

    const got = [];
    for (let i = 0; i < 3; i++) await a.publish("js.loop.x", [i], {excludeMe: false, acknowledge: true});
    for await (const {args, topic} of events) if (got.push([topic, args[0]]) === 3) break;

    assert.deepEqual(got, [0, 1, 2].map((i) => ["js.loop.x", i]));
    assert.equal(await events.ended, undefined);
    await until(async () => (await a.call("wamp.subscription.lookup", ["js.loop", {match: "prefix"}])) === null, "no subscription is left");
  },

  async "who wants the newest gets the first event and the last one"(a, b) {
    const got = [];
    const topic = `js.value.${Date.now()}`; // a new one, so that the other node knows of it when it finds somebody
    const s = await a.subscribe(topic, ({args}) => got.push(args[0]), {newest: 300});
    await until(() => b.call("wamp.subscription.lookup", [topic]), "the other node knows of the subscriber");

    for (let i = 0; i < 20; i++) await b.publish(topic, [i], {acknowledge: true});
    await until(() => got.at(-1) === 19, "the last event");
    assert(got.length < 20, `received ${got} with newest, want fewer than all 20 events`);
    assert(got[0] === 0, `received ${got} with newest, want event 0 first`);

    await a.subscribe(topic, () => {}); // who wants all gets them
    for (let i = 20; i < 40; i++) await b.publish(topic, [i], {acknowledge: true});
    await until(() => got.at(-1) === 39, "the last event");
    assert.deepEqual(got.slice(-20), Array.from({length: 20}, (_, i) => i + 20));

    s.unsubscribe();
  },

  async "retainFor sets the expiry, and a retained event can be cleared"(a) {
    const topic = `js.expiring.${a.id}`;
    const list = async () => (await a.call("kleeblatt.retained.list", [topic])).events;
    await assert.rejects(a.publish(topic, [], {retainFor: 0.5}), TypeError);

    await a.publish(topic, [], {retainFor: 3600000, acknowledge: true});
    assert.deepEqual((await list()).map((e) => Date.parse(e.expires) - Date.parse(e.timestamp)), [3600000]);

    await a.call("kleeblatt.retained.clear", [topic]);
    assert.deepEqual(await list(), []);
  },

  async "each listener gets the retained event once"(a) {
    for (const keep of [false, true]) {
      const topic = `js.retained.${a.id}.${keep}`;
      await a.publish(topic, ["old"], {retain: true, acknowledge: true, excludeMe: false});
      const got = [[], [], [], []];
      const listen = (i, getRetained) => a.subscribe(topic, ({args}) => got[i].push(args[0]), {keep, getRetained});

      await Promise.all([listen(0, true), listen(1, true)]);
      await listen(2, false);
      await listen(3, true);

      await a.publish(topic, ["new"], {excludeMe: false});
      await until(() => got.every((events) => events.includes("new")), "the live event");
      assert.deepEqual(got, [["old", "new"], ["old", "new"], ["new"], ["old", "new"]]);
    }
  },
};

for (const [x, y] of /** @type {const} */ ([["json", "msgpack"], ["msgpack", "json"]])) {
  test(`${x} with ${y}`, async (t) => {
    const [a, b] = [await connect(urls[0], {serializer: x}), await connect(urls[1], {serializer: y})];
    t.after(() => Promise.all([a.close(), b.close()]));

    for (const [title, body] of Object.entries(tests)) await t.test(title, () => body(a, b));
  });
}
