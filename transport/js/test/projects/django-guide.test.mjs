// Runs the page and the PostgreSQL section of docs/start/django.md, with docs/examples/django. http-guide.test.mjs covers publishing after the commit.
import assert from "node:assert/strict";
import {join} from "node:path";
import {test} from "node:test";
import {startCluster} from "../../kleeblatt-testing.js";
import {until} from "../helpers.mjs";
import {blockWith, copyExample, createDatabase, editFile} from "./guides.mjs";
import {createProject} from "./helpers.mjs";

const guide = "django.md";
const project = await createProject("django-guide");
const {url, bash, shell, psql} = await createDatabase(project, "django");

/** Follows the guide, and returns Django's address. @param {import("node:test").TestContext} t */
async function startApplication(t) {
  copyExample("django", guide, project);
  editFile(project, "rooms/live.py", /def revoke_login.*\n.*/, "from .events import revoke_login");

  await shell("python manage.py makemigrations rooms");
  await shell(blockWith(guide, "makemigrations"));
  const migration = "rooms/migrations/0002_live.py";
  editFile(project, migration, /^/, "from pathlib import Path\n");
  editFile(project, migration, / +operations = .*/s, blockWith(guide, "operations"));
  await shell("python manage.py migrate");

  // Without LIVE_URL, a logout can reach the node only through the database.
  const setUp = blockWith(guide, "init deploy").replace("\n", " --postgres >/dev/null\n").replace(/export LIVE_URL.*/, "");
  const site = await project.serve(t, ...bash(`${setUp}python -m gunicorn --preload --no-control-socket -b 127.0.0.1:0 manage 2>&1`));

  editFile(project, "deploy/kleeblatt.yaml", "http://127.0.0.1:8000", site);
  const cluster = await startCluster({config: join(project.directory, "deploy/kleeblatt.yaml"), env: {DATABASE_URL: url}});
  t.after(cluster.close);
  editFile(project, "room.js", /ws:[^"]+/g, cluster.url);
  return site;
}

test("the Django guide with PostgreSQL", {timeout: 300_000}, async (t) => {
  const site = await startApplication(t);
  const cookie = (await fetch(`${site}/login`)).headers.getSetCookie()[0].split(";")[0];

  const realFetch = fetch;
  /** @param {string} path @param {RequestInit} [init] */
  const fetchAsPage = (path, init) => realFetch(site + path, {...init, headers: {cookie}});
  t.mock.method(globalThis, "fetch", fetchAsPage);

  await psql("INSERT INTO rooms_membership (room, user_id) VALUES ('v1.0', 1), ('red', 1), ('blue', 1)");
  const {session, syncRoom} = await import(join(project.directory, "room.js"));
  t.after(() => session.close());
  const [dotted, red, blue] = ["v1.0", "red", "blue"].map((room) => syncRoom(room));
  await until(() => [dotted, red, blue].every(({current}) => current.status === "live"));

  await t.test("a new message reaches the page", async () => {
    await psql("INSERT INTO rooms_message (room, text) VALUES ('v1.0', 'hi')");
    await until(() => dotted.current.state[0] === "hi");
  });

  await t.test("notify reaches the user", async () => {
    const event = Promise.withResolvers();
    await session.subscribe("app.user.1", event.resolve);

    assert.equal((await fetchAsPage("/greet")).status, 200);
    assert.deepEqual((await event.promise).args, ["hello"]);
  });

  await t.test("deleting or moving a membership ends only that room", async () => {
    await psql("DELETE FROM rooms_membership WHERE room = 'v1.0'");
    await until(() => dotted.current.status === "ended");

    await psql("UPDATE rooms_membership SET room = 'green' WHERE room = 'red'");
    await until(() => red.current.status === "ended");
    assert.notEqual(blue.current.status, "ended");
  });

  await t.test("a logout disconnects the page", async () => {
    assert.equal((await fetchAsPage("/api/logout", {method: "POST"})).status, 204);
    await until(() => session.status.state === "closed" && blue.current.status === "ended");
  });
});
