// Requests from callbacks that have fallen behind, and deadlines.
import assert from "node:assert/strict";
import {test} from "node:test";
import {open, Proxy, uniqueUri, until} from "./helpers.mjs";

test("a loop calls the session's own procedure behind a batch of events", async (t) => {
  const session = await open(t);
  const uri = uniqueUri();
  await session.register(uri, () => 1);
  const events = session.subscribe(uri);
  await events.ready;
  for (let i = 0; i < 100; i++) await session.publish(uri, ["x".repeat(30_000)], {excludeMe: false, acknowledge: true});

  let handled = 0;
  for await (const _ of events) {
    handled += await session.call(uri);
    if (handled === 100) break;
  }
  assert.equal(handled, 100);
});

test("onprogress makes requests", async (t) => {
  const session = await open(t);
  const uri = uniqueUri();
  await session.register(uri, ({progress}) => {
    for (let row = 0; row < 300; row++) progress(row);
  });

  let published = 0;
  async function onprogress() {
    await session.publish(uri, [], {acknowledge: true});
    published++;
  }

  await session.call(uri, [], {onprogress});
  await until(() => published === 300);
});

test("a call with an aborted signal is not sent", async (t) => {
  const session = await open(t);
  const uri = uniqueUri();
  let calls = 0;
  await session.register(uri, () => ++calls);

  await assert.rejects(session.call(uri, [], {signal: AbortSignal.abort()}));
  assert.equal(await session.call(uri), 1);
});

test("a timeout states whether the call was sent", async (t) => {
  const proxy = await Proxy.start(t);
  const session = await open(t, {url: proxy.url});
  const uri = uniqueUri();
  await session.register(uri, () => new Promise(() => {}));
  await assert.rejects(session.call(uri, [], {timeout: 10}), /may have been sent/);

  proxy.down();
  await until(() => session.losses() > 0);
  await assert.rejects(session.call(uri, [], {timeout: 10}), /was not sent/);
});
