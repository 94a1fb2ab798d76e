// The panel with the details of the selected row.
import {actionButton} from "./actions.js";
import {byId, element, setAttribute, setNote, setText, syncChildren} from "./dom.js";
import {restoreFocus} from "./focus.js";
import {keepUnits} from "./format.js";
import {params, replace} from "./route.js";

/**
 * @typedef {{title: string, rows: string[][]}} Section each row is a term, its value and optionally a link for the term
 * @typedef {{title: string, note: string, links: ({name: string, href: string} | import("./actions.js").Action)[], sections: Section[]}} Detail
 */

const panel = byId("detail");
/** @type {HTMLElement | null} the link of the row whose details are shown */
let rowLink = null;
let shownSelection = "";

/** In a narrow window, the panel covers the page, so the keyboard must not reach what is behind it. */
const isNarrow = matchMedia("(max-width: 52rem)");
const coversPage = () => !panel.hidden && isNarrow.matches;

function updateInert() {
  for (const part of document.querySelectorAll("body > header, main")) part.toggleAttribute("inert", coversPage());
}

/** @param {Detail | undefined} detail undefined closes the panel */
export function renderDetail(detail) {
  const wasOpen = !panel.hidden;
  panel.hidden = !detail;
  updateInert();
  if (!detail) {
    if (wasOpen) restoreFocus(rowLink);
    return;
  }
  if (!wasOpen || params().select !== shownSelection) panel.focus();
  shownSelection = params().select;
  rowLink = document.querySelector("section:not([hidden]) tr[aria-current] a");
  setText(byId("detail-title"), detail.title);
  setNote(byId("detail-note"), keepUnits(detail.note));
  syncChildren(byId("detail-links"), detail.links, (l) => "href" in l ? l.href : l.path,
    (l) => "href" in l ? Object.assign(element("a", "", l.name), {href: l.href}) : actionButton(l), () => {});
  syncChildren(byId("detail-body"), detail.sections, (s) => s.title, (s) => element("div", "", element("h3", "", s.title), element("dl")), (div, s) => {
    const rows = s.rows.length ? s.rows : [["none", ""]];
    syncChildren(div.children[1], [...rows.entries()], ([i]) => String(i),
      () => element("div", "", element("dt", "", element("a")), element("dd")),
      (row, [, [term, value, href]]) => {
        setText(row.children[0].children[0], term);
        setAttribute(row.children[0].children[0], "href", href);
        setText(row.children[1], value);
      });
  });
}

isNarrow.addEventListener("change", updateInert);
panel.addEventListener("keydown", (e) => {
  if (e.key !== "Tab" || !coversPage()) return;
  const stops = /** @type {HTMLElement[]} */ ([...panel.querySelectorAll("a[href], button:enabled")]);
  const [from, to] = e.shiftKey ? [stops[0], stops.at(-1)] : [stops.at(-1), stops[0]];
  if (e.target !== from && e.target !== panel) return;
  e.preventDefault();
  to?.focus();
});
byId("detail-close").addEventListener("click", () => replace({select: ""}));
document.addEventListener("keydown", (e) => {
  if (e.key === "Escape" && !panel.hidden && !document.querySelector("dialog[open]")) replace({select: ""});
});
