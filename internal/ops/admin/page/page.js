// The status page. The node pushes its own view over /live, and the page polls /traffic for the cluster's traffic.
import {auth, get, hasToken, reason, rejected, setToken, subscribe} from "./api.js";
import {renderDetail} from "./detail.js";
import {byId, element, setAttribute, setNote, setText} from "./dom.js";
import {openExplain, renderExplain} from "./explain.js";
import {restoreFocus} from "./focus.js";
import {age, nodeName, plural, setNodeNames, time} from "./format.js";
import {renderEvents, renderNodes} from "./nodes.js";
import {attentionItems, renderItems, renderOverview} from "./overview.js";
import {maxSpan} from "./plots.js";
import {maxURIs, refreshQuiet} from "./quiet.js";
import {linkWith, params, view} from "./route.js";
import {forgetSelection, refreshSelection} from "./selection.js";
import {refreshSessions, renderSessions} from "./sessions.js";
import {missingNodes, state} from "./state.js";
import {renderTail, syncTail} from "./tail.js";
import {renderProcedures, renderRealms, renderTopics} from "./traffic.js";

/**
 * @typedef {object} View
 * @property {string} purpose the reason that this view needs the token; "" if it does not
 * @property {(status: import("./types.js").Status) => void} [render] for a view that works without the token
 * @property {(traffic: import("./types.js").Traffic) => import("./detail.js").Detail | void} [renderNames] for one that does not
 */

/** @type {Map<string, View>} */
const views = new Map(Object.entries({
  overview: {purpose: "see which procedures, topics and sessions need attention", render: renderOverview},
  nodes: {purpose: "reload, drain or forget a node", render: renderNodes},
  procedures: {purpose: "see procedures", renderNames: renderProcedures},
  topics: {purpose: "see topics", renderNames: renderTopics},
  sessions: {purpose: "see sessions", renderNames: renderSessions},
  realms: {purpose: "see realms", renderNames: renderRealms},
  tail: {purpose: "watch logins, publications and calls", renderNames: renderTail},
  events: {purpose: "", render: renderEvents},
  explain: {purpose: "explain routing", renderNames: renderExplain},
}));

const pollInterval = 2000;
/** The delay between a change of the URL, such as a keystroke in a filter, and the next request. */
const debounce = 150;
/** A frozen or partitioned node does not close the stream, so the page counts as stale after this much silence. */
const maxSilence = 3000;
/** How long a page that was hidden or locked may take to reconnect before it reports its node. */
const reconnectTime = 1000;
/** How many rows /traffic returns for each sort criterion, except in the views of URIs. */
const rowLimit = 100;

/** On a port that other machines can reach, even the overview needs the token. */
const guarded = document.body.classList.contains("guarded");
const locked = () => guarded && !hasToken();
let lastEvent = Date.now();
/** The page receives nothing while it is hidden or locked, so silence before this time is not the node's fault. */
let listeningSince = lastEvent;
let streamError = "";

/** The findings of the current view stand above its table, because their rows may be far down. */
const findings = Object.assign(element("ul", "card"), {id: "findings", ariaLabel: "Findings"});
byId("overview-view").before(findings);

function render() {
  const name = view(), current = views.get(name), {status} = state;
  if (!current) return location.replace("#overview");
  const visible = !!status && !locked() && (!!current.render || hasToken());
  for (const other of views.keys()) byId(other + "-view").hidden = other !== name || !visible;
  renderNavigation(name);
  renderLogin(current, visible);
  setNote(byId("missing"), visible && name !== "events" && name !== "tail" ? missingNote() : "");
  renderItems(findings, visible && current.renderNames ? attentionItems().filter((item) => item.view === name) : []);
  const traffic = state.filteredTraffic ?? (viewFilter().realm ? undefined : state.traffic);
  if (visible && status) current.render?.(status);
  renderDetail(visible && traffic && current.renderNames?.(traffic) || undefined);
  repeatNotesInDetail();
  restoreFocus();
}

/** @param {string} name of the current view */
function renderNavigation(name) {
  const items = attentionItems();
  for (const a of byId("views").querySelectorAll("a")) {
    const target = a.hash.slice(1), problems = items.filter((item) => item.tone !== "info" && (target === "overview" || item.view === target));
    setAttribute(a, "aria-current", target === name ? "page" : "");
    setAttribute(a, "data-count", problems.length ? String(problems.length) : "");
    if (target === name) setText(byId("title"), a.textContent ?? "");
  }
}

/**
 * Asks for the token: in place of a view that needs it, or inside one that shows more with it.
 * @param {View} current
 * @param {boolean} visible
 */
function renderLogin(current, visible) {
  const form = byId("login"), possible = locked() || !!state.status?.token;
  byId("logout").hidden = !hasToken();
  form.hidden = hasToken() || !locked() && (!state.status || !current.purpose);
  if (form.hidden) return;
  const anchor = visible && document.querySelector("section:not([hidden]) .login-slot") || byId("heading");
  if (anchor.nextElementSibling !== form) anchor.after(form);
  byId("login-fields").hidden = !possible;
  setText(byId("login-reason"), possible
    ? `Enter a token from the node's admin_token or admin_token_file to ${locked() ? "view this node" : current.purpose}.` +
      (guarded ? "" : " With make run or kleeblatt demo, open the link that it has printed.")
    : `To ${current.purpose} on this page, set admin_token or admin_token_file and restart the node. On the node's machine, kleeblatt top and the other admin commands need no token.`);
  setText(byId("login-error"), rejected ? "The node rejected the token." : "");
}

/** Describes any gaps in the traffic figures. */
function missingNote() {
  if (state.trafficError) return `The traffic figures are not current: ${state.trafficError}.`;
  const missing = missingNodes();
  if (!missing.length) return "";
  const named = missing.length > 3 ? "" : ": " + missing.map((n) => nodeName(n.name)).join(", ");
  return `The traffic figures exclude ${plural(missing.length, "node")}${named} (${[...new Set(missing.map((n) => n.missing))].join("; ")}).`;
}

/** The panel with the details can cover the notes about incomplete or stale figures. */
function repeatNotesInDetail() {
  setNote(byId("detail-gaps"), byId("lost").textContent || byId("missing").textContent || "");
}

/** Marks the page as stale while its node does not respond. */
function renderConnection() {
  const name = state.status?.node ?? byId("name").textContent ?? "";
  const silence = Date.now() - lastEvent, stale = !locked() && (streamError !== "" || silence > maxSilence);
  const isReconnecting = !streamError && Date.now() - listeningSince < reconnectTime;
  const cause = streamError && `: ${streamError}`;
  document.body.classList.toggle("stale", stale);
  setNote(byId("lost"), !stale || isReconnecting ? "" : `No updates from ${name} for ${age(silence)}${cause}. Showing the state as of ${time(lastEvent)}. Try the status page of another node. Reconnecting…`);
  repeatNotesInDetail();
  const problems = attentionItems().filter((item) => item.tone !== "info").length;
  document.title = `${stale ? "✕ " : problems ? `(${problems}) ` : ""}${nodeName(name)} – kleeblatt`;
}

/** A response for an earlier token is dropped, because the current one may not be allowed to see its payloads. */
let tokenChanges = 0;

/** Returns the parameters that restrict the view's traffic. The nodes apply them before they choose their top rows. */
function viewFilter() {
  const {realm = "", node = "", q = ""} = ["procedures", "topics", "sessions", "realms"].includes(view()) ? params() : {};
  return {realm, node, q: q.trim()};
}

/** Identifies the rows that a filtered sample is about, apart from the words, which the tables apply as well. */
const scope = () => [view(), viewFilter().realm, viewFilter().node].join("\n");

async function fetchTraffic() {
  const named = hasToken(), changesBefore = tokenChanges, filter = viewFilter(), scopeBefore = scope();
  const listsURIs = ["topics", "procedures"].includes(view()), limit = String(listsURIs ? maxURIs : rowLimit);
  try {
    const [sample, filteredSample] = await Promise.all([
      named ? get("/traffic", {limit}) : get("/traffic/nodes"),
      named && Object.values(filter).some(Boolean) ? get("/traffic", {limit, ...filter}) : undefined,
      named && view() === "sessions" ? refreshSessions() : undefined,
      named && listsURIs ? refreshSelection() : undefined,
      named && listsURIs ? refreshQuiet() : undefined,
    ]);
    if (changesBefore !== tokenChanges) return;
    /** @type {import("./types.js").Summary} */
    const summary = sample, at = Date.parse(summary.at);
    const history = state.history.filter((p) => p.at > at - maxSpan && p.at < at);
    history.push({...summary.total, at, missing: summary.nodes.filter((n) => n.missing).length});
    Object.assign(state, {summary, history, traffic: named ? sample : undefined, trafficError: ""});
    state.filteredTraffic = scope() === scopeBefore ? filteredSample : undefined;
  } catch (err) {
    if (changesBefore === tokenChanges) Object.assign(state, {summary: undefined, trafficError: reason(err)});
  }
}

let pollTimer = 0, polling = false, pollAgain = false;

/** Fetches the traffic and schedules the next poll. At most one poll is in flight. */
async function poll() {
  polling = true;
  pollAgain = false;
  if (!document.hidden && !locked()) await fetchTraffic();
  polling = false;
  pollTimer = setTimeout(poll, pollAgain ? debounce : pollInterval);
  render();
}

function pollSoon() {
  pollAgain = true;
  if (polling) return;
  clearTimeout(pollTimer);
  pollTimer = setTimeout(poll, debounce);
}

let shown = {view: view(), scope: scope()};

/** Handles a change of the URL or the token. */
function navigate() {
  if (view() !== shown.view) scrollTo(0, 0);
  if (scope() !== shown.scope || !hasToken()) state.filteredTraffic = undefined;
  if (!hasToken()) state.traffic = undefined;
  shown = {view: view(), scope: scope()};
  if (view() === "explain" && hasToken()) openExplain();
  syncTail();
  render();
  pollSoon();
}

/** Takes the token from the link that kleeblatt demo prints, and removes it from the address bar. */
function takeLinkedToken() {
  const {token} = params();
  if (!token) return;
  history.replaceState(null, "", linkWith({token: ""}));
  setToken(token);
}

addEventListener("hashchange", takeLinkedToken);
addEventListener("hashchange", navigate);
addEventListener("resize", render);
auth.addEventListener("change", () => {
  if (guarded) listeningSince = Date.now();
  tokenChanges++;
  forgetSelection();
  navigate();
  if (rejected) byId("token").focus();
});
document.addEventListener("visibilitychange", () => {
  listeningSince = Date.now();
  if (!document.hidden) renderConnection();
  pollSoon();
});
byId("login").addEventListener("submit", (e) => {
  e.preventDefault();
  const input = /** @type {HTMLInputElement} */ (byId("token"));
  setToken(input.value.trim());
  input.value = "";
});
byId("logout").addEventListener("click", () => setToken(""));
byId("views").hidden = false;
setInterval(() => document.hidden || renderConnection(), 500);

// A hidden page disconnects, because browsers allow few connections per host.
subscribe("/live", () => !document.hidden && !locked(), (name, data) => {
  if (name === "past") {
    state.timeline = data;
  } else {
    if (state.status && state.status.version !== data.version) location.reload(); // the page was upgraded with the node
    state.status = data;
    setNodeNames(data.nodes.map((/** @type {{name: string}} */ n) => n.name));
    setText(byId("name"), data.node);
    setText(byId("release"), "Release " + data.version);
    setText(byId("uptime"), "Uptime " + data.uptime);
  }
  lastEvent = Date.now();
  streamError = "";
  render();
  renderConnection();
}, (why) => {
  streamError = why;
  renderConnection();
});
poll();
takeLinkedToken();
