// The handler of kleeblatt/server, with requests that the library of Standard Webhooks signs.
import assert from "node:assert/strict";
import {randomBytes} from "node:crypto";
import {test} from "node:test";
import {Result, uriComponent, WampError} from "../kleeblatt.js";
import {createBackend} from "../kleeblatt-server.js";
import {authorizerCall, signedRequest} from "./webhooks.mjs";

/** @typedef {(request: Request) => Promise<Response>} Handler */

const [httpSecret, otherSecret] = [32, 24].map((size) => `whsec_${randomBytes(size).toString("base64")}`);
const live = createBackend({httpSecret});
const url = "http://127.0.0.1/api/live";
const yes = () => true;

/** @param {Handler} handler @param {object} body */
const send = (handler, body) => handler(signedRequest(url, httpSecret, body));
/** @param {Handler} handler @param {object} body */
const reply = async (handler, body) => (await send(handler, body)).json();

/** @param {Handler} handler @param {boolean} expected @param {string[]} requests each as "URI [ACTION [MATCH]]" */
async function assertDecisions(handler, expected, requests) {
  for (const request of requests) {
    const [uri, action, match] = request.split(" ");
    const {args: [decision]} = await reply(handler, authorizerCall("ann", uri, action, match));
    assert.equal(decision && decision.allow, expected, request);
  }
}

test("only a fresh request with a valid signature reaches the application", async (t) => {
  const check = t.mock.fn(yes);
  const handler = live.handler({allow: {"app.grün": check}});
  const body = authorizerCall("ann", "app.grün");
  const valid = () => signedRequest(url, httpSecret, body);

  const invalid = [
    signedRequest(url, otherSecret, body),
    ...[-400, 400].map((age) => signedRequest(url, httpSecret, body, age)),
    new Request(valid(), {method: "POST", body: `${JSON.stringify(body)} `}),
  ];
  for (const name of ["webhook-id", "webhook-timestamp", "webhook-signature"]) {
    for (const value of ["", "v1,", "NaN", `${valid().headers.get(name)}0`]) {
      const request = valid();
      request.headers.set(name, value);
      invalid.push(request);
    }
  }

  for (const request of invalid) assert.equal((await handler(request)).status, 401);
  assert.equal((await handler(new Request(url))).status, 405);
  assert.equal((await handler(new Request(valid(), {method: "POST", body: new Uint8Array(33 << 20)}))).status, 413);
  assert.equal(check.mock.callCount(), 0);

  await assertDecisions(handler, true, ["app.grün"]);
});

test("a missing secret or another realm is a failure", async () => {
  for (const settings of [{}, {httpSecret: ""}, {httpSecret: "whsec_"}, {httpSecret, realm: "other"}]) {
    const error = Promise.withResolvers();
    const handler = createBackend(settings).handler({allow: {"app.a": yes}, onerror: error.resolve});

    assert.equal((await send(handler, authorizerCall("ann", "app.a"))).status, 500);
    assert.match((await error.promise).message, /httpSecret|realm other/);
  }
});

test("a function allows only an exact subscription, and gets the user and the request", async () => {
  const handler = live.handler({allow: {"app.room.:id": (user, {id}, {realm}) => user === "ann" && id === "a.b" && realm === "realm1"}});
  const uri = `app.room.${uriComponent("a.b")}`;

  await assertDecisions(handler, true, [uri]);
  await assertDecisions(handler, false, [`${uri} publish`, `${uri}.a`]);
});

test("only an awaited true grants, and only grants are cached", async (t) => {
  t.mock.method(console, "warn", () => {});
  for (const value of /** @type {any[]} */ ([true, false, undefined, null, 1, "true", [], {allow: true}])) {
    const handler = live.handler({allow: {"app.a": {subscribe: async () => value, cache: true, disclose: true}}});
    assert.deepEqual(await reply(handler, authorizerCall("ann", "app.a")), {args: [value === true && {allow: true, cache: true, disclose: true}]});
  }
});

test("an exception is a failure, whose text stays in the backend", async () => {
  const login = {router: "authenticator", args: ["realm1", "ann", {}]};
  for (const error of [new Error("db-7 is down"), new WampError("wamp.error.not_authorized", "db-7")]) {
    for (const body of [authorizerCall("ann", "app.a"), login]) {
      const fail = () => Promise.reject(error);
      const logged = Promise.withResolvers();

      const response = await send(live.handler({allow: {"app.a": fail}, authenticate: fail, onerror: logged.resolve}), body);
      assert.deepEqual([response.status, await logged.promise], [500, error]);
      assert.doesNotMatch(await response.text(), /db-7/);
    }
  }

  assert.deepEqual(await reply(live.handler({}), login), {error: "wamp.error.authentication_denied"});
});

test("a call without the router's mark reaches only the procedures", async () => {
  const handler = live.handler({allow: {"app.a": yes}, procedures: {"app.echo": ({args, kwargs}) => new Result(args, kwargs)}});
  const unmarked = {...authorizerCall("ann", "app.a"), router: undefined, kwargs: {router: "authorizer"}};

  for (const procedure of ["app.authorize", "constructor"]) {
    assert.equal((await reply(handler, {...unmarked, procedure})).error, "wamp.error.no_such_procedure");
  }
  assert.deepEqual(await reply(handler, {...unmarked, procedure: "app.echo", args: [1]}), {args: [1], kwargs: unmarked.kwargs});
});

test("a procedure gets the call's details", async () => {
  const handler = live.handler({procedures: {"app.ingest": ({details}) => details}});
  for (const details of [undefined, {x_key: "key"}]) assert.deepEqual(await reply(handler, {procedure: "app.ingest", details}), {args: [{...details}]});
});

test("an invalid entry fails when the handler is created", () => {
  for (const a of /** @type {any[]} */ ([true, {subscribe: true}, {subscribe: undefined}, {read: yes}])) assert.throws(() => live.handler({allow: {a}}), /TypeError: allow/);
});

test("an argument that is not a Request gets an error with the remedy", async () => {
  const handler = live.handler({});
  const request = new Request(url);
  /** @type {[any, RegExp][]} */
  const mistakes = [
    [{request}, /takes a Request.*pass its request/],
    [{req: {raw: request}}, /pass its req.raw/],
    [{method: "POST", headers: {}}, /Express: pass new Request/],
    [undefined, /type undefined/],
  ];

  for (const [value, message] of mistakes) await assert.rejects(handler(value), {name: "TypeError", message});
});
