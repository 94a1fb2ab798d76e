// Three users play and draw in Chromium, while replicas and nodes are added, deployed, frozen and killed.
// Run it with "make whiteboard-test".
import assert from "node:assert/strict";
import {test} from "node:test";
import {isDeepStrictEqual} from "node:util";
import {connect} from "kleeblatt";
import type {Browser} from "playwright-core";
import {Backend, patience, preferring, type Program, psql, until} from "./backend.ts";
import {launchBrowser, Player} from "./player.ts";

/** The hash gives the room "red" to a replica of this name, rather than to "a" or "b". */
const favorite = "f";

/** Waits for more catches and a confirmed move of every player, and checks all moves so far. */
async function play(players: Player[]) {
  const check = () => Promise.all(players.map((player) => player.checkMoves()));
  const before = await check();
  await until("the game continues", async () => {
    const now = await check();
    const catches = now.reduce((sum, {caught}, i) => sum + caught - before[i].caught, 0);
    return catches >= 10 && now.every(({confirmed}, i) => confirmed > before[i].confirmed);
  });
}

async function checkCursors(players: Player[]) {
  const [ann, bob] = players;
  const names = players.map((player) => player.name);
  await until("bob lists all members", async () => isDeepStrictEqual(await bob.texts("#members li"), names));

  const {x, y, width, height} = (await ann.page.locator("#board").boundingBox())!;
  await until("bob sees the cursor of ann", async () => {
    await ann.page.mouse.move(x + width / 4, y + height / 2);
    const left = await bob.page.locator("#cursors span", {hasText: "ann"}).evaluate((cursor) => cursor.style.left);
    return Math.round(parseFloat(left)) === 25;
  });
}

/** Sends what the page never would. The malformed update stays in the log, where all pages have to skip it. */
async function checkBadRequests(site: string, nodes: string[]) {
  const response = await fetch(`${site}token?user=eve&room=red`, {method: "POST"});
  const eve = await connect(nodes, {auth: {ticket: await response.text()}, wait: true});
  try {
    const refused = {uri: "wamp.error.not_authorized"};
    await eve.publish("app.room.red.cursor.eve", [1, 1]);
    await assert.rejects(eve.publish("app.room.red.cursor.ann", [1, 1]), refused);
    await assert.rejects(eve.publish("app.room.red.game", [{}]), refused);
    await assert.rejects(eve.call("app.room.blue.document.load", [], {idempotent: true}), refused);

    const append = () => eve.call("app.room.red.document.append", [new Uint8Array([255, 255])]);
    await until("the update is stored", () => append().then(() => true, () => false));
  } finally {
    await eve.close();
  }
}

/** Causes one fault after the other, and returns the room's last owner. */
async function causeFaults(backend: Backend, players: Player[], report: (step: string) => void): Promise<Program> {
  async function playAfter(step: string, isOwner: (replica: Program) => boolean) {
    await until(`the room has the expected owner after ${step}`, async () => {
      await Promise.all(players.map((player) => player.checkMoves()));
      return isOwner(backend.owner);
    });
    await play(players);
    report(step);
  }

  await playAfter("the start", () => true);
  let owner = await backend.startReplica(favorite, 2);
  await playAfter("adding a replica", (replica) => replica === owner);
  await owner.stop("SIGTERM");
  await playAfter("removing it", (replica) => replica !== owner);

  owner = await backend.startReplica(favorite, 2);
  await playAfter("adding it again", (replica) => replica === owner);
  owner.signal("SIGSTOP");
  await playAfter("freezing the owner", (replica) => replica !== owner);
  owner.signal("SIGCONT");
  await playAfter("resuming it", (replica) => replica === owner);

  await owner.stop("SIGKILL");
  await playAfter("killing the owner", (replica) => replica !== owner);
  owner = await backend.startReplica(favorite, 0);
  await playAfter("restarting it", (replica) => replica === owner);

  backend.signalNode(0, "SIGSTOP");
  await playAfter("freezing the owner's node", () => true);
  backend.signalNode(0, "SIGCONT");
  await playAfter("resuming that node", (replica) => replica === owner);

  const previous = owner;
  owner = await backend.startReplica(favorite, 1);
  await play(players);
  await previous.stop("SIGTERM");
  await playAfter("deploying the owner", (replica) => replica === owner);

  await backend.cluster.nodes[1].kill();
  await playAfter("killing the owner's node", (replica) => replica === owner);
  await backend.cluster.nodes[1].restart();
  await backend.cluster.nodes[2].restart();
  await playAfter("deploying a node", (replica) => replica === owner);
  return owner;
}

async function checkScores(players: Player[], viewer: Player) {
  const shown = await viewer.texts("#scores li");
  for (const player of players) {
    const {lowest, highest} = await player.checkMoves();
    const score = Number(shown.find((text) => text.startsWith(`${player.name}: `))?.split(" ")[1] ?? 0);
    assert(score >= lowest, `an acknowledged move is lost: ${player.name} had ${lowest}, and now has ${score}`);
    assert(score <= highest, `a move counted twice: ${player.name} has ${score}, but at most ${highest} are possible`);
  }
}

async function checkDocuments(viewers: Player[], drawn: string[]) {
  await until("all pages show the drawn lines in the same order", async () => {
    const [first, ...others] = await Promise.all(viewers.map((viewer) => viewer.lines()));
    const isComplete = isDeepStrictEqual(first.toSorted(), drawn.toSorted());
    return isComplete && others.every((lines) => isDeepStrictEqual(lines, first));
  });
}

async function runScenario(backend: Backend, browser: Browser, report: (step: string) => void) {
  const {urls} = backend.cluster;
  const site = await backend.startWeb();
  await Promise.all([backend.startReplica("a", 0), backend.startReplica("b", 1)]);
  await checkBadRequests(site, urls);

  const enter = (name: string, node: number) => Player.enter(browser, site, name, preferring(node, urls));
  const players = await Promise.all(["ann", "bob", "cy"].map(enter));
  await checkCursors(players);

  await Promise.all(players.map((player, seat) => player.start(seat)));
  const owner = await causeFaults(backend, players, report);
  await until("the log has been compacted twice", () => psql("-c", "SELECT compacted >= 200 FROM documents") === "t");
  const drawn = (await Promise.all(players.map((player) => player.stop()))).flat();

  // Nobody moves now, so only the pages' wake calls can open the room on another replica.
  await owner.stop("SIGKILL");
  await until("another replica has opened the room", () => backend.owner !== owner);
  const round = Number(psql("-c", "SELECT state->'round' FROM games"));
  await until("the clover jumps again", async () => (await players[0].round()) > round);
  report("killing the owner of a room without moves");

  const newcomer = await enter("dan", 0);
  const viewers = [...players, newcomer];
  await checkScores(players, newcomer);
  await checkDocuments(viewers, drawn);
  assert.equal(psql("-c", "SELECT count(*) FROM updates WHERE version <= (SELECT compacted FROM documents)"), "0");

  const hasDan = async () => (await players[0].texts("#members li")).includes("dan");
  await until("dan is a member", hasDan);
  await newcomer.page.close({runBeforeUnload: true});
  await until("dan has left", async () => !(await hasDan()));
  assert.deepEqual(viewers.flatMap((viewer) => viewer.errors), []);

  const counts = await Promise.all(players.map((player) => player.checkMoves()));
  const caught = counts.reduce((sum, count) => sum + count.caught, 0);
  const updates = psql("-c", "SELECT version FROM documents");
  const kept = psql("-c", "SELECT count(*) FROM updates");
  report(`${caught} catches in ${backend.owner.epoch} epochs, and ${updates} updates, of which the log has ${kept}`);
}

test("no acknowledged move is lost, and all documents converge", {timeout: 4 * patience}, async (t) => {
  const backend = await Backend.start(t);
  const browser = await launchBrowser(t);

  const report = (step: string) => console.log(`${Math.round(performance.now() / 1000)} s: ok after ${step}`);
  try {
    await runScenario(backend, browser, report);
  } catch (error) {
    console.log(backend.log);
    throw error;
  }
});
