// A live table. Its sort order, filter and selected row are in the URL fragment.
import {byId, element, printable, setAttribute, setNote, setText, syncChildren} from "./dom.js";
import {count} from "./format.js";
import {linkWith, params, replace} from "./route.js";

/**
 * @template T
 * @typedef {object} Column
 * @property {string} key its name in the URL
 * @property {string} title
 * @property {(row: T) => string | number | undefined} value the row's sort key; undefined if it is unknown
 * @property {(n: number) => string} [format] makes the column numeric
 * @property {(row: T) => string} [text] replaces the value in the cell
 * @property {(row: T) => string} [link]
 * @property {(row: T) => string} [tone] the cell's class
 * @property {number} [width] in rem; text columns without one share the remaining space
 * @property {string} [class] "minor" and "medium" hide the column in narrower windows
 * @property {boolean} [optional] the column is hidden while no row has a value in it
 * @property {boolean} [exact] the value is exact even in an estimated row
 */

/**
 * @template T
 * @typedef {object} Options
 * @property {Column<T>[]} columns
 * @property {(row: T) => string} key
 * @property {string} sort the default order: a column's key, with "-" in front for descending
 * @property {string} [filter] the placeholder of the filter; a table without one does not use the URL
 * @property {boolean} [selectable] the first column links to the row's details
 * @property {(row: T) => boolean | undefined} [estimated]
 * @property {(row: T) => boolean} [matches] the row is a search result, regardless of its cells
 */

/** On a refresh, a row overtakes another only if their values differ by this factor, so similar rows do not swap places. */
const hysteresis = 1.25;
/** A smaller lead counts at this interval, so that a lasting one shows in the end. */
const closeLead = {factor: 1.05, interval: 10 * 1000};
/** Limits the rows that accumulate while the order is held. */
const maxRows = 1000;

/** @template T */
export class Table {
  /** @type {Map<string, T>} the visible rows by key, in order */
  #shown = new Map();
  #settings = "";
  #sort = "";
  #closeLeadCountedAt = Date.now();
  #options;
  #body = element("tbody");
  #headers;
  #filter = element("input");
  #total = element("span", "soft");
  #note = element("p", "soft");
  #empty = element("p", "soft empty");
  /** @type {(() => void)[]} */
  #updateSelectors = [];

  /**
   * @param {string} name the container is NAME-table, because an id that equals the URL fragment would scroll the page
   * @param {Options<T>} options
   */
  constructor(name, options) {
    this.#options = options;
    this.#headers = options.columns.map((column) => this.#header(column));
    Object.assign(this.#filter, {type: "search", placeholder: options.filter, ariaLabel: options.filter});
    this.#filter.addEventListener("input", () => replace({q: this.#filter.value}));
    const toolbar = element("div", "toolbar", this.#filter, this.#total);
    toolbar.hidden = !options.filter;
    const table = element("table", "", element("thead", "", element("tr", "", ...this.#headers)), this.#body);
    table.ariaLabel = name;
    byId(name + "-table").append(toolbar, this.#note, element("div", "card table", table, this.#empty));
  }

  /**
   * Adds a selector for a parameter of the URL to the toolbar. The caller passes only the selected rows to update.
   * @param {"realm" | "node"} name
   * @param {() => {name: string}[] | undefined} choices
   */
  addSelector(name, choices) {
    const select = element("select");
    select.ariaLabel = name[0].toUpperCase() + name.slice(1);
    select.addEventListener("change", () => replace({[name]: select.value, select: ""}));
    this.#total.before(select);
    this.#updateSelectors.push(() => {
      const chosen = params()[name] ?? "", values = ["", ...(choices() ?? []).map((c) => c.name), chosen];
      syncChildren(select, values, (value) => value, (value) => Object.assign(element("option", "", value || `All ${name}s`), {value}), () => {});
      if (select.value !== chosen) select.value = chosen;
    });
  }

  /** @param {Column<T>} column */
  #header(column) {
    const button = element(this.#options.filter ? "button" : "span", "", column.title);
    const [first, second] = column.format ? ["-" + column.key, column.key] : [column.key, "-" + column.key];
    if (this.#options.filter) button.addEventListener("click", () => replace({sort: this.#sort === first ? second : first}));
    const th = element("th", classOf(column), button);
    const width = column.width ?? (column.format && 5.6);
    if (width) th.style.width = width + "rem";
    return th;
  }

  /**
   * @param {T[]} rows
   * @param {string} note shown above the table
   */
  update(rows, note = "") {
    const {columns, key, filter, estimated, matches} = this.#options;
    const {q = "", sort = "", realm = "", node = "", select} = filter ? params() : /** @type {Record<string, string>} */ ({});
    const columnOf = (/** @type {string} */ order) => columns.find((c) => c.key === order.replace(/^-/, ""));
    this.#sort = columnOf(sort) ? sort : this.#options.sort;
    const sorted = columnOf(this.#sort) ?? columns[0], descending = this.#sort.startsWith("-");
    columns.forEach((c, i) => setAttribute(this.#headers[i], "aria-sort", c !== sorted ? "" : descending ? "descending" : "ascending"));
    const unused = columns.map((c) => !!c.optional && rows.every((row) => c.value(row) === undefined));
    columns.forEach((_, i) => this.#headers[i].toggleAttribute("hidden", unused[i]));
    if (document.activeElement !== this.#filter) this.#filter.value = q;
    for (const update of this.#updateSelectors) update();

    const words = q.toLowerCase().split(/\s+/);
    const found = rows.filter((row) => {
      const text = columns.map((c) => c.format ? "" : `${c.value(row)} ${c.text?.(row) ?? ""}`).join(" ").toLowerCase();
      return words.every((word) => text.includes(word)) || matches?.(row);
    });
    const compare = comparator(sorted, descending);
    const current = new Map(found.sort((a, b) => compare(a, b, 1)).map((row) => [key(row), row]));
    const settings = [this.#sort, q, realm, node].join("\n");
    const held = settings === this.#settings && this.#inUse();
    if (settings !== this.#settings) this.#shown.clear();
    this.#settings = settings;

    const merged = new Map([...this.#shown, ...current]); // current values in the previous order, then the new rows
    const order = held ? [...merged.values()].slice(0, maxRows) : reorder([...merged.values()].filter((row) => current.has(key(row))), compare, this.#requiredLead());
    this.#shown = new Map(order.map((row) => [key(row), row]));

    const largest = sorted.format && !sorted.text ? Math.max(...order.map((row) => Number(sorted.value(row) ?? 0))) : 0;
    syncChildren(this.#body, order, key, () => element("tr", "", ...columns.map(() => element("td", "", element("a")))), (tr, row) => {
      setAttribute(tr, "class", current.has(key(row)) ? "" : "gone");
      setAttribute(tr, "aria-current", key(row) === select ? "true" : "");
      columns.forEach((c, i) => this.#fill(/** @type {HTMLElement} */ (tr.children[i]), c, row, c === sorted ? largest : 0));
      columns.forEach((_, i) => tr.children[i].toggleAttribute("hidden", unused[i]));
    });
    setText(this.#total, (held ? "Order paused · " : "") + (q ? `${found.length} of ` : "") + rows.length + (rows.length === 1 ? " row" : " rows"));
    setNote(this.#empty, order.length ? "" : q ? "No row matches the filter." : "There is no activity.");
    setText(this.#note, note + (estimated ? " ~ marks an estimate." : ""));
  }

  /** Returns the factor by which a row must outrank another to overtake it now. */
  #requiredLead() {
    if (Date.now() - this.#closeLeadCountedAt < closeLead.interval) return hysteresis;
    this.#closeLeadCountedAt = Date.now();
    return closeLead.factor;
  }

  /** Reports whether the user is pointing at the rows, moving through them by keyboard or selecting text in them. */
  #inUse() {
    const selection = getSelection();
    return this.#body.matches(":hover, :has(:focus-visible)") || !!selection && !selection.isCollapsed && this.#body.contains(selection.anchorNode);
  }

  /**
   * @param {HTMLElement} td
   * @param {Column<T>} column
   * @param {T} row
   * @param {number} largest the value of a full bar; 0 for no bar
   */
  #fill(td, column, row, largest) {
    const {columns, selectable, key} = this.#options;
    const value = column.value(row);
    setText(td.children[0], this.#text(column, row));
    setAttribute(td.children[0], "href", selectable && column === columns[0] ? linkWith({select: key(row)}) : column.link?.(row));
    setAttribute(td, "title", typeof value === "string" ? printable(value) : "");
    setAttribute(td, "class", [classOf(column), column.tone?.(row) ?? "", value ? "" : "zero", largest ? "bar" : ""].join(" "));
    if (largest) td.style.setProperty("--share", 100 * Number(value ?? 0) / largest + "%");
  }

  /**
   * @param {Column<T>} column
   * @param {T} row
   */
  #text(column, row) {
    const value = column.value(row);
    if (value === undefined) return "–";
    if (column.text) return column.text(row);
    if (typeof value === "string") return value;
    return (value && !column.exact && this.#options.estimated?.(row) ? "~" : "") + (column.format ?? count)(value);
  }

  /**
   * Returns a row's figures as pairs of title and text.
   * @param {T} row
   */
  figures(row) {
    return this.#options.columns.filter((c) => c.format).map((c) => [c.title, this.#text(c, row)]);
  }
}

/** @param {{format?: unknown, class?: string}} column */
function classOf(column) {
  return (column.format ? "number " : "") + (column.class ?? "");
}

const collator = new Intl.Collator("en", {numeric: true});

/**
 * Returns a comparison under which numbers within a factor of each other are equal. Unknown values come last.
 * @template T
 * @param {Column<T>} column
 * @param {boolean} descending
 * @returns {(a: T, b: T, factor: number) => number}
 */
function comparator(column, descending) {
  return (a, b, factor) => {
    const x = column.value(a), y = column.value(b), sign = descending ? -1 : 1;
    if (x === undefined || y === undefined) return Number(x === undefined) - Number(y === undefined);
    if (typeof x === "string" || typeof y === "string") return sign * collator.compare(String(x), String(y));
    if (column.exact) factor = 1;
    return sign * (Number(x > y * factor) - Number(y > x * factor));
  };
}

/**
 * Moves each row in front of the first one that it clearly outranks.
 * @template T
 * @param {T[]} rows
 * @param {(a: T, b: T, factor: number) => number} compare
 * @param {number} factor
 */
function reorder(rows, compare, factor) {
  /** @type {T[]} */
  const order = [];
  for (const row of rows) {
    const i = order.findIndex((other) => compare(row, other, factor) < 0);
    order.splice(i < 0 ? order.length : i, 0, row);
  }
  return order;
}
