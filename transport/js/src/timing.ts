import {backoff} from "./async.ts";

/** The key of an undocumented option of connect, with which tests shorten the values of Timing. */
export const timingKey = /* @__PURE__ */ Symbol.for("kleeblatt.timing");

/** The fixed timers of a session, in milliseconds. */
export class Timing {
  /** An upper bound on every retry delay. */
  maxBackoff = Infinity;
  /** How long a planned move waits for a URL before it tries the next one too. */
  headStart = 1000;
  /** How long a client that cannot repeat its publications stays in a minority. */
  maxStay = 30_000;
  /** A WebSocket that breaks within this time after opening may have been ended by a middlebox. */
  probation = 5000;
  /** How long a client polls before it tries WebSocket again. Firefox delays a WebSocket by up to a minute. */
  pollingTime = 60_000;
  /** The first timeout of a step of a stream. */
  stepTimeout = 10_000;
  /** How long a stream's caller retries an open, or waits for an absent callee. */
  giveUpAfter = 30_000;
  /** The longest time between two reads of a stream. */
  keepalive = 20_000;
  /** The time after which the callee ends a read. */
  readDuration = 5000;
  /** How long a draining registration waits for a run's absent reader. */
  drainQuiet = 45_000;
  /** The lowest `keepFor` that outlasts a reader's keepalive, timeout and reconnect. */
  minKeepFor = 100_000;
  /** The first timeout of an outbox record. */
  recordTimeout = 30_000;
  /** How long close waits for the next acknowledgement. It suffices to leave a silent node for another. */
  closePatience = 15_000;
  /** The timers of the sync module, which has their defaults. */
  declare patience?: number;
  declare hole?: number;
  declare suspectRefresh?: number;

  backoff(failures: number, maxDelay: number): number {
    return backoff(failures, Math.min(maxDelay, this.maxBackoff));
  }
}
