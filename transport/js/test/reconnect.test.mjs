// When the client reconnects, and as whom.
import assert from "node:assert/strict";
import dns from "node:dns";
import {getEventListeners, once} from "node:events";
import net from "node:net";
import {test} from "node:test";
import {setImmediate} from "node:timers/promises";
import {open, Proxy, tokenFor, uniqueUri, until, url} from "./helpers.mjs";

const userChanged = {uri: "kleeblatt.error.user_changed"};

/**
 * Records the delays of the client's timers, and replaces them.
 * @param {import("node:test").TestContext} t
 * @param {number} replacement
 */
function replaceDelays(t, replacement) {
  const {setTimeout} = globalThis;
  /** @type {number[]} */
  const delays = [];
  t.mock.method(globalThis, "setTimeout", (/** @type {() => void} */ callback, /** @type {number} */ ms, /** @type {[]} */ ...args) => {
    if (!new Error().stack?.split("\n").slice(1, 5).join().includes("kleeblatt.js")) return setTimeout(callback, ms, ...args);
    delays.push(ms);
    return setTimeout(callback, replacement, ...args);
  });
  return delays;
}

test("a failing token function is retried at least every 2 s", async (t) => {
  const delays = replaceDelays(t, 0);
  let failures = 0;
  const ticket = async () => {
    failures++;
    if (failures <= 12) throw new TypeError("fetch failed");
    return tokenFor("ann");
  };

  await open(t, {wait: true, auth: {ticket}, tokenTimeout: 0, timing: {maxBackoff: Infinity}}).then(() => t.mock.restoreAll());

  const retries = delays.slice(0, 12);
  assert(Math.max(...retries) <= 2000, `the retries waited ${retries} ms, want at most 2000 each`);
  assert(retries[11] >= 1000, `the retries waited ${retries} ms, want the last to back off to at least 1000`);
});

/** Gives this process a window and a document until the test ends. @param {import("node:test").TestContext} t */
function imitatePage(t) {
  const window = new EventTarget();
  const document = Object.assign(new EventTarget(), {visibilityState: "visible", hidden: false});
  const globals = {
    document,
    addEventListener: window.addEventListener.bind(window),
    // Node.js ignores a third argument that is not an object.
    removeEventListener: (/** @type {string} */ type, /** @type {any} */ listener, capture = false) => window.removeEventListener(type, listener, {capture}),
  };

  Object.assign(globalThis, globals);
  t.after(() => Object.keys(globals).forEach((name) => Reflect.deleteProperty(globalThis, name)));
  return {window, document};
}

for (const type of ["resume", "visibilitychange", "pageshow"]) {
  test(`when a page returns from the back/forward cache with ${type}, its requests wait for a new connection`, async (t) => {
    const topic = uniqueUri();
    /** @type {unknown[]} */
    const received = [];
    await (await open(t)).subscribe(topic, ({args}) => received.push(args[0]));

    const {window, document} = imitatePage(t);
    const proxy = await Proxy.start(t);
    const session = await open(t, {url: proxy.url});

    window.dispatchEvent(new Event("pagehide"));
    document.hidden = true;
    window.dispatchEvent(new Event("visibilitychange"));
    await session.publish(topic, ["leaving"], {acknowledge: true});
    assert.equal(session.losses(), 0, "the connection has closed while the page was leaving");

    // The client learns of the cut only in a later task.
    proxy.cut();
    document.hidden = false;
    window.dispatchEvent(new Event(type));
    await Promise.all([session.publish(topic, ["back"]), session.call("wamp.session.count")]);
    window.dispatchEvent(new Event("pageshow"));
    await session.call("wamp.session.count");

    await until(() => received.length === 2);
    assert.deepEqual(received, ["leaving", "back"]);
    assert.equal(session.losses(), 1);

    await session.close();
    assert.deepEqual(getEventListeners(window, type), []);
  });
}

test("a page reconnects at once when it goes online or becomes visible", async (t) => {
  const {window, document} = imitatePage(t);
  const proxy = await Proxy.start(t);
  const session = await open(t, {url: proxy.url});
  const delays = replaceDelays(t, 3600_000);

  for (const [target, type] of /** @type {const} */ ([[window, "online"], [document, "visibilitychange"]])) {
    delays.length = 0;
    proxy.down();
    await until(() => delays.length);
    proxy.up = true;
    target.dispatchEvent(new Event(type));
    await until(() => session.status.state === "connected");
  }

  await session.close();
  assert.deepEqual([...getEventListeners(window, "online"), ...getEventListeners(document, "visibilitychange")], []);
});

test("with background, connect resolves while no node is reachable", async (t) => {
  const proxy = await Proxy.start(t);
  proxy.down();
  const session = await open(t, {url: proxy.url, background: true});
  assert.equal(session.status.state, "lost");

  const count = session.call("wamp.session.count");
  await until(() => session.statuses.length > 1);

  proxy.up = true;
  assert((await count) > 0);
});

test("nothing that one user has requested is sent as another", async (t) => {
  const proxy = await Proxy.start(t);
  let user = "ann";
  const session = await open(t, {url: proxy.url, auth: {ticket: () => tokenFor(user)}});
  const other = await open(t);
  const [topic, procedure, own] = [uniqueUri(), uniqueUri(), uniqueUri()];

  /** @type {unknown[]} */
  const received = [];
  await other.subscribe(topic, ({args}) => received.push(args[0]));
  await other.register(procedure, () => new Promise(() => received.push("call")));
  await session.register(own, () => "restored");
  /** @type {string[]} */
  const gaps = [];
  await session.subscribe(own, () => {}, {keep: true, ongap: ({reason}) => gaps.push(reason)});

  await session.publish(topic, ["first"], {once: true});
  const room = await session.presence(topic, undefined, {state: {name: "Ann"}});
  const idempotent = session.call(procedure, [], {idempotent: true});
  await until(() => received.length === 2);

  user = "bob";
  proxy.down();
  const unacknowledged = session.publish(topic, ["lost"], {once: true});
  await until(session.losses);
  const requests = [
    idempotent,
    unacknowledged,
    session.publish(topic, ["queued"]),
    session.publish(topic, ["queued"], {once: true}),
    session.call(procedure),
    session.subscribe(uniqueUri(), () => {}),
    session.register(uniqueUri(), () => {}),
    session.presence(uniqueUri()),
    room.update({name: "Anna"}),
  ];

  proxy.up = true;
  await Promise.all(requests.map((request) => assert.rejects(request, userChanged)));
  assert.equal((await room.ended)?.uri, userChanged.uri);
  assert.deepEqual(session.statuses.flatMap(({error}) => error?.uri ?? []), [userChanged.uri]);

  await session.publish(topic, ["as bob"], {once: true});
  await until(() => received.length === 3 && gaps.length);
  assert.deepEqual({received, gaps}, {received: ["first", "call", "as bob"], gaps: ["not_resumed"]});

  const {members} = await session.presence(topic);
  assert.deepEqual(members.find(({authid}) => authid === "bob")?.state, {});
  await until(() => other.call(own).catch(() => false));
});

test("the new name of an anonymous client is not another user", async (t) => {
  const proxy = await Proxy.start(t);
  const session = await open(t, {url: proxy.url});
  const {authid} = session.details;

  proxy.cut();
  await session.publish(uniqueUri(), [], {once: true});

  await until(() => session.details.authid !== authid);
  assert(session.statuses.every(({error}) => !error));
});

test("a call of the session's own procedure waits until that is registered again", async (t) => {
  const proxy = await Proxy.start(t);
  const session = await open(t, {url: proxy.url, serializer: "json"});
  const uri = uniqueUri();
  await session.register(uri, () => "served");

  // One node confirms a registration before it reads the next message, but a cluster does not. So check the order on the wire.
  /** @type {string[]} */
  const order = [];
  const {send} = WebSocket.prototype;
  t.mock.method(WebSocket.prototype, "send", /** @this {WebSocket} @param {string} data */ function (data) {
    const [type, request, , procedure] = JSON.parse(data);
    if (procedure === uri && type === 48) order.push("CALL");
    if (procedure === uri && type === 64) {
      const {onmessage} = this;
      this.onmessage = (event) => {
        if (event.data.startsWith(`[65,${request},`)) order.push("REGISTERED");
        onmessage?.call(this, event);
      };
    }
    send.call(this, data);
  });

  proxy.down();
  await until(() => session.losses());
  const result = session.call(uri);
  proxy.up = true;
  assert.equal(await result, "served");
  assert.deepEqual(order, ["REGISTERED", "CALL"]);
});

/**
 * Replaces the client's interval timer and the clock. Returns a function that advances the clock and runs one tick.
 * @param {import("node:test").TestContext} t
 */
function controlTicks(t) {
  let now = performance.now();
  let callback = () => {};
  t.mock.method(performance, "now", () => now);

  const {setInterval} = globalThis;
  t.mock.method(globalThis, "setInterval", (/** @type {() => void} */ tick, /** @type {number} */ ms, /** @type {[]} */ ...args) => {
    if (!new Error().stack?.split("\n").slice(1, 5).join().includes("kleeblatt.js")) return setInterval(tick, ms, ...args);
    callback = tick;
    return setInterval(() => {}, ms);
  });

  return (/** @type {number} */ ms) => {
    now += ms;
    callback();
  };
}

test("a hidden tab leaves a silent node after three delayed ticks, and stays with one that responds", async (t) => {
  Object.assign(globalThis, {document: {hidden: true}});
  t.after(() => Reflect.deleteProperty(globalThis, "document"));
  const tick = controlTicks(t);
  const session = await open(t, {silenceTimeout: 10_000});

  for (let i = 0; i < 5; i++) {
    tick(60_000);
    await session.call("wamp.session.count");
  }
  assert.equal(session.losses(), 0);

  // No response can arrive between these ticks.
  for (let i = 0; i < 3; i++) tick(60_000);
  await session.call("wamp.session.count");
  assert.equal(session.losses(), 1);
});

test("a slow name server does not count as a silent node", async (t) => {
  /** @type {(() => void)[]} */
  const lookups = [];
  t.mock.method(dns, "lookup", (/** @type {any[]} */ ...args) => {
    const address = args[1].all ? [{address: "127.0.0.1", family: 4}] : "127.0.0.1";
    lookups.push(() => args.at(-1)(null, address, 4));
  });
  const tick = controlTicks(t);

  const opening = open(t, {url: url.replace("127.0.0.1", "nodes.localhost"), silenceTimeout: 10_000});
  await until(() => lookups.length);
  for (let i = 0; i < 12; i++) tick(1000);
  for (const respond of lookups) respond();

  assert.equal((await opening).status.state, "connected");
});

test("a frozen node at the first address of a host name is skipped", {skip: process.platform !== "linux" && "needs 127.0.0.2"}, async (t) => {
  const frozen = net.createServer().listen(Number(new URL(url).port), "127.0.0.2");
  await once(frozen, "listening");
  t.after(() => frozen.close());

  const addresses = [{address: "127.0.0.2", family: 4}, {address: "127.0.0.1", family: 4}];
  t.mock.method(dns, "lookup", (/** @type {any[]} */ ...args) => process.nextTick(args.at(-1), null, addresses));
  const tick = controlTicks(t);

  const opening = open(t, {url: url.replace("127.0.0.1", "nodes.localhost"), silenceTimeout: 10_000});
  const [socket] = await once(frozen, "connection");
  t.after(() => socket.destroy());
  for (let i = 0; i < 5; i++) {
    await setImmediate(); // lets the client's own lookup finish
    tick(1000);
  }

  assert.equal((await opening).status.state, "connected");
});

test("a node that lacks disks is left for the next address of its host name", {skip: process.platform !== "linux" && "needs 127.0.0.2"}, async (t) => {
  const port = Number(new URL(url).port);
  const addresses = ["127.0.0.2", "127.0.0.3", "127.0.0.4"];
  /** @type {net.Socket[]} */
  const clients = [];
  for (const address of addresses) {
    const server = net.createServer((client) => {
      const node = net.connect(port, "127.0.0.1");
      for (const [from, to] of [[client, node], [node, client]]) {
        from.on("error", () => {}).on("close", () => to.destroy()).pipe(to);
      }
      clients.push(client);
    });
    await once(server.listen(port, address), "listening");
    t.after(() => server.close());
  }
  t.after(() => clients.forEach((client) => client.destroy()));

  // On a slow machine, Node.js would give up on the first address after 250 ms.
  const attemptTimeout = net.getDefaultAutoSelectFamilyAttemptTimeout();
  net.setDefaultAutoSelectFamilyAttemptTimeout(30_000);
  t.after(() => net.setDefaultAutoSelectFamilyAttemptTimeout(attemptTimeout));

  const found = addresses.map((address) => ({address, family: 4}));
  const {lookup} = dns;
  t.mock.method(dns, "lookup", (/** @type {any[]} */ ...args) => {
    if (args[0] === "zones.localhost") process.nextTick(args.at(-1), null, found);
    else Reflect.apply(lookup, dns, args);
  });

  // The name is not that of the previous test, whose connections Node.js may have pooled.
  // After a slow handshake, the probe for long polling would count as a client.
  const session = await open(t, {url: url.replace("127.0.0.1", "zones.localhost"), serializer: "json", longpoll: false});
  const goodbye = Buffer.from(JSON.stringify([6, {}, "kleeblatt.close.disks_unavailable"]));
  await session.call("wamp.session.count");

  for (let i = 0; i < 3; i++) {
    clients[i].write(Buffer.concat([Buffer.of(0x81, goodbye.length), goodbye]));
    await until(() => session.losses() > i);
    await session.call("wamp.session.count");
    assert.equal(clients[i + 1].localAddress, addresses[(i + 1) % 3]);
  }

  await session.close();
});

test("in Firefox, HTTP requests stand in for WebSockets that would fail", async (t) => {
  t.mock.getter(navigator, "userAgent", () => "Gecko/20100101 Firefox/140.0");
  const proxy = await Proxy.start(t);
  const session = await open(t, {url: proxy.url, timing: {maxBackoff: 1}});

  const now = performance.now();
  t.mock.method(performance, "now", () => now);
  const probes = t.mock.method(globalThis, "fetch");
  const sockets = t.mock.method(globalThis, "WebSocket");

  proxy.down();
  await until(() => probes.mock.callCount() > 3 || sockets.mock.callCount() > 3);
  proxy.up = true;
  await until(() => session.status.state === "connected");

  assert.equal(sockets.mock.callCount(), 3);
});
