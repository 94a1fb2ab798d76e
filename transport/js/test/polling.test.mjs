// The fallback to long polling, through an HTTP proxy that balances requests over real nodes.
import assert from "node:assert/strict";
import {once} from "node:events";
import http from "node:http";
import net from "node:net";
import {after, describe, test} from "node:test";
import {SignedOut} from "../kleeblatt.js";
import {startCluster} from "../kleeblatt-testing.js";
import {binary} from "./environment.mjs";
import {open, seededRandom, tokenFor, uniqueUri, until, url as urlWithoutPolling} from "./helpers.mjs";

const {urls} = await startCluster({binary, nodes: 2, config: new URL("polling.yaml", import.meta.url)});

/** @typedef {"refuse" | "lose" | "hang" | "page" | "gone" | "large" | undefined} Fault */

/** The proxies outlive their tests, because a session that closes still sends requests. @type {(() => void)[]} */
const proxyClosers = [];
after(() => proxyClosers.forEach((close) => close()));

/**
 * Starts a proxy. `upgrade` is its response to a WebSocket, and `fault` decides about each other request.
 * The response "cut" passes the WebSocket on, and ends it after the node's first message.
 */
async function startOffice(upgrade = "refuse", nodes = urls) {
  const office = {
    url: "",
    upgrade,
    webSockets: 0,
    /** @type {(path: string) => Fault} */
    fault: () => undefined,
    /** @type {string[]} */
    requests: [],
    cut: () => sockets.forEach((socket) => socket.destroy()),
  };
  /** @type {Set<net.Socket>} */
  const sockets = new Set();

  const server = http.createServer((request, response) => {
    const {url: path = "", method, headers} = request;
    const {port} = new URL(nodes[office.requests.push(path) % nodes.length]);
    const fault = office.fault(path);
    if (fault === "hang") return;
    if (fault && fault !== "lose") return void response.writeHead({refuse: 502, page: 200, gone: 404, large: 413}[fault]).end("<html>");

    const upstream = http.request({host: "127.0.0.1", port, path, method, headers, agent: false}, (reply) => {
      if (fault === "lose") response.writeHead(502).end();
      else reply.pipe(response.writeHead(reply.statusCode ?? 502, reply.headers));
    });
    request.pipe(upstream).on("error", () => response.destroy());
    response.on("close", () => upstream.destroy());
  });

  server.on("connection", (socket) => sockets.add(socket.on("error", () => {})));
  server.on("upgrade", ({headers}, socket) => {
    office.webSockets++;
    if (office.upgrade === "refuse") socket.end("HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n");
    if (office.upgrade !== "pass" && office.upgrade !== "cut") return;

    const node = net.connect(Number(new URL(nodes[0]).port), "127.0.0.1").on("error", () => {});
    sockets.add(node);
    node.write(["GET /ws HTTP/1.1", ...Object.entries(headers).map((pair) => pair.join(": ")), "\r\n"].join("\r\n"));
    socket.pipe(node);
    if (office.upgrade === "pass") return void node.pipe(socket);

    node.once("data", (handshake) => {
      socket.write(handshake);
      node.once("data", (message) => {
        socket.end(message);
        node.destroy();
      });
    });
  });

  await once(server.listen(0, "127.0.0.1"), "listening");
  office.url = `ws://127.0.0.1:${/** @type {net.AddressInfo} */ (server.address()).port}/ws`;
  proxyClosers.push(() => {
    server.close();
    office.cut();
  });
  return office;
}

// The tests run one at a time, because the client abandons a probe after 3 s, and concurrent probes delay each other.
describe("long polling", () => {
  for (const upgrade of ["refuse", "hang"]) {
    test(`the client falls back with one token and no error if WebSocket handshakes ${upgrade}`, async (t) => {
      const {url} = await startOffice(upgrade);
      const ticket = t.mock.fn(() => tokenFor("ann"));

      const session = await open(t, {url, auth: {ticket}, wait: true, silenceTimeout: undefined});

      assert.deepEqual(session.statuses.map(({transport}) => transport), ["longpoll"]);
      assert.equal(ticket.mock.callCount(), 1);
    });
  }

  for (const serializer of /** @type {const} */ (["json", "msgpack"])) {
    test(`a proxy's errors lose and repeat no message in ${serializer}`, async (t) => {
      const office = await startOffice();
      const session = await open(t, {url: office.url, serializer});
      const topic = uniqueUri();
      /** @type {unknown[]} */
      const received = [];
      await session.subscribe(topic, ({args}) => received.push(args[0]));

      const random = seededRandom(1);
      office.fault = () => /** @type {Fault[]} */ (["refuse", "lose", "page"])[random(12)];
      const sent = Array.from({length: 60}, (_, i) => `${i} ${"ü".repeat(random(2000))}`);
      for (const [i, text] of sent.entries()) await session.publish(topic, [text], {excludeMe: false, acknowledge: i % 4 === 3});
      await until(() => received.length >= sent.length);

      assert.deepEqual(received, sent);
      assert.equal(session.losses(), 0);
    });
  }

  test("a request that hangs is repeated", async (t) => {
    const office = await startOffice();
    const session = await open(t, {url: office.url});

    let sends = 0;
    office.fault = (path) => (path.includes("/send") && !sends++ ? "hang" : undefined);

    await session.publish(uniqueUri(), [], {acknowledge: true});
  });

  test("a session continues through another URL when its own fails", async (t) => {
    const [first, second] = [await startOffice(), await startOffice()];
    const session = await open(t, {url: /** @type {any} */ ([first.url, second.url])});

    (session.url === first.url ? first : second).fault = () => "refuse";
    await session.publish(uniqueUri(), [], {acknowledge: true});

    assert.equal(session.losses(), 0);
  });

  test("messages up to the announced limit pass, and a larger one fails alone", async (t) => {
    const session = await open(t, {url: (await startOffice()).url});
    const uri = uniqueUri();
    await session.register(uri, ({args}) => args[0].length);
    const size = session.details.x_limits.message - 100;

    await assert.rejects(session.call(uri, ["x".repeat(size + 100)]), /accepts at most 1048572/);
    assert.deepEqual(await Promise.all([1000, size, size].map((n) => session.call(uri, ["x".repeat(n)]))), [1000, size, size]);
  });

  test("a message that is too large for a proxy fails, and the error names both limits", async (t) => {
    const office = await startOffice();
    const session = await open(t, {url: office.url});
    await session.publish(uniqueUri(), [], {acknowledge: true});

    let sends = 0;
    office.fault = (path) => (path.includes("/send") && !sends++ ? "large" : undefined);
    const published = session.publish(uniqueUri(), ["x".repeat(10_000)], {once: true});

    await assert.rejects(published, {uri: "wamp.error.payload_size_exceeded", message: /proxy or limits\.body/});
  });

  test("the next reconnect returns to WebSocket, and a later one falls back again", async (t) => {
    const office = await startOffice();
    const session = await open(t, {url: office.url});

    office.upgrade = "pass";
    office.fault = (path) => (path.includes("/receive") ? "gone" : undefined);
    office.cut();
    await until(() => session.status.transport === "websocket");

    office.upgrade = "refuse";
    office.fault = () => undefined;
    office.cut();
    await until(() => session.status.transport === "longpoll");
  });

  test("an outage that ends before the probe causes no fallback", async (t) => {
    const office = await startOffice();
    office.fault = () => {
      office.upgrade = "pass";
      return undefined;
    };

    const session = await open(t, {url: office.url});

    assert.equal(session.status.transport, "websocket");
  });

  test("a refused login causes no fallback", async (t) => {
    const {url, requests} = await startOffice("pass");

    await assert.rejects(open(t, {url, auth: {ticket: "wrong"}}), /wamp\.error\./);

    assert(!requests.includes("/longpoll/open"), "the client has opened a transport");
  });

  test("longpoll: false turns the fallback off", async (t) => {
    const {url, requests} = await startOffice();

    await assert.rejects(open(t, {url, longpoll: false}), /proxy/);

    assert.deepEqual(requests, []);
  });

  test("the error mentions proxies if the node offers no long polling", async (t) => {
    const {url} = await startOffice("refuse", [urlWithoutPolling]);

    await assert.rejects(open(t, {url}), /a proxy blocks WebSocket/);
  });
});

describe("the return to WebSocket", () => {
  /**
   * Opens a session that polls. Its trial of WebSocket waits for a token until the test calls `startTrial`.
   * @param {import("node:test").TestContext} t
   * @param {Awaited<ReturnType<typeof startOffice>>} office
   */
  async function openPolling(t, office) {
    const trial = Promise.withResolvers();
    const ticket = t.mock.fn(async () => tokenFor("ann"));
    ticket.mock.mockImplementationOnce(() => trial.promise, 1);

    const session = await open(t, {url: office.url, auth: {ticket}, tokenTimeout: 0, timing: {pollingTime: 1, probation: 1}});
    await until(() => ticket.mock.callCount() === 2);
    office.webSockets = 0;
    return Object.assign(session, {startTrial: (/** @type {unknown} */ token = tokenFor("ann")) => trial.resolve(token)});
  }

  /** Makes enough requests for a further trial to start. @param {import("../kleeblatt.js").Session} session */
  async function keepBusy(session) {
    for (let i = 0; i < 20; i++) await session.call("wamp.session.count");
  }

  test("the move loses no event, call or testament", async (t) => {
    const office = await startOffice();
    const [session, peer] = [await openPolling(t, office), await open(t, {url: urls[0]})];
    const [topic, keptTopic, testament, incoming, outgoing] = Array.from({length: 5}, uniqueUri);
    /** @type {Record<string, unknown[]>} */
    const events = {[topic]: [], [keptTopic]: [], [testament]: []};
    const record = (/** @type {import("../kleeblatt.js").Event} */ event) => events[event.topic].push(event.args[0]);

    await session.subscribe(topic, record, {x_barrier: 5000});
    await session.subscribe(keptTopic, record, {keep: true, x_barrier: 5000});
    await peer.subscribe(testament, record, {x_barrier: 5000});
    await session.call("wamp.session.add_testament", [testament, ["gone"], {}]);

    const result = Promise.withResolvers();
    const handler = t.mock.fn(() => result.promise);
    await session.register(incoming, handler, {x_barrier: 5000});
    await peer.register(outgoing, handler, {x_barrier: 5000});
    const calls = Promise.all([peer.call(incoming), session.call(outgoing)]);
    await until(() => handler.mock.callCount() === 2);

    office.upgrade = "pass";
    session.startTrial();
    /** @type {number[]} */
    const sent = [];
    await until(async () => {
      await Promise.all([topic, keptTopic].map((uri) => peer.publish(uri, [sent.length], {acknowledge: true})));
      sent.push(sent.length);
      if (session.status.transport === "websocket") result.resolve("done");
      return office.requests.some((path) => path.includes("/close"));
    });
    await until(() => events[topic].includes(sent.at(-1)) && events[keptTopic].includes(sent.at(-1)));

    assert.deepEqual(await calls, ["done", "done"]);
    assert.deepEqual(events, {[topic]: sent, [keptTopic]: sent, [testament]: []});
    assert.equal(session.losses(), 0);
  });

  for (const upgrade of ["refuse", "cut"]) {
    test(`a session keeps polling after one trial if the proxy's response is ${upgrade}`, async (t) => {
      const office = await startOffice();
      const session = await openPolling(t, office);

      office.upgrade = upgrade;
      session.startTrial();
      await until(() => office.webSockets);
      await keepBusy(session);

      assert.equal(office.webSockets, 1);
      assert.deepEqual(session.statuses.map(({transport}) => transport), ["longpoll"]);
    });
  }

  test("a reconnect abandons the trial, and the next polling connection makes its own", async (t) => {
    const office = await startOffice();
    const session = await openPolling(t, office);

    office.fault = (path) => {
      if (path.endsWith("/open")) office.upgrade = "pass";
      return office.upgrade === "refuse" ? "gone" : undefined;
    };
    office.cut();
    await until(() => session.status.transport === "websocket");
    const {webSockets} = office;
    session.startTrial();
    await keepBusy(session);

    assert.deepEqual(session.statuses.map(({state, transport}) => transport ?? state), ["longpoll", "lost", "longpoll", "websocket"]);
    assert.equal(office.webSockets, webSockets);
  });

  test("a user who has signed out closes the session in the trial", async (t) => {
    const session = await openPolling(t, await startOffice());

    session.startTrial(Promise.reject(new SignedOut()));

    await until(() => session.status.error instanceof SignedOut);
  });
});

describe("WebSockets that are cut after opening", () => {
  // On a slow machine, a cut must still fall into the probation.
  const probation = 60_000;

  test("the client polls after three sessions have been cut", async (t) => {
    const office = await startOffice("cut");

    const session = await open(t, {url: office.url, timing: {probation}});
    await until(() => session.status.transport === "longpoll");

    await session.call("wamp.session.count");
    assert(office.webSockets >= 3, `the client has tried ${office.webSockets} WebSockets, want at least 3`);
  });

  test("the first connect succeeds if logins are cut, and uses no token twice", async (t) => {
    const office = await startOffice("cut");
    const ticket = t.mock.fn(() => tokenFor("ann"));

    const session = await open(t, {url: office.url, auth: {ticket}, timing: {probation}});

    assert.equal(session.status.transport, "longpoll");
    assert.equal(ticket.mock.callCount(), office.webSockets + 1);
  });

  test("failed trials cost the session nothing, and it returns when the cuts end, as after a crash loop", async (t) => {
    const office = await startOffice("cut");
    const session = await open(t, {url: office.url, timing: {probation, pollingTime: 100}});
    await until(() => session.status.transport === "longpoll");
    const {webSockets} = office;
    const statuses = session.statuses.length;

    await until(() => office.webSockets > webSockets);
    Reflect.get(session, Symbol.for("kleeblatt.host")).timing.probation = 1;
    office.upgrade = "pass";
    await until(() => session.status.transport === "websocket");

    assert.deepEqual(session.statuses.slice(statuses).map(({transport}) => transport), ["websocket"]);
  });

  test("the client tries WebSocket again if long polling fails too", async (t) => {
    const office = await startOffice("cut");
    const session = await open(t, {url: office.url, timing: {probation}});
    await until(() => session.status.transport === "longpoll");

    office.upgrade = "pass";
    office.fault = () => "gone";
    office.cut();

    await until(() => session.status.transport === "websocket");
  });

  test("sessions that the node ends cause no fallback", async (t) => {
    const office = await startOffice("pass");
    const session = await open(t, {url: office.url, timing: {probation}});

    for (let losses = 1; losses <= 4; losses++) {
      await assert.rejects(session.call(uniqueUri(), [], /** @type {any} */ ({disclose_me: "yes"})), {uri: "wamp.error.protocol_violation"});
      await until(() => session.losses() === losses && session.status.state === "connected");
    }

    assert.deepEqual(office.requests, []);
  });
});

describe("a WebSocket constructor that throws", () => {
  /** Forbids WebSockets as Safari does. @param {import("node:test").TestContext} t */
  function forbidWebSockets(t) {
    const {WebSocket} = globalThis;
    t.after(() => Object.assign(globalThis, {WebSocket}));
    Object.assign(globalThis, {
      WebSocket: function () {
        throw new DOMException("The operation is insecure.", "SecurityError");
      },
    });
  }

  test("the client falls back", async (t) => {
    forbidWebSockets(t);

    const session = await open(t, {url: urls[0]});

    assert.equal(session.status.transport, "longpoll");
  });

  test("without long polling, the error names connect-src", async (t) => {
    forbidWebSockets(t);

    await assert.rejects(open(t), {uri: "wamp.error.network_failure", message: /operation is insecure.*connect-src/});
  });
});

for (const order of ["before", "after"]) {
  test(`a page leaves its room if it closes its session ${order} the client's own pagehide listener`, async (t) => {
    const {url} = await startOffice();
    const room = uniqueUri();
    let count = 0;
    const observer = await open(t, {url: urls[0]});
    await observer.presence(room, (members) => {
      count = members.length;
    });

    const page = new EventTarget();
    Object.assign(globalThis, {addEventListener: page.addEventListener.bind(page)});
    t.after(() => Reflect.deleteProperty(globalThis, "addEventListener"));

    if (order === "before") page.addEventListener("pagehide", () => session.close());
    const session = await open(t, {url, auth: {ticket: tokenFor("ann")}});
    if (order === "after") page.addEventListener("pagehide", () => session.close());
    await session.presence(room, () => {});
    await until(() => count === 2);

    // A browser cancels the other requests of a page that unloads.
    const {fetch} = globalThis;
    /** @type {typeof fetch} */
    const fetchWhileUnloading = (target, init) => (init?.keepalive ? fetch(target, init) : Promise.reject(new Error()));
    t.mock.method(globalThis, "fetch", fetchWhileUnloading);
    page.dispatchEvent(new Event("pagehide"));

    await until(() => count === 1);
  });
}
