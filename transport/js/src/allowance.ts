import type {Timers} from "./async.ts";
import type {Dict} from "./protocol.ts";

/** The connection to which an allowance belongs. */
interface AllowanceHost {
  readonly details: Dict;
  readonly timers: Timers;
  onrefill(): void;
}

/** Changes that nobody waits for leave some of the allowance to new subscriptions. */
export const backgroundShare = 0.8;
export const subscribeShare = 0.9;

/**
 * Follows the node's token bucket for subscribing, registering and their reverse. When that is empty, the node stops
 * reading from the session, which also delays its calls.
 */
export class ChangeAllowance {
  /** Resolves when the changes that are held back may try again. */
  refilled?: Promise<void>;
  /** Each function removes itself, sends its UNSUBSCRIBE if that is still needed, and reports whether it was. */
  readonly heldUnsubscribes = new Set<() => boolean>();

  #host: AllowanceHost;
  #fullAt = 0;
  /** While changes are held back, the allowance stays as it was at this time, so that no later one overtakes them. */
  #heldAt = 0;

  constructor(host: AllowanceHost) {
    this.#host = host;
  }

  /** A negative number returns changes that were reserved. */
  chargeChanges(changes: number): void {
    const interval = this.#host.details.x_limits?.change_interval ?? 0;
    this.#fullAt = Math.max(this.#fullAt, performance.now()) + changes * interval;
  }

  /** Adopts new limits. Like the node, it keeps the number of used changes, up to the new burst. */
  setLimits(limits: Dict): void {
    const {details} = this.#host;
    const used = (this.#fullAt - performance.now()) / details.x_limits?.change_interval;
    details.x_limits = {...details.x_limits, ...limits};
    this.#fullAt = 0;
    if (used > 0) this.chargeChanges(Math.min(used, limits.change_burst));
  }

  /** Sends one held UNSUBSCRIBE ahead of a new subscription, which the session's limit might otherwise refuse. */
  makeRoom(): void {
    for (const send of this.heldUnsubscribes) {
      if (send()) return;
    }
  }

  /** Reports whether a change must wait, because this share of the allowance is used. */
  holdsBack(share: number): boolean {
    const {details, timers} = this.#host;
    const {change_interval: interval, change_burst: burst} = details.x_limits ?? {};
    const now = this.#heldAt || performance.now();
    const isUsedUp = this.#fullAt - now > share * burst * interval; // false if the node has announced none

    if (isUsedUp && !this.#heldAt) {
      this.#heldAt = now;
      this.refilled = timers.sleep(Math.max(interval, 50)).then(() => {
        this.#heldAt = 0;
        this.#host.onrefill();
      });
    }
    return isUsedUp;
  }
}
