// Helpers for the tests of kleeblatt.js against the scripted cluster.
import assert from "node:assert/strict";
import {connect} from "./kleeblatt/kleeblatt.js";
import {Cluster} from "./cluster.mjs";

export const pause = (ms) => new Promise((done) => setTimeout(done, ms));
export const upTo = (n) => Array.from({length: n}, (_, i) => i);

/** Polls until a condition holds. @param {() => unknown} condition @param {string} description */
export async function until(condition, description) {
  for (const end = performance.now() + 20_000; !(await condition()); await pause(5)) {
    assert(performance.now() < end, `not in time: ${description}`);
  }
}

/** Returns the messages of a type that a node has received, for one URI if that is given. */
export const heard = (node, type, uri) => node.heard.filter((m) => m[0] === type && (!uri || m[3] === uri));

/** The warnings that the client has written to the console during the current test. */
export const warnings = [];
console.warn = (text) => warnings.push(text);

const sessions = [];

/** Connects a session that is closed after the test, and collects its statuses. @param {Cluster} c */
export async function open(c, options = {}) {
  const statuses = [];
  const session = await connect(c.urls, {serializer: "json", onstatus: (s) => statuses.push(s), ...options});
  sessions.push(session);
  return {session, statuses};
}

/** Runs a test on a new cluster, and prints its outcome. @param {string} title @param {(c: Cluster) => Promise<void>} body */
export async function test(title, body, random) {
  const c = await Cluster.start(3, random);
  warnings.length = 0;
  try {
    await body(c);
    console.log(`ok - ${title}`);
  } catch (e) {
    process.exitCode = 1;
    console.log(`not ok - ${title}: ${e.stack}`);
  }
  await Promise.all(sessions.splice(0).map((s) => s.close()));
  c.stop();
}
