import {ignore, startTimer} from "./async.ts";
import type {Connection} from "./connection.ts";
import {WampError} from "./errors.ts";
import type {Host} from "./host.ts";
import type {OnceStream} from "./once.ts";
import {parseTimeout} from "./options.ts";
import type {Dict} from "./protocol.ts";

/** The parts of a session that closing needs. `cause` is set unless the application closes the session. */
export interface CloserHost {
  host: Host;
  once: OnceStream;
  connections: Set<Connection>;
  /** Ends the subscriptions, memberships and registrations. */
  onclosing(cause?: WampError): void;
  onclosed(cause?: WampError): void;
}

/** Closes a session in three steps: it ends the application's part, finishes the publications, and leaves. */
export class Closer {
  /** The page is being unloaded, so nothing can wait. */
  isPageLeft = false;

  #session: CloserHost;
  #closing: AbortController;
  #givingUp = new AbortController();
  #leaving = new AbortController();
  /** Resolves when the session is closed. */
  #closed?: Promise<void>;
  /** What close returns while it is in progress. */
  #result?: Promise<void>;

  /** `closing` is the controller of `Host.closing`. */
  constructor(closing: AbortController, session: CloserHost) {
    this.#session = session;
    this.#closing = closing;
  }

  /** Aborts in the last step. Until then, the session reconnects. */
  get leaving(): AbortSignal {
    return this.#leaving.signal;
  }

  /** The application's close. */
  close(argument?: Dict): Promise<void> {
    this.#result ??= this.#closeAndReport(argument).finally(() => {
      this.#result = undefined;
    });
    // Programs often ignore the promise, and each failed publication has been logged.
    this.#result.catch(ignore);
    return this.#result;
  }

  /** Closes the session without waiting for its publications, or ends that wait. It never rejects. */
  closeAtOnce(cause?: WampError): Promise<void> {
    this.#givingUp.abort();
    return this.#begin(cause);
  }

  /** Releases a session that has failed to open. */
  discard(error: WampError): void {
    this.#endRequests(error);
    this.#leave();
  }

  async #closeAndReport(argument?: Dict): Promise<void> {
    const {once, connections} = this.#session;
    const timeout = parseTimeout(argument);
    const expire = () => {
      this.closeAtOnce();
      for (const connection of connections) connection.leave(0);
    };

    const cancelTimer = timeout ? startTimer(timeout, expire) : ignore;
    await (this.isPageLeft ? this.closeAtOnce() : this.#begin());
    cancelTimer();

    const error = once.takeCloseError();
    if (error && !this.isPageLeft) throw error;
  }

  async #begin(cause?: WampError): Promise<void> {
    if (this.#session.host.requests.error) return this.#closed;

    this.#session.onclosing(cause);
    const text = "the session is closed: call connect() for a new one";
    this.#endRequests(cause ?? new WampError("kleeblatt.error.closed", text));

    this.#closed = this.#finishAndLeave().then(() => this.#session.onclosed(cause));
    return this.#closed;
  }

  /** Fails the requests that wait, except publications, and all later ones. */
  #endRequests(error: WampError): void {
    const {requests, timers} = this.#session.host;
    requests.close(error);
    this.#closing.abort(error);
    timers.stop();
  }

  async #finishAndLeave(): Promise<void> {
    const {once, connections} = this.#session;
    const {signal} = this.#givingUp;
    if (signal.aborted || !once.hasUnfinished) return this.#leave();

    for (const connection of connections) connection.stopTakingCalls();
    await once.finish(signal);

    // A node that has used up the patience gets no further time for its reply.
    const isStalled = once.hasUnfinished && !signal.aborted;
    return this.#leave(isStalled);
  }

  /** Releases all connections, and fails the publications that remain. */
  async #leave(isStalled = false): Promise<void> {
    const {host, once, connections} = this.#session;
    const error = host.requests.error!;

    // No retry follows, so the publications that wait for the check of a receipt cannot overtake one.
    once.isBlocked = false;
    host.requests.flush();

    host.requests.shutDown(error);
    this.#leaving.abort(error);
    for (const connection of connections) connection.current = false;

    const leave = (connection: Connection) => {
      if (isStalled) return connection.leave(0);

      // Only the reply shows that the node has read the publications that request no response.
      const needsReply = once.isUnconfirmed(connection) && !this.#givingUp.signal.aborted;
      return connection.leave(needsReply ? host.timing.closePatience : undefined);
    };
    await Promise.all([...connections].map(leave));
    await once.close();
  }
}
