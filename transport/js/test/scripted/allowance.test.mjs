// How kleeblatt.js holds back the subscriptions that would exceed the node's rate, against the scripted cluster.
import assert from "node:assert/strict";
import {mock} from "node:test";
import {heard, open, test, until, upTo} from "./harness.mjs";

const burst = 100;
const never = 3_600_000;
const ignore = () => {};

/** Makes the nodes announce an allowance. */
function announce(c, interval) {
  for (const n of c.nodes) {
    n.intercept = (s, m) => {
      if (m[0] !== 1) return false;
      n.sessions.add(s);
      s.send(2, s.id, {roles: {broker: {features: {x_resume: true, x_presence: true}}}, x_limits: {change_burst: burst, change_interval: interval}});
      return true;
    };
  }
}

/** Resolves when the node has received everything that the session has sent. */
const roundTrip = (session) => session.call("com.echo");
const rowsOf = (node) => heard(node, 32).flatMap((m) => (m[3].startsWith("row.") ? [Number(m[3].slice(4))] : []));
const unsubscribes = (node) => heard(node, 34).filter((m) => m[2] > 2);
const subscribeRows = (session, rows, options = {}) => rows.map((i) => session.subscribe(`row.${i}`, ignore, options));

await test("subscriptions above the allowance wait, and calls pass them", async (c) => {
  announce(c, never);
  const {session} = await open(c);

  Promise.allSettled(subscribeRows(session, upTo(500)));
  await roundTrip(session);

  const sent = rowsOf(c.nodes[0]);
  assert.ok(sent.length > 0.8 * burst && heard(c.nodes[0], 32).length <= 0.9 * burst + 1, `${sent.length} were sent`);
  assert.deepEqual(sent, upTo(sent.length));
});

await test("a call follows an unawaited subscription within the allowance", async (c) => {
  announce(c, never);
  const {session} = await open(c);

  const subscribed = session.subscribe("row.0", ignore);
  await roundTrip(session);
  await subscribed;

  const uris = c.nodes[0].heard.map((m) => m[3]).filter((uri) => uri === "row.0" || uri === "com.echo");
  assert.deepEqual(uris, ["row.0", "com.echo"]);
});

await test("waiting subscriptions are sent in order, except for canceled ones", async (c) => {
  announce(c, 2);
  const {session} = await open(c);
  const controller = new AbortController();

  // The clock stands still, so that the allowance is used up however slow the machine is.
  const now = performance.now();
  const clock = mock.method(performance, "now", () => now);
  const first = subscribeRows(session, upTo(150));
  const canceled = Promise.allSettled(subscribeRows(session, [1000, 1001], {signal: controller.signal}));
  controller.abort();
  clock.mock.restore();

  // Each further subscription arrives while earlier ones wait.
  const later = [];
  for (const i of upTo(30)) {
    await roundTrip(session);
    later.push(...subscribeRows(session, [150 + i]));
  }
  await Promise.all([...first, ...later, canceled]);

  assert.deepEqual(rowsOf(c.nodes[0]), upTo(180));
  assert.deepEqual(unsubscribes(c.nodes[0]), []);
});

await test("closing a long list ends its handlers at once, and stays within the allowance", async (c) => {
  announce(c, never);
  const {session} = await open(c);
  const [node] = c.nodes;
  const received = [];
  const rows = await Promise.all(upTo(70).map((i) => session.subscribe(`row.${i}`, () => received.push(i))));
  await session.subscribe("com.marker", () => received.push("marker"));

  const ended = Promise.all(rows.map((row) => row.unsubscribe()));
  c.publish("row.69", []);
  c.publish("com.marker", []);
  await until(() => received.length);
  await roundTrip(session);

  assert.deepEqual(received, ["marker"]);
  assert.ok(unsubscribes(node).length && heard(node, 32).length + unsubscribes(node).length < burst);

  c.cut(node, true);
  await ended;
  await until(() => heard(c.nodes[1], 32, "com.marker").length + heard(c.nodes[2], 32, "com.marker").length);
  assert.deepEqual([...rowsOf(c.nodes[1]), ...rowsOf(c.nodes[2])], []);
});

await test("the next view does not wait for the UNSUBSCRIBEs of a closed list", async (c) => {
  announce(c, never);
  const {session} = await open(c);
  const rows = await Promise.all(subscribeRows(session, upTo(70)));

  for (const row of rows) row.unsubscribe();
  Promise.allSettled(subscribeRows(session, [1000, 1001]));
  await roundTrip(session);

  assert.deepEqual(rowsOf(c.nodes[0]).slice(70), [1000, 1001]);
});

await test("a page that keeps scrolling does not pile up subscriptions", async (c) => {
  announce(c, 2);
  const {session} = await open(c);
  const [node] = c.nodes;

  let most = 0;
  let rows = await Promise.all(subscribeRows(session, upTo(20)));
  for (const page of upTo(12)) {
    for (const row of rows) row.unsubscribe();
    rows = await Promise.all(subscribeRows(session, upTo(20).map((i) => 20 * (page + 1) + i)));
    most = Math.max(most, rowsOf(node).length - unsubscribes(node).length);
  }

  assert.ok(most <= 60, `the session had ${most} subscriptions for 20 rows`);
});

await test("the checks of retained events after a move stay within the allowance", async (c) => {
  announce(c, never);
  const {session} = await open(c);
  await Promise.all(subscribeRows(session, upTo(50), {getRetained: true}));

  c.drain(c.nodes[0]);
  const requests = () => [...rowsOf(c.nodes[1]), ...rowsOf(c.nodes[2])];
  await until(() => requests().length > 50 && !c.nodes[0].sessions.size);
  for (const _ of upTo(3)) await roundTrip(session);
  assert.ok(requests().length < 0.9 * burst, `${requests().length} were sent`);

  await session.subscribe("row.1000", ignore);
});

await test("a row that returns while its UNSUBSCRIBE waits keeps its events", async (c) => {
  announce(c, 2);
  const {session} = await open(c);
  const rows = await Promise.all(subscribeRows(session, upTo(300)));
  const received = [];

  const ended = Promise.all(rows.map((row) => row.unsubscribe()));
  await session.subscribe("row.299", ({args}) => received.push(args[0]));
  await ended;

  c.publish("row.299", ["price"]);
  await until(() => received.length);
  assert.equal(unsubscribes(c.nodes[0]).length, 299);
});

for (const [name, leave] of Object.entries({
  "a reconnect": (c) => c.cut(c.nodes[0], true),
  "a planned move": (c) => c.drain(c.nodes[0]),
})) {
  await test(`the restore after ${name} is never held back, and precedes new subscriptions`, async (c) => {
    announce(c, 1);
    const {session} = await open(c);
    await Promise.all(subscribeRows(session, upTo(150)));

    announce(c, never);
    Promise.allSettled(subscribeRows(session, upTo(5000).slice(150)));
    leave(c);
    const restored = () => [...rowsOf(c.nodes[1]), ...rowsOf(c.nodes[2])];
    await until(() => restored().length >= 150);
    await roundTrip(session);

    const subscribedBefore = new Set(rowsOf(c.nodes[0]));
    assert.deepEqual(restored().slice(0, 150), upTo(150));
    assert.ok(restored().every((row) => subscribedBefore.has(row)));
  });
}

await test("a held UNSUBSCRIBE precedes each new subscription and presence", async (c) => {
  announce(c, never);
  const {session} = await open(c);
  const [node] = c.nodes;
  const rows = await Promise.all(subscribeRows(session, upTo(80)));
  for (const row of rows) row.unsubscribe();
  await roundTrip(session);
  const before = node.heard.length;

  Promise.allSettled([session.subscribe("com.chat", ignore), session.presence("com.room", ignore)]);
  await roundTrip(session);

  const changes = node.heard.slice(before).filter((m) => m[0] === 32 || (m[0] === 34 && m[2] > 2));
  assert.deepEqual(changes.map((m) => m[0]), [34, 32, 34, 32]);
});

for (const interval of [1, 0]) {
  await test(`waiting subscriptions follow a new interval of ${interval}`, async (c) => {
    announce(c, 1000);
    const {session} = await open(c);
    const subscribed = Promise.all(subscribeRows(session, upTo(500)));
    await roundTrip(session);

    const limits = {calls: 100, change_burst: interval && burst, change_interval: interval};
    for (const s of c.nodes[0].sessions) s.send(36, 7436462696720749, 1, {}, [limits]);

    await subscribed;
    assert.deepEqual(rowsOf(c.nodes[0]), upTo(500));
  });
}
