// How the client checks an idle connection. The tests run its ticks themselves, so none depends on real time.
import assert from "node:assert/strict";
import {getEventListeners} from "node:events";
import {test} from "node:test";
import {setImmediate} from "node:timers/promises";
import {startCluster} from "../kleeblatt-testing.js";
import {binary} from "./environment.mjs";
import {open, uniqueUri, until} from "./helpers.mjs";

// These nodes start before any test replaces the clock.
const urlsWithShortGrace = new Map();
for (const name of ["KLEEBLATT_RESUME_GRACE", "KLEEBLATT_LEAVE_GRACE"]) {
  const {url} = await startCluster({binary, config: new URL("node.yaml", import.meta.url), env: {[name]: "29s"}});
  urlsWithShortGrace.set(name, url);
}

/**
 * Connects a page whose clock, visibility and incoming messages the test controls.
 * @param {import("node:test").TestContext} t
 * @param {{hidden?: boolean, isOldNode?: boolean, url?: string, silenceTimeout?: number}} options
 */
async function openPage(t, {hidden = false, isOldNode = false, ...options} = {}) {
  const document = Object.assign(new EventTarget(), {hidden});
  Object.assign(globalThis, {document});
  t.after(() => Reflect.deleteProperty(globalThis, "document"));

  let now = Math.ceil(performance.now());
  let runTick = () => {};
  const {setInterval} = globalThis;
  t.mock.method(performance, "now", () => now);
  t.mock.method(globalThis, "setInterval", (/** @type {() => void} */ tick, /** @type {number} */ ms, /** @type {[]} */ ...args) => {
    if (!new Error().stack?.split("\n").slice(1, 5).join().includes("kleeblatt.js")) return setInterval(tick, ms, ...args);
    runTick = tick;
    return setInterval(() => {}, ms).unref();
  });

  const line = {isCut: false, realHeartbeats: 0, unanswered: 0, pings: /** @type {number[]} */ ([])};
  /** @type {WebSocket[]} */
  const sockets = [];
  const RealWebSocket = WebSocket;
  globalThis.WebSocket = class extends RealWebSocket {
    constructor(/** @type {string | URL} */ address, /** @type {any} */ protocols) {
      super(address, protocols);
      sockets.push(this);
      this.addEventListener("message", (event) => {
        if (!event.data) line.realHeartbeats++;
        if (/^\[3[35],/.test(event.data)) line.unanswered--;

        event.stopImmediatePropagation();
        const data = isOldNode ? event.data.replace("x_heartbeat", "x_other") : event.data;
        if (data && !line.isCut) this.onmessage?.(/** @type {any} */ ({data}));
      });
    }

    /** @override */
    send(/** @type {any} */ data) {
      const [type, , id] = JSON.parse(data);
      if (type === 32 || type === 34) line.unanswered++;
      if (type === 34) line.pings.push(id);
      super.send(data);
    }
  };
  t.after(() => Object.assign(globalThis, {WebSocket: RealWebSocket}));

  const session = await open(t, {serializer: "json", silenceTimeout: undefined, ...options});
  await session.call("kleeblatt.session.flush");
  await until(() => !line.unanswered);
  const [socket] = sockets;

  /** Runs one tick, and waits for the responses to its pings. */
  const tick = async (ms = 1000) => {
    now += ms;
    runTick();
    if (socket.readyState === 1) await until(() => !line.unanswered);
    await setImmediate();
  };

  /** Returns the number of ticks until a condition holds. */
  const ticksUntil = async (/** @type {() => unknown} */ condition, beforeTick = (/** @type {number} */ _count) => {}) => {
    let count = 0;
    for (; !condition() && count < 100; count++) {
      beforeTick(count);
      await tick();
    }
    return count;
  };

  return {
    session,
    document,
    line,
    tick,
    heartbeat: () => socket.onmessage?.(/** @type {any} */ ({data: ""})),
    ticksUntilPing(/** @type {((count: number) => void) | undefined} */ beforeTick = undefined) {
      const {length} = line.pings;
      return ticksUntil(() => line.pings.length > length, beforeTick);
    },
    async ticksUntilLeaving(/** @type {((count: number) => void) | undefined} */ beforeTick = undefined) {
      line.isCut = true;
      const count = await ticksUntil(() => socket.readyState > 1, beforeTick);
      line.isCut = false;
      return count;
    },
    setHidden(/** @type {boolean} */ value) {
      document.hidden = value;
      document.dispatchEvent(new Event("visibilitychange"));
    },
  };
}

test("a visible page gets heartbeats, pings only to renew them, and leaves a silent node after 9 s", async (t) => {
  const page = await openPage(t);

  assert.equal(await page.ticksUntilPing(), 5);
  await until(() => page.line.realHeartbeats);
  assert.equal(await page.ticksUntilPing((count) => count % 4 === 3 && page.heartbeat()), 24);
  assert.deepEqual(page.line.pings, [2, 2]);

  assert.equal(await page.ticksUntilLeaving(), 9);
});

test("heartbeats do not hide that requests get no response", async (t) => {
  const page = await openPage(t);
  await page.ticksUntilPing();

  page.session.publish(uniqueUri());
  assert.equal(await page.ticksUntilLeaving(page.heartbeat), 9);
});

test("a hidden page pings after 19 s, and leaves a silent node after 23 s", async (t) => {
  const page = await openPage(t, {hidden: true});
  assert.deepEqual([await page.ticksUntilPing(), await page.ticksUntilPing()], [19, 19]);
  assert.deepEqual(page.line.pings, [1, 1]);
  assert.equal(await page.ticksUntilLeaving(), 23);
});

test("delayed ticks do not prolong the rest", async (t) => {
  const page = await openPage(t, {hidden: true});

  for (let i = 0; i < 10; i++) await page.tick(1999);
  assert.deepEqual(page.line.pings, [1]);

  await page.tick(60_000);
  assert.deepEqual(page.line.pings, [1, 1]);
  assert.equal(page.session.losses(), 0);
});

test("a page stops its heartbeats when it is hidden, and pings at once when it is shown", async (t) => {
  const page = await openPage(t);
  await page.ticksUntilPing();

  page.setHidden(true);
  for (let i = 0; i < 15; i++) await page.tick();
  assert.deepEqual(page.line.pings, [2, 1]);

  page.setHidden(false);
  assert.deepEqual(page.line.pings, [2, 1, 2]);
  assert.equal(await page.ticksUntilLeaving(), 4);

  await page.session.close();
  t.mock.restoreAll();
  await until(() => !getEventListeners(page.document, "visibilitychange").length);
});

test("a hidden page with a registration does not rest", async (t) => {
  const page = await openPage(t, {hidden: true});
  await page.session.register(uniqueUri(), () => {});
  assert.equal(await page.ticksUntilLeaving(), 9);
});

test("a hidden page with a pending call does not rest", async (t) => {
  const callee = await open(t);
  const uri = uniqueUri();
  await callee.register(uri, () => new Promise(() => {}));
  const page = await openPage(t, {hidden: true});

  page.session.call(uri).catch(() => {});
  await page.ticksUntilPing();
  assert.equal(await page.ticksUntilLeaving(), 9);
});

for (const options of [{silenceTimeout: 10_000}, {isOldNode: true}]) {
  test(`a hidden page with ${Object.keys(options)} pings every 4 s, and asks for no heartbeats`, async (t) => {
    const page = await openPage(t, {hidden: true, ...options});

    assert.deepEqual([await page.ticksUntilPing(), await page.ticksUntilPing()], [4, 4]);
    assert.deepEqual(page.line.pings, [1, 1]);
    assert.equal(await page.ticksUntilLeaving(), 9);
  });
}

for (const [name, url] of urlsWithShortGrace) {
  test(`a hidden page does not rest with ${name}=29s`, async (t) => {
    const page = await openPage(t, {hidden: true, url});
    assert.equal(await page.ticksUntilLeaving(), 9);
  });
}
