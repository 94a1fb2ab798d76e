import {connect} from "kleeblatt";
import type {ProviderProps} from "../../kleeblatt-react.js";
import type {Options, Status, WampError} from "../../kleeblatt.js";
import {callApplication} from "../async.ts";
import {type HostedSession, hostKey, type Prepare, prepareKey} from "../host.ts";
import {SessionHandle, type SessionOwner} from "./session.ts";
import {Stores} from "./stores.ts";

const notConnected: Status = {state: "lost", text: "not connected yet"};
const noUser: Status = {state: "closed", text: "no user is signed in"};

/**
 * The session of one user, with the stores that hooks read. Creating it has no effect, so it is
 * safe in a render that React discards. The session is connected while the provider is mounted and
 * visible.
 */
export class Client implements SessionOwner {
  props: ProviderProps;
  readonly initialStatus: Status;
  status: Status;
  /** The status that React has been notified of. */
  shownStatus: Status;
  existingSession?: HostedSession;
  readonly handle = new SessionHandle(this);
  readonly stores: Stores;

  #onuserchange: () => void;
  #statusListeners = new Set<() => void>();
  /** The latest session that this client has closed itself. Its end must not end the stores. */
  #abandoned?: HostedSession;
  #isVisible = false;
  /** The provider has unmounted or has another user, so no session follows the current one. */
  #isRetired = false;

  constructor(props: ProviderProps, isFirst: boolean, onuserchange: () => void) {
    this.props = props;
    this.initialStatus = this.isSignedOut ? noUser : notConnected;
    this.status = this.initialStatus;
    this.shownStatus = this.status;
    this.stores = new Stores(() => this.session(), isFirst);
    this.#onuserchange = onuserchange;
  }

  get isSignedOut(): boolean {
    return this.props.user === null;
  }

  readonly watchStatus = (listener: () => void): (() => void) => {
    this.#statusListeners.add(listener);
    return () => void this.#statusListeners.delete(listener);
  };

  notify(): void {
    this.shownStatus = this.status;
    for (const listener of Array.from(this.#statusListeners)) listener();
  }

  session(): HostedSession {
    if (this.existingSession) return this.existingSession;

    const prepare: Prepare = Reflect.get(connect, prepareKey);
    const session = prepare(this.props.urls, this.#options(), this.#abandoned);
    const {watchers, closing} = session[hostKey];
    const isCurrent = () => session === this.existingSession && session !== this.#abandoned;
    this.existingSession = session;

    watchers.add((status) => isCurrent() && this.#onstatus(status));
    // The status "closed" follows only after GOODBYE.
    closing.addEventListener("abort", () => {
      if (isCurrent()) {
        this.stores.endAll(closing.reason?.uri === "kleeblatt.error.closed" ? undefined : closing.reason);
      }
    });

    if (this.#isRetired) this.#close();
    return session;
  }

  /** Keeps the session connected until the returned function is called. */
  connect(): () => void {
    this.#isVisible = true;
    try {
      if (!this.isSignedOut) this.session()[hostKey].start?.();
    } catch (e) {
      const error = e as WampError;
      console.error(error);
      this.stores.endAll(error);
      this.#onstatus({state: "closed", text: error.message, error});
    }

    return () => {
      this.#isVisible = false;
      // StrictMode connects again at once.
      queueMicrotask(() => this.#isVisible || this.#disconnect());
    };
  }

  retire(): void {
    this.#isRetired = true;
    // The next login could be that of another user. An open connection stays for the cleanup functions of effects.
    if (!this.existingSession?.[hostKey].requests.connection?.current) this.#close();
  }

  #disconnect(): void {
    this.stores.pauseAll();
    if (!this.existingSession || this.existingSession[hostKey].closing.aborted) return;

    this.#close();
    if (this.#isRetired) return;
    this.existingSession = undefined;
    this.status = notConnected;
    this.shownStatus = notConnected;
  }

  #close(): void {
    this.#abandoned = this.existingSession;
    this.existingSession?.[hostKey].leave();
  }

  /** Returns the options of connect. Each function in them calls that of the latest render. */
  #options(): Options {
    const {urls: _urls, user: _user, onstatus: _onstatus, children: _children, ...options} = this.props;
    const auth = options.auth && withLatestFunctions(() => this.props.auth!);
    return {...withLatestFunctions(() => this.props, options), auth};
  }

  #onstatus(status: Status): void {
    const isAboutTopics = status.state === this.status.state && (status.topic ?? status.gaps?.length);
    this.status = status;
    if (status.error?.uri === "kleeblatt.error.user_changed") {
      this.status = notConnected;
      this.#close();
      this.stores.resetAll();
      this.#onuserchange();
    }

    // Each row of a list can have a refusal or a gap of its own, and their parent may show the status.
    if (isAboutTopics) this.stores.notifySoon(this);
    else this.notify();
    callApplication(this.props.onstatus, status);
  }
}

/** Copies `values`, and replaces each function with one that calls the function of that name in `latest()`. */
function withLatestFunctions<T extends object>(latest: () => any, values: T = latest()): T {
  const wrap = (name: string, value: unknown) =>
    typeof value === "function" ? (...args: unknown[]) => latest()[name]?.(...args) : value;
  return Object.fromEntries(Object.entries(values).map(([name, value]) => [name, wrap(name, value)])) as T;
}
