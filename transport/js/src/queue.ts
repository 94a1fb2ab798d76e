import type {Signal} from "./async.ts";
import type {Connection} from "./connection.ts";
import {checkRequestLimit, WampError} from "./errors.ts";
import {maxBufferedBytes, unavailable} from "./protocol.ts";

/** The period in which a session is logged in as one user. A request is sent only in the login in which it was made. */
export interface Login {
  /** Set when the login has ended, because the session is closed or has another authid. */
  error?: WampError;
}

export interface RunOptions {
  /** A further condition on the connection. */
  isReady?: (connection: Connection) => boolean;
  /** Removes the request from the queue. */
  signal?: Signal;
  /** For a retry: the login of the first attempt. */
  login?: Login;
  /** The size of the request's arguments. */
  bytes?: number;
  /** The request does not count towards the queue's limit, because its sender has one. */
  hasOwnLimit?: boolean;
  /** The request is still sent while the session closes, until its login ends. */
  isPublication?: boolean;
}

/** Holds requests until the current connection is ready for them, and then sends them in their original order. */
export class RequestQueue {
  connection?: Connection;
  reconnectedAt = -Infinity;
  login: Login = {};
  /** Set when the session begins to close. */
  error?: WampError;
  /** Each function sends its request if it can, and returns whether it has left the queue. */
  #waiting = new Set<() => boolean>();
  /** The sizes of the requests that count towards the limits. */
  #sizes = new Map<() => boolean, number>();
  #waitingBytes = 0;

  /** Runs an action as soon as a connection is ready for it: synchronously, if one is ready now. */
  run<T>(
    action: (connection: Connection) => T | Promise<T>,
    {isReady, signal, bytes = 0, hasOwnLimit, isPublication, login = this.login}: RunOptions = {},
  ): Promise<T> {
    return new Promise((resolve, reject) => {
      const abort = () => {
        this.#remove(attempt);
        reject(signal?.reason);
      };

      const attempt = () => {
        const {connection} = this;
        try {
          if (signal?.aborted) throw signal.reason;
          if (login.error) throw login.error;
          if (this.error && !isPublication) throw this.error;
          if (!connection?.current || (isReady && !isReady(connection))) return false;
          resolve(action(connection));
        } catch (e) {
          reject(e);
        }
        signal?.removeEventListener("abort", abort);
        return true;
      };

      if (attempt()) return;
      if (!hasOwnLimit) checkRequestLimit(this.#sizes.size);
      if (bytes && this.#waitingBytes && this.#waitingBytes + bytes > maxBufferedBytes) {
        throw new WampError(
          unavailable,
          `${this.#waitingBytes} bytes of requests wait to be sent: await some of them first`,
        );
      }

      this.#waiting.add(attempt);
      if (!hasOwnLimit) this.#sizes.set(attempt, bytes);
      this.#waitingBytes += bytes;
      signal?.addEventListener("abort", abort);
    });
  }

  /** Runs an action, and again on the next connection until it returns true. */
  async runUntilDone(
    action: (connection: Connection) => Promise<boolean>,
    isReady?: RunOptions["isReady"],
    signal?: AbortSignal,
  ): Promise<void> {
    const {login} = this;
    let done = false;
    while (!done) done = await this.run(action, {isReady, signal, login});
  }

  /**
   * Sends the requests that have become ready. Call it whenever a condition may have changed. It
   * stops early once `mayContinue` returns false.
   */
  flush(mayContinue = () => true): void {
    for (const attempt of this.#waiting) {
      if (!mayContinue()) return;
      if (attempt()) this.#remove(attempt);
    }
  }

  #remove(attempt: () => boolean): void {
    this.#waitingBytes -= this.#sizes.get(attempt) ?? 0;
    this.#sizes.delete(attempt);
    this.#waiting.delete(attempt);
  }

  /** Fails the waiting requests and all later retries of earlier ones. New requests belong to the next login. */
  endLogin(error: WampError): void {
    this.login.error = error;
    this.login = {};
    this.flush();
  }

  /** Fails the waiting requests and all later ones, except publications. */
  close(error: WampError): void {
    this.error = error;
    this.flush();
  }

  /** Fails the publications too. */
  shutDown(error: WampError): void {
    this.login.error = error;
    this.close(error);
  }
}
