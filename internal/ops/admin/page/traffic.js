// The views of procedures, topics and realms.
import {bytes, count, duration, failureShare, nodeName, percent, plural, sessionName, time, userAndProgram} from "./format.js";
import {quietNote, quietRows} from "./quiet.js";
import {link, params, parseURIKey, uriKey} from "./route.js";
import {selection} from "./selection.js";
import {state} from "./state.js";
import {Table} from "./table.js";

/**
 * @typedef {import("./types.js").Traffic} Traffic
 * @typedef {import("./detail.js").Detail} Detail
 * @typedef {{realm: string, uri: string, match?: string}} Named
 */

/**
 * Returns the findings about a row.
 * @param {string} key
 * @param {string[]} kinds
 */
export function findingsOf(key, ...kinds) {
  return (state.traffic?.findings ?? []).filter((f) => kinds.includes(f.kind) && (f.session === key || uriKey(f) === key));
}

/** @param {Traffic} traffic */
export function windowNote(traffic) {
  const range = new Set([traffic.shortest_window_seconds, traffic.window_seconds].map(Math.round));
  return `Rates are averages over the last ${[...range].join("–")}\u00a0s.`;
}

/** @param {Named} row */
const uriText = (row) => row.match && row.match !== "exact" ? `${row.uri} (${row.match})` : row.uri;

/** @param {{errors_per_s?: number}} row */
const errorTone = (row) => row.errors_per_s ? "critical" : "";

/**
 * In an estimated row, a figure of 0 is unknown: the node that has it may have omitted the row.
 * @param {{estimated?: boolean}} row
 * @param {number | undefined} figure
 */
const known = (row, figure) => row.estimated && !figure ? undefined : figure;

/** @type {Table<Named & Partial<import("./types.js").Procedure>>} */
const procedures = new Table("procedures", {
  key: (p) => uriKey(p), sort: "-calls", filter: "Filter by URI or realm", selectable: true, estimated: (p) => p.estimated,
  columns: [
    {key: "uri", title: "Procedure", value: (p) => p.uri, text: (row) => uriText(row)},
    {key: "realm", title: "Realm", value: (p) => p.realm, width: 7, class: "minor"},
    {key: "calls", title: "Calls/s", value: (p) => p.calls_per_s, format: count},
    {key: "errors", title: "Failed/s", value: (p) => p.errors_per_s, format: count, tone: (row) => errorTone(row), class: "medium", width: 5.8},
    {key: "share", title: "Failed", value: ({calls_per_s = 0, errors_per_s}) => errors_per_s && failureShare({calls_per_s, errors_per_s}), format: percent, tone: (row) => errorTone(row), width: 5},
    {key: "timeouts", title: "Timeouts/s", value: (p) => p.timeouts_per_s, format: count, class: "minor", width: 6.6},
    {key: "p50", title: "p50", value: (p) => p.p50_ms || undefined, format: duration, class: "medium", width: 6},
    {key: "p99", title: "p99", value: (p) => p.p99_ms || undefined, format: duration, width: 6, tone: (p) => findingsOf(uriKey(p), "slow_procedure").length ? "warning" : ""},
    {key: "inflight", title: "In flight", value: (p) => p.in_flight, format: count, exact: true, class: "medium", width: 4.4},
    {key: "callees", title: "Callees", value: (p) => p.callees, format: count, exact: true, class: "medium", width: 5},
  ],
});

/** @type {Table<Named & Partial<import("./types.js").Topic>>} */
const topics = new Table("topics", {
  key: (t) => uriKey(t), sort: "-publications", filter: "Filter by URI or realm", selectable: true, estimated: (t) => t.estimated,
  columns: [
    {key: "uri", title: "Topic", value: (t) => t.uri, text: (row) => uriText(row)},
    {key: "realm", title: "Realm", value: (t) => t.realm, width: 9, class: "medium"},
    {key: "publications", title: "Published/s", value: (t) => known(t, t.publications_per_s), format: count, width: 8},
    {key: "deliveries", title: "Delivered/s", value: (t) => known(t, t.deliveries_per_s), format: count, width: 8},
    {key: "bytes", title: "Payload/s", value: (t) => known(t, t.bytes_per_s), format: bytes, width: 7.5},
    {key: "subscribers", title: "Subscribers", value: (t) => known(t, t.subscribers), format: count, exact: true, width: 7.5, class: "medium"},
  ],
});

/** @type {Table<import("./types.js").Realm>} */
const realms = new Table("realms", {
  key: (r) => r.name, sort: "-sessions", filter: "Filter by name",
  columns: [
    {key: "name", title: "Realm", value: (r) => r.name},
    {key: "sessions", title: "Sessions", value: (r) => r.sessions, format: count, width: 7, link: (r) => link("sessions", {realm: r.name})},
    {key: "publications", title: "Published/s", value: (r) => r.publications_per_s, format: count, width: 8, link: (r) => link("topics", {realm: r.name})},
    {key: "deliveries", title: "Delivered/s", value: (r) => r.deliveries_per_s, format: count, width: 8, class: "medium"},
    {key: "calls", title: "Calls/s", value: (r) => r.calls_per_s, format: count, width: 7, link: (r) => link("procedures", {realm: r.name})},
    {key: "errors", title: "Failed/s", value: (r) => r.errors_per_s, format: count, width: 7, tone: (row) => errorTone(row)},
  ],
});

procedures.addSelector("realm", () => state.traffic?.realms);
topics.addSelector("realm", () => state.traffic?.realms);

/** @param {Traffic} traffic */
export function renderProcedures(traffic) {
  const quiet = quietRows(traffic.procedures).map((p) => ({...p, callees: p.receivers || undefined}));
  const note = "The top procedures by calls, failures and latency, and the quiet ones. ";
  procedures.update([...traffic.procedures, ...quiet], note + quietNote(traffic.procedures) + windowNote(traffic));
  const own = selection().traffic;
  return uriDetail(own?.procedures, own?.more_procedures, ["failing_procedure", "slow_procedure"], (p, title) => [
    {title: "Errors", rows: p.errors.map((e) => [e.uri || "other errors", (p.estimated ? "~" : "") + count(e.per_s) + "/s"])},
    ...p.latest_error ? [{title: "Latest error", rows: errorRows(p.latest_error)}] : [],
    ...p.by_callee ? [{title: "Callees", rows: p.by_callee.map(calleeRow)}] : [],
    {title, rows: procedures.figures(p)},
  ]);
}

/** @param {import("./types.js").LatestError} e */
function errorRows(e) {
  const session = (/** @type {string} */ term, /** @type {import("./types.js").SessionRef} */ s) => [term, sessionName(s), link("sessions", {select: s.id})];
  return [[e.uri, time(e.at)], ["Text", e.text || "none"], session("Caller", e.caller), ...e.callee ? [session("Callee", e.callee)] : []];
}

/** @param {NonNullable<import("./types.js").Procedure["by_callee"]>[0]} c */
function calleeRow(c) {
  const figures = `${plural(c.calls, "call")}, ${count(c.failed)} failed` + (c.calls > c.failed ? `, mean ${duration(c.mean_ms)}` : "");
  return c.id === "0" ? ["other callees", figures] : [sessionName(c) + (c.authid && ", session " + c.id), figures, link("sessions", {select: c.id})];
}

/** @param {Traffic} traffic */
export function renderTopics(traffic) {
  const quiet = quietRows(traffic.topics).map((t) => ({...t, subscribers: t.receivers}));
  const note = "The busiest topics, and the quiet ones with a subscription or a retained event. ";
  topics.update([...traffic.topics, ...quiet], note + quietNote(traffic.topics) + windowNote(traffic));
  const own = selection().traffic;
  return uriDetail(own?.topics, own?.more_topics, ["hot_topic"], (t, title) => [
    {title: "Last publisher", rows: (t.last_publisher ? [t.last_publisher] : []).map((p) =>
      [userAndProgram(p) || "session " + p.id, "on " + nodeName(p.node), link("sessions", {select: p.id})])},
    // A pattern lists its receivers instead of counting them.
    {title, rows: topics.figures(t).filter(([name]) => name !== "Subscribers" || parseURIKey(params().select).match === "exact")},
  ]);
}

/** @param {Traffic} traffic */
export function renderRealms(traffic) {
  realms.update(traffic.realms, windowNote(traffic));
}

/**
 * Returns the details of the selected procedure, topic or pattern.
 * @template {Named} T
 * @param {T[] | undefined} sample the selection's own sample; undefined until it has arrived
 * @param {boolean | undefined} isPartial the sample may lack a URI that has traffic
 * @param {string[]} kinds of the findings that apply
 * @param {(row: T, trafficTitle: string) => Detail["sections"]} sections
 * @returns {Detail | undefined}
 */
function uriDetail(sample, isPartial, kinds, sections) {
  const {select} = params();
  if (!select) return undefined;

  const named = parseURIKey(select), {realm, uri, match} = named, row = sample?.[0];
  const absence = isPartial ? "Its traffic is unknown, because a node reports only its busiest URIs." : "It has had no recent traffic.";
  return {
    title: uriText(named),
    note: sample && !row ? absence : findingsOf(select, ...kinds).map((f) => f.text + ".").join(" "),
    links: match === "exact" ? [{name: "Show its receivers", href: link("explain", {realm, uri})}] : [],
    sections: [...selection().sections, ...row ? sections(row, `Traffic ${match === "exact" ? "" : "of all matching URIs "}in realm ${realm}`) : []],
  };
}
