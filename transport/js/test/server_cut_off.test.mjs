// The node to which kleeblatt/server sends its requests while some nodes are cut off.
import assert from "node:assert/strict";
import {test} from "node:test";
import {createBackend} from "../kleeblatt-server.js";

/** A node that records the first argument of each request that it accepts. */
class FakeNode {
  isCutOff = false;
  isFrozen = false;
  checks = 0;
  refusals = 0;
  /** @type {unknown[]} */
  accepted = [];

  /** @param {URL} url @param {RequestInit} request */
  respond(url, {method, body}) {
    const declines = this.isCutOff && url.searchParams.has("majority");
    if (url.pathname === "/healthz") this.checks++;
    if (this.isFrozen) throw new DOMException("no response", "TimeoutError");
    if (method !== "POST") return new Response(null, {status: declines ? 403 : 200});

    if (declines) {
      this.refusals++;
      return Response.json({error: "kleeblatt.error.cut_off", args: []}, {status: 503});
    }
    this.accepted.push(JSON.parse(String(body)).args[0]);
    return Response.json({id: 1, args: [], kwargs: {}});
  }
}

/**
 * Returns a backend with the URLs of the nodes. Its time passes only with `t.mock.timers.tick`.
 * @param {import("node:test").TestContext} t @param {FakeNode[]} nodes
 */
function backend(t, ...nodes) {
  const urls = nodes.map((_, i) => `http://127.0.0.1:${8080 + i}`);
  t.mock.timers.enable({apis: ["Date"]});
  t.mock.method(globalThis, "fetch", async (/** @type {URL | string} */ target, /** @type {RequestInit} */ request) => {
    const url = new URL(target);
    return nodes[urls.indexOf(url.origin)].respond(url, request);
  });
  return createBackend({url: urls, password: "password", realm: "realm1"});
}

test("publications leave a cut-off node, and calls stay", async (t) => {
  const [a, b, c] = [new FakeNode(), new FakeNode(), new FakeNode()];
  const live = backend(t, a, b, c);
  a.isCutOff = true;
  b.isCutOff = true;

  await live.publish("app.a", [1]);
  await live.call("app.a", ["call"]);
  await live.publish("app.a", [2]);

  assert.deepEqual([a.accepted, b.accepted, c.accepted], [["call"], [], [1, 2]]);
  assert.equal(a.refusals, 1);
});

test("publications return to the first URL after the partition", async (t) => {
  const [a, b] = [new FakeNode(), new FakeNode()];
  const live = backend(t, a, b);
  a.isCutOff = true;

  await live.publish("app.a", [1]);
  t.mock.timers.tick(31_000);
  await live.publish("app.a", [2]);
  a.isCutOff = false;
  t.mock.timers.tick(31_000);
  await live.publish("app.a", [3]);

  assert.deepEqual([a.accepted, b.accepted], [[3], [1, 2]]);
});

test("without a better node, the cut-off one is used, and searches are rare", async (t) => {
  const [a, b, c] = [new FakeNode(), new FakeNode(), new FakeNode()];
  const live = backend(t, a, b, c);
  a.isCutOff = true;
  b.isCutOff = true;
  c.isFrozen = true;

  const numbers = Array.from({length: 20}, (_, i) => i);
  for (const i of numbers) {
    await live.publish("app.a", [i]);
    t.mock.timers.tick(250);
  }

  assert.deepEqual(a.accepted, numbers);
  assert.deepEqual([b.checks, c.checks], [1, 1]);
  assert.equal(a.refusals, 5);
});

test("a node that was the last resort is left in its next partition", async (t) => {
  const [a, b] = [new FakeNode(), new FakeNode()];
  const live = backend(t, a, b);
  a.isCutOff = true;
  b.isCutOff = true;
  await live.publish("app.a", [1]);

  a.isCutOff = false;
  b.isCutOff = false;
  t.mock.timers.tick(2000);
  await live.publish("app.a", [2]);
  a.isCutOff = true;
  await live.publish("app.a", [3]);

  assert.deepEqual([a.accepted, b.accepted], [[1, 2], [3]]);
});

test("a single URL is not asked to decline", async (t) => {
  const a = new FakeNode();
  a.isCutOff = true;

  await backend(t, a).publish("app.a", [1]);

  assert.deepEqual([a.accepted, a.refusals], [[1], 0]);
});
