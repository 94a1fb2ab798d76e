// How kleeblatt.js renews its token, against the scripted cluster and in virtual time.
import assert from "node:assert/strict";
import {SignedOut, uriComponent} from "../../kleeblatt.js";
import {globals, heard, open, test, until, warnings} from "./harness.mjs";

// The client reads a virtual clock, and its timers fire when the test advances that clock.
const real = {setTimeout, now: performance.now.bind(performance)};
const fromClient = () => new Error().stack.split("\n")[3].includes("kleeblatt.js");
let now = 0;
const timers = [];
performance.now = () => (fromClient() ? now : real.now());
globals.setTimeout = (f, ms, ...rest) => {
  if (!fromClient()) return real.setTimeout(f, ms, ...rest);

  timers.push({at: now + ms, ms, f});
  timers.sort((a, b) => a.at - b.at);
  return undefined;
};

/**
 * Runs a session for some virtual time. The token function returns its results in order, and then repeats the last one.
 * A lifetime of 0 stands for a router that announces no expiry.
 */
async function run(c, lifetime, duration, results) {
  now = 0;
  timers.length = 0;

  const renewals = [];
  let calls = 0;
  c.nodes[0].intercept = (s, m) => {
    if (m[0] === 1) s.send(2, s.id, {roles: {}, x_expires_in: lifetime || undefined});
    else if (m[3] !== "kleeblatt.session.renew") return false;
    else if (renewals.push(`${now} ${m[4][0]}`) && m[4][0] === "bad") s.refuse(m, "wamp.error.authentication_denied");
    else s.send(50, m[1], {}, [{expires_in: lifetime}]);
    return true;
  };

  const ticket = async () => {
    const result = results[Math.min(calls++, results.length - 1)];
    if (result instanceof Error) throw result;
    return result;
  };
  const {session} = await open(c, {auth: {ticket}, tokenTimeout: 0});

  while (timers[0]?.at <= duration) {
    const timer = timers.shift();
    assert(timer.ms < 2 ** 31, "setTimeout would fire at once");
    now = timer.at;
    timer.f();
    // The first call lets the client send its renewal, and the second one's result follows the response.
    for (const _ of [1, 2]) await session.call("com.any").catch(() => {});
  }

  return {renewals, calls, session};
}

await test("a token is renewed a minute before it expires, in the same session", async (c) => {
  const {renewals} = await run(c, 3600_000, 7100_000, ["a", "b", "c"]);
  assert.deepEqual(renewals, ["3540000 b", "7080000 c"]);
  assert.equal(c.nodes.flatMap((n) => heard(n, 1)).length, 1);
});

await test("a token that is shorter-lived than the margin is renewed halfway", async (c) => {
  assert.deepEqual((await run(c, 2000, 2500, ["a", "b", "c"])).renewals, ["1000 b", "2000 c"]);
});

await test("a token of 30 days does not overflow the timer", async (c) => {
  assert.equal((await run(c, 30 * 86400_000, 2 ** 31, ["a", "b"])).calls, 2);
});

await test("a failing function and a refused token are retried", async (c) => {
  const {renewals} = await run(c, 60_000, 60_000, ["a", new Error("the issuer is down"), "bad", "b"]);
  assert.deepEqual(renewals, ["45000 bad", "52500 b"]);
  assert.equal(warnings.length, 2);
});

await test("the same token is not sent, and the attempts end", async (c) => {
  const {renewals, calls} = await run(c, 60_000, Infinity, ["a"]);
  assert.deepEqual({renewals, calls}, {renewals: [], calls: 12});
});

await test("there is no renewal at a router that announces no expiry", async (c) => {
  assert.equal((await run(c, 0, Infinity, ["a", "b"])).calls, 1);
});

await test("SignedOut during a renewal closes the session", async (c) => {
  const {session} = await run(c, 60_000, Infinity, ["a", new SignedOut()]);
  await until(() => session.status.error instanceof SignedOut, "the end");
});

await test("uriComponent encodes like the node", async () => {
  assert.equal(uriComponent("a.b c#%\u2003\u0085\ufeffé@"), "a%2Eb%20c%23%25%E2%80%83%C2%85\ufeffé@");
});

