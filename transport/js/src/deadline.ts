import {abortable, ignore, startTimer} from "./async.ts";
import {WampError} from "./errors.ts";
import {timedOut} from "./protocol.ts";

export interface Deadline {
  /** Names the action in the timeout error. */
  name?: string;
  /** Milliseconds; 0 means no limit. */
  timeout?: number;
  signal?: AbortSignal;
  /** Returns the end of the timeout error. */
  detail?: () => string;
}

/**
 * Runs an action, and rejects as soon as the timeout expires or the signal aborts. The action's
 * signal aborts then too.
 */
export async function withDeadline<T>(
  {name, timeout, signal, detail = () => ""}: Deadline,
  action: (signal: AbortSignal) => T | Promise<T>,
): Promise<T> {
  if (signal?.aborted) throw signal.reason;

  const controller = new AbortController();
  const abort = () => controller.abort(signal?.reason);
  const expire = () =>
    controller.abort(new WampError(timedOut, `${name} did not respond within ${timeout} ms${detail()}`));
  signal?.addEventListener("abort", abort);
  const cancelTimer = timeout ? startTimer(timeout, expire) : ignore;

  try {
    return await abortable(action(controller.signal), controller.signal);
  } finally {
    cancelTimer();
    signal?.removeEventListener("abort", abort);
  }
}
