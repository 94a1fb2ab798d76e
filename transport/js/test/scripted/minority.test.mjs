// Leaving a minority and repeating publications: the limits and races that the client suite does not reach.
import assert from "node:assert/strict";
import {mock} from "node:test";
import {idOf} from "./cluster.mjs";
import {heard, open, test, until, upTo} from "./harness.mjs";

const minoritySubscription = 7_436_462_696_720_750;
const unconfirmedProcedure = "kleeblatt.session.unconfirmed";
const everything = [[1e9, 1e9]];

/**
 * Makes the nodes announce x_repeat. `respond` sees each message first, and returns true if it has handled it.
 * A node's `authid` is that of its sessions, and its `unconfirmed` is the result of that procedure.
 */
function supportRepeats(c, respond = (_node, _session, _message) => false) {
  for (const n of c.nodes) {
    n.intercept = (s, m) => {
      if (respond(n, s, m)) return true;

      if (m[0] === 1) {
        n.sessions.add(s);
        const roles = {broker: {features: {x_resume: true, x_repeat: true}}};
        s.send(2, s.id, {roles, authmethod: "ticket", authid: n.authid ?? "ann"});
        return true;
      }
      if (m[0] === 16) s.send(17, m[1], m[1], {x_receipt: "receipt"});
      if (m[3] === unconfirmedProcedure) s.send(50, m[1], {}, [n.unconfirmed ?? []]);
      return m[0] === 16 || m[3] === unconfirmedProcedure;
    };
  }
}

const latestSession = (n) => [...n.sessions].at(-1);

/** Tells the client that its node is in a minority, and returns the session that it has left. */
async function move(c, session) {
  const {id} = session;
  const former = latestSession(c.nodes.find((n) => n.url === session.url));
  former.send(36, minoritySubscription, 1, {}, [1, 0, "token"]);
  await until(() => session.id !== id);
  return former;
}

/** Moves the client to a node that reaches none of its earlier ones, and returns the first arguments of the repeats. */
async function repeatsAfterLoss(c, session) {
  const [first, second] = c.nodes;
  second.unconfirmed = everything;
  c.cut(first, true);
  await until(() => session.url === second.url);
  await session.flush();
  return heard(second, 16).map((m) => m[4][0]);
}

test("the client repeats at most 16,384 publications", async (c) => {
  supportRepeats(c);
  const {session} = await open(c);
  await Promise.all(upTo(16_400).map((i) => session.publish("com.t", [i])));

  assert.deepEqual(await repeatsAfterLoss(c, session), upTo(16_400).slice(16));
});

test("the client repeats at most 4 MiB, and nothing from before a larger publication", async (c) => {
  supportRepeats(c);
  const {session} = await open(c);
  await session.publish("com.t", [0]);
  await session.publish("com.t", [1, "x".repeat(5 << 20)]);
  await session.publish("com.t", [2, "x".repeat(3 << 20)]);
  await session.publish("com.t", [3]);

  assert.deepEqual(await repeatsAfterLoss(c, session), [2, 3]);
});

test("the time for which a device has slept counts towards the age of a publication", async (c) => {
  supportRepeats(c);
  const {session} = await open(c);
  await session.publish("com.t", [0]);

  const {now} = Date;
  const clock = mock.method(Date, "now", () => now() + 181_000);
  try {
    assert.deepEqual(await repeatsAfterLoss(c, session), []);
  } finally {
    clock.mock.restore();
  }
});

test("a call does not overtake a publication without acknowledgement that waits for the repeats", async (c) => {
  const [first, second] = c.nodes;
  /** @type {any} */
  let confirm;
  supportRepeats(c, (_, s, m) => {
    if (m[3] === unconfirmedProcedure) confirm = () => s.send(50, m[1], {}, [[]]);
    return m[3] === unconfirmedProcedure;
  });
  const {session} = await open(c);
  await session.publish("com.t", [0]);
  c.cut(first, true);
  await until(() => confirm);

  session.publish("com.t", [1], {once: false, acknowledge: false});
  const called = session.call("com.p");
  confirm();
  await called;

  const uris = second.heard.map((m) => m[3]).filter((uri) => uri?.startsWith("com."));
  assert.deepEqual(uris, ["com.t", "com.p"]);
});

test("a registration that the former node grants after the move is served and unregistered there", async (c) => {
  const [first] = c.nodes;
  supportRepeats(c, (n, _, m) => n === first && m[0] === 64);
  const {session} = await open(c);
  const registering = session.register("com.p", () => 7);
  await until(() => heard(first, 64).length);
  const former = await move(c, session);
  const registration = await registering;

  former.send(65, heard(first, 64)[0][1], 99);
  former.send(68, 1, 99, {});
  await until(() => heard(first, 70).length);
  await registration.unregister();

  assert.deepEqual(heard(first, 70)[0][3], [7]);
  assert.equal(heard(first, 66)[0][2], 99);
});

test("a call that has ended on the former session frees its place on the new one", async (c) => {
  const [first, second] = c.nodes;
  supportRepeats(c);
  const {session} = await open(c);
  const finishers = [];
  await session.register("com.p", () => new Promise((finish) => finishers.push(finish)), {concurrency: 1});
  const former = await move(c, session);
  await session.call("com.p");

  former.send(68, 1, idOf("com.p"), {});
  await until(() => finishers.length === 1);
  latestSession(second).send(68, 1, idOf("com.p"), {});
  await until(() => heard(second, 8).length);
  assert.equal(heard(second, 8)[0][4], "wamp.error.unavailable");

  finishers[0]();
  await until(() => heard(first, 70).length);
  latestSession(second).send(68, 2, idOf("com.p"), {});
  await until(() => finishers.length === 2);
  finishers[1]();
});

test("the fifth move retires the oldest former session", async (c) => {
  supportRepeats(c);
  const {session} = await open(c);

  const formers = [];
  for (const _ of upTo(5)) formers.push(await move(c, session));
  await until(() => formers[0].ws.readyState !== 1);

  assert.equal(c.nodes.flatMap((n) => heard(n, 6)).length, 1);
});

test("after a move that changes the user, no call falls back to the previous user's session", async (c) => {
  const [first, second] = c.nodes;
  second.authid = "bob";
  // The unanswered call keeps the former session open.
  supportRepeats(c, (n, s, m) => m[0] === 48 && (n === first || s.refuse(m, "wamp.error.no_such_procedure")));
  const {session} = await open(c);
  session.call("com.slow").catch(() => {});
  await move(c, session);

  await assert.rejects(session.call("com.p"), {uri: "wamp.error.no_such_procedure"});
  assert.deepEqual(heard(first, 48, "com.p"), []);
});
