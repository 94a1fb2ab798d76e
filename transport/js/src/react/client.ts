import {connect} from "kleeblatt";
import type {ProviderProps} from "../../kleeblatt-react.js";
import type {Options, Session, Status, WampError} from "../../kleeblatt.js";
import {ignore} from "../async.ts";
import {type Reader, type Source, Store} from "./store.ts";

export interface ConnectionView {
  session?: Session;
  status: Status;
}

/** The session and its status. The Client updates this store itself. */
export const connection: Source<ConnectionView, undefined> = {
  name: "connection",
  initial: {status: {state: "lost", text: "not connected yet"}},
  ended: {status: {state: "closed", text: "no user is signed in"}},
  run(session, store) {
    store.update({session, status: session.status});
    return new Promise(ignore);
  },
};

export function storeId(source: {name: string}, key: unknown[]): string {
  return JSON.stringify([source.name, ...key]);
}

const connectionId = storeId(connection, []);

/**
 * The session of one user, with the stores that hooks read. Creating it has no effect, so it is safe in a render that React
 * discards. The session is open while any store has a reader.
 */
export class Client {
  props: ProviderProps;

  #stores = new Map<string, Store<any, any, any>>();
  #connecting?: Promise<Session>;
  #onuserchange: () => void;

  constructor(props: ProviderProps, onuserchange: () => void) {
    this.props = props;
    this.#onuserchange = onuserchange;
  }

  get isSignedOut(): boolean {
    return this.props.user === null;
  }

  find<View, Command = never>(id: string): Store<View, unknown, Command> | undefined {
    return this.#stores.get(id);
  }

  /** Adds a reader to a store, which the first one starts. Returns a function that removes the reader. */
  retain<View, Props, Command>(id: string, source: Source<View, Props, Command>, reader: Reader<Props>, notify: () => void): () => void {
    this.#connecting ??= this.#connect();
    let store = this.#stores.get(id);
    if (!store || (store.signal.aborted && !store.readers.size)) store = new Store(source, reader, this.#connecting);
    this.#stores.set(id, store);
    store.readers.set(notify, reader);
    return () => {
      store.readers.delete(notify);
      // StrictMode, and a component that replaces another, add a reader again at once.
      queueMicrotask(() => this.#release(id));
    };
  }

  #release(id: string): void {
    const store = this.#stores.get(id);
    if (!store || store.readers.size) return;
    this.#stores.delete(id);
    store.stop();
    if (!this.#stores.size) this.#close();
  }

  #close(): void {
    this.#connecting?.then((session) => session.close(), ignore);
    this.#connecting = undefined;
  }

  #connect(): Promise<Session> {
    const connecting = connect(this.props.urls, {
      ...this.#options(),
      background: true,
      // A session that this client has closed must not end the stores of the next one.
      onstatus: (status) => {
        if (connecting === this.#connecting) this.#onstatus(status);
      },
    });
    connecting.catch((error: WampError) => {
      console.error(error);
      this.#onstatus({state: "closed", text: error.message, error});
    });
    return connecting;
  }

  /** Returns the options of connect. Each function in them calls that of the latest render. */
  #options(): Options {
    const {urls: _urls, user: _user, children: _children, ...options} = this.props;
    const auth = options.auth && withLatestFunctions(() => this.props.auth!);
    return {...withLatestFunctions(() => this.props, options), auth};
  }

  #onstatus(status: Status): void {
    const connectionStore = this.find<ConnectionView>(connectionId);
    if (status.error?.uri === "kleeblatt.error.user_changed") {
      for (const store of this.#stores.values()) store.stop();
      this.#close();
      this.#onuserchange();
    } else if (status.state === "closed") {
      connectionStore?.stop({session: connectionStore.view.session, status});
      for (const store of this.#stores.values()) store.end(status.error);
    } else {
      connectionStore?.update({status});
    }
    this.props.onstatus?.(status);
  }
}

/** Copies `values`, and replaces each function with one that calls the function of that name in `latest()`. */
function withLatestFunctions<T extends object>(latest: () => any, values: T = latest()): T {
  const wrap = (name: string, value: unknown) => (typeof value === "function" ? (...args: unknown[]) => latest()[name]?.(...args) : value);
  return Object.fromEntries(Object.entries(values).map(([name, value]) => [name, wrap(name, value)])) as T;
}
