// Tests session.presence against real nodes.
import assert from "node:assert/strict";
import {afterEach, test} from "node:test";
import {connect} from "../../kleeblatt.js";
import {startCluster} from "../../kleeblatt-testing.js";
import {binary} from "../environment.mjs";
import {until} from "../wait.mjs";

const {urls} = await startCluster({binary, nodes: 2, config: new URL("presence.yaml", import.meta.url)});

const sessions = [];
async function login(authid, at, serializer) {
  sessions.push(await connect(at, {serializer, auth: {authid, ticket: "pencil"}}));
  return sessions.at(-1);
}

/** Joins a topic, and records each change as text such as "+ann ~bob -cy". */
async function join(session, topic, state) {
  const changes = [];
  const record = (_, {joined, updated, left}) =>
    changes.push([["+", joined], ["~", updated], ["-", left]].flatMap(([sign, some]) => some.map((m) => sign + m.authid)).join(" "));
  return Object.assign(await session.presence(topic, record, {state}), {changes});
}
const lists = (room, names) => until(() => room.members.map((m) => m.authid).join() === names, `the members ${names}`);
const stateOf = (room, authid) => room.members.find((m) => m.authid === authid)?.state;

const tests = {
  async "members see joins, updates and leaves, in any serializer"() {
    const ann = await join(await login("ann", urls[0], "json"), "room.a");
    assert.deepEqual(ann.members, [{authid: "ann", state: {}}]);

    const state = {name: "Bob 🍀", avatar: new Uint8Array([0, 255]), id: 2n ** 60n};
    const session = await login("bob", urls[1]);
    const bob = await join(session, "room.a", state);
    await lists(ann, "ann,bob");
    assert.deepEqual(stateOf(ann, "bob"), state);
    assert.deepEqual(await sessions[0].call("kleeblatt.presence.list", ["room.a"]), ann.members);

    await assert.rejects(bob.update("away"), {uri: "wamp.error.invalid_argument", message: /dictionary/});
    await assert.rejects(bob.update({name: "x".repeat(2000)}), {uri: "wamp.error.payload_size_exceeded"});

    await bob.update({status: "away"});
    await until(() => stateOf(ann, "bob").status === "away", "the update");

    await bob.leave();
    await lists(ann, "ann");
    assert.deepEqual(ann.changes, ["+ann", "+bob", "~bob", "-bob"]);
    assert.equal(await bob.ended, undefined);

    await assert.rejects(bob.update({}), {uri: "wamp.error.no_such_subscription"});
    await assert.rejects(session.presence("secret.room", () => {}), {uri: "wamp.error.not_authorized"});
    await assert.rejects(session.presence("room.a", {state}), TypeError);
  },

  async "presence and events of one topic are independent, in either order"() {
    const other = await login("cy", urls[1]);
    for (const presenceFirst of [true, false]) {
      const [topic, events, session] = [`room.b${presenceFirst}`, [], await login("ann", urls[1])];
      await session.publish(topic, ["past"], {acknowledge: true, excludeMe: false});

      const subscribe = () => session.subscribe(topic, ({args}) => events.push(args[0]), {keep: true, last: 50});
      let subscription = presenceFirst || (await subscribe());
      const room = await join(session, topic);
      if (presenceFirst) subscription = await subscribe();

      const cy = await join(other, topic);
      await lists(room, "ann,cy");

      const forged = {left: ["cy"]};
      await other.publish(topic, [forged], {acknowledge: true, x_presence: true});
      await until(() => events.length === 2, "the event");

      if (presenceFirst) {
        await room.leave();
        await other.publish(topic, [2]);
        await until(() => events.length === 3, "the event after the leave");
      } else {
        await subscription.unsubscribe();
        await cy.update({n: 1});
        await until(() => stateOf(room, "cy").n, "the update after the unsubscribe");
      }

      assert.deepEqual(events, presenceFirst ? ["past", forged, 2] : ["past", forged]);
      assert.deepEqual(room.changes, presenceFirst ? ["+ann", "+cy"] : ["+ann", "+cy", "~cy"]);
    }
  },

  async "a past event has its time and publisher"() {
    const [session, events] = [await login("ann", urls[1]), []];
    await session.publish("room.f", [], {acknowledge: true, excludeMe: false, discloseMe: true});

    await session.subscribe("room.f", (event) => events.push(event), {last: 1});
    const [{details}] = events;
    assert(details.past, "the event from the history is not marked as past");
    assert(Date.parse(details.timestamp), `the past event has the invalid timestamp ${details.timestamp}`);
    assert.equal(details.publisher_authid, "ann");
  },

  async "two calls share a membership, and close leaves at once"() {
    const [session, bob] = [await login("ann", urls[1]), await join(await login("bob", urls[1]), "room.c")];
    const [first, second] = await Promise.all([join(session, "room.c", {n: 1}), join(session, "room.c")]);

    await first.leave();
    await second.update({n: 2});
    await until(() => stateOf(bob, "ann")?.n === 2 && stateOf(second, "ann").n === 2, "the update");

    second.leave();
    await lists(await join(session, "room.c"), "ann,bob");

    await session.close();
    await lists(bob, "bob");
  },

  async "a tab rejoins with the order of its state"() {
    const Original = globalThis.WebSocket;
    const [sockets, orders] = [[], []];
    globalThis.WebSocket = class extends Original {
      /** @override */
      send(data) {
        if (typeof data === "string" && data.includes("x_presence")) {
          sockets.push(this);
          orders.push(JSON.parse(data)[2].x_order);
        }
        super.send(data);
      }
    };

    try {
      const tab = await join(await login("ann", urls[1], "json"), "room.e", {n: 1});
      sockets[0].close();
      await until(() => orders.length === 2, "the second join");

      await tab.update({n: 2});
      await until(() => stateOf(tab, "ann").n === 2, "the update");
      sockets[1].close();
      await until(() => orders.length === 3, "the third join");

      assert(orders[0] === 0, `the joins have the orders ${orders}, want 0 for the first`);
      assert(orders[1] > 0, `the joins have the orders ${orders}, want a positive one after the reconnect`);
      assert(orders[2] > orders[1], `the joins have the orders ${orders}, want a higher one after the update`);
    } finally {
      globalThis.WebSocket = Original;
    }
  },
};

afterEach(() => Promise.all(sessions.splice(0).map((session) => session.close())));
for (const [title, body] of Object.entries(tests)) test(title, body);
