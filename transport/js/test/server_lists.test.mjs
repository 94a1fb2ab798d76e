// publishAll of kleeblatt/server, against a real node behind a proxy that counts its requests.
import assert from "node:assert/strict";
import {test} from "node:test";
import {connect} from "../kleeblatt.js";
import {BridgeError, createBackend, PublishAllError} from "../kleeblatt-server.js";
import {startCluster} from "../kleeblatt-testing.js";
import {binary} from "./environment.mjs";
import {bridgeUrl, serveHandler} from "./http.mjs";
import {until} from "./wait.mjs";

const cluster = await startCluster({binary, config: new URL("server.yaml", import.meta.url)});
const settings = {password: "pässword: of the backend", tokenSecret: "0123456789".repeat(4)};
const patiently = {timeout: 60_000};

/** @param {number} from @param {number} to */
const range = (from, to) => Array.from({length: to - from}, (_, i) => from + i);
/** @param {number} count */
const events = (count, text = "") => range(0, count).map((i) => ({topic: "app.user.ann", args: [i, text]}));

/**
 * Returns a backend, and the length of each list that has reached the node.
 * @param {import("node:test").TestContext} t
 * @param {(body: string, forwarded: number[]) => Response | false} intercept
 */
async function proxied(t, intercept = () => false) {
  /** @type {number[]} */
  const forwarded = [];
  const url = await serveHandler(t, async (request) => {
    const body = await request.text();
    const own = intercept(body, forwarded);
    if (own) return own;

    forwarded.push(JSON.parse(body).length);
    const headers = {"Content-Type": "application/json", Authorization: `${request.headers.get("Authorization")}`};
    return fetch(`${bridgeUrl(cluster)}/publish`, {method: "POST", headers, body});
  });
  return {live: createBackend({...settings, url}), forwarded};
}

/** @param {Promise<unknown>} publishing */
async function failureOf(publishing) {
  const error = await publishing.catch((e) => e);
  assert.ok(error instanceof PublishAllError && error instanceof BridgeError, `got ${error}`);
  return error;
}

test("2,500 events take three requests, and arrive in order", async (t) => {
  const {live, forwarded} = await proxied(t);
  const session = await connect(cluster.url, {auth: {ticket: await live.token("ann")}});
  t.after(() => session.close());
  /** @type {number[]} */
  const received = [];
  await session.subscribe("app.user.ann", ({args}) => received.push(args[0]));

  assert.deepEqual(await live.publishAll([]), []);
  const results = await live.publishAll(events(2500), patiently);

  assert.deepEqual(forwarded, [1000, 1000, 500]);
  assert.equal(new Set(results.map(({id}) => id)).size, 2500);
  await until(() => received.length >= 2500);
  assert.deepEqual(received, range(0, 2500));
});

test("a list is split by its bytes", async (t) => {
  const {live, forwarded} = await proxied(t);

  await live.publishAll(events(5, "ü".repeat(200_000)), patiently);

  assert.deepEqual(forwarded, [2, 2, 1]);
});

test("below a lower limit, only an event that is too large by itself fails", async (t) => {
  const {live} = await proxied(t, (body) => body.length > 1000 && new Response("", {status: 413}));

  const error = await failureOf(live.publishAll([...events(50), ...events(1, "x".repeat(1000)), ...events(2)], patiently));

  assert.equal(error.uri, "wamp.error.payload_size_exceeded");
  assert.deepEqual([error.published, error.notPublished, error.inDoubt], [[...range(0, 50), 51, 52], [50], []]);
});

test("a mistake in any event sends nothing", async (t) => {
  const {live, forwarded} = await proxied(t);
  const topic = "app.a";
  /** @type {[any, RegExp][]} */
  const mistakes = [
    [{topic, options: {eligible_authid: undefined}}, /eligible_authid must be an array/],
    [{topic, options: {eligibleAuthid: ["ann"]}}, /not a recipient filter/],
    [{topic, eligible_authid: undefined}, /no option "eligible_authid"/],
    [{topic, args: [new Set([1])]}, /loses its content/],
    [{topic, kwargs: {a: new Map()}}, /loses its content/],
    [{topic, args: "a"}, /args must be an array/],
    [{}, /topic must be a string/],
    [undefined, /needs an object/],
  ];

  for (const [mistake, message] of mistakes) {
    const expected = {name: "TypeError", message: new RegExp(`publication 1000: .*${message.source}`)};
    await assert.rejects(live.publishAll([...events(1000), mistake]), expected);
  }
  assert.deepEqual(forwarded, []);
});

test("a refused event does not affect the others", async (t) => {
  const {live} = await proxied(t);
  const tooLargeToRetain = {topic: "app.a", args: ["x".repeat(100_000)], options: {retain: true}};

  const error = await failureOf(live.publishAll([{topic: "other"}, {topic: "app.a"}, tooLargeToRetain], patiently));

  assert.match(error.message, /^wamp.error.not_authorized: .*1 published, 2 not, 0 in doubt.*publication 0: "other"/);
  assert.deepEqual([error.published, error.notPublished, error.inDoubt], [[1], [0, 2], []]);
});

for (const [status, body] of /** @type {const} */ ([[504, "<html>"], [200, '[{"id": 1}]']])) {
  test(`after status ${status} with ${body}, that request is in doubt and the rest is not sent`, async (t) => {
    const {live} = await proxied(t, (_, forwarded) => forwarded.length === 1 && new Response(body, {status}));

    const error = await failureOf(live.publishAll(events(2001), patiently));

    assert.deepEqual([error.published, error.inDoubt, error.notPublished], [range(0, 1000), range(1000, 2000), [2000]]);
  });
}

test("the error of an event shows whether it is in doubt", async (t) => {
  const uris = ["wamp.error.unavailable", "wamp.error.timeout", "wamp.error.network_failure", "kleeblatt.error.may_have_run"];
  const {live} = await proxied(t, () => Response.json(uris.map((error) => ({error, args: []}))));

  const error = await failureOf(live.publishAll(events(4), patiently));

  assert.deepEqual([error.uri, error.notPublished, error.inDoubt], ["wamp.error.timeout", [0], [1, 2, 3]]);
});
