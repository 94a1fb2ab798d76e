// DOM helpers. Names, URIs and error texts come from clients, so they only ever become text nodes.

/**
 * Returns the element with this id.
 * @param {string} id
 */
export function byId(id) {
  const e = document.getElementById(id);
  if (!e) throw new Error("the page has no element " + id);
  return e;
}

/** A joiner next to such a character is part of the spelling, as in Persian, Hindi and emoji. */
const shaped = String.raw`[^\0-\u05ff\p{sc=Latin}\p{sc=Greek}\p{sc=Han}\p{P}\p{Z}\p{Cf}\ufffd]`;
const joiner = String.raw`(?<=${shaped})[\u200c\u200d]|[\u200c\u200d](?=${shaped})`;
const regionalFlag = String.raw`\u{1f3f4}[\u{e0020}-\u{e007e}]{1,7}\u{e007f}`;
const invisible = new RegExp(String.raw`(\n|${joiner}|${regionalFlag})|[\p{Cc}\p{Cf}]`, "gu");

/**
 * Replaces control characters and invisible formatting with escapes, so that one name cannot pose as another.
 * The commands have the same rule, in the Go package printable.
 * @param {string} text
 */
export function printable(text) {
  return text.replace(invisible, (c, kept) => kept ?? `\\u{${c.codePointAt(0)?.toString(16)}}`);
}

/**
 * Creates an element.
 * @template {keyof HTMLElementTagNameMap} K
 * @param {K} name
 * @param {string} className
 * @param {...(Node | string)} children
 */
export function element(name, className = "", ...children) {
  const e = document.createElement(name);
  if (className) e.className = className;
  e.append(...children.map((c) => typeof c === "string" ? printable(c) : c));
  return e;
}

/**
 * Creates an SVG element.
 * @param {string} name
 * @param {Record<string, string | number>} attributes
 * @param {...(Node | string)} children
 */
export function svgElement(name, attributes, ...children) {
  const e = document.createElementNS("http://www.w3.org/2000/svg", name);
  for (const key in attributes) e.setAttribute(key, String(attributes[key]));
  e.append(...children);
  return e;
}

/**
 * Sets an element's text only if it differs, which preserves a selection in it.
 * @param {Element} e
 * @param {string} text
 */
export function setText(e, text) {
  text = printable(text);
  if (e.textContent !== text) e.textContent = text;
}

/**
 * Sets an attribute, or removes it if the value is empty.
 * @param {Element} e
 * @param {string} name
 * @param {string | undefined} value
 */
export function setAttribute(e, name, value) {
  if (!value) e.removeAttribute(name);
  else if (e.getAttribute(name) !== value) e.setAttribute(name, value);
}

/**
 * Shows a text, or hides the element if the text is empty.
 * @param {HTMLElement} e
 * @param {string} text
 */
export function setNote(e, text) {
  setText(e, text);
  e.hidden = !text;
}

/**
 * Gives the parent one child per item. A child lives as long as its key, so it keeps its focus and selection.
 * @template T
 * @param {Element} parent
 * @param {T[]} items
 * @param {(item: T) => string} keyOf
 * @param {(item: T) => HTMLElement} create
 * @param {(child: HTMLElement, item: T) => void} update
 */
export function syncChildren(parent, items, keyOf, create, update) {
  const focused = document.activeElement;
  const wanted = new Map(items.map((item) => [keyOf(item), item]));
  /** @type {Map<string, HTMLElement>} */
  const existing = new Map();
  for (const child of /** @type {HTMLElement[]} */ (Array.from(parent.children))) {
    if (child.dataset.key !== undefined && wanted.has(child.dataset.key)) existing.set(child.dataset.key, child);
    else child.remove();
  }
  let next = parent.firstElementChild;
  for (const [key, item] of wanted) {
    const child = existing.get(key) ?? create(item);
    child.dataset.key = key;
    update(child, item);
    if (child === next) next = child.nextElementSibling;
    else parent.insertBefore(child, next);
  }
  if (focused instanceof HTMLElement && focused !== document.activeElement) focused.focus({preventScroll: true}); // it was moved
}
