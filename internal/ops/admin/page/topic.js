// The members, histories and retained event of a topic.
import {get, reason} from "./api.js";
import {bytes, count, plural, time} from "./format.js";

/**
 * Fetches the state of a topic, as rows of a term and a value.
 * @param {string} realm
 * @param {string} uri
 * @returns {Promise<string[][]>}
 */
export function fetchTopic(realm, uri) {
  return get("/topic", {realm, uri}).then(topicRows, (err) => [["Unknown", reason(err)]]);
}

/** @param {import("./types.js").TopicDetail} t */
function topicRows({members, histories, retained}) {
  const rows = [["Members", count(members)], ...histories.map((h) => [
    h.match === "exact" ? "History" : `History of ${h.match} "${h.topic}"`,
    `${h.incomplete ? "at least " : ""}${plural(h.events, "event")}, ${bytes(h.bytes)}`,
  ])];
  if (!histories.length) rows.push(["History", "none"]);
  if (!retained) return [...rows, ["Retained event", "none"]];
  const {size, timestamp, expires, filtered, args, kwargs} = retained;
  rows.push(["Retained event", `${bytes(size)}, published ${time(timestamp)}${expires ? ", expires " + time(expires) : ""}${filtered ? ", only for some subscribers" : ""}`]);
  if (args) rows.push(["Retained payload", `${JSON.stringify(args)} ${JSON.stringify(kwargs)}`]);
  return rows;
}
