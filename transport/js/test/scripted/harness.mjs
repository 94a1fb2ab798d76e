// Helpers for the tests of kleeblatt.js against the scripted cluster.
import {test as nodeTest} from "node:test";
import {connect} from "../../kleeblatt.js";
import {Cluster} from "./cluster.mjs";

export {until} from "../wait.mjs";
export const pause = (ms) => new Promise((done) => setTimeout(done, ms));
export const upTo = (n) => Array.from({length: n}, (_, i) => i);

/** For tests that replace the timer functions with simpler ones. @type {any} */
export const globals = globalThis;

/** Returns the messages of a type that a node has received, for one URI if that is given. */
export const heard = (node, type, uri) => node.heard.filter((m) => m[0] === type && (!uri || m[3] === uri));

/** The warnings that the client has written to the console during the current test. */
export const warnings = [];
console.warn = (text) => warnings.push(text);

const sessions = [];

/** Connects a session that is closed after the test, and collects its statuses. @param {{urls: string[]}} c */
export async function open(c, options = {}) {
  const statuses = [];
  // On a busy machine, a slow handshake must not let a later URL win a planned move.
  const hidden = {[Symbol.for("kleeblatt.timing")]: {headStart: 600_000}};
  const session = await connect(c.urls, {serializer: "json", onstatus: (s) => statuses.push(s), ...hidden, ...options});
  sessions.push(session);
  return {session, statuses};
}

/** Runs a test on a new cluster. @param {string} title @param {(c: Cluster) => Promise<void>} body */
export function test(title, body) {
  return nodeTest(title, async (t) => {
    const c = await Cluster.start(3);
    warnings.length = 0;
    t.after(async () => {
      await Promise.all(sessions.splice(0).map((s) => s.close()));
      c.stop();
    });

    await body(c);
  });
}
