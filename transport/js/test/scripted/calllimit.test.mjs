// How kleeblatt.js queues the calls that exceed the node's limit, against the scripted cluster.
import assert from "node:assert/strict";
import {heard, open, test, until, upTo} from "./harness.mjs";

const limit = 3;

/** Makes the nodes announce the limit and hold all calls of com.held. Returns functions that respond to those. */
function holdCalls(c) {
  const held = [];
  for (const n of c.nodes) {
    n.intercept = (s, m) => {
      if (m[0] === 1) {
        n.sessions.add(s);
        s.send(2, s.id, {roles: {broker: {features: {x_resume: true}}}, x_limits: {calls: limit}});
      } else if (m[0] === 48 && m[3] === "com.held") held.push(() => s.send(50, m[1], {}, m[4]));
      else return false;
      return true;
    };
  }
  return held;
}

/** Resolves when the node has received everything that the session has sent. */
const roundTrip = (session) => session.publish("com.any", [], {acknowledge: true});
const sentArguments = (node) => heard(node, 48, "com.held").map((m) => m[4][0]);

await test("calls above the limit wait, and are sent in order", async (c) => {
  const held = holdCalls(c);
  const {session} = await open(c);

  const results = Promise.all(upTo(20).map((i) => session.call("com.held", [i])));
  for (const i of upTo(20)) {
    await roundTrip(session);
    assert.deepEqual(sentArguments(c.nodes[0]), upTo(Math.min(i + limit, 20)));
    held[i]();
  }

  assert.deepEqual(await results, upTo(20));
});

await test("a canceled call frees its place, and a waiting one is never sent", async (c) => {
  holdCalls(c);
  const {session} = await open(c);
  const controller = new AbortController();
  const canceled = upTo(6).map((i) => session.call("com.held", [i], {signal: controller.signal}));
  session.call("com.held", ["last"]).catch(() => {});

  controller.abort();
  await Promise.allSettled(canceled);
  await roundTrip(session);

  const types = c.nodes[0].heard.map((m) => m[0]).filter((type) => type === 48 || type === 49);
  assert.deepEqual(sentArguments(c.nodes[0]), [0, 1, 2, "last"]);
  assert.deepEqual(types, [48, 48, 48, 49, 48, 49, 49]);
});

await test("the timeout of a waiting call reports that it was not sent", async (c) => {
  holdCalls(c);
  const {session} = await open(c);
  for (const i of upTo(limit)) session.call("com.held", [i]).catch(() => {});

  await assert.rejects(session.call("com.held", ["late"], {timeout: 1}), /was not sent/);
});

await test("waiting calls continue on the next connection", async (c) => {
  const held = holdCalls(c);
  const {session} = await open(c);
  const outcomes = Promise.allSettled(upTo(5).map((i) => session.call("com.held", [i])));
  await roundTrip(session);

  c.cut(c.nodes[0], true);
  await until(() => held.length === 5);
  for (const respond of held.slice(limit)) respond();

  const states = (await outcomes).map(({status}) => status);
  assert.deepEqual(states, ["rejected", "rejected", "rejected", "fulfilled", "fulfilled"]);
});

await test("the client's own calls get the first free place", async (c) => {
  const held = holdCalls(c);
  const {session} = await open(c);
  for (const i of upTo(5)) session.call("com.held", [i]).catch(() => {});
  await roundTrip(session);

  const [node] = c.nodes;
  const subscribed = session.subscribe("com.kept", () => {}, {keep: true});
  await until(() => [...node.sessions][0].kept.has("com.kept"));
  await roundTrip(session);
  assert.equal(heard(node, 48).length, limit);

  held[0]();
  await until(() => heard(node, 48).length > limit);

  assert.equal(heard(node, 48)[limit][3], "kleeblatt.session.resume");
  await subscribed;
});
