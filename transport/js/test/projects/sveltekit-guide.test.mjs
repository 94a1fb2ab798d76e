// Follows docs/start/postgres.md up to the end of its section "Try it", with SvelteKit and Chromium.
import assert from "node:assert/strict";
import {createRequire} from "node:module";
import {join} from "node:path";
import {test} from "node:test";
import {freeUrl} from "../http.mjs";
import {blockWith, copyExample, createDatabase, editFile, startNodes} from "./guides.mjs";
import {createProject, onlyLoopback} from "./helpers.mjs";

const guide = "postgres.md";
const project = await createProject("sveltekit-guide");
const {url, bash, shell, psql} = await createDatabase(project, "sveltekit");
copyExample("postgres", guide, project);

test("the components pass svelte-check", async () => {
  await shell("svelte-kit sync && svelte-check --fail-on-warnings");
});

test("the chat works in Chromium", {timeout: 900_000}, async (t) => {
  const site = await freeUrl();
  await shell(blockWith(guide, "init deploy").replace("http://localhost:5173", site));
  await shell(blockWith(guide, "postgres-schema"));

  process.env.DATABASE_URL = url;
  const cluster = await startNodes(t, project.directory);
  for (const node of [0, 1]) editFile(project, "src/routes/+page.svelte", `ws://127.0.0.1:808${node}/ws`, cluster.urls[node]);
  await project.serve(t, ...bash(`export PORT=${new URL(site).port}\n${blockWith(guide, "npm run dev")}`));

  const {chromium} = createRequire(join(project.directory, "index.js"))("playwright-core");
  const browser = await chromium.launch({executablePath: (await project.run("which", "chromium")).trim(), args: onlyLoopback});
  t.after(() => browser.close());
  /** @type {Error[]} */
  const errors = [];

  /** @param {string} name */
  async function logIn(name) {
    const context = await browser.newContext();
    context.setDefaultTimeout(120_000);
    const page = await context.newPage();
    page.on("pageerror", (/** @type {Error} */ error) => errors.push(error));

    await page.goto(site);
    await page.getByLabel("Name").fill(name);
    await page.getByText("Log in").click();
    await page.getByText("Chat (live)").waitFor();
    return page;
  }

  const ann = await logIn("ann");
  const bob = await logIn("bob");
  await psql(blockWith(guide, "('lobby', 'bob')"));
  await ann.getByText("Present: ann, bob").waitFor();
  await ann.getByText("lobby (live)").waitFor();

  await Promise.all([bob.getByLabel("Message").pressSequentially("hello"), ann.getByText("Typing: bob").waitFor()]);
  await bob.getByText("Send").click();
  await ann.getByText("bob: hello").waitFor();

  await psql(blockWith(guide, "Bob has left"));
  await ann.getByText("ann: Bob has left").waitFor();
  await bob.getByLabel("Message").waitFor({state: "detached"});
  await bob.getByText("Dismiss").click();
  await bob.getByText("You were removed").waitFor({state: "detached"});

  await psql("INSERT INTO members (room, username) VALUES ('lobby', 'bob')");
  await bob.getByText("ann: Bob has left").waitFor();

  const secondTab = await ann.context().newPage();
  await secondTab.goto(site);
  await secondTab.getByText("Log out").click();
  for (const tab of [ann, secondTab]) await tab.getByText("Log in").waitFor();

  await cluster.nodes[0].kill();
  await psql("INSERT INTO messages (room, username, text) VALUES ('lobby', 'ann', 'after the crash')");
  await bob.getByText("after the crash").waitFor();
  assert.deepEqual(errors, []);
});
