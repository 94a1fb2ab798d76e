// How kleeblatt.js reconnects, retries and shuts down, against the scripted cluster.
import assert from "node:assert/strict";
import {connect, SignedOut} from "../../kleeblatt.js";
import {idOf} from "./cluster.mjs";
import {globals, heard, open, pause, test, until, warnings} from "./harness.mjs";

/** Runs body while the client's timers are recorded: their delays, and those that are still set. */
async function withTimers(body, {skipDelays = false} = {}) {
  const real = {setTimeout, setInterval, clearTimeout, clearInterval};
  const timers = {delays: [], active: new Set(), intervals: []};
  const fromClient = () => new Error().stack.split("\n")[3].includes("kleeblatt.js");

  globals.setTimeout = (f, ms, ...rest) => {
    if (!fromClient()) return real.setTimeout(f, ms, ...rest);
    timers.delays.push(ms);
    const fire = () => {
      timers.active.delete(timer);
      f();
    };
    const timer = real.setTimeout(fire, skipDelays ? 0 : ms);
    timers.active.add(timer);
    return timer;
  };

  // The test calls the function of an interval itself.
  globals.setInterval = (f, ms, ...rest) => {
    if (!fromClient()) return real.setInterval(f, ms, ...rest);
    const timer = real.setInterval(() => {}, ms);
    timers.intervals.push({tick: f, ms});
    timers.active.add(timer);
    return timer;
  };

  globals.clearTimeout = (timer) => {
    timers.active.delete(timer);
    real.clearTimeout(timer);
  };
  globals.clearInterval = globals.clearTimeout;

  await body(timers).finally(() => Object.assign(globalThis, real));
}

/** Lets the liveness timer run until a call fails, and returns the simulated milliseconds. */
async function timeUntilFailure(call, {tick, ms}) {
  const errors = [];
  call.catch((e) => errors.push(e));

  let elapsed = 0;
  for (; !errors.length; await new Promise(setImmediate)) {
    tick();
    elapsed += ms;
  }
  return elapsed;
}

await test("reconnects back off with jitter when sessions end right after WELCOME", (c) =>
  withTimers(
    async ({delays}) => {
      for (const n of c.nodes) n.intercept = (s, [type]) => type === 32 && (s.send(6, {}, "wamp.close.killed"), true);

      await open(c, {longpoll: false}); // the fallback has timers of its own
      await until(() => delays.length >= 10, "ten reconnects");

      const limits = [100, 200, 400, 800, 1600, 3200, 6400, 10_000, 10_000, 10_000];
      for (const [i, limit] of limits.entries()) {
        assert(delays[i] >= limit / 2, `reconnect ${i} waited ${delays[i]} ms, want at least ${limit / 2}`);
        assert(delays[i] <= limit, `reconnect ${i} waited ${delays[i]} ms, want at most ${limit}`);
      }
      assert.equal(new Set(delays).size, delays.length);
    },
    {skipDelays: true},
  ));

await test("a silent node is left within 10 s, or within silenceTimeout", (c) =>
  withTimers(async ({intervals}) => {
    for (const silenceTimeout of [undefined, 30_000]) {
      c.nodes[0].intercept = undefined;
      const {session, statuses} = await open(c, {silenceTimeout});
      await session.call("com.any");

      c.nodes[0].intercept = () => true;
      // A publisher of small messages is no exception.
      for (let i = 0; i < 200; i++) session.publish("com.any", ["x".repeat(500)], {volatile: true});
      const limit = silenceTimeout ?? 10_000;
      const elapsed = await timeUntilFailure(session.call("com.any"), intervals.at(-1));

      assert(elapsed > 0.8 * limit, `left the silent node after ${elapsed} ms, want more than ${0.8 * limit}`);
      assert(elapsed <= limit, `left the silent node after ${elapsed} ms, want at most ${limit}`);
      await until(() => session.url === c.urls[1], "the next node");
      assert.match(statuses[1].text, /not responding/);
    }
  }));

await test("a large message in either direction is not mistaken for silence", (c) =>
  withTimers(async ({intervals}) => {
    const bytes = 1 << 20;
    for (const upload of [false, true]) {
      c.nodes[0].intercept = undefined;
      const {session} = await open(c);
      await session.call("com.any");

      c.nodes[0].intercept = () => true;
      if (!upload) {
        [...c.nodes[0].sessions].at(-1).notice("kleeblatt.session.on_large", bytes);
        await pause(50);
      }

      const elapsed = await timeUntilFailure(session.call("com.any", upload ? ["x".repeat(bytes)] : []), intervals.at(-1));
      const rate = bytes / (elapsed / 1000);
      assert(rate > 3000, `the slowest link has ${rate} bytes per second, want more than 3000`);
      assert(rate < 4000, `the slowest link has ${rate} bytes per second, want less than 4000`);
      await session.close();
    }
  }));

await test("a backlog of small messages makes the router respond as it arrives", async (c) => {
  const {session} = await open(c);

  for (let i = 0; i < 200; i++) session.publish("com.any", ["x".repeat(1000)]);
  await session.call("com.any");

  const runs = c.nodes[0].heard.map(([type]) => (type === 16 ? "p" : " ")).join("").split(" ");
  assert(Math.max(...runs.map((run) => run.length)) <= 17, `sent runs of ${runs.map((run) => run.length)} publications, want at most 17 in a row`);
});

await test("a token function that hangs is called again, and one that signs out closes the session", async (c) => {
  const tokens = [() => "a", () => new Promise(() => {}), () => "b", () => Promise.reject(new SignedOut())];
  const {session, statuses} = await open(c, {auth: {ticket: () => tokens.shift()()}, tokenTimeout: 20});
  const subscription = await session.subscribe("com.any", () => {});
  const registration = await session.register("com.any", () => {});

  c.cut(c.nodes[0]);
  await until(() => session.url === c.urls[2], "the attempt after the one that hangs");

  c.cut(c.nodes[2]);
  await until(() => statuses.at(-1).state === "closed", "the end");
  for (const error of [session.status.error, await subscription.ended, await registration.ended]) assert(error instanceof SignedOut);
  await assert.rejects(session.call("com.any"), {uri: "kleeblatt.error.signed_out"});

  await assert.rejects(connect(c.urls, {wait: true, auth: {ticket: () => Promise.reject(new SignedOut())}}), SignedOut);
  await assert.rejects(connect(c.urls, {tokenTimeout: 1, auth: {ticket: () => new Promise(() => {})}}), /ticket function.*1 ms/);
});

await test("SignedOut in the first attempt reaches onstatus too", async (c) => {
  for (const wait of [false, true]) {
    const statuses = [];
    const error = new SignedOut();

    await assert.rejects(connect(c.urls, {wait, auth: {ticket: () => Promise.reject(error)}, onstatus: (s) => statuses.push(s)}), error);
    assert.deepEqual(statuses.map((s) => [s.state, s.error]), [["closed", error]]);
  }
});

await test("a revoked token closes the session, unless a function provides another one", async (c) => {
  const uri = "kleeblatt.error.revoked";
  const logins = () => c.nodes.flatMap((n) => heard(n, 1)).length;
  const refuseLogins = (count) =>
    c.interceptAll((s, m) => {
      if (m[0] !== 1 || count-- <= 0) return false;
      s.send(3, {}, uri);
      return true;
    });

  const fixed = await open(c, {auth: {ticket: "a"}});
  refuseLogins(Infinity);
  c.cut(c.nodes[0]);
  await until(() => fixed.session.status.state === "closed", "the end");
  assert.deepEqual([fixed.session.status.error.uri, logins()], [uri, 2]);

  refuseLogins(2);
  const {statuses} = await open(c, {wait: true, auth: {ticket: () => "b"}});
  assert.deepEqual(statuses.map(({state, text}) => text.includes(uri) || state), [true, true, "connected"]);
});

await test("close releases every timer, whatever the client is waiting for", (c) =>
  withTimers(async ({active}) => {
    let hang = false;
    const hanging = [];
    const ticket = () => (hang ? new Promise((resolve) => hanging.push(resolve)) : "secret");
    const refuse = (type, uri) => c.interceptAll((s, m) => m[0] === type && s.refuse(m, uri));

    const states = {
      async backoff(session) {
        for (const n of c.nodes) c.cut(n, true);
        await until(() => /not connected yet/.test(session.status.text), "a failed attempt");
      },
      async token() {
        hang = true;
        c.cut(c.nodes[0]);
        await until(() => hanging.length, "the token function");
      },
      async handshake() {
        c.nodes[1].intercept = () => true;
        c.cut(c.nodes[0]);
        await until(() => heard(c.nodes[1], 1).length, "HELLO");
      },
      async subscription() {
        refuse(32, "wamp.error.authorization_failed");
        c.cut(c.nodes[0]);
        await until(() => heard(c.nodes[1], 32, "com.any").length > 1, "a retry");
      },
      async registration() {
        refuse(64, "wamp.error.procedure_already_exists");
        c.cut(c.nodes[0]);
        await until(() => heard(c.nodes[1], 64).length > 1, "a retry");
      },
      async call(session) {
        refuse(48, "wamp.error.canceled");
        session.call("com.any", [], {idempotent: true, timeout: 60_000}).catch(() => {});
        await until(() => heard(c.nodes[0], 48, "com.any").length > 2, "a retry");
      },
      async drain(session) {
        for (const s of c.nodes[0].sessions) s.notice("kleeblatt.node.on_drain", "n", 1e9);
        await session.call("com.any");
      },
    };

    for (const [name, reach] of Object.entries(states)) {
      hang = false;
      for (const n of c.nodes) Object.assign(n, {up: true, intercept: undefined, heard: []});
      const {session} = await open(c, {auth: {ticket}});
      await session.subscribe("com.any", () => {}, {keep: true});
      await session.register("com.any", () => {});
      await reach(session);

      await session.close();
      await new Promise(setImmediate);

      assert.equal(active.size, 0, name);
      await until(() => c.nodes.every((n) => !n.server.clients.size), `no socket is left: ${name}`);
    }
  }));

await test("a signal cancels connect, and has no effect afterwards", (c) =>
  withTimers(async ({active}) => {
    await assert.rejects(connect(c.urls, {signal: AbortSignal.abort()}), {name: "AbortError"});

    for (const wait of [false, true]) {
      const controller = new AbortController();
      c.nodes[0].intercept = () => {
        controller.abort(new Error("enough"));
        return true;
      };
      await assert.rejects(connect(c.urls, {serializer: "json", wait, signal: controller.signal}), /enough/);
      await until(() => !active.size && !c.nodes[0].server.clients.size, "no timer and no socket");
    }
    assert.deepEqual(c.nodes[1].heard, []);

    c.nodes[0].intercept = undefined;
    const controller = new AbortController();
    const {session} = await open(c, {signal: controller.signal});
    controller.abort();
    assert.equal(await session.call("com.any", [1]), 1);
  }));

await test("a subscription is retried after a transient error, the first time and after a reconnect", async (c) => {
  for (const n of c.nodes) {
    let refusals = 2;
    n.intercept = (s, m) => m[3] === "com.any" && refusals-- > 0 && s.refuse(m, "wamp.error.authorization_failed");
  }

  const {session} = await open(c);
  const got = [];
  await session.subscribe("com.any", ({args}) => got.push(args[0]));

  c.cut(c.nodes[0]);
  await until(() => session.url === c.urls[1], "the next node");
  await until(() => c.publish("com.any", [1]) && got.length, "an event");
  assert.deepEqual(warnings, []);
});

await test("a final refusal and a revocation reach onstatus and the console", async (c) => {
  const {session, statuses} = await open(c);
  const ended = [];
  for (const topic of ["com.refused", "com.revoked"]) ended.push((await session.subscribe(topic, () => {}, {keep: true})).ended);
  ended.push((await session.register("com.taken", () => {})).ended);

  c.nodes[1].intercept = (s, m) => m[3] === "com.refused" && s.refuse(m, "wamp.error.not_authorized");
  c.cut(c.nodes[0]);
  await until(() => session.url === c.urls[1], "the next node");
  assert.equal(session.status.complete, false);

  const [s] = c.nodes[1].sessions;
  s.send(35, 0, {subscription: idOf("com.revoked"), reason: "wamp.error.not_authorized"});
  s.send(67, 0, {registration: idOf("com.taken"), reason: "wamp.error.unregistered"});
  const errors = await Promise.all(ended);

  const reported = statuses.filter((status) => status.error);
  assert.deepEqual(reported.map((status) => status.error), errors);
  assert.deepEqual(reported.map((status) => status.topic ?? status.procedure), ["com.refused", "com.revoked", "com.taken"]);
  assert.match(warnings.join("\n"), /com\.refused.*not_authorized.*\n.*com\.revoked.*\n.*com\.taken.*unregistered/);
  assert.equal(heard(c.nodes[1], 32, "com.refused").length, 1);
});

for (const keep of [false, true]) {
  await test(`each listener with getRetained gets the retained event once, with keep: ${keep}`, async (c) => {
    const {session} = await open(c);
    const listen = async (getRetained) => {
      const got = [];
      const {unsubscribe} = await session.subscribe("com.door", ({args}) => got.push(args[0]), {keep, getRetained});
      return {got, unsubscribe};
    };
    const settle = async (word) => {
      await pause(20);
      c.publish("com.door", [word]);
      await until(() => all.at(-1).got.at(-1) === word, word);
    };

    c.publish("com.door", ["open"], 0, true);
    await until(() => c.nodes[0].received, "the retained event");
    const all = [await listen(true), ...(await Promise.all([listen(true), listen(false), listen(true)]))];
    await all[1].unsubscribe();
    all.push(await listen(true));
    await settle("knock");

    c.cut(c.nodes[0], true);
    await until(() => session.url === c.urls[1], "the second node");
    c.cut(c.nodes[1], true);
    c.publish("com.door", ["shut"], 0, true);
    await until(() => session.url === c.urls[2], "the third node");
    await settle("end");

    const full = ["open", "knock", "shut", "end"];
    assert.deepEqual(all.map((l) => l.got), [full, ["open"], keep ? full.slice(1) : ["knock", "end"], full, full]);
  });
}

await test("each resume requests the retained events of a pattern once", async (c) => {
  const {session} = await open(c);
  await session.subscribe("com.", () => {}, {match: "prefix", getRetained: true, keep: true});
  const requests = (i) => heard(c.nodes[i], 32, "com.").map((m) => !!m[2].get_retained);

  for (const i of [0, 1]) {
    await session.call("com.slow");
    c.cut(c.nodes[i], true);
    await until(() => requests(i + 1).includes(true), "the request for the retained events");
  }
  await session.call("com.any");

  assert.deepEqual([0, 1, 2].map(requests), [[true], [false, true], [false, true]]);
});

await test("duplicates are skipped however long a drain takes", async (c) => {
  const {session} = await open(c);
  const got = [];
  await session.subscribe("com.news", ({publication}) => got.push(publication));

  const [s] = c.nodes[0].sessions;
  s.notice("kleeblatt.node.on_drain", "n", 1e9);
  await session.call("com.any");

  const {now} = performance;
  performance.now = () => now.call(performance) + 61_000;
  try {
    for (const publication of [1, 1, 2]) s.send(36, idOf("com.news"), publication, {});
    await session.call("com.any");
  } finally {
    performance.now = now;
  }

  assert.deepEqual(got, [1, 2]);
});

await test("registrations carry the client's token, and force_reregister only where the token is unknown", async (c) => {
  c.nodes[2].resumable = false;
  const {session} = await open(c);
  await session.register("com.mine", () => 0);
  await (await open({urls: c.urls[0]})).session.register("com.other", () => 0);

  for (const i of [0, 1]) {
    c.nodes[i].up = false;
    c.drain(c.nodes[i]);
    await until(() => heard(c.nodes[i], 6).length && session.url === c.urls[i + 1], "the next node");
  }

  const options = c.nodes.map((n) => heard(n, 64, "com.mine")[0][2]);
  assert.match(options[0].x_owner, /^[\da-f]{32}$/);
  assert.notEqual(heard(c.nodes[0], 64, "com.other")[0][2].x_owner, options[0].x_owner);
  assert.deepEqual(options.map((o) => [o.x_owner, o.force_reregister]), [undefined, undefined, true].map((f) => [options[0].x_owner, f]));
});

await test("in a drain the old session serves until the new one is registered, and finishes its calls", async (c) => {
  const {session} = await open(c);
  const [invocations, heldRequests] = [[], []];
  const registration = await session.register("com.mine", () => new Promise((resolve) => invocations.push(resolve)));
  registration.ended.then((e) => e && assert.fail(e));
  c.nodes[1].intercept = (s, m) => m[0] === 64 && heldRequests.push(() => c.handle(c.nodes[1], s, m));
  const [old] = c.nodes[0].sessions;

  c.drain(c.nodes[0]);
  await until(() => heldRequests.length && session.url === c.urls[1], "the next node");

  old.send(68, 1, idOf("com.mine"), {});
  old.send(67, 0, {registration: idOf("com.mine"), reason: "wamp.error.unregistered"});
  await until(() => invocations.length, "the invocation");

  heldRequests.pop()();
  await until(() => heard(c.nodes[0], 66).length, "UNREGISTER");
  invocations.pop()("done");
  await until(() => !c.nodes[0].sessions.size, "GOODBYE");

  assert.deepEqual(c.nodes[0].heard.map(([type]) => type).filter((type) => type === 6 || type > 64), [66, 70, 6]);
});

await test("testaments follow a planned move, and are restored after a loss", async (c) => {
  const [add, flush] = ["wamp.session.add_testament", "wamp.session.flush_testaments"];
  const {session} = await open(c);
  const args = ["offline"];
  await session.call(add, ["com.flushed", [], {}], {kwargs: {scope: "detached"}});
  await session.call(add, ["com.state", args, {}], {kwargs: {publish_options: {retain: true}}});
  await session.call(flush, [], {kwargs: {scope: "detached"}});
  args[0] = "changed later";

  const order = [];
  for (const [i, n] of c.nodes.entries()) n.intercept = (_, m) => void ((m[0] === 6 || /testament/.test(m[3])) && order.push([i, ...m.slice(3)]));

  c.drain(c.nodes[0]);
  await until(() => !c.nodes[0].sessions.size, "GOODBYE");
  c.cut(c.nodes[1]);
  await until(() => session.url === c.urls[2], "the third node");
  await until(() => order.length === 5, "the restored testament");

  assert.deepEqual(order, [
    [1, add, ["com.state", ["offline"], {}], {publish_options: {retain: true}}],
    [0, flush, [], {scope: "detached"}],
    [0, flush, [], {scope: "destroyed"}],
    [0],
    [2, add, ["com.state", ["offline"], {}], {publish_options: {retain: true}}],
  ]);
});

await test("requests that have waited for a node are sent before later ones", async (c) => {
  const {session} = await open(c);
  session.onstatus = ({state}) => state !== "closed" && session.publish("com.any", [state]);

  c.cut(c.nodes[0]);
  await until(() => c.log.length === 2, "two publications");

  assert.deepEqual(c.log.map((e) => e.args[0]), ["lost", "connected"]);
});

