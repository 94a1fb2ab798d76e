// sync, and the option signal that it builds on, against a real node. The client suite has the rules that all clients share.
import assert from "node:assert/strict";
import {test} from "node:test";
import {sync} from "../kleeblatt-sync.js";
import {open, Proxy, tokenFor, uniqueUri, until} from "./helpers.mjs";

test("sync follows events until its signal aborts", async (t) => {
  const session = await open(t);
  const topic = uniqueUri();
  const controller = new AbortController();
  const sum = sync(session, topic, {load: () => ({version: 4, state: 10}), apply: (state, {args}) => state + args[0], signal: controller.signal});
  await until(() => sum.current.status === "live");

  await session.publish(topic, [5], {kwargs: {version: 5}, excludeMe: false});
  await until(() => sum.current.state === 15);

  controller.abort();
  assert.deepEqual(sum.current, {status: "ended", state: undefined, error: undefined});
  assert.equal(sync(session, topic, {load: () => assert.fail(), signal: controller.signal}).current.status, "ended");
});

test("sync rejects wrong arguments, and ends on a closed session", async (t) => {
  const session = await open(t);
  const anySync = /** @type {Function} */ (sync);
  assert.throws(() => anySync("topic", session, {}), /expects its arguments in this order/);
  assert.throws(() => anySync(session, "topic"), /load must be a function/);
  assert.throws(() => anySync(session, "topic", {load() {}, refresh: 0}), /refresh must be a positive number/);
  assert.throws(() => anySync(session, "topic", {load() {}, onchange() {}}), /has no option onchange/);

  await session.close();
  const synced = sync(session, uniqueUri(), {load: () => assert.fail()});
  await until(() => synced.current.status === "ended");
  assert.match(String(synced.current.error), /kleeblatt.error.closed/);
});

test("sync shows an error while a node keeps accepting and dropping the session", async (t) => {
  const proxy = await Proxy.start(t);
  const session = await open(t, {url: proxy.url, timing: {suspectRefresh: 10}});
  const synced = sync(session, uniqueUri(), {load: () => ({state: 1})});
  await until(() => synced.current.status === "live");

  let shown = "";
  synced.subscribe(({error}) => {
    shown ||= error?.message ?? "";
  });

  session.onstatus = ({state}) => state === "connected" && !shown && proxy.cut();
  proxy.cut();
  await until(() => shown);
  assert.match(shown, /keeps dropping the connection/);

  await until(() => synced.current.status === "live" && !synced.current.error);
});

test("a signal ends a subscription at once", async (t) => {
  const session = await open(t);
  const topic = uniqueUri();
  const controller = new AbortController();
  const {signal} = controller;
  const early = session.subscribe(topic, () => assert.fail(), {signal: AbortSignal.abort("too late")});
  await assert.rejects(early, (reason) => reason === "too late");

  await session.subscribe(topic, () => controller.abort());
  const later = await session.subscribe(topic, () => assert.fail(), {signal});
  const loop = session.subscribe(topic, {signal});
  await loop.ready;

  await session.publish(topic, [], {excludeMe: false});
  for await (const event of loop) assert.fail(event.topic);
  assert.equal(await later.ended, undefined);
});

test("a signal ends a membership, also before it has begun", async (t) => {
  const proxy = await Proxy.start(t);
  const session = await open(t, {url: proxy.url, auth: {ticket: tokenFor("ann")}});
  const observer = await open(t);
  const topic = uniqueUri();
  const room = await observer.presence(topic);
  const abortedJoin = () => {
    const controller = new AbortController();
    const joining = session.presence(topic, () => assert.fail(), {signal: controller.signal});
    controller.abort();
    return assert.rejects(joining, {name: "AbortError"});
  };

  // The order of React's StrictMode: join, abort, and join again at once.
  const controller = new AbortController();
  const [, second] = await Promise.all([abortedJoin(), session.presence(topic, undefined, {signal: controller.signal})]);
  await until(() => room.members.length === 2);
  controller.abort();
  assert.equal(await second.ended, undefined);
  await until(() => room.members.length === 1);

  proxy.down();
  await until(() => session.losses());
  await abortedJoin();
  await assert.rejects(session.subscribe(topic, () => {}, {signal: AbortSignal.timeout(1)}), {name: "TimeoutError"});

  proxy.up = true;
  await session.call("wamp.session.count");
  assert.equal((await observer.presence(topic)).members.length, 1);
});
