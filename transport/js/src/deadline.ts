import {Abort, abortable, ignore, onAbort, startTimer} from "./async.ts";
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
  action: (deadline: Abort) => T | Promise<T>,
): Promise<T> {
  if (signal?.aborted) throw signal.reason;

  const deadline = new Abort();
  const expire = () =>
    deadline.abort(new WampError(timedOut, `${name} did not respond within ${timeout} ms${detail()}`));
  const removeListener = onAbort(signal, () => deadline.abort(signal!.reason));
  const cancelTimer = timeout ? startTimer(timeout, expire) : ignore;

  try {
    return await abortable(action(deadline), deadline);
  } finally {
    cancelTimer();
    removeListener();
  }
}
