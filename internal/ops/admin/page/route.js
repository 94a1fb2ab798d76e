// The URL fragment holds the view and its settings, so that a link reproduces it: #sessions?sort=-queue&q=web&select=42.

/** @typedef {Record<string, string>} Params */

/** Returns the current view's name. */
export function view() {
  return location.hash.slice(1).split("?")[0] || "overview";
}

/** @returns {Params} */
export function params() {
  const start = location.hash.indexOf("?");
  return Object.fromEntries(new URLSearchParams(start < 0 ? "" : location.hash.slice(start)));
}

/**
 * Returns a link to a view. Empty parameters are omitted.
 * @param {string} name
 * @param {Params} values
 */
export function link(name, values = {}) {
  const query = String(new URLSearchParams(Object.entries(values).filter(([, value]) => value)));
  return "#" + name + (query && "?" + query);
}

/**
 * Returns a link to the current view with some parameters changed.
 * @param {Params} changes
 */
export function linkWith(changes) {
  return link(view(), {...params(), ...changes});
}

/**
 * Identifies a procedure, a topic or a pattern in the URL.
 * @param {{realm: string, uri: string, match?: string}} row
 */
export function uriKey({realm, uri, match = "exact"}) {
  return `${realm} ${uri}` + (match === "exact" ? "" : " " + match);
}

/**
 * Reverses uriKey.
 * @param {string} key
 */
export function parseURIKey(key) {
  const [realm, uri = "", match = "exact"] = key.split(" ");
  return {realm, uri, match};
}

/**
 * Changes parameters without adding an entry to the browser's history.
 * @param {Params} changes
 */
export function replace(changes) {
  location.replace(linkWith(changes));
}
