// A process of JavaScript clients, and the twin of goclient.go. It reads one line with a JSON list of specs, writes one JSON
// record per line, and exits when its input ends. record.go defines both.
import {createInterface} from "node:readline";
import {connect} from "./kleeblatt.mjs";

/**
 * @typedef {object} Spec
 * @property {number} client
 * @property {string[]} urls
 * @property {boolean} json
 * @property {{uri: string, match: "exact" | "prefix" | "wildcard"}[]} [patterns]
 * @property {boolean} keep
 * @property {string[]} [topics]
 * @property {number} rate
 * @property {boolean} once
 */
/** @typedef {(type: string, fields?: object) => void} Recorder */

const flushEvery = 10; // ms
const maxInFlight = 64; // publications of one client

let unwritten = "";
setInterval(() => {
  if (unwritten) process.stdout.write(unwritten);
  unwritten = "";
}, flushEvery);

/** @param {any} session @param {Spec} spec @param {string[]} topics @param {Recorder} record */
const publish = (session, {client, rate, once}, topics, record) => {
  let next = 0;
  let inFlight = 0;
  setInterval(async () => {
    if (inFlight === maxInFlight) return;
    const n = next++;
    const acknowledge = once || n % 2 === 0;
    inFlight++;
    record("sent", {n});
    try {
      await session.publish(topics[n % topics.length], [client, n], {discloseMe: true, once: !!once, acknowledge});
      if (acknowledge) record("acked", {n});
    } catch (error) {
      record("failed", {n, text: String(error)});
    }
    inFlight--;
  }, 1000 / rate);
};

/** @param {Spec} spec */
const start = async (spec) => {
  /** @type {Recorder} */
  const record = (type, fields) => {
    unwritten += JSON.stringify({ms: Date.now(), client: spec.client, type, ...fields}) + "\n";
  };
  let connected = false;
  const session = await connect(spec.urls, {
    serializer: spec.json ? "json" : "msgpack",
    onstatus: (/** @type {any} */ {state, text, url, from, complete, events}) => {
      // The state "connected" without `from` reports a gap on the current connection.
      if (state === "connected" && (!connected || from)) record("connected", {url, complete: complete !== false, replayed: events});
      else if (state === "lost") record("lost", {text});
      else record("status", {complete: complete !== false, text: `${state}: ${text}`});
      connected ||= state === "connected";
    },
  });
  for (const [subscription, {uri, match}] of (spec.patterns ?? []).entries()) {
    /** @param {{args: number[], details: {publisher?: number}}} event */
    const onevent = ({args: [publisher, n], details}) => record("event", {subscription, publisher, n, session: details.publisher});
    /** @param {{reason: string, node: string, complete: boolean}} gap */
    const ongap = ({reason, node, complete}) => record("gap", {subscription, reason, node, complete});
    await session.subscribe(uri, onevent, {match, keep: !!spec.keep, ongap});
  }
  record("ready");
  if (spec.topics) publish(session, spec, spec.topics, record);
};

createInterface({input: process.stdin})
  .on("line", (line) => JSON.parse(line).forEach(start))
  .on("close", () => process.exit());
