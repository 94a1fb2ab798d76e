// A user in Chromium who draws, erases and catches. It uses only what the page shows.
import assert from "node:assert/strict";
import type {TestContext} from "node:test";
import {type Browser, chromium, type Page} from "playwright-core";
import {patience} from "./backend.ts";

/** The score after a catch, 0 after a miss, or null if the page got no confirmation. */
type Move = number | null;
type Activity = {moves: Move[]; lines: string[]; isStopped: boolean; finished?: Promise<unknown>};

declare const window: Window & {activity: Activity};

const onlyLoopback = ["--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"];

export async function launchBrowser(t: TestContext): Promise<Browser> {
  const browser = await chromium.launch({executablePath: process.env.CHROMIUM, args: onlyLoopback, timeout: patience});
  t.after(() => browser.close());
  return browser;
}

/** Runs in the page. The lines of each seat have their own end point. */
function startActivity(seat: number) {
  const activity: Activity = {moves: [], lines: [], isStopped: false};
  const board = document.getElementById("board")!;

  function point(type: string, x: number, y: number) {
    const {left, top, width, height} = board.getBoundingClientRect();
    const position = {clientX: left + (x * width) / 100, clientY: top + (y * height) / 100};
    board.dispatchEvent(new PointerEvent(type, {...position, bubbles: true}));
  }

  async function repeat(action: (count: number) => unknown) {
    for (let count = 0; !activity.isStopped; count++) {
      await action(count);
      await new Promise((resolve) => setTimeout(resolve, 100 + 200 * Math.random()));
    }
  }

  function draw(count: number) {
    point("pointerdown", count % 100, Math.floor(count / 100));
    point("pointermove", 10 * seat, 99);
    activity.lines.push(document.getElementById("draft")!.getAttribute("points")!);
    point("pointerup", 0, 0);

    if (activity.lines.length <= 20) return;
    const oldest = document.querySelector(`#lines [points="${activity.lines.shift()}"]`)!;
    oldest.dispatchEvent(new MouseEvent("contextmenu", {bubbles: true}));
  }

  async function move() {
    const result = document.getElementById("move")!;
    document.getElementById("clover")!.click();
    while (!result.textContent) await new Promise((resolve) => setTimeout(resolve, 20));

    const score = Number(/\d+/.exec(result.textContent)?.[0] ?? 0);
    activity.moves.push(result.textContent.startsWith("Not confirmed") ? null : score);
  }

  activity.finished = Promise.all([repeat(draw), repeat(move)]);
  window.activity = activity;
}

export class Player {
  readonly name: string;
  readonly page: Page;
  readonly errors: Error[] = [];

  constructor(name: string, page: Page) {
    this.name = name;
    this.page = page;
    page.on("pageerror", (error) => this.errors.push(error));
  }

  static async enter(browser: Browser, site: string, name: string, nodes: string[]): Promise<Player> {
    const page = await browser.newPage({viewport: {width: 800, height: 500}});
    const player = new Player(name, page);
    page.setDefaultTimeout(patience);

    await page.route("**/nodes", (route) => route.fulfill({json: nodes}));
    await page.goto(`${site}?user=${name}&room=red`);
    await page.locator("#clover").waitFor();
    return player;
  }

  start(seat: number): Promise<void> {
    return this.page.evaluate(startActivity, seat);
  }

  /** Returns the lines that the player has drawn and not erased. */
  stop(): Promise<string[]> {
    return this.page.evaluate(async () => {
      window.activity.isStopped = true;
      await window.activity.finished;
      return window.activity.lines;
    });
  }

  /** Checks that each catch has continued from the acknowledged score. Returns the counts and the possible scores. */
  async checkMoves(): Promise<{confirmed: number; caught: number; lowest: number; highest: number}> {
    const moves = await this.page.evaluate(() => window.activity.moves);
    let lowest = 0;
    let highest = 0;
    for (const score of moves) {
      if (score === null) highest++;
      if (!score) continue;
      assert(score > lowest, `an acknowledged move is lost: ${this.name} had ${lowest}, and a catch made it ${score}`);
      assert(score <= highest + 1, `a move counted twice: the score of ${this.name} went from ${lowest} to ${score}`);
      // An unconfirmed move that has not counted yet may still do so.
      highest++;
      lowest = score;
    }

    const confirmed = moves.filter((score) => score !== null);
    return {confirmed: confirmed.length, caught: confirmed.filter(Boolean).length, lowest, highest};
  }

  texts(selector: string): Promise<string[]> {
    return this.page.locator(selector).allTextContents();
  }

  lines(): Promise<(string | null)[]> {
    return this.page.locator("#lines > *").evaluateAll((lines) => lines.map((line) => line.getAttribute("points")));
  }

  async round(): Promise<number> {
    return Number(await this.page.locator("#clover").getAttribute("data-round"));
  }
}
