// The test vectors that kleeblatt/server shares with the Python package.
import assert from "node:assert/strict";
import {readFileSync} from "node:fs";
import {test} from "node:test";
import {isDeepStrictEqual} from "node:util";
import {createBackend} from "../kleeblatt-server.js";
import {serveHandler} from "./http.mjs";
import {authorizerCall, signedRequest} from "./webhooks.mjs";

const vectors = JSON.parse(readFileSync(new URL("../../testdata/server_vectors.json", import.meta.url), "utf8"));
const live = createBackend({httpSecret: vectors.signed.secret});
const route = "http://127.0.0.1/api/live";

/** @param {(request: Request) => Promise<Response>} handler @param {object} body */
const reply = async (handler, body) => (await handler(signedRequest(route, vectors.signed.secret, body))).json();

/** @param {object} object @param {(value: any, key: string) => any} convert */
const mapValues = (object, convert) => Object.fromEntries(Object.entries(object).map(([key, value]) => [key, convert(value, key)]));
/** @param {any} value @returns {import("../kleeblatt-server.js").Check} */
const checkOf = (value) => (_, params) => (typeof value === "object" ? isDeepStrictEqual(params, value) : value);
/** @param {object} allow */
const handlerOf = (allow) => live.handler({allow: mapValues(allow, (entry) => mapValues(entry, (value, key) => (key === "match" ? value : checkOf(value))))});

test("tokens", async (t) => {
  t.mock.method(Date, "now", () => vectors.now * 1000);
  for (const {secret, realm, user, expires_in: expiresIn, token} of vectors.tokens) {
    assert.equal(await createBackend({tokenSecret: secret, realm}).token(user, {claims: {jti: "j"}, expiresIn}), token);
  }
});

test("signatures", async (t) => {
  t.mock.method(Date, "now", () => vectors.now * 1000);
  for (const change of vectors.signatures) {
    const {name, status, secret, id, timestamp, signature, body} = {...vectors.signed, ...change};
    const headers = {"webhook-id": id, "webhook-timestamp": timestamp, "webhook-signature": signature};
    const handler = createBackend({httpSecret: secret}).handler({onerror() {}});

    assert.equal((await handler(new Request(route, {method: "POST", headers, body}))).status, status, name);
  }
});

for (const {name, allow, granted, denied} of vectors.rules) {
  test(name, async (t) => {
    t.mock.method(console, "warn", () => {});
    for (const request of [...granted, ...denied]) {
      const [uri, action, match] = request.split(" ");
      const decision = granted.includes(request) && {allow: true, disclose: false, cache: false};
      assert.deepEqual(await reply(handlerOf(allow), authorizerCall("ann", uri, action, match)), {args: [decision]}, request);
    }
  });
}

test("invalid rules", () => {
  for (const allow of vectors.invalid_rules) assert.throws(() => handlerOf(allow), /TypeError: allow/);
});

test("an empty ticket reaches the function only with allowEmptyTicket", async (t) => {
  for (const {details, is_empty: isEmpty} of vectors.logins) {
    const login = {router: "authenticator", args: ["realm1", "ann", details]};
    const authenticate = t.mock.fn(() => ({role: "user"}));
    const admitted = {args: [{role: "user"}]};

    assert.deepEqual(await reply(live.handler({authenticate}), login), isEmpty ? {error: "wamp.error.authentication_denied"} : admitted);
    assert.equal(authenticate.mock.callCount(), isEmpty ? 0 : 1);

    assert.deepEqual(await reply(live.handler({authenticate, allowEmptyTicket: true}), login), admitted);
  }
});

test("a request is repeated only if it had no effect, and a recheck after any outage", async (t) => {
  /** @type {Response[]} */
  const faults = [];
  const url = await serveHandler(t, () => faults.shift() ?? Response.json({id: 1, args: [{unconfirmed: []}]}));
  const backend = createBackend({url, password: "password"});

  for (const {status, body, uri, repeated} of vectors.responses) {
    for (const method of /** @type {const} */ (["publish", "call", "recheck"])) {
      faults.push(new Response(body, {status, headers: {location: "/publish"}}));
      if (repeated.includes(method)) await backend[method]("a");
      else await assert.rejects(backend[method]("a"), {uri, status, message: /the node's text/});
    }
  }
});

test("a recheck is repeated until it is confirmed or stored", async (t) => {
  for (const {wait, results, unconfirmed} of vectors.rechecks) {
    /** @type {unknown[]} */
    const sent = [];
    const url = await serveHandler(t, async (request) => {
      sent.push((await request.json()).kwargs);
      return Response.json({args: [results[sent.length - 1]]});
    });

    const error = await createBackend({url, password: "password"}).recheck("ann", {wait}).catch((e) => e);
    assert.deepEqual([error?.kwargs.unconfirmed, sent], [unconfirmed, results.map(() => ({wait}))]);
  }
});
