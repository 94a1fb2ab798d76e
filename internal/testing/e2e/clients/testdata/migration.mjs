// usage: node migration.mjs tokens|authorizer URL URL URL
//
// Runs the chat of docs/start/from-socket-io.md, and one test for each row of its table. The nodes have the configuration of
// kleeblatt init with the guide's rules. In the mode "authorizer", an authorizer decides about rooms, and users have a message limit.
import assert from "node:assert/strict";
import {randomUUID} from "node:crypto";
import {once} from "node:events";
import {readFileSync} from "node:fs";
import net from "node:net";
import {createBackend} from "./kleeblatt/kleeblatt-server.js";
import * as kleeblatt from "./kleeblatt/kleeblatt.js";
import {until} from "./kleeblatt/test/wait.mjs";

const [mode, ...urls] = process.argv.slice(2);
const guide = readFileSync("docs/start/from-socket-io.md", "utf8");
const sessions = [];
const denied = {uri: "wamp.error.not_authorized"};

/** Connects to the next node, whatever URL an example names. */
async function connect(_, options, url = urls[sessions.length % urls.length]) {
  sessions.push(await kleeblatt.connect(url, options));
  return sessions.at(-1);
}

/** Runs one of the guide's examples with these globals, and returns the value of the expression `result`. */
function run(index, variables, result) {
  const code = [...guide.matchAll(/```js\n(.*?)```/gs)][index][1].replace(/^import .*/gm, "");
  const scope = {...kleeblatt, connect, createBackend, readFileSync, ...variables};
  return new (async () => {}).constructor(...Object.keys(scope), `${code}; return ${result}`)(...Object.values(scope));
}

const rooms = new Map();
const roomsOf = (user) => rooms.get(user) ?? ["red", "blue", "logged"];
const offline = [];
const markOffline = (user) => offline.push(user);
const {backend, live, tokenFor, auth} = await run(0, {roomsOf, markOffline}, "{backend, live, tokenFor, auth}");
const publish = (topic, args, options) => backend.publish(topic, args, options);

const login = (user, options) => connect("", {auth: {ticket: () => tokenFor(user)}, ...options});

/** Subscribes, and returns the list to which the first argument of each event is appended. */
async function follow(session, topic, options = {}) {
  const received = [];
  await session.subscribe(topic, ({args}) => received.push(args[0]), options);
  return received;
}

async function expectEvents(received, ...expected) {
  await until(() => received.length >= expected.length, `the events ${expected}`);
  assert.deepEqual(received, expected);
}

const loginOverLine = (user) => connectOverLine({ticket: () => tokenFor(user)});

/** Connects over a line that can be cut. After `cut`, the client stays offline until `mend`. */
async function connectOverLine(auth) {
  const connections = [];
  let isCut = false;
  const server = net.createServer((page) => {
    if (isCut) return page.destroy();
    const node = net.connect(new URL(urls[0]).port, "127.0.0.1");
    connections.push({page, node});
    page.pipe(node).pipe(page);
    for (const side of [page, node]) side.on("error", () => {}).on("close", () => [page, node].map((s) => s.destroy()));
  });
  await once(server.listen(0, "127.0.0.1").unref(), "listening");

  const session = await connect("", {auth}, `ws://127.0.0.1:${server.address().port}/ws`);
  return {
    session,
    async cut() {
      isCut = true;
      for (const {node} of connections.splice(0)) node.destroy();
      await until(() => session.status.state === "lost");
    },
    async mend() {
      isCut = false;
      await until(() => session.status.state === "connected");
    },
  };
}

const large = new Uint8Array(2 << 20);

const tests = {
  tokens: {
    async "the chat"() {
      const open = async (user) => {
        const shown = [];
        const fetch = async () => new Response(await tokenFor(user));
        return {shown, session: await run(1, {fetch, show: (from, text) => shown.push(`${from}: ${text}`)}, "session")};
      };

      const bob = await open("bob");
      const ann = await open("ann@example.com");
      await expectEvents(bob.shown, "bob: hello", "bob: psst", "ann@example.com: hello", "ann@example.com: psst");
      await expectEvents(ann.shown, "ann@example.com: hello");
      await assert.rejects(ann.session.call("app.api.send", ["green", "hi"]), {uri: "app.error.not_a_member"});

      await ann.session.close();
      await until(() => offline.includes("ann@example.com"));
    },

    async "login middleware"() {
      const visitor = randomUUID();
      assert.equal((await login(visitor)).details.authid, visitor);
      await assert.rejects(connect("", {}));
    },

    async "disconnect at logout"() {
      let jti = randomUUID();
      async function ticket() {
        if (!jti) throw new kleeblatt.SignedOut();
        return live.token("lea", {claims: {jti}});
      }
      const [tab, otherDevice] = [await connect("", {auth: {ticket}}), await login("lea")];

      const ended = jti;
      jti = undefined;
      await backend.call("kleeblatt.token.revoke", [ended]);
      await until(() => tab.status.state === "closed");
      await follow(otherDevice, "app.user.lea");
    },

    async "disconnect a user's other devices"() {
      const current = await login("max");
      const other = await connect("", {auth: {ticket: await tokenFor("max")}});
      const {id} = current;

      await backend.call("kleeblatt.user.revoke", ["max"]);
      await until(() => other.status.state === "closed");
      await until(() => current.status.state === "connected" && current.id !== id);
    },

    async "join a room"() {
      const page = await login("ann");
      await follow(page, "app.room.red");
      await assert.rejects(follow(page, "app.room.green"), denied);
    },

    async "leave a room"() {
      const page = await login("lea");
      const before = [];
      const subscription = await page.subscribe("app.room.red", ({args}) => before.push(args[0]));

      await subscription.unsubscribe();
      await publish("app.room.red", ["away"]);

      const after = await follow(page, "app.room.red");
      await publish("app.room.red", ["back"]);
      await expectEvents(after, "back");
      assert.deepEqual(before, []);
    },

    async "the server joins a user to a room"() {
      const page = await login("kim");
      const hints = await follow(page, "app.user.kim");

      rooms.set("kim", ["green"]);
      await publish("app.user.kim", ["green"]);
      await publish("app.room.green", ["missed"]);
      await expectEvents(hints, "green");
      await assert.rejects(follow(page, "app.room.green"), denied);

      await page.call("kleeblatt.session.renew", [await tokenFor("kim")]);
      const received = await follow(page, "app.room.green");
      await publish("app.room.green", ["seen"]);
      await expectEvents(received, "seen");
    },

    async "the server removes a user from a room"() {
      const received = await follow(await login("eve"), "app.room.blue");

      rooms.set("eve", []);
      assert.deepEqual((await backend.call("kleeblatt.user.recheck", ["eve"])).unconfirmed, []);
      await publish("app.room.blue", ["still"]);
      await expectEvents(received, "still");
    },

    async "emit to a room or user"() {
      const tabs = [await follow(await login("uma"), "app.user.uma"), await follow(await login("uma"), "app.user.uma")];
      await publish("app.user.uma", ["invited", {room: "red"}]);
      for (const received of tabs) await expectEvents(received, "invited");
    },

    async "a client's event to the others in its room"() {
      const [ann, bob, senders] = [await login("ann"), await login("bob"), []];
      await bob.subscribe("app.room.red.live", ({details}) => senders.push(details.publisher_authid));

      await ann.publish("app.room.green.live", ["typing"], {volatile: true});
      await assert.rejects(ann.publish("app.room.green.live", ["typing"]), denied);
      await ann.publish("app.room.red.live", ["typing"]);
      await expectEvents(senders, "ann");
    },

    async "all but the sender's tab"() {
      const reasons = [];
      backend.onnotrecorded = ({reason}) => reasons.push(reason);
      const post = ({args, details}) => publish("app.room.logged", args, {exclude: [details.caller]});
      await backend.register("app.api.post", post);
      const tab = await login("ann");
      const [own, other] = [await follow(tab, "app.room.logged"), await follow(await login("ann"), "app.room.logged")];

      await tab.call("app.api.post", ["to the others"]);
      await publish("app.room.logged", ["to all"]);
      await expectEvents(other, "to the others", "to all");
      await expectEvents(own, "to all");
      await expectEvents(await follow(await login("bob"), "app.room.logged", {last: 50}), "to the others", "to all");
      assert.deepEqual(reasons, []);
    },

    async "emit to several rooms"() {
      const [page, ids] = [await login("ann"), []];
      for (const room of ["red", "blue"]) await page.subscribe(`app.room.${room}`, ({args: [id]}) => ids.push(id));

      for (const room of ["red", "blue"]) await publish(`app.room.${room}`, ["id-1", "news"]);
      await expectEvents(ids, "id-1", "id-1");
    },

    async "emit to one socket"() {
      const line = await loginOverLine("ian");
      const {id} = line.session;
      const [kept, plain] = [await follow(line.session, "app.user.ian"), await follow(line.session, "app.user.ian.x", {keep: false})];
      const other = await follow(await login("ian"), "app.user.ian");

      await line.cut();
      await line.mend();
      assert.notEqual(line.session.id, id);
      await follow(line.session, "app.user.ian.restored");

      for (const topic of ["app.user.ian", "app.user.ian.x"]) {
        await publish(topic, ["for the tab"], {eligible: [id]});
        await publish(topic, ["for all"]);
      }
      await expectEvents(kept, "for the tab", "for all");
      await expectEvents(plain, "for all");
      await expectEvents(other, "for all");
    },

    async "`volatile`"() {
      const line = await loginOverLine("val");
      const received = await follow(await login("bob"), "app.room.blue.live", {newest: 50});

      await line.cut();
      await line.session.publish("app.room.blue.live", ["offline"], {volatile: true});
      await line.mend();
      await line.session.publish("app.room.blue.live", ["online"], {volatile: true});
      await expectEvents(received, "online");
    },

    async "an acknowledgement"() {
      const page = await login("ann");
      for (const replica of [1, 2]) {
        await (await connect("", {auth})).register("app.api.replica", () => replica, {invoke: "roundrobin"});
      }
      const replicasOf = async (options) =>
        new Set(await Promise.all([1, 2, 3, 4].map(() => page.call("app.api.replica", [], options))));

      assert.equal((await replicasOf({})).size, 2);
      assert.equal((await replicasOf({rkey: "ann"})).size, 1);
    },

    async "the server asks one client"() {
      const line = await loginOverLine("ask");
      await line.session.register("app.tab.ask.7", () => "yes");
      await assert.rejects(line.session.register("app.tab.ann.7", () => {}), denied);
      assert.equal(await backend.call("app.tab.ask.7"), "yes");

      await line.cut();
      await assert.rejects(backend.call("app.tab.ask.7"));
      await line.mend();
      await until(() => backend.call("app.tab.ask.7").catch(() => false), "the restored registration");
    },

    async "data on the socket"() {
      await backend.register("app.api.details", ({details}) => details);
      const details = await (await login("ann")).call("app.api.details");
      assert.equal(details.caller_authid, "ann");
      assert.doesNotMatch(JSON.stringify(details), /rooms|blue/);
    },

    async "a presence channel, or a room's sockets"() {
      for (const name of ["Pia", "the administrator"]) {
        await (await login("pia")).presence("app.room.red", () => {}, {state: {name}});
      }
      const members = await backend.call("kleeblatt.presence.list", ["app.room.red"]);
      assert.deepEqual(members, [{authid: "pia", state: {name: "the administrator"}}]);
    },

    async "a disconnect handler"() {
      const [replica, offlineAtReplica, lists] = [await connectOverLine(auth), [], []];
      await run(0, {
        connect: () => replica.session,
        markOffline: (user) => offlineAtReplica.push(user),
        markOthersOffline: (users) => lists.push(users),
      });
      const left = [];
      const onMembers = (_, changes) => left.push(...changes.left.map((member) => member.authid));
      await (await login("ann")).presence("app.room.blue", onMembers);
      const [first, last] = [await login("dan"), await loginOverLine("dan")];
      await last.session.presence("app.room.blue", () => {});

      await first.close();
      assert((await backend.call("kleeblatt.user.list")).includes("dan"));

      await last.cut();
      for (const users of [offline, offlineAtReplica, left]) await until(() => users.includes("dan"));

      await replica.cut();
      await replica.mend();
      await until(() => lists.length > 0, "the comparison after a reconnect");
      assert.deepEqual([lists[0].includes("ann"), lists[0].includes("dan")], [true, false]);
    },

    async "`maxHttpBufferSize`"() {
      const sender = await login("ann");
      const received = await follow(await login("bob"), "app.room.red.live");

      await assert.rejects(sender.publish("app.room.red.live", [large]), {
        uri: "wamp.error.payload_size_exceeded",
      });
      await sender.publish("app.room.red.live", [large], {volatile: true});
      await sender.publish("app.room.red.live", ["small"]);
      await expectEvents(received, "small");
    },
  },

  authorizer: {
    async "the server removes a user from a room"() {
      const authorize = ({args: [{authid}, uri]}) => roomsOf(authid).includes(uri.split(".")[2]);
      await backend.register("app.authorize", authorize);
      const subscription = await (await login("eve")).subscribe("app.room.blue", () => {});

      rooms.set("eve", []);
      await backend.call("kleeblatt.user.recheck", ["eve"]);
      assert.equal((await subscription.ended).uri, denied.uri);
    },
  },
};

const rows = [...guide.matchAll(/^\| (.+?) \|/gm)].slice(1).map((match) => match[1]);
assert.deepEqual(["the chat", ...rows], Object.keys(tests.tokens), "each row of the guide has a test");

for (const [title, test] of Object.entries(tests[mode])) {
  const opened = sessions.length;
  try {
    await test();
    console.log(`ok - ${title}`);
  } catch (e) {
    process.exitCode = 1;
    console.log(`not ok - ${title}: ${e.stack}`);
  }
  await Promise.all(sessions.slice(opened).map((session) => session.close()));
}
await backend.close();
