import {uriOf} from "./errors.ts";

/** The number of clears after which the needless entries are removed. */
const clearsPerSweep = 1024;
/** After any other error, the clear may have taken effect. */
const refusal = /^wamp\.error\.(not_authorized|authorization_failed|unavailable)$/;

/**
 * The topics whose retained values the session has cleared, each with the number of the last publication before that.
 * It has at most `clearsPerSweep` topics besides those of the publications that can be sent again.
 */
export class ClearedTopics extends Map<unknown, number> {
  #clearCount = 0;

  /** Records a clear that has just been sent, and forgets it if the router refuses it. */
  track(topic: unknown, lastNumber: number, response: Promise<unknown>, listRepeatable: () => unknown[]): void {
    this.set(topic, lastNumber);
    response.catch((e) => refusal.test(uriOf(e)) && this.delete(topic));

    this.#clearCount++;
    if (this.#clearCount % clearsPerSweep) return;

    const needed = new Set(listRepeatable());
    for (const cleared of this.keys()) {
      if (!needed.has(cleared)) this.delete(cleared);
    }
  }
}
