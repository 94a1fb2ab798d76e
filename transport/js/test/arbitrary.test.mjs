// A property test: whatever the application passes, each promise settles and the connection survives.
// SEED and ROUNDS in the environment choose other inputs.
import assert from "node:assert/strict";
import {join} from "node:path";
import {test} from "node:test";
import {inspect} from "node:util";
import {openOutbox} from "../kleeblatt-outbox.js";
import {connect, Result, WampError} from "../kleeblatt.js";
import {open, seededRandom, temporaryDir, uniqueUri, url} from "./helpers.mjs";

const firstSeed = Number(process.env.SEED ?? 1);
const rounds = Number(process.env.ROUNDS ?? 600);

const optionNames = {
  call: "kwargs timeout idempotent onprogress signal discloseMe rkey runmode",
  publish: `kwargs acknowledge once excludeMe discloseMe retain retainFor exclude excludeAuthid excludeAuthrole eligible eligibleAuthid
    eligibleAuthrole`,
  subscribe: "match keep last newest getRetained ongap",
  register: "match invoke concurrency forceReregister discloseCaller shard forwardTimeout resumable buffer keepFor perCaller shareHandles",
  stream: "kwargs signal discloseMe rkey",
  attach: "from signal",
  presence: "state",
  outbox: "user anonymous maxBytes ordered onerror onchange",
  connect: "realm auth serializer onstatus signal tokenTimeout",
};

function fail() {
  throw new Error("thrown by a value");
}

/** @param {number} depth @returns {unknown} */
function nested(depth) {
  return depth ? [nested(depth - 1)] : [];
}

function cyclic() {
  const value = {self: {}};
  value.self = value;
  return value;
}

function revokedProxy() {
  const {proxy, revoke} = Proxy.revocable({}, {});
  revoke();
  return proxy;
}

class Generator {
  /** @param {number} seed */
  constructor(seed) {
    this.random = seededRandom(seed);
  }

  /** @template T @param {T[]} values */
  pick(values) {
    return values[this.random(values.length)];
  }

  /** @returns {any} */
  scalar() {
    return this.pick([
      undefined, null, true, false, 0, -0, 1, 7, -1, 16.5, 2 ** 31, 2 ** 53, 2 ** 53 + 2, 1e300, NaN, Infinity, -Infinity,
      0n, 5n, -5n, 2n ** 63n, 2n ** 64n, "", "5", "exact", "prefix", "wildcard", "roundrobin", "a b", "a..b", "\0", "\0AAAA", "\ud800",
      "wamp.error.canceled", "kleeblatt.session.resume", "x".repeat(2000), Symbol("symbol"), () => {},
    ]);
  }

  /** @returns {any} */
  oddObject() {
    const inner = this.scalar();
    const makers = [
      cyclic, revokedProxy, () => nested(600), () => Object.create(null), () => new Date(NaN), () => new Date(0), () => new Map([[1, 2]]),
      () => new Set([1]), () => new Uint8Array(3), () => new ArrayBuffer(2), () => Object(inner), () => /x/, () => new Error("an error"),
      () => ({toJSON: () => inner}), () => ({toJSON: fail}), () => Object.assign([1], {toJSON: () => inner}), () => AbortSignal.abort(),
      () => Object.defineProperty({}, "message", {get: fail, enumerable: true}), () => JSON.parse('{"__proto__": 1}'),
      () => ({"\ud800": 1, "\ud801": 2}), () => ({uri: inner, args: inner, kwargs: inner}),
    ];
    return this.pick(makers)();
  }

  /** @returns {any} */
  value(depth = 2) {
    const kind = this.random(depth ? 8 : 5);
    if (kind < 4) return this.scalar();
    if (kind < 5) return this.oddObject();

    const values = Array.from({length: this.random(3)}, () => this.value(depth - 1));
    return kind < 7 ? values : Object.fromEntries(values.map((value, i) => [`key${i}`, value]));
  }

  /** Returns the valid value most of the time, so that one argument's error does not hide the others. @param {unknown} valid */
  mostly(valid) {
    return this.random(5) ? valid : this.value();
  }

  /** @param {keyof typeof optionNames} method */
  options(method) {
    const names = optionNames[method].split(/\s+/);
    return this.mostly(Object.fromEntries(Array.from({length: this.random(3)}, () => [this.pick(names), this.value()])));
  }

  /** Returns what a handler returns or throws. */
  outcome() {
    const error = () => Object.assign(new WampError("com.example.error"), {[this.pick(["uri", "args", "kwargs"])]: this.value()});
    return this.pick([() => this.value(), () => new Result(this.value(), this.value()), error])();
  }
}

/** @param {import("../kleeblatt.js").Run} run */
async function readToEnd(run) {
  for await (const _ of run);
  await Promise.all([run.handle, run.result, run.cancel()]);
}

/**
 * Returns the actions of a round. Each one makes a request, and undoes it if it succeeds.
 * @param {any} session
 * @param {Generator} generate
 * @param {string} uri is registered by the session
 * @param {string} dir for the outboxes
 * @returns {Record<string, [unknown[], (...args: any[]) => unknown]>}
 */
function actions(session, generate, uri, dir) {
  const args = () => generate.mostly([generate.value()]);
  const handler = generate.mostly(() => {});
  const [target, unused] = [generate.mostly(uri), generate.mostly(uniqueUri())];

  return {
    call: [[target, args(), generate.options("call")], (...all) => session.call(...all)],
    publish: [[target, args(), generate.options("publish")], (...all) => session.publish(...all)],
    subscribe: [
      [target, handler, generate.options("subscribe")],
      async (...all) => {
        const subscription = await session.subscribe(...all);
        await subscription.ready;
        await subscription.unsubscribe();
      },
    ],
    register: [[unused, handler, generate.options("register")], async (...all) => (await session.register(...all)).unregister()],
    stream: [[generate.mostly(`${uri}.stream`), args(), generate.options("stream")], (...all) => readToEnd(session.stream(...all))],
    attach: [
      [generate.mostly(undefined), generate.options("attach")],
      async (handle, options) => readToEnd(session.attach(handle ?? (await session.stream(`${uri}.stream`).handle), options)),
    ],
    presence: [
      [target, handler, generate.options("presence"), generate.value()],
      async (topic, onchange, options, state) => {
        const room = await session.presence(topic, onchange, options);
        await room.update(state).finally(room.leave);
      },
    ],
    outbox: [
      [target, generate.options("outbox"), generate.value(), generate.value()],
      async (procedure, options, value, key) => {
        const box = await openOutbox(session, procedure, {anonymous: true, ...options, file: join(dir, uniqueUri())});
        const outcomes = [box.send(value), box.retry(key), box.remove(key), box.failing(key), box.rejected(key), box.status()];
        await Promise.allSettled(outcomes);
        await box.close();
      },
    ],
    connect: [[generate.mostly(url), generate.options("connect")], async (urls, options) => (await connect(urls, options)).close()],
  };
}

for (const serializer of /** @type {const} */ (["msgpack", "json"])) {
  test(`arbitrary values in ${serializer}, seed ${firstSeed}`, async (t) => {
    const session = await open(t, {serializer, timing: {giveUpAfter: 100}});
    const generate = new Generator(firstSeed + serializer.length);
    const uri = uniqueUri();
    const dir = temporaryDir(t);

    await session.register(uri, ({progress}) => {
      const outcome = generate.outcome();
      const kind = generate.random(3);
      if (kind === 0) throw outcome;
      if (kind === 1) progress(outcome);
      return outcome;
    });

    async function* generateItems() {
      if (generate.random(2)) yield generate.outcome();
      if (!generate.random(4)) throw generate.outcome();
      return generate.outcome();
    }
    await session.register(`${uri}.stream`, generateItems, {resumable: true});

    const succeeded = new Set();
    for (let round = 0; round < rounds; round++) {
      const [name, [args, action]] = generate.pick(Object.entries(actions(session, generate, uri, dir)));
      const describe = () => `round ${round}: ${name} ${inspect(args, {depth: 4, maxStringLength: 40, showProxy: true})}`;

      const watchdog = setTimeout(() => assert.fail(`the promise does not settle in ${describe()}`), 30_000);
      try {
        await action(...args);
        succeeded.add(name);
      } catch {
        // Any error is acceptable.
      }

      await session.call("wamp.session.count").catch(() => {});
      clearTimeout(watchdog);
      if (session.losses()) assert.fail(`${session.statuses[1].text} in ${describe()}`);
    }

    assert.deepEqual([...succeeded].sort(), Object.keys(optionNames).sort(), "every method has succeeded at least once");
  });
}
