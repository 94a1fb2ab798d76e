import {connect, SignedOut, uriComponent} from "kleeblatt";
import * as view from "./view.js";

const users = await (await fetch("/users")).json();
const me = await view.signIn(users);

async function ticket() {
  const response = await fetch("/token", {method: "POST", body: new URLSearchParams({id: me.id})});
  if (response.status === 401) throw new SignedOut(await response.text());
  if (!response.ok) throw new Error(`the backend responded with status ${response.status}`);
  return response.text();
}

/** @param {import("kleeblatt").Status} status */
function onstatus(status) {
  if (status.error instanceof SignedOut) {
    view.signOut(status.error.args[0]);
  } else {
    view.showStatus(status);
  }
}

// Each tab starts at a random node, which spreads the load.
const first = Math.floor(Math.random() * me.nodes.length);
const urls = [...me.nodes.slice(first), ...me.nodes.slice(0, first)];
const session = await connect(urls, {
  realm: `tenant.${me.tenant}`,
  auth: {ticket},
  wait: true,
  onstatus,
});

// Leave the rooms at once, and start again if the browser restores the page from its cache.
addEventListener("pagehide", () => session.close());
addEventListener("pageshow", ({persisted}) => persisted && location.reload());

const historyLength = 50;

/**
 * Shows the last messages of a topic, and then the new ones.
 * @param {string} topic
 * @param {view.Panel} panel
 */
async function follow(topic, panel) {
  let isLive = false;

  /** @param {import("kleeblatt").Event} event */
  function showMessage({publication, args: [text, to], details}) {
    panel.addMessage({id: publication, from: details.publisher_authid, to, text, timestamp: details.timestamp});
  }

  /** @param {import("kleeblatt").Gap} gap */
  async function reload({complete}) {
    if (complete) return;
    if (!isLive) return panel.addNotice("The history is incomplete.");

    isLive = false;
    await subscription.unsubscribe();
    const [oldest] = panel.messageIds();
    panel.clearMessages();
    await follow(topic, panel);

    // Without a data directory, the nodes lose the history when all of them stop.
    const ids = panel.messageIds();
    if (oldest && !ids.includes(oldest) && ids.length < historyLength) panel.addNotice("The earlier messages are gone.");
  }

  const options = {last: historyLength, ongap: reload};
  const subscription = await session.subscribe(topic, showMessage, options);
  isLive = true;
}

/** @param {string} topic @param {string[]} args */
function send(topic, ...args) {
  return session.publish(topic, args, {excludeMe: false});
}

/** @param {string} name */
async function ban(name) {
  const {confirmed, of} = await session.call("chat.ban", [name], {idempotent: true});
  view.notify(`${name} is banned. ${confirmed} of ${of} nodes have confirmed.`);
}

/** @param {string} name */
async function joinRoom(name) {
  const topic = `chat.room.${uriComponent(name)}`;
  const panel = view.addRoom(name, {onsend: (text) => send(topic, text), onban: ban});
  await follow(topic, panel);
  return session.presence(topic, (members) => panel.showMembers(members), {state: {away: false}});
}

/** @param {string} name */
function inboxOf(name) {
  return `chat.inbox.${uriComponent(name)}`;
}

/** Sends a private message, and a copy to the sender's own inbox. @param {string} text @param {string} to */
function sendPrivately(text, to) {
  return Promise.all([send(inboxOf(to), text), send(inboxOf(me.name), text, to)]);
}

const inbox = view.addInbox({onsend: sendPrivately});
await follow(inboxOf(me.name), inbox);

const rooms = await Promise.all(me.rooms.map(joinRoom));
view.ready({
  onaway: (away) => Promise.all(rooms.map((room) => room.update({away}))),
  onsignout: () => session.close(),
});
