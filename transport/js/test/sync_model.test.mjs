// sync in virtual time, with a session and a database that the tests control.
import assert from "node:assert/strict";
import {test} from "node:test";
import {FinalError, sync} from "../kleeblatt-sync.js";
import {WampError} from "../kleeblatt.js";
import {seededRandom} from "./helpers.mjs";

const refresh = 300_000;
const timeout = 30_000;
const spacing = 250;

/** @typedef {{signal: AbortSignal, start: number, resolve(snapshot: any): void, reject(error: unknown): void}} Load */

/** The state is the list of all values that were written. @type {(state: number[], event: {args: any[]}) => number[]} */
const append = (state, {args: [value]}) => {
  if (value === undefined) throw new Error("no value");
  return [...state, value];
};

/** Replaces the clock, the timers and Math.random for the duration of a test, and stands in for the session. */
class World {
  now = 0;
  /** @type {Load[]} */
  loads = [];
  /** @type {(load: Load) => void} */
  onload = () => {};
  /** @type {Set<{at: number, run(): void}>} */
  timers = new Set();
  /** @type {any} */
  #listener;

  /** @param {import("node:test").TestContext} t */
  constructor(t, seed = 1) {
    const original = {setTimeout, clearTimeout};
    const {random} = Math;
    this.random = seededRandom(Math.imul(seed, 0x9e3779b1));

    Object.assign(globalThis, {
      setTimeout: (/** @type {() => void} */ run, /** @type {number} */ ms) => this.after(ms, run),
      clearTimeout: (/** @type {any} */ timer) => this.timers.delete(timer),
    });
    performance.now = () => this.now;
    Math.random = () => this.random(1000) / 1000;

    this.restore = () => {
      Object.assign(globalThis, original);
      Reflect.deleteProperty(performance, "now");
      Math.random = random;
    };
    t.after(this.restore);
  }

  /** @param {Partial<import("../kleeblatt-sync.js").SyncOptions<number[]>>} options */
  start(options) {
    /** @type {any} */
    const session = {
      status: {state: "connected"},
      [Symbol.for("kleeblatt.host")]: {watchers: new Set(), obstacles: {watchers: new Set(), find() {}}, timing: {maxBackoff: Infinity}, library: {WampError}},
      subscribe: async (/** @type {string} */ _, /** @type {unknown} */ handler, /** @type {any} */ {ongap}) => {
        this.#listener = {handler, ongap};
        return {ended: new Promise(() => {})};
      },
    };

    const load = (/** @type {{signal: AbortSignal}} */ {signal}) =>
      new Promise((resolve, reject) => {
        this.loads.push({signal, start: this.now, resolve, reject});
        this.onload(this.lastLoad);
      });

    return sync(session, "topic", {load, ...options});
  }

  get lastLoad() {
    return this.loads[this.loads.length - 1];
  }

  /** @param {unknown} version @param {unknown[]} args */
  event(version, ...args) {
    this.#listener.handler({args, kwargs: {version}});
  }

  /** @param {string} reason */
  gap(reason) {
    this.#listener.ongap({reason, complete: reason === "crashed"});
  }

  /** @param {number} ms @param {() => void} run */
  after(ms, run) {
    const timer = {at: this.now + ms, run};
    this.timers.add(timer);
    return timer;
  }

  /** @param {number} ms */
  async advance(ms) {
    const end = this.now + ms;
    for (;;) {
      await new Promise(setImmediate);
      const next = [...this.timers].reduce((a, b) => (b.at < a.at ? b : a), {at: Infinity, run() {}});
      if (next.at > end) break;

      this.timers.delete(next);
      this.now = next.at;
      next.run();
    }

    this.now = end;
  }
}

/** Returns a sync that has loaded version 0. @param {World} world */
async function loaded(world, options = {}) {
  const synced = world.start({apply: append, ...options});
  await world.advance(0);
  world.lastLoad.resolve({version: 0, state: []});
  await world.advance(1000);
  return synced;
}

/** Runs 60 s of writes and faults, and checks that the state then equals the database. @param {World} world */
async function checkConvergence(world) {
  const {random} = world;
  const withApply = random(4) > 0;
  const lossPercent = [0, 0, 10, 60][random(4)];
  const badLoadPercent = [0, 0, 30, 70][random(4)];
  const maxDelay = [1, 2500, 8000][random(3)];
  const losesLast = random(3) === 0;
  const faultsEnd = 60_000;
  /** @type {number[]} */
  const database = [];

  let idleSince = -Infinity;
  world.onload = ({signal, resolve, reject}) => {
    assert(world.now >= idleSince + spacing, "loads overlap, or are not spaced");
    idleSince = Infinity;
    signal.addEventListener("abort", () => {
      idleSince = world.now;
    });

    const isBad = world.now < faultsEnd && random(100) < badLoadPercent;
    const duration = random(isBad ? 2 * timeout : 200);
    let snapshot = {};
    world.after(random(duration), () => {
      snapshot = {version: database.length, state: [...database]};
    });

    world.after(duration, () => {
      if (signal.aborted) return resolve({version: 1e6, state: [-1]});
      idleSince = world.now;
      return isBad && random(2) ? reject(new Error("the backend is down")) : resolve(snapshot);
    });
  };

  const synced = world.start(withApply ? {apply: append} : {});
  synced.subscribe(({state = []}) => assert.deepEqual(state, database.slice(0, state.length), "the database never had this state"));

  while (world.now < faultsEnd) {
    await world.advance(random(2) ? random(50) : random(6000));
    const value = random(1000);
    const version = database.push(value);
    const isLost = world.now < faultsEnd ? random(100) < lossPercent : losesLast;
    const copies = isLost ? 0 : 1 + random(2);
    for (let i = 0; i < copies; i++) world.after(random(maxDelay), () => world.event(version, value));
  }

  // A bad load may still have to time out, and its retry to wait.
  await world.advance(maxDelay + 6000 + (badLoadPercent ? timeout + 10_000 : 0));
  if (withApply && !lossPercent && !badLoadPercent && maxDelay < 3000) assert.equal(world.loads.length, 1, "a load had no reason");

  if (losesLast) await world.advance(refresh);
  assert.deepEqual(synced.current, {status: "live", state: database, error: undefined});
  synced.close();
}

test("the state ends equal to the database, whatever happens to events and loads", async (t) => {
  for (let seed = 1; seed <= 200; seed++) {
    const world = new World(t, seed);
    await checkConvergence(world).catch((cause) => assert.fail(new Error(`seed ${seed}`, {cause})));
    world.restore();
  }
});

test("the loads after unreachable and no_start back off until they are periodic", async (t) => {
  const world = new World(t);
  const synced = await loaded(world);
  world.onload = ({resolve}) => resolve({version: 0, state: []});

  for (const reason of ["unreachable", "no_start"]) {
    const first = world.loads.length;
    world.gap(reason);
    await world.advance(12 * refresh);

    const intervals = world.loads.slice(first + 1).map(({start}, i) => start - world.loads[first + i].start);
    const observed = `after ${reason}, the intervals between loads are ${intervals} ms`;
    assert(intervals[0] >= 45_000, `${observed}, want the first at least 45 s`);
    assert(intervals[0] <= 60_000, `${observed}, want the first at most 60 s`);
    assert(intervals[1] > 60_000, `${observed}, want the second above 60 s`);
    assert(intervals[1] <= 180_000, `${observed}, want the second at most 180 s`);
    assert(new Set(intervals).size > 5, `${observed}, want more than 5 different ones`);
    assert(intervals.slice(2).every((ms) => ms > refresh / 2), `${observed}, want the later ones above ${refresh / 2} ms`);
    assert(intervals.slice(2).every((ms) => ms <= refresh), `${observed}, want the later ones at most ${refresh} ms`);
  }

  synced.close();
  assert.equal(world.timers.size, 0);
});

test("repeated notices of a lost machine spread the loads evenly over 30 s", async (t) => {
  const world = new World(t);
  const loadsPerFiveSeconds = [0, 0, 0, 0, 0, 0];

  for (let page = 0; page < 300; page++) {
    const synced = await loaded(world);
    const noticeAt = world.now;
    for (const reason of ["unreachable", "no_start", "evicted"]) world.gap(reason);
    await world.advance(30_000);
    loadsPerFiveSeconds[Math.floor((world.lastLoad.start - noticeAt) / 5000)]++;
    synced.close();
  }

  const observed = `the loads per 5 s are ${loadsPerFiveSeconds}`;
  assert(loadsPerFiveSeconds.every((count) => count > 25), `${observed}, want more than 25 each`);
  assert(loadsPerFiveSeconds.every((count) => count < 75), `${observed}, want fewer than 75 each`);
});

test("a full buffer causes a load, also if it fills during one", async (t) => {
  const world = new World(t);
  const synced = await loaded(world);

  for (const loads of [2, 3]) {
    for (let version = 2; version <= 1026; version++) world.event(version, version);
    world.lastLoad.resolve({version: 0, state: []});
    await world.advance(1500);
    assert.deepEqual([world.loads.length, synced.current.status], [loads, "stale"]);
  }
});

test("a slow periodic load makes the state stale while it holds events back", async (t) => {
  const world = new World(t);
  const synced = await loaded(world, {refresh: 20_000});
  await world.advance(19_000);

  world.event(1, 7);
  await world.advance(2999);
  assert.equal(synced.current.status, "live");

  await world.advance(1);
  assert.equal(synced.current.status, "stale");

  world.lastLoad.resolve({version: 0, state: []});
  await world.advance(5000);
  assert.deepEqual([world.loads.length, synced.current.status, synced.current.state], [2, "live", [7]]);
});

test("mistakes in load and apply are reported, and never become the state", async (t) => {
  const world = new World(t);
  const synced = world.start({apply: /** @type {any} */ (async () => [])});

  for (const [result, message] of [[[], /must return {state}/], [{state: [], version: "1"}, /must be an integer/]]) {
    await world.advance(2000);
    world.lastLoad.resolve(result);
    await world.advance(0);
    assert.equal(synced.current.status, "loading");
    assert.match(String(synced.current.error), /** @type {RegExp} */ (message));
  }

  await world.advance(2000);
  world.lastLoad.resolve({version: 0, state: [1]});
  await world.advance(0);
  world.event(1, 2);
  assert.deepEqual(synced.current.state, [1]);
  assert.match(String(synced.current.error), /must not be async/);

  await world.advance(2000);
  const error = new FinalError("the board is deleted");
  world.lastLoad.reject(error);
  await world.advance(0);
  assert.deepEqual(synced.current, {status: "ended", state: undefined, error});
  assert.equal(world.timers.size, 0);
});

test("apply and listeners may close the sync", async (t) => {
  const world = new World(t);
  const first = await loaded(world, {apply: () => [first.close()]});
  world.event(1, 1);
  assert.deepEqual(first.current, {status: "ended", state: undefined, error: undefined});

  const second = await loaded(world);
  /** @type {string[]} */
  const seen = [];
  second.subscribe(({state}) => state?.length && second.close());
  second.subscribe(({status}) => seen.push(status));

  world.event(1, 1);
  assert.deepEqual(seen, ["live", "ended"]);
  assert.equal(world.timers.size, 0);
});
