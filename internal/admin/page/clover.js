// The cloverleaf: all nodes on a ring, in the same order on every node's page, and what this node knows of the
// links. A state shows by colour, and by a dash, a sign or a word as well.
import {draw, short} from "./dom.js";

/**
 * @typedef {import("./page.js").Neighbour} Neighbour
 * @typedef {{x: number, y: number}} Place
 */

const lineHeight = 16;
/** With more nodes than these, numbers and links between others would hide each other: the table has them. */
const fewNodes = 8;
const nameLetters = 14;

/**
 * @param {Element} svg
 * @param {Neighbour[]} nodes
 */
export function drawClover(svg, nodes) {
  const few = nodes.length <= fewNodes;
  const wide = svg.clientWidth || 700;
  const high = nodes.length === 1 ? 150 : nodes.length === 2 ? 190 : Math.max(290, Math.min(400, wide * 0.5));
  const radius = few ? 30 : nodes.length <= 32 ? 14 : 6;
  const below = (few ? 3 : 1) * lineHeight; // the words under a node
  const turns = nodes.map((_, i) => 2 * Math.PI * i / nodes.length - Math.PI / 2);
  const lowest = Math.max(...turns.map(Math.sin)); // an odd number of nodes has none at the very bottom
  const ring = {wide: Math.min(wide / 2 - 62, 300), high: (high - below - 2 * radius - 6) / (1 + lowest)};
  const places = nodes.length <= 2
    ? nodes.map((_, i) => ({x: wide / 2 + (nodes.length - 1) * (2 * i - 1) * ring.wide, y: (high - below) / 2}))
    : turns.map((turn) => ({x: wide / 2 + ring.wide * Math.cos(turn), y: radius + 3 + ring.high * (1 + Math.sin(turn))}));
  const self = nodes.findIndex((n) => n.state === "self");
  const others = few ? otherLinks(nodes, places) : [];
  svg.setAttribute("viewBox", `0 0 ${wide} ${high}`);
  svg.setAttribute("height", String(high));
  svg.replaceChildren(
    draw("g", {class: "others"}, ...others),
    ...nodes.flatMap((n, i) => i === self ? [] : [link(n, places[self], places[i], few)]),
    ...nodes.map((n, i) => leaf(n, places[i], radius, few)),
  );
}

/**
 * Links between other nodes. This node knows only whether they are there.
 * @param {Neighbour[]} nodes
 * @param {Place[]} places
 */
function otherLinks(nodes, places) {
  return nodes.flatMap((a, i) => nodes.slice(i + 1).flatMap((b, j) => {
    if (a.state !== "reached" || b.state !== "reached") return [];
    const apart = a.apart.includes(b.name) || b.apart.includes(a.name);
    return [draw("g", {class: apart ? "apart" : ""}, line(places[i], places[i + 1 + j], 2))];
  }));
}

/**
 * @param {Place} from
 * @param {Place} to
 * @param {number} width
 */
function line(from, to, width) {
  return draw("line", {x1: from.x, y1: from.y, x2: to.x, y2: to.y, "stroke-width": width});
}

/**
 * The link from this node to another: the more traffic, the wider.
 * @param {Neighbour} n
 * @param {Place} from
 * @param {Place} to
 * @param {boolean} few
 */
function link(n, from, to, few) {
  const there = n.state === "reached";
  const g = draw("g", {class: there && n.via ? "relayed" : n.state}, line(from, to, there ? 2 + 2.5 * Math.log10(1 + n.traffic) : 3));
  const middle = {x: (from.x + to.x) / 2, y: (from.y + to.y) / 2};
  if (n.state === "cut-off") g.append(draw("text", {class: "sign", x: middle.x, y: middle.y + 9}, "✕"));
  if (there && few) {
    const texts = [(n.rtt_us / 1000).toFixed(1) + " ms", short(n.traffic) + "/s"];
    if (n.via) texts.unshift("via " + n.via);
    if (n.lost) texts.push(short(n.lost) + " lost");
    g.append(...words(texts, middle.x, middle.y - (texts.length - 1) * lineHeight / 2 + 4));
  }
  return g;
}

/**
 * A node: its sessions in the circle, and its name and state below.
 * @param {Neighbour} n
 * @param {Place} at
 * @param {number} radius
 * @param {boolean} few
 */
function leaf(n, at, radius, few) {
  const well = n.state === "self" || n.state === "reached";
  const g = draw("g", {class: n.state}, draw("title", {}, `${n.name}: ${n.says}`), draw("circle", {cx: at.x, cy: at.y, r: radius}));
  if (few && n.state === "crashed") g.append(draw("text", {class: "sign", x: at.x, y: at.y + 9}, "✕"));
  else if (few && well) g.append(draw("text", {class: "name", x: at.x, y: at.y + 5}, short(n.sessions)));
  const name = n.name.length > nameLetters ? n.name.slice(0, nameLetters - 1) + "…" : n.name;
  const texts = [name];
  if (few && n.state !== "reached") texts.push(n.says);
  if (few && !well) texts.push("for " + n.lasts);
  if (few || !well || n.state === "self") g.append(...words(texts, at.x, at.y + radius + lineHeight));
  return g;
}

/**
 * Lines of text, one below the other.
 * @param {string[]} texts
 * @param {number} x
 * @param {number} y
 */
function words(texts, x, y) {
  return texts.map((text, i) => draw("text", {x, y: y + i * lineHeight}, text));
}
