// The overview: the most important problem as a headline, everything that needs attention, and plots.
import {byId, element, setAttribute, setText, syncChildren} from "./dom.js";
import {bytes, count, duration, failureShare, keepUnits, nodeName, percent, plural, sessionName, time, withNodeNames} from "./format.js";
import {nodeRows, stateOf} from "./nodes.js";
import {drawPlots} from "./plots.js";
import {link, uriKey} from "./route.js";
import {missingNodes, state} from "./state.js";

/**
 * @typedef {import("./types.js").Status} Status
 * @typedef {{key: string, tone: string, title: string, text: string, advice: string, view: string, href: string, ordinary?: boolean}} Item
 */

/** From this share of failed calls, the overview shows a warning. Below it, the overview is neutral rather than green. */
const warningShare = 0.01;
const criticalShare = 0.5;
/** How many alarms of one kind are listed. */
const maxAlarmLines = 3;

/** @type {Record<string, {title: string, tone: string, view: string, sort: string} | undefined>} */
const findingKinds = {
  failing_procedure: {title: "Failing procedure", tone: "warning", view: "procedures", sort: "-errors"},
  slow_procedure: {title: "Slow procedure", tone: "warning", view: "procedures", sort: "-p99"},
  slow_consumer: {title: "Slow consumer", tone: "warning", view: "sessions", sort: "-queue"},
  denied: {title: "Denied requests", tone: "warning", view: "sessions", sort: "-denials"},
  hot_topic: {title: "Hot topic", tone: "warning", view: "topics", sort: "-publications"},
};

/** @type {Record<string, string | undefined>} the kind of finding that has the details of an alarm */
const alarmFindings = {calls_failing: "failing_procedure", slow_consumers: "slow_consumer"};

/** Returns the alarms that no finding describes more precisely. */
function separateAlarms() {
  return (state.status?.alarms ?? []).filter((a) => !state.traffic?.findings.some((f) => f.kind === alarmFindings[a.name]));
}

/**
 * Returns the alarms, grouped by name, and the findings about the traffic.
 * @returns {Item[]}
 */
export function attentionItems() {
  const {alarms = [], nodes = []} = state.status ?? {};
  /** @type {Item[]} */
  const items = [...new Set(separateAlarms().map((a) => a.name))].map((name) => {
    const group = alarms.filter((a) => a.name === name), [first] = group;
    const lines = group.slice(0, maxAlarmLines).map((a) => a.text[0].toUpperCase() + withNodeNames(a.text).slice(1) + ".");
    if (group.length > maxAlarmLines) lines.splice(1, Infinity, `Also: ${group.slice(1).map((a) => nodeName(a.about ?? "")).join(", ")}.`);
    const {view, sort} = findingKinds[alarmFindings[name] ?? ""] ?? {view: nodes.some((n) => n.name === first.about) ? "nodes" : "", sort: ""};
    return {
      key: name, tone: first.severity, title: name + (group.length > 1 ? ` (${group.length})` : ""), text: lines.join("\n"),
      advice: `Since ${time(first.since)} (${first.lasts}). ${first.remedy}`,
      view, href: view && link(view, {sort, [view === "nodes" ? "node" : "q"]: group.length > 1 ? "" : first.about ?? ""}),
    };
  });
  for (const f of state.traffic?.findings ?? []) {
    const {title, tone, view, sort} = findingKinds[f.kind] ?? {title: f.kind, tone: "info", view: "", sort: ""};
    const select = view === "sessions" ? f.session : uriKey(f);
    const alarm = alarms.find((a) => alarmFindings[a.name] === f.kind);
    const e = f.latest_error;
    const advice = [
      ...e ? [`Latest error at ${time(e.at)}, called by ${sessionName(e.caller)}: ${e.uri}${e.text && ": " + e.text}`] : [],
      ...alarm ? [`This node has had the alarm ${alarm.name} since ${time(alarm.since)}.`] : [],
    ].map((line) => line.replaceAll("\n", " ")).join("\n");
    items.push({
      key: f.kind + " " + select, tone: f.ordinary ? "info" : tone, ordinary: f.ordinary, title, text: withNodeNames(f.text) + ".",
      advice, view, href: view && link(view, {sort, select}),
    });
  }
  return items;
}

/**
 * Returns the known reasons not to stop a node, grouped by their remedy.
 * @param {Status} status
 * @returns {Item[]}
 */
function obstacleItems({obstacles = []}) {
  return [...new Set(obstacles.map((o) => o.remedy))].map((remedy) => {
    const lines = obstacles.filter((o) => o.remedy === remedy).map((o) => o.text.charAt(0).toUpperCase() + withNodeNames(o.text).slice(1) + ".");
    if (lines.length > maxAlarmLines) lines.splice(1, Infinity, `kleeblatt status lists ${lines.length - 1} more.`);
    return {key: "obstacle " + remedy, tone: "warning", title: "Do not stop a node", text: lines.join("\n"), advice: "Next: " + remedy, view: "", href: ""};
  });
}

/**
 * Returns what the banner states, the most severe first. It is green only if the traffic is known and has no problems.
 * @param {Status} status
 */
function statements(status) {
  const lost = status.nodes.some((n) => n.missed);
  /** @type {{tone: string, text: string}[]} */
  const list = [{tone: lost ? "critical" : status.nodes.some((n) => n.apart.length) ? "info" : "well", text: withNodeNames(status.summary)}];
  const add = (/** @type {string} */ tone, /** @type {string} */ text) => list.push({tone, text});
  const findings = state.traffic?.findings.filter((f) => !f.ordinary).length;
  if (findings) add("warning", `${plural(findings, "traffic problem")} ${findings === 1 ? "needs" : "need"} attention.`);
  const total = state.summary?.total;
  if (total?.errors_per_s) {
    const share = failureShare(total);
    add(share >= criticalShare ? "critical" : share >= warningShare ? "warning" : "info", `${percent(share)} of all calls are failing.`);
  }
  if (!findings && total?.dropped_per_s) add("warning", "Slow clients are losing events.");
  if (!findings && total?.denials_per_s) add("well", "Some requests were denied: see Sessions.");
  const alarms = separateAlarms().filter((a) => a.name !== "partition" && a.name !== "node_lost"); // the summary covers these
  if (alarms.length) add(alarms[0].severity, `This node has ${plural(alarms.length, "alarm")}.`);
  if (!total) add("info", state.trafficError ? "The traffic is unknown." : "Checking the traffic…");
  else if (!lost && missingNodes().length) add("info", "The traffic of some nodes is unknown.");
  add(status.grade === "warning" && !status.alarms.length ? "warning" : "well", status.about); // not ready
  const tones = ["critical", "warning", "info", "well"];
  return list.sort((a, b) => tones.indexOf(a.tone) - tones.indexOf(b.tone));
}

/** @param {Status} status */
export function renderOverview(status) {
  const list = statements(status);
  const [headline, ...rest] = list.flatMap((s) => s.text.split(/(?<=\.) /));
  byId("state").className = "card " + list[0].tone;
  setText(byId("headline"), keepUnits(headline));
  setText(byId("about"), keepUnits(rest.join(" ")));
  renderItems(byId("attention"), [...attentionItems().filter((item) => !item.ordinary), ...obstacleItems(status)]);
  byId("charts").hidden = false;
  renderTiles(status);
  renderPlots();
}

/**
 * @param {HTMLElement} list
 * @param {Item[]} items
 */
export function renderItems(list, items) {
  syncChildren(list, items, (item) => item.key,
    () => element("li", "", element("b"), element("div", "", element("p"), element("p", "soft")), element("a")),
    (li, item) => {
      const [title, body, more] = li.children;
      li.className = item.tone;
      setText(title, item.title);
      setText(body.children[0], keepUnits(item.text));
      setText(body.children[1], keepUnits(item.advice));
      setText(more, item.href && "Details");
      setAttribute(more, "href", item.href);
      setAttribute(more, "aria-label", item.href && "Details: " + item.title);
    });
}

/** @param {Status} status */
function renderTiles(status) {
  const rows = nodeRows(status);
  byId("tiles").className = rows.length > 16 ? "dense" : "";
  byId("tiles").style.setProperty("--label-width", Math.min(32, 5 + 1.15 * Math.max(...rows.map((n) => nodeName(n.name).length))) + "ch");
  setText(byId("tiles-note"), `${rows.length} known; this node is ${nodeName(status.node)}`);
  syncChildren(byId("tiles"), rows, (n) => n.name, () => element("a", "", element("b", "sign"), element("small")), (tile, n) => {
    const {tone, label} = stateOf(n);
    tile.className = `card ${tone} ${n.state}`;
    tile.title = `${n.name}: ${label}`;
    setAttribute(tile, "href", link("nodes", {node: n.name}));
    setText(tile.children[0], nodeName(n.name));
    setText(tile.children[1], tone === "well" ? plural(n.sessions, "session") : label);
  });
}

/**
 * @template P
 * @param {string} title
 * @param {(point: P) => number} value
 */
function series(title, value, tone = "info", format = count) {
  return {title, value, tone, format};
}

function renderPlots() {
  const {history, timeline} = state;
  const alarms = timeline.events.filter((e) => e.kind === "critical").map((e) => ({at: e.at, tone: "critical"}));
  const gaps = history.filter((p, i) => i > 0 && p.missing !== history[i - 1].missing).map((p) => ({at: p.at, tone: "warning"}));
  /** @type {import("./plots.js").Series<typeof history[0]>[][]} */
  const cluster = [
    [series("Calls/s", (p) => p.calls_per_s), series("Failed/s", (p) => p.errors_per_s, "critical")],
    [series("Delivered/s", (p) => p.deliveries_per_s), series("Published/s", (p) => p.publications_per_s, "well")],
    [series("Sessions", (p) => p.sessions)],
    [series("Denied/s", (p) => p.denials_per_s), series("Dropped/s", (p) => p.dropped_per_s, "critical")],
  ];
  /** @type {import("./plots.js").Series<import("./types.js").Point>[][]} */
  const node = [
    [series("Calls/s", (p) => p.calls), series("Failed/s", (p) => p.failed, "critical")],
    [series("Call latency (p99)", (p) => p.p99_ms, "info", (ms) => ms ? duration(ms) : "no calls")],
    [series("Events delivered/s", (p) => p.events)],
    [series("Sessions", (p) => p.sessions)],
    [series("Memory", (p) => p.memory, "info", bytes)],
    [series("Messages dropped/s", (p) => p.dropped, "critical")],
  ];
  drawPlots(byId("cluster-plots"), cluster, history, [...alarms, ...gaps]);
  drawPlots(byId("node-plots"), node, timeline.points, alarms);
}
