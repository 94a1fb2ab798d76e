// The procedure, topic or pattern that is selected in a table. It has its own requests, because it may be in no top list.
import {get, reason} from "./api.js";
import {maxURIs} from "./quiet.js";
import {calleeRows, subscriberRows} from "./receivers.js";
import {params, parseURIKey, view} from "./route.js";
import {fetchTopic} from "./topic.js";

/** @typedef {import("./detail.js").Section} Section */

/** The node reads a history to measure it, so the sections are requested less often than the traffic is sampled. */
const sectionsInterval = 10 * 1000;

/** @type {{key: string, sectionsAt: number, sections: Section[], traffic?: import("./types.js").Traffic}} */
const none = {key: "", sectionsAt: 0, sections: []};
let selected = none;

const currentKey = () => `${view()} ${params().select}`;

/** Fetches the traffic and the state of the selection. */
export async function refreshSelection() {
  const {select} = params();
  if (!select) return forgetSelection();
  if (selected.key !== currentKey()) selected = {...none, key: currentKey()};

  const target = selected, named = parseURIKey(select);
  const areSectionsDue = Date.now() - target.sectionsAt >= sectionsInterval;
  if (areSectionsDue) target.sectionsAt = Date.now();
  await Promise.all([
    get("/traffic", {...named, limit: String(maxURIs)}).then((traffic) => target.traffic = traffic, () => {}), // page.js reports a failure
    areSectionsDue && fetchSections(named).then((sections) => target.sections = sections),
  ]);
}

/**
 * @param {ReturnType<parseURIKey>} named
 * @returns {Promise<Section[]>}
 */
async function fetchSections({realm, uri, match}) {
  const isTopic = view() === "topics";
  if (match === "exact") return isTopic ? [{title: "State", rows: await fetchTopic(realm, uri)}] : [];

  /** @param {import("./types.js").Explanation} e */
  const receivers = (e) => !isTopic ? calleeRows(e)
    : (e.publication ?? []).filter((s) => s.topic === uri && s.match === match).flatMap((s) => subscriberRows(e, s));
  return [{title: "Receivers", rows: await get("/explain", {realm, uri}).then(receivers, (err) => [["Unknown", reason(err)]])}];
}

/** Drops what was fetched, for example because another token may not be allowed to see its payloads. */
export function forgetSelection() {
  selected = none;
}

export function selection() {
  return selected.key === currentKey() ? selected : none;
}
