// The page of a node, for the person who is called at night. The node tells it what is new: "now" at each look,
// and "past" when there is another measurement or event.
import {by, finds, input, list, make, say, short, time} from "./dom.js";
import {drawClover} from "./clover.js";
import {drawPlots} from "./plots.js";
import {offer} from "./operate.js";
import {listen} from "./stream.js";

/**
 * @typedef {{name: string, about?: string, severity: string, since: string, text: string, remedy: string, lasts: string}} Alarm
 * @typedef {{name: string, state: string, says: string, lasts: string, sessions: number, apart: string[], link: string,
 *   via: string, rtt_us: number, traffic: number, lost: number}} Neighbour
 * @typedef {{name: string, judged: number, takes: string, refused: number, dropped: number, changed: number, failed: number}} Plugin
 * @typedef {{node: string, version: string, token: boolean, grade: string, summary: string, about: string, alarms: Alarm[],
 *   nodes: Neighbour[], plugins: Plugin[]}} Picture
 * @typedef {{at: number, events: number, calls: number, p99_ms: number, dropped: number, sessions: number, memory: number}} Point
 * @typedef {{at: number, kind: string, text: string}} Happening
 * @typedef {{points: Point[], events: Happening[]}} Past
 */

/** @type {Picture | undefined} */
let now;
/** @type {Past} */
let past = {points: [], events: []};

/** @param {Picture} p */
function showNow(p) {
  if (now && now.version !== p.version) location.reload(); // the node has been upgraded, and its page as well
  now = p;
  say(by("name"), p.node);
  by("state").className = p.grade;
  say(by("summary"), p.summary);
  say(by("about"), p.about);
  list(by("alarms"), p.alarms, (a) => ({
    key: a.name + " " + (a.about || ""), class: a.severity, cells: [a.text, `for ${a.lasts}, since ${time(a.since)}`, a.remedy],
  }), () => make("li", make("p"), make("p"), make("p")));
  drawClover(by("clover"), p.nodes);
  showNodes();
  by("judges").hidden = p.plugins.length === 0;
  list(by("plugins"), p.plugins, (x) => ({
    key: x.name, class: x.failed ? "failed" : "", cells: [x.name, short(x.judged), x.takes, ...[x.refused, x.dropped, x.changed, x.failed].map(short)],
  }), () => make("tr", ...Array.from({length: 7}, () => make("td"))));
  offer(p);
}

/**
 * The path to a node, in words.
 * @param {Neighbour} n
 */
function path(n) {
  return n.via ? "via " + n.via : n.link;
}

function showNodes() {
  const search = input("find-nodes").value;
  const cells = (/** @type {Neighbour} */ n) => [
    n.name, n.says, n.lasts, String(n.sessions), path(n), n.state === "reached" ? (n.rtt_us / 1000).toFixed(1) + " ms" : "",
    n.state === "self" ? "" : short(n.traffic), n.state === "self" ? "" : short(n.lost),
  ];
  const found = now ? now.nodes.filter((n) => finds(search, cells(n).join(" "))) : [];
  list(by("nodes"), found, (n) => ({key: n.name, class: n.state, cells: cells(n)}), (n) => make("tr", ...cells(n).map(() => make("td"))));
}

/** @param {Past} p */
function showPast(p) {
  past = p;
  drawPlots(by("plots"), p);
  showEvents();
}

function showEvents() {
  const search = input("find-events").value;
  const found = past.events.filter((e) => finds(search, time(e.at) + " " + e.text)).reverse();
  list(by("events"), found, (e) => ({key: e.at + " " + e.text, class: e.kind, cells: [time(e.at), e.text]}), () => make("li", make("time"), make("span")));
}

// A node that is stopped or cut off from this browser sends nothing, and closes nothing either.
const silence = 3000;
let heard = Date.now();
let closed = false;
let declined = ""; // why the node does not tell this page anything, in its words

// judge says so when the node does not answer: what stands here is old then.
function judge() {
  const name = by("name").textContent;
  const waits = !now && document.body.classList.contains("guarded"); // for the token
  const lost = !waits && (closed || Date.now() - heard > silence);
  document.body.classList.toggle("old", lost);
  by("lost").hidden = !lost;
  if (lost) {
    const ago = Math.round((Date.now() - heard) / 1000);
    const what = declined ? `${name} refused to send updates: ${declined}.` : `${name} has not responded for ${ago} s. Try the status page of another node.`;
    say(by("lost"), `${what} Showing the state as of ${time(heard)}. Reconnecting…`);
  }
  const alarms = now ? now.alarms.length : 0;
  document.title = (lost ? "✕ " : alarms ? `(${alarms}) ` : "") + name + " – kleeblatt";
}

setInterval(() => document.hidden || judge(), 500);
document.addEventListener("visibilitychange", () => {
  heard = Date.now(); // nothing was asked while nobody saw the page
});
input("find-nodes").addEventListener("input", showNodes);
input("find-events").addEventListener("input", showEvents);
for (const e of document.querySelectorAll(".live")) e.removeAttribute("hidden");
listen("/live", document.body.classList.contains("guarded"), (name, data) => {
  if (name === "past") {
    showPast(data);
    return;
  }
  heard = Date.now();
  closed = false;
  declined = "";
  showNow(data);
  judge();
}, (why) => {
  closed = true;
  declined = why.trim();
  judge();
});
