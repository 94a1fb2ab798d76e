// A user draws at each stage of a slow page load, and on a phone. Run it with "make whiteboard-test".
import assert from "node:assert/strict";
import {test} from "node:test";
import type {Page, Route} from "playwright-core";
import {Backend, patience, until} from "./backend.ts";
import {launchBrowser, Player} from "./player.ts";

/** Delays the page's requests for a path, and returns a function that lets them continue. */
async function hold(page: Page, path: string): Promise<() => void> {
  let release: () => void;
  const released = new Promise<void>((resolve) => {
    release = resolve;
  });
  await page.route(`**${path}`, (route: Route) => released.then(() => route.continue()));
  return () => release();
}

async function draw(player: Player, stage: string) {
  const before = (await player.lines()).length;
  const board = player.page.locator("#board");

  await board.hover({position: {x: 20 + 20 * before, y: 20}});
  await player.page.mouse.down();
  await board.hover({position: {x: 100, y: 100}});
  await player.page.mouse.up();

  assert.equal((await player.lines()).length, before + 1, `the line that was drawn ${stage} is lost`);
}

test("lines that are drawn before the document has loaded reach other users", {timeout: 2 * patience}, async (t) => {
  const backend = await Backend.start(t);
  const site = await backend.startWeb();
  const browser = await launchBrowser(t);
  const ann = new Player("ann", await browser.newPage());
  ann.page.setDefaultTimeout(patience);
  const releaseNodes = await hold(ann.page, "/nodes");
  const releaseToken = await hold(ann.page, "/token");

  await ann.page.goto(`${site}?user=ann&room=red`);
  await draw(ann, "before the page knew the nodes");

  await Promise.all([ann.page.waitForRequest("**/token"), releaseNodes()]);
  await draw(ann, "before the login");

  releaseToken();
  await ann.page.getByText("Connected to").waitFor();
  await draw(ann, "before a replica could load the document");

  await backend.startReplica("a", 0);
  const bob = await Player.enter(browser, site, "bob", backend.cluster.urls);
  await until("bob sees all three lines", async () => (await bob.lines()).length === 3);
  assert.deepEqual(await bob.lines(), await ann.lines(), "the two pages show different lines");
});

test("on a phone, an invalid name can be corrected, and a tap erases a line", {timeout: 2 * patience}, async (t) => {
  const backend = await Backend.start(t);
  const site = await backend.startWeb();
  const browser = await launchBrowser(t);
  const ann = new Player("ann", await browser.newPage({viewport: {width: 390, height: 700}, hasTouch: true}));
  ann.page.setDefaultTimeout(patience);

  await ann.page.goto(`${site}?user=Ann&room=red`);
  await ann.page.getByText("lower-case letters or digits").waitFor();
  await ann.page.getByLabel("Name").fill("ann");
  await ann.page.getByRole("button", {name: "Enter"}).tap();
  await ann.page.getByText("Connected to").waitFor();

  const board = ann.page.locator("#board");
  assert.ok((await board.boundingBox())!.width > 350, "the board does not fill the width");

  await draw(ann, "on a phone");
  await ann.page.getByLabel("Eraser").tap();
  await board.tap({position: {x: 63, y: 60}});
  assert.deepEqual(await ann.lines(), [], "the line is still there");
});
