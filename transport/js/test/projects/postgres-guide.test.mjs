// Type-checks and runs docs/examples/postgres, with the configuration and the database roles of docs/start/postgres.md, section "Deploy".
// sveltekit-guide.test.mjs covers the user interface and the set-up for development.
import assert from "node:assert/strict";
import {readFileSync} from "node:fs";
import {createRequire} from "node:module";
import {join} from "node:path";
import {test} from "node:test";
import {compileFunction} from "node:vm";
import {startCluster} from "../../kleeblatt-testing.js";
import {until} from "../helpers.mjs";
import {serveHandler} from "../http.mjs";
import {blockWith, copyExample, createDatabase, editFile} from "./guides.mjs";
import {createProject} from "./helpers.mjs";

const guide = "postgres.md";
const project = await createProject("postgres-guide", ["@types/node"]);
const {url, shell, psql} = await createDatabase(project, "chat");
const read = (/** @type {string} */ path) => readFileSync(join(project.directory, path), "utf8");
const load = createRequire(join(project.directory, "build/index.js"));

copyExample("postgres", guide, project);
assert(read("schema.sql").includes(blockWith(guide, "CREATE TRIGGER")), "the guide's trigger is not in schema.sql");
await project.run("tsc");
await shell(blockWith(guide, "init deploy"));
await shell(blockWith(guide, "postgres-schema"));
await psql(`CREATE ROLE app LOGIN; CREATE ROLE nodes LOGIN; ${blockWith(guide, "GRANT")}`);
await shell(blockWith(guide, "init production").replaceAll("10.0.0.", "127.0.0."));
Object.assign(process.env, {
  DATABASE_URL: url,
  PGUSER: "app",
  LIVE_TOKEN_SECRET: read("production/secrets/token.secret"),
  LIVE_HTTP_SECRET: read("production/secrets/http.secret"),
});
const {fallback} = load("./routes/api/[...path]/+server.js");
const {sendTyping, watchPresence, watchTyping} = load("./lib/activity.js");

/** Returns the exports of live.ts in a browser that has its own cookie. */
function newBrowser() {
  let cookie = "";
  /** @param {string} path @param {RequestInit} [init] */
  async function fetchWithCookie(path, init) {
    const response = await fallback({request: new Request(`http://localhost${path}`, {...init, headers: {...init?.headers, cookie}})});
    cookie = response.headers.get("Set-Cookie")?.split(";")[0] ?? cookie;
    return response;
  }

  /** @type {any} */
  const exports = {};
  compileFunction(read("build/lib/live.js"), ["exports", "require", "fetch"])(exports, load, fetchWithCookie);
  return exports;
}

/** @param {string} username */
async function logIn(username) {
  const browser = newBrowser();
  await browser.post("/api/login", {username});
  return browser;
}

/** Does what Room.svelte does, except that it never leaves the room by itself. @param {any} tab @param {string} room */
async function enter({browser, session}, room) {
  const view = {messages: browser.syncMessages(session, room), present: [], typing: []};
  const showIn = (/** @type {string} */ key) => ({show: (/** @type {string[]} */ names) => Object.assign(view, {[key]: names})});
  await watchPresence(session, room, showIn("present"));
  await watchTyping(session, room, showIn("typing"));
  await until(() => view.messages.current.status === "live");
  return view;
}

test("the PostgreSQL guide", {timeout: 300_000}, async (t) => {
  editFile(project, "production/kleeblatt.yaml", "https://app.example", await serveHandler(t, (request) => fallback({request})));
  const cluster = await startCluster({config: join(project.directory, "production/kleeblatt.yaml"), env: {DATABASE_URL: "", PGUSER: "nodes"}});
  t.after(cluster.close);
  t.after(() => load("./lib/server/db.js").sql.end());

  /** @param {any} browser */
  async function openTab(browser) {
    const logout = Promise.withResolvers();
    const {session, overview} = await browser.openChat(cluster.urls, logout.resolve);
    t.after(() => session.close());
    await until(() => overview.current.status === "live");
    return {browser, session, overview, loggedOut: logout.promise};
  }

  await t.test("the demo login is off by default", () => assert.rejects(logIn("ann"), /403/));

  process.env.DEMO_LOGIN = "yes";
  const [ann, bob, lee] = await Promise.all(["ann", "bob", "ann.lee"].map(async (name) => openTab(await logIn(name))));
  await psql(`${blockWith(guide, "('lobby', 'bob')")} INSERT INTO members (room, username) VALUES ('v1.0 #2', 'ann.lee')`);
  await until(() => [ann, bob, lee].every(({overview}) => overview.current.state.memberships.length === 1));
  const [annsRoom, bobsRoom, leesRoom] = await Promise.all([enter(ann, "lobby"), enter(bob, "lobby"), enter(lee, "v1.0 #2")]);

  await t.test("members see presence, typing and messages", async () => {
    await until(() => annsRoom.present.join() === "ann,bob");

    await sendTyping(bob.session, "lobby");
    await until(() => annsRoom.typing.join() === "bob");

    await ann.browser.post("/api/messages", {room: "lobby", text: "hello"});
    await lee.browser.post("/api/messages", {room: "v1.0 #2", text: "alone"});
    await until(() => bobsRoom.messages.current.state[0]?.text === "hello" && leesRoom.messages.current.state[0]?.text === "alone");
  });

  await t.test("other users are refused", async () => {
    const denial = {uri: "wamp.error.not_authorized"};
    await assert.rejects(watchPresence(lee.session, "lobby", {}), denial);
    await assert.rejects(watchTyping(lee.session, "lobby", {}), denial);
    await assert.rejects(lee.session.publish("app.room.lobby.typing", [], {acknowledge: true}), denial);
    await assert.rejects(lee.browser.post("/api/messages", {room: "lobby", text: "hello"}), /403/);
  });

  await t.test("a removed member gets the notification, and no event of the room", async () => {
    const onEvent = t.mock.fn();
    await bob.session.subscribe("app.room.lobby", onEvent);

    await psql(blockWith(guide, "Bob has left"));

    await until(() => annsRoom.messages.current.state.length === 2 && annsRoom.present.join() === "ann");
    await until(() => bobsRoom.messages.current.status === "ended" && bob.overview.current.state.notifications.length === 1);
    await until(() => bob.overview.current.state.memberships.length === 0);
    assert.equal(onEvent.mock.callCount(), 0);
  });

  await t.test("an update causes a recheck only if it changes the room or the user", async () => {
    const updates = ["room = room, id = 99", "room = 'other'", "username = 'cat'"].map((set) => `UPDATE members SET ${set} WHERE username = 'ann';`);
    assert.equal(await psql(`BEGIN; ${updates.join("")} SELECT count(*) FROM kleeblatt.rechecks WHERE authid = 'ann'; ROLLBACK`), "2");
  });

  await t.test("a notification waits for an absent user, who can dismiss it", async () => {
    const id = await psql("INSERT INTO notifications (username, text) VALUES ('cat', 'welcome') RETURNING id");

    await ann.browser.post("/api/dismiss", {id});
    const cat = await openTab(await logIn("cat"));
    assert.equal(cat.overview.current.state.notifications[0].text, "welcome");

    await cat.browser.post("/api/dismiss", {id});
    await until(() => cat.overview.current.state.notifications.length === 0);
  });

  await t.test("a logout ends all tabs of one device", async () => {
    const [secondTab, phone] = await Promise.all([ann.browser, await logIn("ann")].map(openTab));

    await ann.browser.post("/api/logout");
    await Promise.all([ann.loggedOut, secondTab.loggedOut]);

    await assert.rejects(openTab(ann.browser), {uri: "kleeblatt.error.signed_out"});
    await enter(phone, "lobby");
  });

  await t.test("the typing indicator expires", () => until(() => annsRoom.typing.length === 0));
});
