// What the node has measured in the last 15 minutes, one small plot for each number.
import {draw, make, say, short} from "./dom.js";

/**
 * @typedef {import("./page.js").Past} Past
 * @typedef {import("./page.js").Point} Point
 */

const minute = 60 * 1000;
const span = 15 * minute;
/** Measurements that are further apart than this have a gap between them: the node was stopped. */
const gap = 12 * 1000;
const high = 90;
const foot = 15; // for the times

/** @type {{title: string, unit: string, of: (p: Point) => number}[]} */
const plots = [
  {title: "events sent to subscribers", unit: "/s", of: (p) => p.events},
  {title: "calls", unit: "/s", of: (p) => p.calls},
  {title: "call latency (p99)", unit: " ms", of: (p) => p.p99_ms},
  {title: "sessions", unit: "", of: (p) => p.sessions},
  {title: "memory", unit: " MiB", of: (p) => p.memory / 2 ** 20},
  {title: "messages dropped", unit: "/s", of: (p) => p.dropped},
];

/**
 * @param {Element} parent
 * @param {Past} past
 */
export function drawPlots(parent, past) {
  if (!parent.firstChild) {
    parent.append(...plots.map((p) => make("figure", make("figcaption", make("span", p.title), make("b")), draw("svg", {role: "img", "aria-label": p.title}))));
  }
  const last = past.points.at(-1);
  plots.forEach((plot, i) => {
    const [caption, svg] = parent.children[i].children;
    const value = last ? plot.of(last) : 0;
    say(caption.children[1], value || plot.unit !== " ms" ? short(value) + plot.unit : "no calls");
    if (last) drawPlot(svg, past, plot.of, last.at);
  });
}

/**
 * @param {Element} svg
 * @param {Past} past
 * @param {(p: Point) => number} of
 * @param {number} end
 */
function drawPlot(svg, past, of, end) {
  const wide = svg.clientWidth || 300;
  const top = Math.max(...past.points.map(of));
  const x = (/** @type {number} */ at) => wide * (1 - (end - at) / span);
  const y = (/** @type {number} */ value) => high - foot - (high - foot - 14) * value / (top || 1);
  let before = 0;
  const curve = past.points.map((p) => {
    const step = `${p.at - before > gap ? "M" : "L"}${x(p.at).toFixed(1)} ${y(of(p)).toFixed(1)}`;
    before = p.at;
    return step;
  });
  const parts = [];
  for (let at = Math.ceil((end - span) / (5 * minute)) * 5 * minute; at <= end; at += 5 * minute) {
    const clock = new Date(at).toLocaleTimeString("en-GB", {hour: "2-digit", minute: "2-digit"});
    parts.push(upright(x(at), ""), draw("text", {x: Math.min(x(at) + 3, wide - 30), y: high - 4}, clock));
  }
  for (const e of past.events) {
    if (e.kind === "critical" && e.at > end - span) parts.push(upright(x(e.at), "critical"));
  }
  svg.setAttribute("viewBox", `0 0 ${wide} ${high}`);
  svg.replaceChildren(...parts, draw("path", {d: curve.join("")}), draw("text", {x: 3, y: 11}, top ? "max " + short(top) : ""));
}

/**
 * @param {number} x
 * @param {string} kind
 */
function upright(x, kind) {
  return draw("line", {class: kind, x1: x, y1: 0, x2: x, y2: high - foot});
}
