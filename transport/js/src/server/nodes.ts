// Chooses the node for a request. What it remembers only saves time, because a serverless process
// can end after each request.

import type {BackendOptions} from "../../kleeblatt-server.js";
import {required} from "./settings.ts";

/** How long a URL that has not responded is tried last. */
const avoidanceTime = 30_000;
/** How long a URL that has responded needs no probe. */
const trustTime = 1000;
/** How long the result of a search for a node that is not cut off lasts. */
const searchInterval = 30_000;
/** How often a node that is used although it is cut off is asked whether it still is. */
const cutOffPollInterval = 1000;

/** The node that gets the publications first, after one has declined. It is cut off if there is no better one. */
type SearchResult = {url: string; expires: number; isCutOff: boolean};

/** Resolves with the response's status. OPTIONS has no effect, and is not cached. */
async function sendOptions(url: string, timeout: number): Promise<number> {
  const response = await fetch(url, {method: "OPTIONS", signal: AbortSignal.timeout(timeout), redirect: "manual"});
  await response.arrayBuffer();
  return response.status;
}

export class Nodes {
  #settings: BackendOptions;
  #avoidedUntil = new Map<string, number>();
  #trustedUntil = new Map<string, number>();
  #found: SearchResult | undefined;
  #nextPollAt = 0;

  constructor(settings: BackendOptions) {
    this.#settings = settings;
  }

  /** Returns the URLs in the order of the attempts. All are checked, so that a mistake shows before an outage. */
  orderedUrls(isForPublication = false): string[] {
    const given = this.#settings.url?.length ? [this.#settings.url].flat() : [""];
    const urls = given.map((url) => required({url}, "url").trim().replace(/\/$/, ""));
    if (!urls.every((url) => /^https?:\/\/[^@?#]+$/.test(url) && new URL(url).host)) {
      throw new TypeError("url must be an HTTP URL without credentials or a query, such as http://127.0.0.1:8080");
    }

    const now = Date.now();
    const rank = (url: string) => Math.max(this.#avoidedUntil.get(url) ?? now, now);
    const first = isForPublication ? this.#searchResult()?.url : undefined;
    urls.sort((a, b) => rank(a) - rank(b) || Number(b === first) - Number(a === first));
    return urls;
  }

  /**
   * Rejects unless the URL responds. When fetch times out, it does not report whether it has
   * connected, so a harmless request goes first.
   */
  async probe(url: string, timeout: number): Promise<void> {
    if (Date.now() < (this.#trustedUntil.get(url) ?? 0)) return;
    await sendOptions(`${url}/publish`, timeout);
  }

  /** Reports whether a publication to the URL should be declined if its node is cut off. */
  needsMajority(url: string): boolean {
    const isPaused = this.#isLastResort(url) && Date.now() < this.#nextPollAt;
    return !isPaused && this.orderedUrls().length > 1;
  }

  /** The node is not cut off, so its next partition needs a new search. */
  onMajority(url: string): void {
    if (this.#isLastResort(url)) this.#found = undefined;
  }

  /** Resolves with the first URL whose node is not cut off, or else with the one that has declined. */
  async replaceCutOff(declined: string, timeout: number): Promise<string> {
    const url = this.#isLastResort(declined) ? declined : await this.#search(declined, timeout);
    this.#nextPollAt = Date.now() + cutOffPollInterval;
    return url;
  }

  onResponse(url: string): void {
    this.#trustedUntil.set(url, Date.now() + trustTime);
  }

  onFailure(url: string): void {
    this.#trustedUntil.delete(url);
    this.#avoidedUntil.set(url, Date.now() + avoidanceTime);
  }

  /** Sends health checks, because a frozen node would leave a publication in doubt. */
  async #search(declined: string, timeout: number): Promise<string> {
    const others = this.orderedUrls().filter((url) => url !== declined);
    const checks = others.map((url) => ({url, status: sendOptions(`${url}/healthz?majority`, timeout).catch(() => 0)}));

    let best = declined;
    for (const {url, status} of checks) {
      if ((await status) !== 200) continue;
      best = url;
      break;
    }

    this.#found = {url: best, expires: Date.now() + searchInterval, isCutOff: best === declined};
    return best;
  }

  #searchResult(): SearchResult | undefined {
    return this.#found && Date.now() < this.#found.expires ? this.#found : undefined;
  }

  #isLastResort(url: string): boolean {
    const found = this.#searchResult();
    return found?.url === url && found.isCutOff;
  }
}
