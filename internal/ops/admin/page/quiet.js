// The topics and procedures that exist but are not in the traffic sample.
import {get, reason} from "./api.js";
import {params, uriKey, view} from "./route.js";

/** @typedef {{realm: string, uri: string, match: string, receivers: number}} Listed */

/** The node searches its whole routing table, so the request is repeated less often than the traffic is sampled. */
const refreshInterval = 5000;
/** How many busy URIs the page requests, and how many quiet ones. */
export const maxURIs = 200;

/** @type {{view: string, search: string, at: number, uris: Listed[], more: boolean, error: string}} */
const none = {view: "", search: "", at: 0, uris: [], more: false, error: ""};
let listed = none;

/** Fetches the topics or procedures that match the filter of the current view. */
export async function refreshQuiet() {
  const {realm = "", q = ""} = params();
  const next = {...none, view: view(), search: realm + " " + q, at: Date.now()};
  if (next.view === listed.view && next.search === listed.search && next.at - listed.at < refreshInterval) return;

  const response = await get("/" + next.view, {realm, q, limit: String(maxURIs)}).catch((err) => ({error: reason(err)}));
  listed = {...next, ...response};
}

/**
 * Returns the listed URIs that have no row yet. If the sample is full, those may be busy too, so only patterns are returned.
 * @param {{realm: string, uri: string}[]} sampled
 */
export function quietRows(sampled) {
  if (listed.view !== view()) return [];

  const {realm} = params();
  const known = new Set(sampled.map(uriKey));
  const isQuiet = (/** @type {Listed} */ row) => row.match !== "exact" || sampled.length < maxURIs && !known.has(uriKey(row));
  return listed.uris.filter((row) => (!realm || row.realm === realm) && isQuiet(row));
}

/**
 * Explains why quiet rows are missing, if they are.
 * @param {unknown[]} sampled
 */
export function quietNote(sampled) {
  if (sampled.length >= maxURIs) return `Only the top ${maxURIs} are listed; the filter searches all. `;
  if (listed.view !== view()) return "";
  if (listed.error) return `The quiet ones are missing: ${listed.error}. `;
  return listed.more ? `Only the first ${maxURIs} by name are added; the filter searches all. ` : "";
}
