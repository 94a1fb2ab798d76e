import assert from "node:assert/strict";
import {readFileSync} from "node:fs";
import {join} from "node:path";
import {test} from "node:test";
import {Proxy, tokenFor, uniqueUri, until, url} from "../helpers.mjs";
import {startDevice} from "./device.mjs";
import {createProject, startBackend} from "./helpers.mjs";

const project = await createProject("react-native");
await project.run("metro", "build", "index.js", "--platform", "android", "--out", "bundle.js", "--minify", "false");
const bundle = readFileSync(join(project.directory, "bundle.js"), "utf8");

/** Starts the application with its polyfill, and connects. @param {import("node:test").TestContext} t */
async function launch(t, {target = url, options = {}, evaluate = startDevice(bundle)} = {}) {
  const app = evaluate("app");
  app.addRandomValues();
  /** @type {import("../../kleeblatt.js").Session} */
  const session = await app.client().connect(target, options);
  t.after(() => session.close());
  return {app, session, evaluate};
}

test("Hermes compiles the bundle", async () => {
  await project.run("../node_modules/hermes-compiler/hermesc/linux64-bin/hermesc", "-O", "-w", "-emit-binary", "-out", "bundle.hbc", "bundle.js");
});

for (const serializer of ["msgpack", "json"]) {
  test(`calls, errors, presence and streams work in ${serializer}`, async (t) => {
    const {app, session} = await launch(t, {options: {serializer, auth: {ticket: () => tokenFor("ann")}}});
    const uri = `${uniqueUri()}.${app.client().uriComponent("a 🍀")}`;
    const values = ["grüße 🍀", new Uint8Array([0, 255]), 2n ** 60n];
    await session.register(uri, ({args}) => (args.length ? args : new Promise(() => {})));

    assert.deepEqual(structuredClone(await session.call(uri, values)), values);
    await assert.rejects(session.call(uri, [], {timeout: 1}), {uri: "wamp.error.timeout"});
    await assert.rejects(session.call(uniqueUri()), app.client().WampError);
    assert.equal((await session.presence(uri)).members[0].authid, "ann");
    assert.equal(await app.stream(session, uniqueUri()), "a,b");
  });
}

test("a kept subscription gets the events of an outage", async (t) => {
  const [proxy, backend, topic] = [await Proxy.start(t), await startBackend(t), uniqueUri()];
  const {session} = await launch(t, {target: proxy.url});
  const event = Promise.withResolvers();
  await session.subscribe(topic, ({args}) => event.resolve(args[0]), {keep: true});

  proxy.down();
  await until(() => session.status.state === "lost");
  await backend.publish(topic, ["missed"], {acknowledge: true});
  proxy.up = true;

  assert.equal(await event.promise, "missed");
});

test("a hook loads its state", async (t) => {
  await startBackend(t);
  assert.equal(await (await launch(t)).app.render(url), "grüß dich, app");
});

test("the send buffer has a limit, although WebSocket does not report its size", async (t) => {
  const {session} = await launch(t, {options: {serializer: "json"}});
  const publish = () => session.publish(uniqueUri(), ["x".repeat(1 << 20)], {once: false, acknowledge: false});

  const results = await Promise.allSettled(Array.from({length: 40}, publish));
  assert.match(`${results.find((result) => result.status === "rejected")?.reason}`, /the send buffer is full/);
  await publish();
});

test("a URL object works, also where a framework defines location", async (t) => {
  const evaluate = startDevice(bundle);
  const target = evaluate(`location = {href: "http://127.0.0.1:8081/"}; new URL("${url}")`);
  assert.equal((await launch(t, {target, evaluate})).session.url, url);
});

test("errors name the missing APIs", async (t) => {
  await assert.rejects(startDevice(bundle)("app").client().connect(url), /lacks crypto.getRandomValues \(react-native-get-random-values\): import/);
  await assert.rejects(launch(t, {options: {auth: {cryptosign: "ab".repeat(32)}}}), /polyfill for crypto.subtle/);

  const {app, session} = await launch(t);
  await assert.rejects(app.client().openOutbox(session, uniqueUri(), {anonymous: true}), /has no IndexedDB/);
});

test("the manual's polyfills suffice for the globals of older versions", async (t) => {
  const evaluate = startDevice(bundle);
  evaluate("delete globalThis.TextDecoder; app.useOldAbortController()");
  await assert.rejects(launch(t, {evaluate}), /lacks TextDecoder, AbortSignal.reason: import a polyfill/);

  const manual = readFileSync(new URL("../../../../docs/clients/react.md", import.meta.url), "utf8");
  evaluate(manual.split("## React Native")[1].split("```js\n")[1].split("```")[0]);
  const {app, session} = await launch(t, {evaluate, options: {serializer: "json"}});
  assert.equal(await app.stream(session, uniqueUri()), "a,b");

  const controller = evaluate("new AbortController()");
  controller.abort(new Error("enough"));
  await assert.rejects(session.call(uniqueUri(), [], {signal: controller.signal}), /enough/);
});
