// The explain view: the receivers of a message to a URI, and the reason that a given client is not one.
import {get, reason} from "./api.js";
import {byId, element, syncChildren} from "./dom.js";
import {nodeName, withNodeNames} from "./format.js";
import {calleeRows, subscriberRows} from "./receivers.js";
import {link, params} from "./route.js";
import {state} from "./state.js";
import {fetchTopic} from "./topic.js";

/** @typedef {import("./types.js").Explanation} Explanation */

const form = /** @type {HTMLFormElement} */ (byId("explain-form"));
const inputs = [...form.querySelectorAll("input")];
const query = () => Object.fromEntries(inputs.map((input) => [input.name, input.value.trim()]));
let requests = 0;

form.addEventListener("input", renderExplain);
form.addEventListener("submit", (e) => {
  e.preventDefault();
  const target = link("explain", query());
  if (target === location.hash) openExplain();
  else location.hash = target;
});

/** Fills the form from the URL, and sends the request if the URL has a URI. */
export async function openExplain() {
  const values = params(), request = ++requests;
  for (const input of inputs) input.value = values[input.name] ?? "";
  byId("explanation").replaceChildren();
  if (!values.uri) {
    if (values.session || values.user) queueMicrotask(() => inputs[0].focus()); // once the view is visible
    return;
  }
  const result = await get("/explain", query()).then(describe, (err) => [element("p", "note critical", reason(err))]);
  if (request !== requests) return;
  byId("explanation").replaceChildren(...result);
  const isPattern = values.uri.split(".").includes("");
  if (!values.realm || isPattern || result.length === 1) return; // a single element is an error
  const rows = await fetchTopic(values.realm, values.uri);
  if (request === requests) byId("explanation").append(...section("As a topic", rows.map((row) => element("li", "", row.join(": "))), ""));
}

/** Offers the active realms in the form. */
export function renderExplain() {
  const names = (state.traffic?.realms ?? []).map((r) => r.name);
  syncChildren(byId("realm-names"), names, (name) => name, (name) => Object.assign(element("option"), {value: name}), () => {});
  inputs[1].required = !query().user && !query().session; // a session is checked in its own realm
}

/** @param {Explanation} e */
function describe(e) {
  const missing = (e.missing ?? []).map((n) => `${nodeName(n.node)} (${n.reason})`).join(", ");
  const verdicts = (e.verdicts ?? []).map(verdict);
  if (e.more) verdicts.push(element("li", "", "The user has more sessions than are listed."));
  return [
    ...missing ? [element("p", "note warning", `Not checked: ${missing}.`)] : [],
    ...verdicts.length ? section("Does it work for this client?", verdicts, "") : [],
    ...e.publication ? receivers(e) : [],
  ];
}

/** @param {import("./types.js").Verdict} v */
function verdict(v) {
  const title = element("b", "sign", v.verdict[0].toUpperCase() + v.verdict.slice(1).replaceAll("_", " "));
  const session = element("a", "", v.session ? `${v.authid ?? ""} on ${nodeName(v.node ?? "")}, session ${v.session}` : "");
  if (v.session) session.href = link("sessions", {select: v.session});
  return element("li", v.verdict.startsWith("would_") ? "well" : v.verdict === "callee" ? "info" : "warning", element("p", "", title, " ", session),
    element("p", "", withNodeNames(v.text)), ...(v.notes ?? []).map((note) => element("p", "soft", withNodeNames(note))));
}

/** @param {Explanation} e */
function receivers(e) {
  const subscribers = (e.publication ?? []).flatMap((s) =>
    subscriberRows(e, s).map((row) => item(row, ` (${s.match} subscription to "${s.topic}")`)));
  return [
    ...section("An event goes to", subscribers, e.publication?.length ? "no connected subscriber" : "no subscriber: no subscription matches"),
    ...section("A call goes to", calleeRows(e).map((row) => item(row)), e.call ? `the node itself: ${e.call.why}` : "no callee: no registration matches"),
  ];
}

/** @param {string[]} row of receivers.js */
function item([name, place, href], suffix = "") {
  return element("li", "", href ? Object.assign(element("a", "", name), {href}) : name, ` ${place}${suffix}`);
}

/**
 * @param {string} title
 * @param {HTMLElement[]} items
 * @param {string} otherwise the text if there are no items
 */
function section(title, items, otherwise) {
  return [element("h2", "", title), element("ul", "card", ...items.length ? items : [element("li", "", otherwise)])];
}
