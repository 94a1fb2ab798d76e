// Which refusals are final (clauses 14.14 and 14.15 of the client specification). The sync and
// React modules both contain this file.

import type {WampError} from "../../kleeblatt.js";
import {onAbort, Timers} from "../async.ts";
import {detailsKey, isAuthorizerException} from "../details.ts";
import type {Host} from "../host.ts";
import type {Dict} from "../protocol.ts";

const maxRetryDelay = 10_000;

export function isNotAuthorized(error: unknown): boolean {
  return (error as WampError | undefined)?.uri === "wamp.error.not_authorized";
}

/** Returns the details of a denied request. A revocation has none. */
function denialDetails(error: unknown): Dict | undefined {
  return isNotAuthorized(error) ? (error as {[detailsKey]?: Dict})[detailsKey] : undefined;
}

/** The consecutive refusals of one request. */
export class Refusals {
  #host: Host;
  #signal: AbortSignal;
  #onwait: (error: Error) => void;
  #failures = 0;
  #hasTriedNewToken = false;

  /** `onwait` gets each error that delays the next attempt. */
  constructor(host: Host, signal: AbortSignal, onwait: (error: Error) => void) {
    this.#host = host;
    this.#signal = signal;
    this.#onwait = onwait;
  }

  /** Call it when the router has granted the request. */
  reset(): void {
    this.#failures = 0;
    this.#hasTriedNewToken = false;
  }

  /** Resolves with true when the request is to be repeated, or with false if the error is final. */
  async awaitRetry(error: Error | undefined): Promise<boolean> {
    if (!error || !denialDetails(error) || this.#signal.aborted) return false;
    if (isAuthorizerException(error)) {
      this.#hasTriedNewToken = false;
      await this.#backOff(error);
    } else if (this.#hasTriedNewToken || !this.#host.requests.connection?.renewal) {
      return false;
    } else {
      this.#onwait(error);
      await this.#tryNewToken();
    }
    return !this.#signal.aborted;
  }

  async #tryNewToken(): Promise<void> {
    const connection = this.#host.requests.connection!;
    while (connection.current && !this.#signal.aborted && !this.#hasTriedNewToken) {
      const failure = await connection.renewal!.refresh();
      if (failure) await this.#backOff(failure);
      // The token of another connection may be older than the refusal.
      else this.#hasTriedNewToken = connection.current;
    }
  }

  async #backOff(error: Error): Promise<void> {
    if (this.#signal.aborted) return;
    this.#onwait(error);
    this.#failures++;
    const timers = new Timers();
    const removers = [this.#signal, this.#host.closing].map((signal) => onAbort(signal, () => timers.stop()));
    await timers.sleep(this.#host.timing.backoff(this.#failures + 2, maxRetryDelay));
    for (const remove of removers) remove();
  }
}
