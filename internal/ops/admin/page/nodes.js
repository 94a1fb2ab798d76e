// The views of the nodes and of this node's events.
import {actionButton} from "./actions.js";
import {hasToken} from "./api.js";
import {drawClover} from "./clover.js";
import {byId, syncChildren} from "./dom.js";
import {count, duration, keepUnits, nodeName, time} from "./format.js";
import {link, params} from "./route.js";
import {state} from "./state.js";
import {Table} from "./table.js";

/**
 * @typedef {import("./types.js").Status} Status
 * @typedef {import("./types.js").Member & {rates?: import("./types.js").Rates, missing: string}} NodeRow
 */

/** A larger cluster has no drawing, because its links would hide each other. */
const maxDrawnNodes = 8;

/**
 * Joins this node's view of its peers with the traffic that they have reported.
 * @param {Status} status
 * @returns {NodeRow[]}
 */
export function nodeRows(status) {
  const reports = new Map(state.summary?.nodes.map((n) => [n.name, n]));
  return status.nodes.map((n) => {
    const report = reports.get(n.name);
    return {...n, rates: report?.missing ? undefined : report, missing: report?.missing ?? ""};
  });
}

/**
 * Returns a node's state for display. Problems have the lowest rank.
 * @param {NodeRow} n
 */
export function stateOf(n) {
  if (n.missed) return {rank: 0, tone: "critical", label: n.label};
  if (n.state === "left" || n.state === "forgotten") return {rank: 4, tone: "idle", label: n.label};
  if (n.state === "joining") return {rank: 1, tone: "warning", label: n.label};
  if (n.missing) return {rank: 1, tone: "warning", label: "no traffic data"};
  return {rank: n.state === "self" ? 2 : 3, tone: "well", label: n.label};
}

/** @param {NodeRow} n */
const isUp = (n) => n.state === "self" || n.state === "reached";

/** @type {Table<NodeRow>} */
const nodes = new Table("nodes", {
  key: (n) => n.name, sort: "state", filter: "Filter by name, zone, state or link",
  columns: [
    {key: "node", title: "Node", value: (n) => n.name, text: (n) => nodeName(n.name), width: 10.5, link: (n) => isUp(n) ? link("sessions", {node: n.name}) : ""},
    {key: "zone", title: "Zone", value: (n) => n.zone, width: 7, class: "medium", optional: true},
    {key: "state", title: "State", value: (n) => stateOf(n).rank + 1, tone: (n) => "wrap sign " + stateOf(n).tone,
      text: (n) => stateOf(n).label + (isUp(n) || !n.lasts ? "" : ` (${n.lasts})`)},
    {key: "sessions", title: "Sessions", value: (n) => isUp(n) ? n.sessions : undefined, format: count, width: 5.4},
    {key: "events", title: "Delivered/s", value: (n) => n.rates?.deliveries_per_s, format: count, class: "medium", width: 6.6},
    {key: "calls", title: "Calls/s", value: (n) => n.rates?.calls_per_s, format: count, class: "medium", width: 4.8},
    {key: "errors", title: "Failed/s", value: (n) => n.rates?.errors_per_s, format: count, tone: (n) => n.rates?.errors_per_s ? "critical" : "", width: 5.2},
    {key: "link", title: "Link", value: (n) => n.via ? "via " + nodeName(n.via) : n.link || undefined, width: 6, class: "medium"},
    {key: "rtt", title: "RTT", value: (n) => n.state === "reached" ? n.rtt_us / 1000 : undefined, format: duration, class: "medium", width: 5.2},
    {key: "traffic", title: "Link msg/s", value: (n) => n.state === "reached" ? n.traffic : undefined, format: count, class: "minor", width: 4.6},
    {key: "lost", title: "Lost msgs", value: (n) => n.state === "self" ? undefined : n.lost, format: count, class: "minor", width: 4.4},
  ],
});
nodes.addSelector("node", () => state.status?.nodes);

/** @type {Table<import("./types.js").Plugin>} */
const plugins = new Table("plugins", {
  key: (p) => p.name, sort: "name",
  columns: [
    {key: "name", title: "Plugin", value: (p) => p.name},
    {key: "evaluated", title: "Evaluated", value: (p) => p.evaluated, format: count, width: 6.5},
    {key: "time", title: "Average time", value: (p) => p.average_us, format: (us) => count(us) + " µs", class: "medium"},
    {key: "refused", title: "Refused", value: (p) => p.refused, format: count},
    {key: "dropped", title: "Dropped", value: (p) => p.dropped, format: count, class: "medium"},
    {key: "changed", title: "Changed", value: (p) => p.changed, format: count, class: "medium"},
    {key: "failed", title: "Failed", value: (p) => p.failed, format: count, tone: (p) => p.failed ? "warning" : ""},
  ],
});

/** @param {Status} status */
export function renderNodes(status) {
  const rows = nodeRows(status), {node} = params();
  nodes.update(rows.filter((n) => !node || n.name === node), "State and link figures are as seen from this node. Lost messages are counted since its start.");
  byId("topology").hidden = rows.length < 2 || rows.length > maxDrawnNodes;
  if (!byId("topology").hidden) drawClover(byId("clover"), rows, (n) => stateOf(n).tone);
  byId("plugin-list").hidden = status.plugins.length === 0;
  plugins.update(status.plugins);
  syncChildren(byId("actions"), status.token ? actions(status) : [], (a) => a.path, actionButton, (b) => b.toggleAttribute("disabled", !hasToken()));
}

/**
 * @param {Status} status
 * @returns {import("./actions.js").Action[]}
 */
function actions({node, nodes}) {
  const effect = "Changes to realms, users, roles and certificates take effect immediately. Sessions end if their user was removed or has a different role. An invalid file changes nothing.";
  return [
    {name: "Reload this node", path: "/reload", warning: `${node} will reload its configuration. ${effect}`},
    {name: "Drain this node", path: "/drain", warning: `${node} will stop accepting clients, let calls in flight finish and exit. It does not restart itself.`},
    ...nodes.filter((n) => n.missed).map((n) => ({
      name: "Forget " + nodeName(n.name), path: "/forget?node=" + encodeURIComponent(n.name),
      warning: `All reachable nodes will treat ${n.name} as permanently lost and clear its alarms, and reads of histories will no longer report that they may lack its events. Do this only if it will not return. If it does return, it joins like any other node.`,
    })),
  ];
}

/** @type {Record<string, [label: string, tone: string]>} */
const eventKinds = {critical: ["critical", "critical"], warning: ["warning", "warning"], over: ["resolved", "well"], news: ["info", "idle"]};

/** @type {Table<import("./types.js").TimelineEvent>} */
const events = new Table("events", {
  key: (e) => e.at + " " + e.text, sort: "-time", filter: "Filter events",
  columns: [
    {key: "time", title: "Time", value: (e) => e.at, text: (e) => time(e.at), exact: true, width: 5.4, class: "wrap"},
    {key: "kind", title: "Level", value: (e) => eventKinds[e.kind][0], tone: (e) => "sign " + eventKinds[e.kind][1], width: 6.6},
    {key: "text", title: "Event", value: (e) => e.text, text: (e) => keepUnits(e.text), class: "wrap"},
  ],
});

export function renderEvents() {
  events.update(state.timeline.events, "The most recent alarms, membership changes and reloads that this node has seen.");
}
