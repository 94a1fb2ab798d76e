// Helpers for promises, timers and cancellation.

export function ignore(): void {}

/** Returns the value if it is an Error. Otherwise `throw undefined` would look like a success. */
export function toError(thrown: unknown): Error {
  return thrown && typeof thrown === "object" ? (thrown as Error) : new Error(String(thrown));
}

/** Calls the application. An exception becomes an unhandled rejection and does not disturb the client. */
export async function callApplication<Args extends unknown[]>(
  callback: ((...args: Args) => unknown) | undefined,
  ...args: Args
): Promise<void> {
  const result = callback?.(...args);
  if (result) await result;
}

export interface Deferred<T = void> {
  promise: Promise<T>;
  resolve(value: T): void;
  reject(error: unknown): void;
}

/** Promise.withResolvers, which some supported browsers lack. */
export function deferred<T = void>(): Deferred<T> {
  const result = {} as Deferred<T>;
  result.promise = new Promise((resolve, reject) => {
    result.resolve = resolve;
    result.reject = reject;
  });
  return result;
}

/** Wakes the tasks that wait for a change. */
export class Notifier {
  #next?: Deferred;

  wait(): Promise<void> {
    this.#next ??= deferred();
    return this.#next.promise;
  }

  notify(): void {
    this.#next?.resolve();
    this.#next = undefined;
  }
}

/** The longest delay of setTimeout. A longer one would fire at once. */
export const maxTimerDelay = 2 ** 31 - 1;

/** Calls a function after a delay of any length. Returns a function that cancels the timer. */
export function startTimer(ms: number, callback: () => void): () => void {
  let timer: ReturnType<typeof setTimeout>;
  const wait = (remaining: number) => {
    if (remaining > maxTimerDelay) timer = setTimeout(() => wait(remaining - maxTimerDelay), maxTimerDelay);
    else timer = setTimeout(callback, Math.max(remaining, 0));
  };

  wait(ms);
  return () => clearTimeout(timer);
}

/** The part of an AbortSignal that the client uses. */
export interface Signal {
  readonly aborted: boolean;
  readonly reason: any;
  addEventListener(type: "abort", listener: () => void): void;
  removeEventListener(type: "abort", listener: () => void): void;
}

/** The signal of one request. In Node.js, an AbortSignal with its listeners costs more than the rest of a call. */
export class Abort implements Signal {
  aborted = false;
  reason: any;
  #listeners: (() => void)[] = [];
  #controller?: AbortController;

  /** The AbortSignal for the application or a Web API. It is created on demand. */
  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (this.aborted) this.#controller.abort(this.reason);
    return this.#controller.signal;
  }

  addEventListener(_: "abort", listener: () => void): void {
    this.#listeners.push(listener);
  }

  removeEventListener(_: "abort", listener: () => void): void {
    this.#listeners = this.#listeners.filter((other) => other !== listener);
  }

  abort(reason: unknown): void {
    if (this.aborted) return;
    this.aborted = true;
    this.reason = reason;
    for (const listener of this.#listeners) listener();
    this.#controller?.abort(reason);
  }
}

/** Settles like the value, or rejects as soon as the signal aborts. */
export function abortable<T>(value: T | Promise<T>, signal: Signal): Promise<T> {
  return new Promise((resolve, reject) => {
    const removeListener = onAbort(signal, () => reject(signal.reason));
    Promise.resolve(value).then(resolve, reject).then(removeListener);
  });
}

/** Calls `stop` as soon as the signal is aborted. Returns a function that removes the listener. */
export function onAbort(signal: Signal | undefined, stop: () => void): () => void {
  if (signal?.aborted) stop();
  signal?.addEventListener("abort", stop);
  return () => signal?.removeEventListener("abort", stop);
}

/** Returns the delay after this many failures: exponential from 100 ms, with jitter. */
export function backoff(failures: number, maxDelay: number): number {
  if (!failures) return 0;
  return Math.min(50 * 2 ** failures, maxDelay) * (0.5 + Math.random() / 2);
}

/** Timers with a common owner, who can end them early. */
export class Timers {
  #sleepers = new Set<() => void>();
  #stopped = false;

  sleep(ms: number): Promise<void> {
    if (!ms || this.#stopped) return Promise.resolve();
    return new Promise((resolve) => {
      const wake = () => {
        cancel();
        this.#sleepers.delete(wake);
        resolve();
      };
      const cancel = startTimer(ms, wake);
      this.#sleepers.add(wake);
    });
  }

  /** Ends the current sleeps. */
  wake(): void {
    for (const wake of this.#sleepers) wake();
  }

  /** Ends the current sleeps, and makes later ones return at once. */
  stop(): void {
    this.#stopped = true;
    this.wake();
  }
}
