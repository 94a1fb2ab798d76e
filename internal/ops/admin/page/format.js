// Formats numbers, times and node names.

const compact = new Intl.NumberFormat("en", {notation: "compact", maximumSignificantDigits: 3});

/**
 * Formats a count or a rate: 1234567 is 1.23M.
 * @param {number} n
 */
export function count(n) {
  if (n > 0 && n < 0.1) return "<0.1";
  return compact.format(n < 100 ? Math.round(n * 10) / 10 : n).replace("K", "k");
}

/** @param {number} n */
export function bytes(n) {
  const power = Math.min(3, Math.floor(Math.log2(Math.max(1, n)) / 10));
  const scaled = n / 1024 ** power;
  return `${scaled.toFixed(power && scaled < 10 ? 1 : 0)} ${["B", "KiB", "MiB", "GiB"][power]}`;
}

/** @param {number} ms */
export function duration(ms) {
  return ms < 1000 ? count(ms) + " ms" : count(ms / 1000) + " s";
}

/**
 * Formats a time span in whole units.
 * @param {number} ms
 */
export function age(ms) {
  const s = Math.round(ms / 1000);
  return s < 120 ? s + " s" : s < 7200 ? Math.floor(s / 60) + " min" : Math.floor(s / 3600) + " h";
}

/** @param {number} share from 0 to 1 */
export function percent(share) {
  return count(share * 100) + " %";
}

/**
 * Returns the share of calls that fail. A call can fail in a later window than it started in, so the share is capped.
 * @param {{calls_per_s: number, errors_per_s: number}} rates
 */
export function failureShare(rates) {
  return rates.errors_per_s && rates.errors_per_s / Math.max(rates.calls_per_s, rates.errors_per_s);
}

/**
 * @param {number} n
 * @param {string} noun
 */
export function plural(n, noun) {
  return `${count(n)} ${noun}${n === 1 ? "" : "s"}`;
}

/**
 * Formats the time of day, with the date unless it is today.
 * @param {number | string} at
 */
export function time(at) {
  const t = new Date(at);
  const clock = t.toLocaleTimeString("en-GB");
  return t.toDateString() === new Date().toDateString() ? clock : t.toLocaleDateString("en-GB", {day: "numeric", month: "short"}) + ", " + clock;
}

/** Longer node names are abbreviated. */
const maxNameLength = 16;
/** @type {Map<string, string>} */
let abbreviations = new Map();

/**
 * Abbreviates long node names to the components in which they differ: web-eu-7d9f8b6c5-x2k4p becomes …x2k4p.
 * @param {string[]} names all nodes of the cluster
 */
export function setNodeNames(names) {
  const long = names.filter((name) => name.length > maxNameLength);
  const parts = long.map((name) => name.split(/(?<=[-._])/));
  const isShared = (/** @type {number} */ i) => parts.every((p) => p.at(i) === parts[0].at(i));
  const spare = long.length > 1 ? Math.min(...parts.map((p) => p.length)) - 1 : 0;
  let head = 0, tail = 0;
  while (head < spare && isShared(head)) head++;
  while (head + tail < spare && isShared(-1 - tail)) tail++;
  const distinct = parts.map((p) => p.slice(head, p.length - tail).join("").replace(/[-._]$/, ""));
  const clipped = distinct.map((d) => d.length > maxNameLength ? d.slice(0, 6) + "…" + d.slice(-9) : d);
  const labels = new Set(clipped).size === long.length ? clipped : distinct;
  abbreviations = new Map(long.map((name, i) => [name, (head ? "…" : "") + labels[i] + (tail ? "…" : "")]));
}

/** @param {string} name */
export function nodeName(name) {
  return abbreviations.get(name) ?? name;
}

/**
 * Returns a user with its program, as in backend[orders/2.0]. The default agents of kleeblatt's clients name no program.
 * @param {{authid?: string, agent?: string}} s
 */
export function userAndProgram({authid = "", agent = ""}) {
  return !agent || agent.startsWith("kleeblatt") ? authid : `${authid}[${agent}]`;
}

/** @param {import("./types.js").SessionRef} s */
export function sessionName(s) {
  return (userAndProgram(s) || "session " + s.id) + (s.node && " on " + nodeName(s.node));
}

/**
 * Abbreviates the node names in a sentence.
 * @param {string} text
 */
export function withNodeNames(text) {
  return text.replace(/[^\s,()]*[^\s,().:]/g, nodeName);
}

/**
 * Prevents line breaks between the numbers of a sentence and their units.
 * @param {string} text
 */
export function keepUnits(text) {
  return text.replace(/(?<=\d) (?:[µm]?s|min|h|d|%|(?:[KMG]i)?B)(?: ago)?(?!\w)/g, (unit) => unit.replaceAll(" ", "\u00a0"));
}
