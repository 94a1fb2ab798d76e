// The data that the page has received from its node. page.js writes it, and the views read it.

export const state = {
  /** @type {import("./types.js").Status | undefined} this node's view of the cluster */
  status: undefined,
  /** @type {import("./types.js").Timeline} this node's recent history */
  timeline: {points: [], events: []},
  /** @type {import("./types.js").Summary | undefined} the cluster's totals; undefined if they could not be fetched */
  summary: undefined,
  /** @type {(import("./types.js").Rates & {at: number, missing: number})[]} the totals since the page was opened */
  history: [],
  /** @type {import("./types.js").Traffic | undefined} the last sample with names, which needs the token */
  traffic: undefined,
  /** @type {import("./types.js").Traffic | undefined} the same for the view's filter, realm and node, if it has any */
  filteredTraffic: undefined,
  /** Why the last sample could not be fetched. */
  trafficError: "",
};

/** Returns the nodes whose traffic is unknown, except those that have left the cluster. */
export function missingNodes() {
  const gone = state.status?.nodes.filter((n) => n.state === "left" || n.state === "forgotten") ?? [];
  return state.summary?.nodes.filter((n) => n.missing && !gone.some((g) => g.name === n.name)) ?? [];
}
