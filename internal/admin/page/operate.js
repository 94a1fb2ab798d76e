// What needs the token: the sessions of the cluster, who gets a message, and the actions. Each action says first
// what it will do.
import {by, input, list, make, say, short, time} from "./dom.js";
import {ask, request} from "./token.js";

/**
 * @typedef {{session: number, authid: string, authrole: string, realm: string, node: string, address: string,
 *   transport: string, since: string, queue: number}} Session
 * @typedef {{session: number, authid?: string, authrole?: string, node?: string, state?: string, link?: string, why?: string}} Receiver
 * @typedef {{match: string, topic: string, sessions: Receiver[], sessions_total: number, nodes: Receiver[]}} Subscription
 * @typedef {{match: string, procedure: string, invoke?: string, callees?: Receiver[], why?: string}} Registration
 * @typedef {{uri: string, realm: string, node: string, publication: Subscription[], call: Registration | null}} Explanation
 * @typedef {{name: string, says: string, path: string}} Action
 */

/**
 * Shows the buttons for what can be done now.
 * @param {import("./page.js").Picture} p
 */
export function offer(p) {
  by("private").hidden = !p.token;
  by("public").hidden = p.token;
  /** @type {Action[]} */
  const actions = [{
    name: "Reload the configuration", path: "/reload",
    says: `${p.node} will reload its configuration. Changes to realms, users, roles and certificates take effect immediately. Sessions end if their user was removed or has a different role. An invalid file changes nothing.`,
  }, {
    name: `Drain ${p.node}`, path: "/drain",
    says: `${p.node} will stop accepting clients, let calls in flight finish and exit. Its clients can reconnect to other nodes. It does not restart itself.`,
  }];
  for (const n of p.nodes) {
    if (n.state !== "cut-off" && n.state !== "crashed") continue;
    actions.push({
      name: `Forget ${n.name}`, path: "/forget?node=" + encodeURIComponent(n.name),
      says: `All nodes will treat ${n.name} as permanently lost and clear its alarms. Do this only if it will not return. If it does return, it joins like any other node.`,
    });
  }
  list(by("actions"), actions, (a) => ({key: a.path, class: "", cells: [a.name]}), (a) => button(a));
}

/** @param {Action} a */
function button(a) {
  const b = make("button", make("span", a.name));
  b.addEventListener("click", () => act(a));
  return b;
}

/** @param {Action} a */
async function act(a) {
  if (!await ask(a.says, a.name)) return;
  await tell("done", async () => {
    const answer = await request(a.path, {method: "POST"}, true);
    return [(await answer.text()).trim()];
  });
}

/**
 * Shows what comes of a request, or why nothing does.
 * @param {string} id
 * @param {() => Promise<(Node | string)[]>} work
 */
async function tell(id, work) {
  const place = by(id);
  say(place, "…");
  try {
    place.replaceChildren(...await work());
  } catch (err) {
    say(place, err instanceof TypeError ? "The node is not responding." : String(err instanceof Error ? err.message : err));
  }
}

/**
 * The JSON of an answer. What the node declines becomes an error with its words.
 * @param {string} path
 */
async function get(path) {
  const answer = await request(path, {}, true);
  if (!answer.ok) throw new Error((await answer.text()).trim());
  return answer.json();
}

by("sessions").addEventListener("submit", (e) => {
  e.preventDefault();
  tell("listed", async () => {
    const found = await get("/sessions?q=" + encodeURIComponent(input("with").value));
    const texts = [];
    if (found.missing) texts.push(make("p", "Incomplete list: " + found.missing + "."));
    if (!found.sessions.length) return [...texts, "No matching sessions."];
    if (found.more) texts.push(make("p", "Showing only the slowest readers and the newest sessions. Add search words to narrow down the list."));
    return [...texts, sessionTable(found.sessions)];
  });
});

/** @param {Session[]} sessions */
function sessionTable(sessions) {
  const heads = ["session", "user", "role", "realm", "node", "address", "transport", "since", "queued", ""];
  const rows = sessions.map((s) => {
    const who = s.authid || "session " + s.session;
    const end = button({
      name: "End", path: "/end?session=" + s.session,
      says: `The session of ${who} on ${s.node} will end. The client is notified and may reconnect.`,
    });
    const cells = [String(s.session), s.authid, s.authrole, s.realm, s.node, s.address, s.transport, time(s.since), short(s.queue) + " B"];
    return make("tr", ...cells.map((text) => make("td", text)), make("td", end));
  });
  const table = make("table", make("thead", make("tr", ...heads.map((h) => make("th", h)))), make("tbody", ...rows));
  const wide = make("div", table);
  wide.className = "wide";
  return wide;
}

by("explain").addEventListener("submit", (e) => {
  e.preventDefault();
  tell("explained", async () => {
    const query = new URLSearchParams({uri: input("uri").value, realm: input("realm").value});
    return explanation(await get("/explain?" + query));
  });
});

/** @param {Explanation} e */
function explanation(e) {
  const events = e.publication.flatMap((s) => {
    const receivers = s.sessions.map((x) => `${who(x)} on ${e.node}`);
    if (s.sessions_total > s.sessions.length) receivers.push(`${s.sessions_total - s.sessions.length} more sessions on ${e.node}`);
    receivers.push(...s.nodes.map((n) => `the subscribers on ${n.node}, which is ${n.state}`));
    return receivers.map((line) => `${line} (${s.match} subscription to "${s.topic}")`);
  });
  let calls = ["no callee: no registration matches"];
  if (e.call?.callees) calls = e.call.callees.map((c) => `${who(c)} on ${c.node}, which is ${c.state === "self" ? "this node" : c.state}: ${c.why}`);
  else if (e.call) calls = [`the node itself: ${e.call.why}`];
  return [
    make("p", "A publication goes to"), lines(events.length ? events : ["no subscriber: no subscription matches"]),
    make("p", "A call goes to"), lines(calls),
  ];
}

/** @param {Receiver} x */
function who(x) {
  return x.authid ? `${x.authid} (${x.authrole}, session ${x.session})` : "session " + x.session;
}

/** @param {string[]} texts */
function lines(texts) {
  return make("ul", ...texts.map((text) => make("li", text)));
}
