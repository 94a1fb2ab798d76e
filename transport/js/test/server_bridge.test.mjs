// The tokens and requests of kleeblatt/server, against real nodes.
import assert from "node:assert/strict";
import {test} from "node:test";
import {connect, Result, WampError} from "../kleeblatt.js";
import {createBackend} from "../kleeblatt-server.js";
import {startCluster} from "../kleeblatt-testing.js";
import {binary} from "./environment.mjs";
import {bridgeUrl, serveHandler} from "./http.mjs";
import {until} from "./wait.mjs";

const config = new URL("server.yaml", import.meta.url);
const cluster = await startCluster({binary, config});
const settings = {url: bridgeUrl(cluster), password: "pässword: of the backend\n", tokenSecret: "0123456789".repeat(4)};
const live = createBackend(settings);

/** @param {import("node:test").TestContext} t @param {string} ticket */
async function logIn(t, ticket, realm = "realm1") {
  const session = await connect(cluster.url, {realm, auth: {ticket}});
  t.after(() => session.close());
  return session;
}

test("a user logs in with a token, and gets the events that its claims allow", async (t) => {
  const session = await logIn(t, await live.token("jörg", {claims: {rooms: ["grün"]}}));
  const event = Promise.withResolvers();
  await session.subscribe("app.room.grün", event.resolve);
  await live.recheck("jörg");

  const sent = ["ü", 2n ** 60n, Uint8Array.of(1, 255)];
  await live.publish("app.room.grün", sent, {kwargs: {a: 1}});

  const {args, kwargs} = await event.promise;
  assert.deepEqual([args, kwargs], [sent, {a: 1}]);

  await assert.rejects(async () => session.subscribe("app.room.red", () => {}), {uri: "wamp.error.not_authorized"});
});

test("a revocation covers a token", async (t) => {
  const token = await live.token("eve");
  await live.call("kleeblatt.user.revoke", ["eve"]);
  await assert.rejects(logIn(t, token), {uri: "kleeblatt.error.revoked"});
});

test("realm applies to tokens and calls, which return results and errors", async (t) => {
  const other = createBackend({...settings, realm: "other"});
  const token = await other.token(7);
  await assert.rejects(logIn(t, token), WampError);

  const session = await logIn(t, token, "other");
  await session.register("app.user.7", ({args, kwargs}) => {
    if (kwargs.fail) throw new WampError("app.error.busy");
    return new Result(args, kwargs);
  });

  assert.equal(await other.call("app.user.7"), undefined);
  assert.equal(await other.call("app.user.7", [1]), 1);
  assert.deepEqual(await other.call("app.user.7", [1], {kwargs: {a: 2}}), new Result([1], {a: 2}));

  await assert.rejects(other.call("app.user.7", [], {kwargs: {fail: true}}), {name: "BridgeError", uri: "app.error.busy"});
  await assert.rejects(live.call("app.user.7"), {uri: "wamp.error.no_such_procedure"});
});

test("mistakes name their cause", async () => {
  const untyped = /** @type {any} */ (live);
  for (const user of [undefined, null, "", {id: 1}, NaN, Promise.resolve("ann")]) await assert.rejects(untyped.token(user), /user's id/);
  await assert.rejects(live.token("ann", {claims: {sub: "root"}}), /claim sub/);
  await assert.rejects(untyped.token("ann", {rooms: []}), /no option "rooms"/);
  await assert.rejects(untyped.publish("app.a", {text: "a"}), /args must be an array/);
  await assert.rejects(untyped.publish("app.a", [], {retain: true}), /no option "retain"/);
  await assert.rejects(live.publish("app.a", [], {options: {eligible_authid: undefined}}), /TypeError: eligible_authid must be an array/);
  await assert.rejects(live.publish("app.a", [], {options: {eligibleAuthid: undefined}}), /TypeError: eligibleAuthid is not a/);
  await assert.rejects(live.publish("app.a", [new Set([1])]), /TypeError.*loses its content/);

  await assert.rejects(createBackend({}).token("ann"), /lacks tokenSecret/);
  await assert.rejects(createBackend({...settings, url: cluster.url}).publish("app.a"), /HTTP URL/);
  await assert.rejects(createBackend({...settings, password: "wrong"}).recheck("ann"), {status: 401});
  await assert.rejects(live.publish("other.a"), {uri: "wamp.error.not_authorized", message: /"other.a" at http/});
});

test("a URL that does not respond gets no publication if there is another, and is then tried last", async (t) => {
  /** @type {string[]} */
  const bodies = [];
  const silent = await serveHandler(t, async (request) => {
    bodies.push(await request.text());
    return new Promise(() => {});
  });
  const backend = createBackend({...settings, url: [silent, settings.url]});

  for (let i = 0; i < 2; i++) assert((await backend.publish("app.a")).id);
  assert.deepEqual(bodies, [""]);

  await assert.rejects(createBackend({...settings, url: silent}).publish("app.a", [], {timeout: 50}), {uri: "wamp.error.timeout"});
});

test("a request is repeated after a failed lookup or connection, but not after a failed read", async (t) => {
  const {mock} = t.mock.method(globalThis, "fetch");
  const failOnce = (/** @type {object} */ cause) => mock.mockImplementationOnce(() => Promise.reject(new TypeError("fetch failed", {cause})));
  const noRoute = {syscall: "connect", code: "EHOSTUNREACH"};

  for (const cause of [{syscall: "getaddrinfo", code: "ENOTFOUND"}, noRoute, new AggregateError([noRoute, noRoute])]) {
    failOnce(cause);
    assert((await live.publish("app.a")).id);
  }

  failOnce({...noRoute, syscall: "read"});
  await assert.rejects(live.publish("app.a"), {uri: "wamp.error.network_failure", message: /EHOSTUNREACH/});
});

test("the errors of Bun and Deno show whether a request was sent", async (t) => {
  const {mock} = t.mock.method(globalThis, "fetch");
  const failOnce = (/** @type {Error} */ error) => mock.mockImplementationOnce(() => Promise.reject(error));
  const inBun = (/** @type {string} */ code) => Object.assign(new TypeError(code), {code});
  const inDeno = (/** @type {string} */ text) => new TypeError("fetch failed", {cause: new Error(`error sending request: ${text}`)});

  for (const error of [inBun("ECONNREFUSED"), inBun("ConnectionRefused"), inDeno("client error (Connect): tcp connect error")]) {
    failOnce(error);
    assert((await live.publish("app.a")).id);
  }

  for (const error of [inBun("ECONNRESET"), inDeno("client error (SendRequest): connection closed")]) {
    failOnce(error);
    await assert.rejects(live.publish("app.a"), {uri: "wamp.error.network_failure"});
  }
});

test("in workerd, whose errors have no cause, a single URL is probed until it responds", async (t) => {
  Object.assign(globalThis, {WebSocketPair: {}});
  t.after(() => Reflect.deleteProperty(globalThis, "WebSocketPair"));
  const {mock} = t.mock.method(globalThis, "fetch");
  mock.mockImplementationOnce(() => Promise.reject(new Error("Network connection lost.")));

  await createBackend(settings).publish("app.a");

  assert.deepEqual(mock.calls.map((call) => call.arguments[1]?.method), ["OPTIONS", "OPTIONS", "POST"]);
});

test("the status of a proxy names its cause", async (t) => {
  for (const error of [
    {status: 413, uri: "wamp.error.payload_size_exceeded", message: /client_max_body_size.*limits\.body/},
    {status: 429, uri: "wamp.error.unavailable", message: /rate limit/},
    {status: 504, uri: "wamp.error.network_failure", message: /outcome is unknown/},
  ]) {
    const proxy = await serveHandler(t, async () => new Response("<html>", {status: error.status}));

    await assert.rejects(createBackend({...settings, url: proxy}).publish("app.a"), error);
  }
});

test("a publication waits for the only node to restart", async (t) => {
  const single = await startCluster({binary, config});
  t.after(single.close);
  const backend = createBackend({...settings, url: bridgeUrl(single)});
  await single.kill();

  const {mock} = t.mock.method(globalThis, "fetch");
  const published = backend.publish("app.a", [], {timeout: 60_000});
  await Promise.race([published, until(() => mock.callCount() > 1)]);
  await single.restart();

  assert((await published).id);
});

test("a recheck rejects while a node is missing, and completes when it is back", async (t) => {
  const pair = await startCluster({binary, config, nodes: 2});
  t.after(pair.close);
  const backend = createBackend({...settings, url: bridgeUrl(pair)});
  await backend.recheck("ann", {timeout: 60_000});

  await pair.nodes[1].kill();
  await assert.rejects(backend.recheck("ann", {timeout: 500}), {uri: "wamp.error.timeout", message: /recheck of "ann" is incomplete/});

  await Promise.all([backend.recheck("ann", {timeout: 60_000}), pair.nodes[1].restart()]);
});

test("a request goes to the next URL if a node refuses the connection, but not if it may have had an effect", async (t) => {
  // The port of a killed node stays reserved, so no other test can listen on it.
  const killed = await startCluster({binary, config});
  t.after(killed.close);
  await killed.kill();
  const down = bridgeUrl(killed);

  // An attempt that times out has an unknown outcome. The retries still end at their deadline.
  t.mock.method(AbortSignal, "timeout", () => new AbortController().signal);

  const backend = createBackend({...settings, url: [down, settings.url]});
  assert((await backend.publish("app.a")).id);
  await backend.call("kleeblatt.user.revoke", ["mallory"]);
  await backend.recheck("ann");

  await assert.rejects(createBackend({...settings, url: down}).publish("app.a", [], {timeout: 1400}), {uri: "wamp.error.unavailable", message: /was not sent/});

  const broken = await serveHandler(t, async () => new Response("<html>", {status: 502}));
  await assert.rejects(createBackend({...settings, url: [broken, settings.url]}).publish("app.a"), {status: 502});

  await assert.rejects(createBackend({...settings, url: []}).publish("app.a"), /lacks url/);
  await assert.rejects(createBackend({...settings, url: [settings.url, cluster.url]}).publish("app.a"), /HTTP URL/);
});
