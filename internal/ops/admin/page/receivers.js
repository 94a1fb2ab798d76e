// The receivers in a response of /explain, as rows of a name, a place and optionally a link.
import {nodeName, plural} from "./format.js";
import {link} from "./route.js";

/** @typedef {import("./types.js").Explanation} Explanation */

/**
 * @param {Explanation} e
 * @param {import("./types.js").Subscription} subscription
 */
export function subscriberRows(e, subscription) {
  /** @type {import("./types.js").Subscribers[]} */
  const nodes = [{...subscription, node: e.node}, ...subscription.nodes];
  return nodes.flatMap(({node, state, sessions, sessions_total = 0}) => {
    const place = "on " + nodeName(node);
    if (!sessions) return [["the subscribers", `${place}, which is ${state} and has not listed them`]];
    const more = sessions_total - sessions.length;
    return [...sessions.map((x) => sessionRow(x, place)), ...more > 0 ? [[plural(more, "more session"), place]] : []];
  });
}

/** @param {Explanation} e */
export function calleeRows(e) {
  return (e.call?.callees ?? []).map((c) =>
    sessionRow(c, `on ${nodeName(c.node ?? "")}, which is ${c.state === "self" ? "this node" : c.state}: ${c.why}`));
}

/**
 * @param {import("./types.js").Receiver} x
 * @param {string} place
 */
function sessionRow(x, place) {
  return [x.authid ? `${x.authid} (${x.authrole})` : "session " + x.session, place, link("sessions", {select: String(x.session)})];
}
