// The view of kleeblatt tail. It stays connected in a hidden tab, because a developer tries the application in another one.
import {hasToken, subscribe} from "./api.js";
import {byId, element, setNote, setText} from "./dom.js";
import {nodeName, plural, userAndProgram} from "./format.js";
import {link, params, replace, view} from "./route.js";

/** @typedef {import("./types.js").TailLine} Line */

const maxLines = 500;
/** The delay between a keystroke in the filter and the new request. */
const debounce = 300;
const clock = new Intl.DateTimeFormat("en-GB", {hour: "2-digit", minute: "2-digit", second: "2-digit", fractionalSecondDigits: 3});

const rows = byId("tail-lines");
const payloads = /** @type {HTMLInputElement} */ (byId("tail-payloads"));
const filters = [...byId("tail-filter").querySelectorAll("input")].filter((input) => input.name);

/** @param {string} path "" while the view is closed */
function newStream(path) {
  return {
    path, stop: new AbortController(), error: "", paused: false,
    /** @type {Line[]} the newest of the lines that are not shown yet */
    waiting: [],
    waitingCount: 0,
    /** @type {Map<string, string>} why each missing node cannot be seen */
    missing: new Map(),
  };
}

let stream = newStream("");

/** Opens, replaces or closes the stream after a change of the URL or the token. */
export function syncTail() {
  if (!hasToken()) payloads.checked = false;
  const values = params(), query = new URLSearchParams({payloads: String(payloads.checked)});
  for (const input of filters) {
    query.set(input.name, values[input.name] ?? "");
    if (input !== document.activeElement) input.value = values[input.name] ?? "";
  }
  const path = view() === "tail" && hasToken() ? "/tail?" + query : "";
  if (path === stream.path) return;
  stream.stop.abort();
  stream = newStream(path);
  rows.replaceChildren();
  renderTail();
  const {signal} = stream.stop;
  if (path) setTimeout(() => subscribe(path, () => true, (_, lines) => receive(lines), onClose, signal), debounce);
}

/** @param {string} why */
function onClose(why) {
  stream.error = `No lines are arriving: ${why}.`;
  stream.missing.clear();
  renderTail();
}

/** @param {Line[]} lines */
function receive(lines) {
  for (const line of lines) {
    if (line.kind === "missing") stream.missing.set(line.node, `${nodeName(line.node)}: ${line.text}.`);
    if (line.kind === "watching") stream.missing.delete(line.node);
  }
  stream.error = "";
  stream.waiting = stream.waiting.concat(lines).slice(-maxLines);
  stream.waitingCount += lines.length;
  renderTail();
}

export function renderTail() {
  if (!stream.paused) {
    for (const line of stream.waiting.splice(0)) rows.prepend(rowOf(line));
    for (let n = rows.childElementCount; n > maxLines; n--) rows.lastElementChild?.remove();
    stream.waitingCount = 0;
  }
  setText(byId("tail-pause"), stream.paused ? "Resume" : "Pause");
  setText(byId("tail-state"), stream.paused ? `Paused, ${plural(stream.waitingCount, "new line")}` : `The last ${maxLines} lines, newest first`);
  setNote(byId("tail-problem"), stream.error || [...stream.missing.values()].join(" "));
}

/** @param {Line} line */
function toneOf({kind, error, receivers}) {
  if (kind === "refused" || error) return "critical sign";
  const unheard = receivers?.exact && receivers.sent + receivers.withheld === 0;
  return unheard || ["ignored", "missing", "skipped", "warning"].includes(kind) ? "warning sign" : "";
}

/** @param {Line} line */
function rowOf(line) {
  const {realm = "", uri = ""} = line;
  const name = element("a", "", uri), outcome = element("td", "", line.text);
  if (uri) name.href = link("explain", {realm, uri});
  if (line.payload) outcome.append(element("code", "", line.payload));
  if (line.result) outcome.append(element("code", "", "→ " + line.result));
  return element("tr", "",
    element("td", "", clock.format(new Date(line.time))), element("td", "medium", nodeName(line.node)), element("td", toneOf(line), line.kind),
    element("td", "medium", realm), element("td", "", userAndProgram(line)), element("td", "", name), outcome);
}

for (const input of filters) input.addEventListener("input", () => replace({[input.name]: input.value.trim()}));
payloads.addEventListener("change", syncTail);
byId("tail-pause").addEventListener("click", () => {
  stream.paused = !stream.paused;
  renderTail();
});
