// usage: node guides.mjs open|history|authentication|authorization URL
//
// Runs the JavaScript examples of the guides against a real node. The node has the configuration that the guide shows for
// the history, the authenticator or the authorizer, and every password is "pencil".
import assert from "node:assert/strict";
import {readFileSync} from "node:fs";
import * as kleeblatt from "./kleeblatt/kleeblatt.js";
import {until} from "./kleeblatt/test/wait.mjs";

const [mode, url] = process.argv.slice(2);
const sessions = [];

/** Connects to the test's node, whatever URL the example names. */
async function connect(_, options) {
  sessions.push(await kleeblatt.connect(url, options));
  return sessions.at(-1);
}

/** Runs the first example below a heading. Returns its console output, and the value of the expression `result`. */
async function run(page, heading, variables = {}, result = "") {
  const [, code] = readFileSync(`docs/${page}`, "utf8").match(new RegExp(`# ${heading}\n.*?\`\`\`js\n(.*?)\`\`\``, "s"));
  const logged = [];
  const scope = {...kleeblatt, connect, console: {log: (...values) => logged.push(values)}, ...variables};
  const value = await new (async () => {}).constructor(...Object.keys(scope), `${code}; return ${result}`)(...Object.values(scope));
  return {logged, value};
}

/** Waits until an example has logged exactly these lines. */
async function expectOutput({logged}, ...lines) {
  await until(() => logged.length >= lines.length, "the output");
  assert.deepEqual(logged, lines);
}

const login = (authid, method = "scram", secret = "pencil") => connect("", {auth: {authid, [method]: secret}});

const tests = {
  open: {
    async "publish and subscribe"() {
      await expectOutput(await run("build/pubsub.md", "Publish and subscribe"), ["hello"]);
      const [session, publisher] = [await connect(), await connect()];
      const pattern = await run("build/pubsub.md", "Pattern subscriptions", {session});
      const newest = await run("build/pubsub.md", "Rate-limited subscriptions", {session});
      await run("build/pubsub.md", "Choosing the recipients", {session: publisher});
      assert(await publisher.publish("com.shop.orders", [{item: "tea"}]) > 0);
      await expectOutput(pattern, ["com.shop.orders", [{item: "tea"}]]);
      for (const price of [1, 2, 3]) publisher.publish("com.example.price", [price]);
      await until(() => newest.logged.at(-1)?.[0] === 3, "the last price");

      const rows = [];
      await session.subscribe("com.example.rows", ({args}) => rows.push(args[0]));
      await run("build/pubsub.md", "Publishing in a loop", {publisher, rows: [1, 2, 3]});
      await until(() => `${rows}` === "1,2,3", "the rows of the loop");
    },

    async dashboards() {
      const publisher = await connect();
      await publisher.publish("com.example.plant.fan", [{rpm: 0}], {retain: true, acknowledge: true});
      const {value: panels} = await run("build/pubsub.md", "Dashboards", {publisher, viewer: await connect()}, "panels");
      await until(() => panels.size === 2, "the current values of both panels");
      assert.deepEqual(panels.get("com.example.plant.fan"), {rpm: 0});

      for (const rpm of [1, 2, 3]) publisher.publish("com.example.plant.pump1", [{rpm}], {retain: true});
      await until(() => panels.get("com.example.plant.pump1").rpm === 3, "the newest values");
    },

    async "details of a session that connects in the background"() {
      const users = [];
      const scope = {urls: url, showUser: (authid) => users.push(authid)};
      const {value: session} = await run("clients/javascript.md", "Connecting", scope, "session");
      await until(() => users.length > 0, "the user's name");
      assert(users[0] && users[0] === session.details.authid);
    },

    async "retained events and history"() {
      const session = await connect();
      await expectOutput(await run("build/retained-events.md", "Retaining an event", {publisher: await connect(), subscriber: session}), [21.5, true]);
      const history = async () => (await run("operate/migrating-from-crossbar.md", "Event history", {session})).logged.map(([, order]) => order.item);
      await until(async () => `${await history()}` === "tea", "a history of one event");
      await session.publish("com.shop.orders", [{item: "milk"}]);
      await until(async () => `${await history()}` === "milk,tea", "a history of two events");
    },

    async presence() {
      const [session, device] = [await connect(), await connect()];
      const lobby = await run("build/presence.md", "Members of a topic", {session}, "room");
      await expectOutput(lobby, [["Ann"]], [["Ann"]]);
      await run("clients/javascript.md", "Presence", {session: device, render() {}});
      await lobby.value.leave();

      const statuses = [];
      await run("build/presence.md", "Testaments", {session: device});
      await session.subscribe("com.example.device.42.status", ({args}) => statuses.push(args[0]), {getRetained: true});
      await until(() => statuses.at(-1) === "online", "the retained status");
      await device.close();
      await until(() => statuses.includes("offline"), "the testament");
    },

    async "typing indicator"() {
      const [session, input] = [await connect(), {}];
      const {logged, value: room} = await run("build/presence.md", "A typing indicator", {session, input}, "room");

      input.oninput();
      await until(() => logged.at(-1)?.[0][0] === session.details.authid, "the typist");
      await until(() => logged.at(-1)[0].length === 0, "the end of the typing");
      await room.leave();
    },

    async calls() {
      await expectOutput(await run("build/calls.md", "Remote procedure calls"), [5]);
      const session = await connect();
      await run("build/calls.md", "Identifying the caller", {session});
      assert.equal(await session.call("com.example.whoami"), session.details.authid);
      await run("clients/javascript.md", "Registering procedures", {session, find: async (text) => [text, "leaf"]});
      const search = await run("clients/javascript.md", "Calling procedures", {session}, "[sum, count]");
      assert.deepEqual(search, {logged: [["clover"], ["leaf"]], value: [5, 2]});
    },

    async "custom options and tracing"() {
      const session = await connect();
      await expectOutput(await run("clients/javascript.md", "Custom options", {session}), ["r-17"]);
      const service = await run("build/tracing.md", "Custom options", {session});
      const parent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
      await session.call("com.shop.order", [], {x_traceparent: parent});
      await session.call("com.shop.order");
      await expectOutput(service, [parent], [undefined]);
    },

    async serialization() {
      await expectOutput(await run("reference/serialization.md", "Serialization"), [new Uint8Array([202, 254])]);
    },
  },

  history: {
    async "catching up shows an event that precedes the last one shown"() {
      const publisher = await connect();
      const publish = (text) => publisher.publish("app.room.lobby", [text], {acknowledge: true});
      const [first, , last] = [await publish("first"), await publish("inserted"), await publish("last")];

      const scope = {session: await connect(), storedIds: [first, last], showGap: assert.fail};
      const page = await run("build/history.md", "Catching up", scope);
      await publish("live");
      await expectOutput(page, ["inserted"], ["live"]);
    },

    async "a renamed topic gets the history and the live events"() {
      const publisher = await connect();
      await publisher.publish("app.room.help", ["stored"]);
      await run("build/pubsub.md", "Renaming a topic", {backend: await connect()});
      await publisher.publish("app.room.help", ["live"]);

      const texts = [];
      await (await connect()).subscribe("app.room.support", ({args}) => texts.push(args[0]), {last: 50});
      await until(() => texts.length >= 2, "the forwarded events");
      assert.deepEqual(texts, ["stored", "live"]);
    },
  },

  authentication: {
    async authenticator() {
      await run("security/authentication.md", "Authenticators", {session: await login("auth-service"), checkTicket: (_, ticket) => ticket === "right"});
      assert.equal((await login("ann", "ticket", "right")).details.authrole, "customer");
      await assert.rejects(login("ann", "ticket", "wrong"), {uri: "wamp.error.authentication_denied"});
    },
  },

  authorization: {
    async authorizer() {
      await run("security/authorization.md", "Authorizers", {session: await login("auth-service")});
      const ann = await login("ann");
      await ann.subscribe("com.example.inbox.ann", () => {});
      await assert.rejects(ann.subscribe("com.example.inbox.joe", () => {}), {uri: "wamp.error.not_authorized"});
      await assert.rejects(ann.subscribe("com.example.inbox.ann", () => {}, {match: "prefix"}), {uri: "wamp.error.not_authorized"});
    },
  },
};

for (const [title, test] of Object.entries(tests[mode])) {
  try {
    await test();
    console.log(`ok - ${title}`);
  } catch (e) {
    process.exitCode = 1;
    console.log(`not ok - ${title}: ${e.stack}`);
  }
}
await Promise.all(sessions.map((session) => session.close()));
