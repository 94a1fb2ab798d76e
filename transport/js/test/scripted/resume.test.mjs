// How kleeblatt.js resumes subscriptions, reports gaps and retries publications, against the scripted cluster.
import assert from "node:assert/strict";
import {idOf, positionTopic, resumeProcedure} from "./cluster.mjs";
import {globals, heard, open, test, until, upTo, warnings} from "./harness.mjs";

/** Subscribes with keep, and collects the events and gaps in their order. */
async function keep(session, topic) {
  const got = [];
  const subscription = await session.subscribe(topic, ({args}) => got.push(args[0]), {keep: true, ongap: (gap) => got.push(gap.reason)});
  return Object.assign(got, {unsubscribe: subscription.unsubscribe});
}

const gap = (reason, ...topics) => ({reason, subscriptions: topics.map(idOf), node: "n9", complete: reason === "crashed"});
const arrives = (session, url) => until(() => session.url === url, url);
const published = (node) => heard(node, 16).map(([, , options, , [value]]) => [value, options.x_once?.[1], options.x_after]);

await test("a client without kept subscriptions does not resume; the first kept one is pipelined", async (c) => {
  const {session} = await open(c);
  await session.subscribe("com.plain", () => {}, {keep: false});

  c.cut(c.nodes[0]);
  await arrives(session, c.urls[1]);
  assert.equal(session.status.complete, undefined);

  c.nodes[1].heard.length = 0;
  c.nodes[1].intercept = () => true;
  session.subscribe("com.kept", {keep: true});
  await until(() => c.nodes[1].heard.length === 3, "three requests");

  assert.deepEqual(c.nodes[1].heard.map((m) => m.slice(2, 5)), [
    [{x_keep: true}, positionTopic],
    [{}, resumeProcedure, [null, [], []]],
    [{match: "exact", x_keep: true, x_early: true}, "com.kept"],
  ]);
  c.nodes[1].intercept = undefined;
});

await test("a gap without a reconnect reaches onstatus and the affected subscriptions", async (c) => {
  const {session, statuses} = await open(c);
  const [a, b, ended] = [await keep(session, "com.a"), await keep(session, "com.b"), await keep(session, "com.ended")];
  await ended.unsubscribe();

  const [s] = c.nodes[0].sessions;
  s.position(gap("evicted", "com.ended"), gap("from_the_future", "com.a", "com.ended"), gap("crashed", "com.a", "com.b"));
  c.publish("com.a", [1]);
  await until(() => a.length === 3, "the event");

  assert.deepEqual([[...a], [...b], [...ended]], [["from_the_future", "crashed", 1], ["crashed"], []]);
  assert.deepEqual(statuses.slice(1).map(({state, complete, reason, from}) => [state, complete, reason, from]), [
    ["connected", false, "from_the_future", undefined],
    ["connected", true, "crashed", undefined],
  ]);
  assert.deepEqual(statuses[1].gaps, [{reason: "from_the_future", node: "n9", complete: false, topics: ["com.a"]}]);
  assert.match(statuses[1].text, /com\.a may be missing/);
});

await test("the gaps of a resume are in its status, even if the connection breaks before the result", async (c) => {
  const {session, statuses} = await open(c);
  await keep(session, "com.a");
  c.nodes[1].intercept = (s, m) => {
    if (m[3] !== resumeProcedure) return;
    s.notice(positionTopic, "0", [gap("evicted", "com.a")]);
    s.ws.close();
    return true;
  };

  c.cut(c.nodes[0]);
  await arrives(session, c.urls[2]);

  assert.deepEqual(statuses.filter((s) => s.from).map((s) => [s.complete, s.reason]), [[false, "evicted"]]);
});

await test("a pending resume is no gap, but does not claim that nothing is missing", async (c) => {
  const {session} = await open(c);
  await keep(session, "com.a");
  c.nodes[1].intercept = (s, m) => m[3] === resumeProcedure && (s.send(50, m[1], {}, [{replayed: 3, complete: true, pending: true}]), true);

  c.cut(c.nodes[0]);
  await arrives(session, c.urls[1]);

  const {complete, pending, events, text} = session.status;
  assert.deepEqual([complete, pending, events], [true, true, 3]);
  assert.doesNotMatch(text, /missing/);
});

for (const [title, gaps, behavior] of /** @type {const} */ ([
  ["the position is refused", 1, {intercept: (s, m) => m[3] === resumeProcedure && m[4][0] && s.refuse(m, "wamp.error.invalid_argument")}],
  ["the router has no x_resume", 2, {resumable: false}],
  ["positions are denied", 2, {intercept: (s, m) => (m[3] === positionTopic ? s.refuse(m, "wamp.error.not_authorized") : plain(m))}],
  ["resume is denied", 2, {intercept: (s, m) => (m[3] === resumeProcedure ? s.refuse(m, "wamp.error.not_authorized") : plain(m))}],
])) {
  for (const fault of ["cut", "drain"]) {
    await test(`the client reports a gap itself and continues if ${title}, after a ${fault}`, async (c) => {
      const {session} = await open(c);
      const got = await keep(session, "com.a");
      Object.assign(c.nodes[1], behavior);

      for (const i of [0, 1]) {
        c.nodes[i].up = false;
        c[fault](c.nodes[i]);
        await arrives(session, c.urls[i + 1]);
        assert.equal(session.status.complete, i >= gaps);
        c.publish("com.a", [i]);
        await until(() => got.includes(i), "an event");
      }

      assert.deepEqual([...got], ["not_resumed", 0, ...(gaps > 1 ? ["not_resumed"] : []), 1]);
      if (title === "resume is denied") assert(heard(c.nodes[1], 34).some((m) => m[2] === idOf(positionTopic)));
    });
  }
}

await test("a gap without ongap is logged", async (c) => {
  const {session} = await open(c);
  await session.subscribe("wamp.session.on_join", () => {}, {keep: true});
  await session.subscribe("wamp.session.on_leave", () => {}, {keep: true, ongap() {}});
  await session.subscribe("com.plain", () => {});

  c.cut(c.nodes[0]);
  await arrives(session, c.urls[1]);

  assert.equal(session.status.complete, false);
  assert.deepEqual(warnings, ["events of wamp.session.on_join may be missing (not_resumed): pass ongap to subscribe"]);
});

/** Makes the scripted node treat a subscription as an ordinary one. */
function plain([type, , options]) {
  if (type === 32) delete options.x_keep;
}

await test("in a planned move without a position, the old node delivers until the new one has resumed", async (c) => {
  c.nodes[0].resumable = false;
  const {session} = await open(c);
  const got = await keep(session, "com.a");
  c.nodes[1].intercept = (s, m) => {
    if (m[3] !== resumeProcedure) return;
    c.publish("com.a", [1]);
    until(() => c.nodes.every((n) => n.received), "the event").then(() => c.handle(c.nodes[1], s, m));
    return true;
  };

  c.drain(c.nodes[0]);
  await arrives(session, c.urls[1]);
  c.publish("com.a", [2]);
  await until(() => got.includes(2), "the next event");

  assert.deepEqual([...got], [1, "not_resumed", 2]);
});

await test("a subscription that keeps failing delays the others only for a while, and gets a gap when it is back", async (c) => {
  const realTimeout = setTimeout;
  globals.setTimeout = (f, ms, ...rest) => realTimeout(f, ms > 1000 ? ms / 20 : ms, ...rest);
  try {
    const {session, statuses} = await open(c);
    const [a, b] = [await keep(session, "com.a"), await keep(session, "com.b")];

    c.nodes[1].intercept = (s, m) => m[3] === "com.b" && s.refuse(m, "wamp.error.authorization_failed");
    c.cut(c.nodes[0]);
    c.publish("com.a", [1]);
    await until(() => a.length, "the replay");

    assert.deepEqual(heard(c.nodes[1], 48)[0][4][2], [idOf("com.a")]);
    const {complete, pending} = statuses.find((s) => s.from);
    assert.deepEqual([complete, pending], [undefined, true]);

    c.nodes[1].intercept = undefined;
    await until(() => b.length, "the gap");
    assert.deepEqual([session.status.complete, ...a, ...b], [false, 1, "not_resumed"]);
  } finally {
    globalThis.setTimeout = realTimeout;
  }
});

await test("once publications are repeated in order, behind the receipt and ahead of new ones", async (c) => {
  const {session} = await open(c);
  const args = [0];
  const publish = (i, once = true) => {
    args[0] = i;
    return session.publish(`com.${i % 2}`, args, {once});
  };

  await publish(1);
  c.nodes[0].mute = true;
  const ids = [publish(2), publish(3)];
  await until(() => c.log.length === 3, "publications without a response");

  c.cut(c.nodes[0]);
  await until(() => session.status.state === "lost", "the loss");
  ids.push(publish(4));
  session.publish("com.plain", [5], {once: false, acknowledge: false});

  assert.deepEqual(await Promise.all(ids), c.log.slice(1, 4).map((e) => e.id));
  await until(() => c.log.length === 5, "the last publication");
  assert.deepEqual(published(c.nodes[1]), [[2, 2, "r1"], [3, 3, undefined], [4, 4, undefined], [5, undefined, undefined]]);
  assert.deepEqual(c.log.map((e) => e.args[0]), [1, 2, 3, 4, 5]);
});

await test("a refused receipt is dropped, and any other error is final for its publication", async (c) => {
  const {session} = await open(c);
  await session.publish("com.a", [1], {once: true});

  c.nodes[1].intercept = (s, m) => (m[2]?.x_after ? s.refuse(m, "wamp.error.invalid_argument") : m[3] === "com.no" && s.refuse(m, "wamp.error.not_authorized"));
  c.cut(c.nodes[0]);
  await arrives(session, c.urls[1]);

  const outcomes = await Promise.allSettled(["com.a", "com.no", "com.a"].map((topic, i) => session.publish(topic, [i + 2], {once: true})));
  assert.deepEqual(outcomes.map((o) => (o.status === "rejected" ? o.reason.uri : undefined)), [undefined, "wamp.error.not_authorized", undefined]);

  c.cut(c.nodes[1]);
  await arrives(session, c.urls[2]);
  await session.publish("com.a", [5], {once: true});
  assert.deepEqual(c.log.map((e) => e.args[0]), [1, 2, 4, 5]);
  assert.deepEqual(published(c.nodes[2]), [[5, 5, "r4"]]);
});

await test("a router without x_resume never sees x_once, and a publication in doubt fails there", async (c) => {
  Object.assign(c.nodes[0], {mute: true});
  Object.assign(c.nodes[1], {mute: true, resumable: false});
  const {session} = await open(c);

  for (const i of [0, 1]) {
    const outcome = session.publish("com.a", [i], {once: true}).catch((e) => e.uri);
    await until(() => c.log.length > i, "the publication");
    c.cut(c.nodes[i]);
    assert.equal(await outcome, "kleeblatt.error.may_have_run");
  }

  await session.publish("com.a", [2], {once: true});
  assert.deepEqual(c.nodes.map(published), [[[0, 1, undefined]], [[1, undefined, undefined]], [[2, 2, undefined]]]);
});

await test("unacknowledged publications are bounded, and fail when the session is closed", async (c) => {
  c.nodes[0].mute = true;
  const {session} = await open(c);

  const publish = () => session.publish("com.a", ["x".repeat(1_000_000)], {once: true});
  const outcomes = upTo(16).map(() => publish().catch((e) => e.uri));
  await assert.rejects(publish(), {uri: "wamp.error.unavailable", message: /16 publications.*await/});

  await session.close();
  assert.deepEqual([...new Set(await Promise.all(outcomes))], ["kleeblatt.error.may_have_run"]);
});

await test("in a drain nothing is published at the new node until the old one has flushed", async (c) => {
  const {session} = await open(c);
  await session.publish("com.a", [1], {once: true});
  const flushes = [];
  c.nodes[0].intercept = (s, m) => m[3] === "kleeblatt.session.flush" && flushes.push(() => s.send(50, m[1], {}));

  c.drain(c.nodes[0]);
  await until(() => flushes.length, "the flush");

  await arrives(session, c.urls[1]);
  const earlierCall = session.call("com.any");
  const publications = [session.publish("com.a", [2], {once: false}), session.publish("com.a", [3])];
  const laterCall = session.call("com.any").then(() => c.log.length);
  await earlierCall;
  assert.equal(c.log.length, 1);

  flushes.pop()();
  await Promise.all(publications);
  assert.equal(await laterCall, 3);
  assert.deepEqual(published(c.nodes[1]), [[2, undefined, undefined], [3, 2, "r1"]]);
});

await test("last is fetched again after a drain and a refusal, and not once it has succeeded", async (c) => {
  const {session} = await open(c);

  const procedure = "kleeblatt.session.last";
  const past = [1, 2].map((n) => ({publication: n, details: {}, args: [n]}));
  const lateResponses = [];
  c.nodes[0].intercept = (s, m) => m[3] === procedure && lateResponses.push(() => s.send(50, m[1], {}, past.slice(0, 1)));
  c.nodes[1].intercept = (s, m) => {
    if (m[3] !== procedure) return false;
    if (heard(c.nodes[1], 48, procedure).length === 1) return s.refuse(m, "wamp.error.unavailable");
    s.send(36, idOf("com.a"), 2, {}, [2]);
    s.send(50, m[1], {complete: false}, past);
    s.send(36, idOf("com.a"), 3, {}, [3]);
    return true;
  };

  const got = [];
  const subscribed = session.subscribe("com.a", ({args}) => got.push(args[0]), {last: 5, ongap: ({reason}) => got.push(reason)});
  await until(() => lateResponses.length, "the first call");

  c.drain(c.nodes[0]);
  await until(() => heard(c.nodes[0], 34).length, "the move to the second node");
  lateResponses.pop()();
  await subscribed;
  await until(() => got.includes(3), "the live event");

  c.cut(c.nodes[1], true);
  await until(() => [...c.nodes[2].sessions].some((s) => s.topics.has("com.a")), "the subscription on the third node");
  c.publish("com.a", [4]);
  await until(() => got.includes(4), "the event on the third node");

  assert.deepEqual(got, ["unreachable", 1, 2, 3, 4]);
  assert.deepEqual(heard(c.nodes[2], 48, procedure), []);
});

await test("last reports evicted and older events", async (c) => {
  const {session} = await open(c);
  c.nodes[0].intercept = (s, m) => {
    if (m[3] !== "kleeblatt.session.last") return false;
    s.send(50, m[1], {complete: false, reason: "evicted", more: true}, [{publication: 1, details: {}, args: [1]}]);
    return true;
  };

  const got = [];
  const subscription = await session.subscribe("com.a", ({args}) => got.push(args[0]), {last: 5, ongap: ({reason}) => got.push(reason)});

  assert.deepEqual(got, ["evicted", 1]);
  assert.equal(subscription.more, true);
});

