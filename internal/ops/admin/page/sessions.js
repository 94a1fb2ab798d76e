// The view of sessions. It lists the most active ones, and its filter searches all sessions of the cluster.
import {get, reason} from "./api.js";
import {bytes, count, nodeName, plural, time, userAndProgram, withNodeNames} from "./format.js";
import {link, params, uriKey} from "./route.js";
import {state} from "./state.js";
import {Table} from "./table.js";
import {findingsOf, windowNote} from "./traffic.js";

/**
 * @typedef {import("./types.js").Session} Session
 * @typedef {import("./types.js").SessionDetail} SessionDetail
 */

/** A search scans every session of the cluster, so it is repeated less often than the traffic is sampled. */
const searchInterval = 10 * 1000;

/** @type {{key: string, at: number, rows: Map<string, Session>, note: string}} */
let search = {key: "", at: 0, rows: new Map(), note: ""};
/** @type {{id: string, detail?: SessionDetail, rates?: Session, error: string}} */
let selected = {id: "", error: ""};

/** @type {Table<Session>} */
const table = new Table("sessions", {
  key: (s) => s.id, sort: "-messages", filter: "Search by user, program, role, node, address or ID", selectable: true,
  estimated: (s) => s.estimated, matches: (s) => search.key === searchKey() && search.rows.has(s.id),
  columns: [
    {key: "user", title: "User", value: (s) => (userAndProgram(s) || s.id) + (s.closed ? " (ended)" : "")},
    {key: "role", title: "Role", value: (s) => s.authrole, width: 5, class: "minor"},
    {key: "realm", title: "Realm", value: (s) => s.realm, width: 6, class: "minor"},
    {key: "node", title: "Node", value: (s) => s.node, text: (s) => nodeName(s.node), width: 6.4, class: "medium"},
    {key: "messages", title: "Msgs/s", value: (s) => s.messages_in_per_s === undefined ? undefined : s.messages_in_per_s + (s.messages_out_per_s ?? 0), format: count, width: 5.3},
    {key: "in", title: "Msgs in/s", value: (s) => s.messages_in_per_s, format: count, class: "medium", width: 4.4},
    {key: "out", title: "Msgs out/s", value: (s) => s.messages_out_per_s, format: count, class: "medium", width: 4.6},
    {key: "bytesin", title: "Bytes in/s", value: (s) => s.bytes_in_per_s, format: bytes, class: "minor"},
    {key: "bytesout", title: "Bytes out/s", value: (s) => s.bytes_out_per_s, format: bytes, class: "minor"},
    {key: "queue", title: "Queue", value: (s) => s.queue_bytes, format: bytes, exact: true, tone: (s) => s.slow ? "warning" : "", width: 5.8},
    {key: "dropped", title: "Dropped", value: (s) => s.dropped, format: count, exact: true, tone: (s) => s.dropped ? "warning" : "", width: 5.8},
    {key: "denials", title: "Denied", value: (s) => s.denials, format: count, exact: true, width: 5.2},
  ],
});
table.addSelector("realm", () => state.traffic?.realms);
table.addSelector("node", () => state.status?.nodes);

/** Identifies the current search; "" if there is none. */
function searchKey() {
  const {q = "", realm = "", node = ""} = params();
  return q.trim() || realm || node ? [q, realm, node].join("\n") : "";
}

/** Fetches the search results and the selected session. */
export async function refreshSessions() {
  await Promise.all([refreshSearch(), refreshSelected(params().select ?? "")]);
}

async function refreshSearch() {
  const {q, realm, node} = params(), key = searchKey();
  if (key === search.key && Date.now() - search.at < searchInterval) return;
  const next = {key, at: Date.now(), rows: new Map(), note: ""};
  try {
    /** @type {import("./types.js").SessionList} */
    const found = key ? await get("/sessions", {q, realm, node}) : {sessions: []};
    for (const s of found.sessions) next.rows.set(String(s.session), {...s, id: String(s.session), queue_bytes: s.queue});
    if (found.more) next.note += " More sessions match: add words to narrow the search.";
    if (found.missing) next.note += ` The search is incomplete: ${found.missing}.`;
  } catch (err) {
    next.note = ` The search failed: ${reason(err)}.`;
  }
  search = next;
}

/** @param {string} id */
async function refreshSelected(id) {
  const next = {...id === selected.id ? selected : {}, id, error: ""};
  if (id) await Promise.all([
    get("/session", {id}).then((detail) => next.detail = detail, (err) => next.error = `No current details: ${reason(err)}.`),
    get("/traffic", {session: id, limit: "1"}).then((t) => t.sessions[0], () => undefined).then((rates) => next.rates = rates),
  ]);
  selected = next;
}

/**
 * @param {import("./types.js").Traffic} traffic
 * @returns {import("./detail.js").Detail | undefined}
 */
export function renderSessions(traffic) {
  const {realm, node, select} = params(), isSearched = search.key === searchKey();
  const rows = new Map(isSearched ? search.rows : []);
  // The filtered sample lacks the sessions that match only by their address or transport.
  for (const s of [...state.traffic?.sessions ?? [], ...traffic.sessions]) rows.set(s.id, s);
  table.update([...rows.values()].filter((s) => (!realm || s.realm === realm) && (!node || s.node === node)),
    `The top sessions; search to find any other. “In” is from the client. ${windowNote(traffic)}${isSearched ? search.note : ""}`);
  if (!select) return undefined;

  const {detail = undefined, rates = undefined, error = ""} = selected.id === select ? selected : {};
  const row = traffic.sessions.find((s) => s.id === select) ?? rates, session = detail ?? row;
  const who = session?.authid || "session " + select;
  return {
    title: who,
    note: [...findingsOf(select, "slow_consumer", "denied").map((f) => withNodeNames(f.text) + "."), error].join(" ").trim(),
    links: !session || error ? [] : [
      {name: "Explain an event or a call", href: link("explain", {realm: session.realm, session: select})},
      {name: "End session", path: "/end?session=" + encodeURIComponent(select), warning: `The session of ${who} on ${session.node} will end. The client is notified and may reconnect.`},
    ],
    sections: [...detail ? detailSections(detail) : [], ...row ? [{title: "Traffic", rows: table.figures(row)}] : []],
  };
}

/** @param {SessionDetail} s */
function detailSections(s) {
  /** A pattern links to its details, because a client is checked only for a single URI. */
  const explain = (/** @type {string} */ view, /** @type {{uri: string, match: string}} */ {uri, match}) =>
    match === "exact" ? link("explain", {realm: s.realm, uri, session: s.id}) : link(view, {select: uriKey({realm: s.realm, uri, match})});
  const withRest = (/** @type {string[][]} */ rows, /** @type {number} */ total) => total > rows.length ? [...rows, [`and ${total - rows.length} more`, ""]] : rows;
  return [
    {title: "Session", rows: [
      ["ID", s.id], ["Role", s.authrole], ["Realm", s.realm], ["Node", s.node], ["Address", s.peer],
      ["Transport", `${s.transport} ${s.serializer}`], ["Connected since", time(s.since)],
      ...s.agent ? [["Program", s.agent]] : [],
      ...s.old_secret ? [["Secret", "an old one"]] : [],
      ...s.token ? [["Token issuer", s.token.issuer || "none"], ["Token expires", time(s.token.expires)]] : [],
    ]},
    {title: "Last denials", rows: s.denials.map((d) => [`${d.action} ${d.uri}`, `${plural(d.count, "time")}, last at ${time(d.at)}: ${d.rule}`, d.action === "publish" ? "" : explain(d.action === "subscribe" ? "topics" : "procedures", d)])},
    {title: "Subscriptions", rows: withRest(s.subscriptions.map((x) => [x.uri, x.match, explain("topics", x)]), s.subscriptions_total)},
    {title: "Registrations", rows: withRest(s.registrations.map((x) => [x.uri, `${x.match}, ${x.invoke}`]), s.registrations_total)},
  ];
}
