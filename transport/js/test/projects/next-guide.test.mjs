// Follows docs/start/nextjs.md, and runs docs/examples/nextjs in Chromium. .ci/backend-guides provides an empty PostgreSQL database.
import assert from "node:assert/strict";
import {readFileSync, writeFileSync} from "node:fs";
import {createRequire} from "node:module";
import {join} from "node:path";
import {test} from "node:test";
import {parseEnv} from "node:util";
import {open, until} from "../helpers.mjs";
import {freeUrl} from "../http.mjs";
import {signedRequest} from "../webhooks.mjs";
import {copyExample, responds, setUpScript, startNodes} from "./guides.mjs";
import {createProject, onlyLoopback} from "./helpers.mjs";

assert.equal(process.env.PGUSER, "guide", "this test needs its own database: run .ci/backend-guides");

const guide = "nextjs.md";
const bob = "bob@example.com";
const project = await createProject("next-guide", ["typescript", "@types/node", "@types/react"], "next");
const site = await freeUrl();

/** Follows the guide. @param {import("node:test").TestContext} t */
async function startApplication(t) {
  copyExample("nextjs", guide, project);

  await project.run("psql", "--set=ON_ERROR_STOP=1", "--file=schema.sql");
  await project.run("bash", "-ec", setUpScript(guide, site));
  const cluster = await startNodes(t, project.directory);

  const path = join(project.directory, ".env.local");
  const variables = readFileSync(path, "utf8").replace(/127\.0\.0\.1:808(\d)/g, (_, node) => new URL(cluster.urls[node]).host);
  writeFileSync(path, variables);

  assert.doesNotMatch(await project.run("next", "build"), /node_modules\/kleeblatt/, "a warning about the client");
  await project.serve(t, "next", "start", "--hostname", "127.0.0.1", "--port", new URL(site).port);
  await until(() => responds(`${site}/api/edge`));
  return {firstNode: cluster.nodes[0], url: cluster.urls[2], secret: `${parseEnv(variables).LIVE_HTTP_SECRET}`};
}

/** @param {import("node:test").TestContext} t @param {string} user */
async function newPage(t, user) {
  const {chromium} = createRequire(join(project.directory, "index.js"))("playwright-core");
  const browser = await chromium.launch({executablePath: (await project.run("which", "chromium")).trim(), args: onlyLoopback});
  t.after(() => browser.close());
  return browser.newPage({extraHTTPHeaders: {cookie: `user=${user}`}});
}

/** @param {string} user @param {string} method @param {string} path @param {string} [body] */
async function request(user, method, path, body) {
  const response = await fetch(site + path, {method, body, headers: {cookie: `user=${user}`}});
  assert.equal(response.status, 200, `${method} ${path}`);
  return response.json();
}

test("the Next.js guide", {timeout: 900_000}, async (t) => {
  const {firstNode, url, secret} = await startApplication(t);

  await t.test("kleeblatt/server works in the Edge runtime", async () => {
    const response = await fetch(signedRequest(`${site}/api/edge`, secret, {realm: "realm1", procedure: "app.api.edge", args: [], kwargs: {}, caller: null}));
    await open(t, {url, auth: {ticket: (await response.json()).args[0]}});
  });

  await t.test("a removal ends the subscription of a client that does not leave by itself", async () => {
    const eve = await open(t, {url, auth: {ticket: await request("eve", "GET", "/api/live")}});
    const subscribe = async () => eve.subscribe("app.room.red", () => {});
    await assert.rejects(subscribe(), {uri: "wamp.error.not_authorized"});

    await request("ann", "PUT", "/api/rooms/red", "eve");
    const {ended} = await subscribe();

    await request("ann", "DELETE", "/api/rooms/red", "eve");
    assert.equal((await ended)?.uri, "wamp.error.not_authorized");
  });

  await t.test("a logout empties another tab", async () => {
    await request("ann", "PUT", "/api/rooms/red", "eve");
    const page = await newPage(t, "eve");
    await page.goto(site);
    await page.locator(".live").waitFor();

    await request("eve", "DELETE", "/api/live");
    await page.getByText("welcome").waitFor({state: "detached"});
  });

  await t.test("a page gains and loses a room within a second, and its other room is not disturbed", async () => {
    const page = await newPage(t, bob);
    const room = (/** @type {string} */ id) => `document.querySelector('[aria-label="${id}"]')`;
    const shows = (/** @type {string} */ id, /** @type {string} */ text) => `${room(id)}?.className === "live" && ${room(id)}.innerText.includes("${text}")`;
    const waitFor = (/** @type {string} */ condition) => page.waitForFunction(condition, null, {polling: 10});

    await page.goto(site);
    await waitFor(shows("blue", "welcome"));

    /** @type {string[]} */
    const disturbances = [];
    page.on("websocket", () => disturbances.push("a new connection"));
    page.on("request", (/** @type {{url(): string}} */ sent) => sent.url().endsWith("/blue") && disturbances.push("a load"));
    await page.exposeFunction("changed", () => disturbances.push("a change of status"));
    await page.evaluate(`new MutationObserver(() => changed()).observe(${room("blue")}, {attributes: true})`);

    /** Returns the milliseconds from the request to its effect on the page. @param {string} method @param {string} condition */
    async function change(method, condition) {
      const began = performance.now();
      await Promise.all([request("ann", method, "/api/rooms/red", bob), waitFor(condition)]);
      return Math.round(performance.now() - began);
    }

    const additions = [];
    const removals = [];
    for (let round = 0; round < 5; round++) {
      additions.push(await change("PUT", shows("red", "welcome")));
      await request("ann", "POST", "/api/rooms/red", `round ${round}`);
      await waitFor(shows("red", `round ${round}`));
      removals.push(await change("DELETE", `!${room("red")}`));
    }

    t.diagnostic(`added in ${additions.join(", ")} ms, removed in ${removals.join(", ")} ms`);
    assert.deepEqual(disturbances, []);

    await request("ann", "POST", "/api/rooms/blue", "still here");
    await waitFor(shows("blue", "still here"));
    assert(Math.max(...additions, ...removals) < 1000, "a change took a second or more");
  });

  await t.test("the page and the backend continue without the first node", async () => {
    const page = await newPage(t, bob);
    await page.goto(site);
    await page.locator(".live").waitFor();

    await firstNode.kill();
    await request("ann", "POST", "/api/rooms/blue", "after the crash");
    await page.getByText("after the crash").waitFor();
  });
});
