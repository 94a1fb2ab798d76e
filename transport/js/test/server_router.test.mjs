// The handler of docs/clients/backend-libraries.md, called by a real node.
import assert from "node:assert/strict";
import {randomBytes} from "node:crypto";
import {writeFileSync} from "node:fs";
import {join} from "node:path";
import {test} from "node:test";
import {Webhook} from "standardwebhooks";
import {WampError} from "../kleeblatt.js";
import {createBackend} from "../kleeblatt-server.js";
import {startCluster} from "../kleeblatt-testing.js";
import {manualExample, open, temporaryDir, until} from "./helpers.mjs";
import {bridgeUrl, serveHandler} from "./http.mjs";

test("a node logs in, authorizes and calls through the handler", {timeout: 120_000}, async (t) => {
  t.mock.method(console, "error", () => {});
  const httpSecret = `whsec_${randomBytes(32).toString("base64")}`;
  const rooms = new Set(["red", "blue"]);
  const isMember = t.mock.fn((/** @type {string} */ room, /** @type {string} */ user) => user === "ann" && rooms.has(room));
  const variables = {live: createBackend({httpSecret}), WampError, isMember, findUserByKey: (/** @type {string} */ key) => (key ?? "key") === "key" && "ann"};
  const handler = await manualExample("../clients/backend-libraries.md", 0, variables, "handler");

  const url = await serveHandler(t, async (request) => {
    new Webhook(httpSecret).verify(await request.clone().text(), Object.fromEntries(request.headers));
    return handler(request);
  });

  const config = join(temporaryDir(t), "kleeblatt.yaml");
  const entry = `realm: realm1, url: "${url}", secret: "${httpSecret}"`;
  writeFileSync(config, `
bridge: realm1
users: [{authid: backend, role: backend, scram: password}]
authenticator: {procedure: app.authenticate, methods: [ticket], roles: [user]}
http_procedures:
  - {${entry}, procedure: app.authenticate}
  - {${entry}, procedure: app.authorize}
  - {${entry}, procedure: app.api., match: prefix}
roles:
  backend: [{uri: app., match: prefix, allow: publish}, {uri: kleeblatt.user.recheck, allow: call}]
  user:
    rules: [{uri: app.api., match: prefix, allow: call, disclose: caller}]
    authorizer: {procedure: app.authorize}
`);

  const cluster = await startCluster({config});
  t.after(cluster.close);
  const live = createBackend({url: bridgeUrl(cluster), password: "password"});

  await assert.rejects(open(t, {url: cluster.url, auth: {authid: "ann", ticket: "wrong"}}), {uri: "wamp.error.authentication_denied"});
  await assert.rejects(open(t, {url: cluster.url, auth: {authid: "ann", ticket: ""}}), {uri: "wamp.error.authentication_denied"});

  const ann = await open(t, {url: cluster.url, auth: {authid: "ann", ticket: "key"}});
  assert.equal(await ann.call("app.api.greet", ["grüß dich"]), "grüß dich, ann");
  await assert.rejects(ann.call("app.api.greet"), {uri: "app.error.invalid"});
  await assert.rejects(ann.call("app.api.missing"), {uri: "wamp.error.no_such_procedure"});

  /** @type {string[]} */
  const seen = [];
  const subscribe = async (/** @type {string} */ room) => ann.subscribe(`app.room.${room}`, ({args}) => void seen.push(args[0]));
  const publishAsAnn = async (/** @type {string} */ topic) => ann.publish(topic, [], {acknowledge: true});
  const denied = {uri: "wamp.error.not_authorized"};

  const [red] = await Promise.all(["red", "blue"].map(subscribe));
  await publishAsAnn("app.room.red.live");
  await assert.rejects(publishAsAnn("app.room.red"), denied);
  await assert.rejects(subscribe("green"), denied);

  isMember.mock.mockImplementation(() => assert.fail("the database is down"));
  await assert.rejects(live.recheck("ann", {timeout: 1000}), /is incomplete/);
  await live.publish("app.room.red", ["during the outage"]);
  await until(() => seen.length);

  isMember.mock.mockImplementation((room) => room === "blue");
  await live.recheck("ann", {timeout: 60_000});
  assert.equal((await red.ended)?.uri, denied.uri);
  await assert.rejects(publishAsAnn("app.room.red.live"), denied);

  for (const room of rooms) await live.publish(`app.room.${room}`, [room]);
  await until(() => seen.includes("blue"));
  assert.deepEqual(seen, ["during the outage", "blue"]);
});
