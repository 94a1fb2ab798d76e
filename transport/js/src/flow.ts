// Flow control for bulk work, which is the streams and outboxes of a session.

import {Abort, onAbort, type Signal, startTimer} from "./async.ts";
import {WampError} from "./errors.ts";
import {type Dict, maxRequests, type Message, timedOut} from "./protocol.ts";

const minWindowBytes = 16 << 10;
export const maxWindowBytes = 4 << 20;
/** A window holds the bytes that the line transfers in this time. */
const windowTime = 3000;
/** A window is at most this multiple of the measured bytes, because a short burst can be faster than the line. */
const windowGrowth = 8;
/** The lowest speed for which an announced response gets time. */
const slowBytesPerMs = 4;
/** Fewer bytes than these, such as those of pings, do not keep a line busy. */
const idleBytes = 1 << 10;

/**
 * Returns the window of a line that has transferred these bytes since the given time. It lasts for
 * `time` milliseconds.
 */
export function nextWindow(bytes: number, since: number, time = windowTime): number {
  const factor = Math.min(time / (performance.now() - since), windowGrowth);
  return Math.ceil(Math.max(Math.min(bytes * factor, maxWindowBytes), minWindowBytes));
}

export interface FlowHost {
  readonly details: Dict;
  ping(): Promise<boolean>;
  callProcedure(
    message: Message,
    handlers: {onprogress(result: Message): void; signal: Signal; hasTimedOut(): boolean},
  ): Promise<Message>;
}

export interface BulkCall {
  /** Milliseconds without a response or a progressive result. */
  timeout: number;
  ontimeout(): void;
  /** Returns the size of the next response, if the callee has announced it. */
  onprogress?(result: Message): number | void;
  signal?: AbortSignal;
}

/** Limits the bytes and calls of a connection's bulk work, so that other requests still get through. */
export class Flow {
  /** The bytes that may be on their way to the node. */
  windowBytes = minWindowBytes;
  /** These functions are called in order, and removed, while there is capacity. */
  readonly waiters = new Set<() => void>();
  /** The latest ping, and the time at which it was sent. */
  #ping?: Promise<unknown>;
  #pingedAt = -Infinity;
  /** The bytes that precede the pings in flight. */
  #backlogBytes = 0;
  /** All bytes that no ping has confirmed, and the time at which the line began to transfer them. */
  #unconfirmedBytes = 0;
  #busySince = 0;
  /** The calls that have a turn. */
  #calls = 0;
  #turnWaiters: (() => void)[] = [];
  #host: FlowHost;

  constructor(host: FlowHost) {
    this.#host = host;
  }

  get hasCapacity(): boolean {
    return this.#backlogBytes < this.windowBytes;
  }

  /** A quarter of the node's limit is left to other calls. */
  get hasFreeTurn(): boolean {
    if (!this.#calls) return true;
    const limit = Math.min(this.#host.details.x_limits?.calls ?? maxRequests, maxRequests);
    return this.#calls + 1 <= limit * 0.75;
  }

  sent(bytes: number): void {
    if (this.#unconfirmedBytes < idleBytes) this.#busySince = performance.now();
    this.#unconfirmedBytes += bytes;
  }

  /** Measures the line with a ping, which follows the given bytes. */
  async measure(ping: Promise<unknown>, bytes: number): Promise<void> {
    const since = this.#busySince;
    this.#ping = ping;
    this.#pingedAt = performance.now();
    this.#backlogBytes += bytes;
    const backlog = this.#backlogBytes;

    await ping;
    this.#backlogBytes -= bytes;
    this.#unconfirmedBytes -= bytes;
    if (bytes >= idleBytes) this.#busySince = performance.now();
    this.windowBytes = nextWindow(backlog, since);

    for (const wake of this.waiters) {
      if (!this.hasCapacity) break;
      this.waiters.delete(wake);
      wake();
    }
  }

  /** Runs an action as soon as it may have a call in flight: synchronously, if a turn is free. */
  async withTurn<T>(action: () => Promise<T>): Promise<T> {
    if (this.hasFreeTurn) this.#calls++;
    else await new Promise<void>((resolve) => this.#turnWaiters.push(resolve));

    try {
      return await action();
    } finally {
      this.#calls--;
      this.grantFreeTurns();
    }
  }

  grantFreeTurns(): void {
    while (this.#turnWaiters.length && this.hasFreeTurn) {
      this.#calls++;
      this.#turnWaiters.shift()!();
    }
  }

  /**
   * Sends a call once, and cancels it if the callee does not respond. The timeout starts when the
   * node has responded to a ping that followed the call. When it expires, another ping waits for
   * the messages that are arriving.
   */
  async call(message: Message, {timeout, ontimeout, onprogress, signal}: BulkCall): Promise<Message> {
    if (signal?.aborted) throw signal.reason;

    const controller = new Abort();
    // Most calls end within this time, and need no ping. The others share pings.
    const pingDelay = timeout / 10;
    let deadline = 0;
    let hasEnded = false;

    const restart = (bytes: number | void) => {
      deadline = performance.now() + timeout + (bytes || 0) / slowBytesPerMs;
    };

    const check = async () => {
      const expired = deadline;
      if (expired <= performance.now()) {
        await (this.#pingedAt > performance.now() - pingDelay ? this.#ping : this.#host.ping());
        if (hasEnded) return;
        if (!deadline) restart();
        if (deadline === expired) {
          ontimeout();
          return controller.abort(new WampError(timedOut, `the callee did not respond within ${timeout} ms`));
        }
      }
      cancelTimer = startTimer(Math.min(deadline - performance.now(), timeout), check);
    };

    const response = this.#host.callProcedure(message, {
      onprogress: (result) => restart(onprogress?.(result)),
      signal: controller,
      hasTimedOut: () => !signal?.aborted,
    });
    let cancelTimer = startTimer(pingDelay, check);
    const removeListener = onAbort(signal, () => controller.abort(signal!.reason));

    try {
      return await response;
    } finally {
      hasEnded = true;
      cancelTimer();
      removeListener();
    }
  }
}
