import {backoff} from "../async.ts";
import type {HostedSession} from "../host.ts";
import {isNotAuthorized} from "../sync/refusals.ts";
import {type AnyStore, type BaseView, type Reader, Store, type StoreOwner} from "./store.ts";

type AnyReader = Reader<any, any, any>;
type Notifiable = Pick<AnyStore, "notify">;

const maxRetryDelay = 10_000;
const maxEndedTopics = 1024;
/** Up to this many stores, each change renders at once, so that tests of components need no timer. */
const maxUnbatchedStores = 100;
/** About one frame, in milliseconds. */
const batchTime = 16;

/** The latest end of a topic's hooks. */
interface End {
  failures: number;
  retryAt: number;
  /** The store whose retry has to wait. After a refusal, all stores of the topic wait. */
  storeId?: string;
}

/** The stores of one user. It decides when they run, and when their data is discarded. */
export class Stores implements StoreOwner {
  readonly session: () => HostedSession;

  #stores = new Map<string, AnyStore>();
  #storesByTopic = new Map<string | undefined, Set<AnyStore>>();
  #ends = new Map<string | undefined, End>();
  #acceptsSeeds: boolean;
  /** Set when the session is closed for good. It is applied to each store instead of starting it. */
  #finish?: (store: AnyStore) => void;
  #hasEnded = false;
  /** The pending timer will notify their hooks. */
  #changed = new Set<Notifiable>();

  constructor(session: () => HostedSession, acceptsSeeds: boolean) {
    this.session = session;
    this.#acceptsSeeds = acceptsSeeds;
  }

  viewOf<View extends BaseView>(reader: Reader<View, any, any>): View {
    if (reader.ended || this.#hasEnded) return reader.ended ?? reader.source.ended;
    const view = this.#find(reader)?.shownView;
    // A new reader is about to retry a store that has ended.
    if (!view || view.status === "ended") return this.seedOf(reader) ?? reader.source.initial;
    return (view.status === "loading" && this.seedOf(reader)) || view;
  }

  seedOf<View extends BaseView>({seed, topic}: Reader<View, any, any>): View | undefined {
    return this.#acceptsSeeds && !this.#ends.has(topic) ? seed : undefined;
  }

  /**
   * Keeps a hook's store until the returned function is called. It notifies no hook, as an
   * insertion effect requires.
   */
  mount(reader: AnyReader): () => void {
    const store = this.#storeOf(reader);
    store.mounted.add(reader);
    return () => {
      store.mounted.delete(reader);
      this.#release(store);
    };
  }

  /** Runs a hook's store until the returned function is called. */
  retain(reader: AnyReader, notify: () => void): () => void {
    const store = this.#storeOf(reader);
    const isRepeat = reader.ended && [...store.visible.values()].includes(reader);
    const seed = this.seedOf(reader);
    reader.seed = undefined;
    store.visible.set(notify, reader);

    if (seed && store.view.status === "loading") {
      store.show(store.view.error ? {...seed, error: store.view.error} : seed);
    }
    if (!isRepeat) this.#start(store);
    return () => {
      store.visible.delete(notify);
      this.#release(store);
    };
  }

  send(reader: AnyReader, command: unknown): void {
    // The effect of a child can send a command before the hook has subscribed.
    const release = this.retain(reader, () => {});
    this.#storeOf(reader).send(command);
    release();
  }

  pauseAll(): void {
    for (const store of this.#stores.values()) store.pause();
  }

  /** Discards all data for good, because the user has changed. */
  resetAll(): void {
    this.#finishAll((store) => store.reset());
  }

  /** Discards all data for good, because the session is closed. */
  endAll(error?: Error): void {
    this.#hasEnded = true;
    this.#finishAll((store) => store.end(error));
  }

  /**
   * A browser delivers each message in a task of its own. React renders after each task that has changed a store, and
   * visits all siblings of the component, so the rows of a long list must share their renders.
   */
  notifySoon(store: Notifiable): void {
    if (this.#stores.size <= maxUnbatchedStores) return store.notify();

    if (!this.#changed.size) setTimeout(() => this.#notifyChanged(), batchTime);
    this.#changed.add(store);
  }

  #notifyChanged(): void {
    const changed = this.#changed;
    this.#changed = new Set();
    for (const store of changed) store.notify();
  }

  onlive(store: AnyStore): void {
    const end = this.#endOf(store);
    if (!end?.failures) return;
    end.failures = 0;
    end.retryAt = 0;
    for (const other of this.#siblingsOf(store)) {
      if (other.visible.size && isNotAuthorized(other.view.error)) this.#start(other);
    }
  }

  onend(store: AnyStore, error?: Error): void {
    const now = performance.now();
    const end = this.#endOf(store) ?? {failures: 0, retryAt: 0};
    // Hooks that end together count as one failure.
    if (now >= end.retryAt) {
      end.failures++;
      end.retryAt = now + backoff(end.failures + 2, maxRetryDelay);
    }

    if (this.#ends.size >= maxEndedTopics) {
      this.#ends.clear();
      this.#acceptsSeeds = false;
    }
    this.#ends.set(store.topic, {...end, storeId: isNotAuthorized(error) ? undefined : store.id});
    if (!isNotAuthorized(error)) return;

    // A hidden hook has no subscription through which it would learn of the refusal.
    for (const other of this.#siblingsOf(store)) {
      if (!other.visible.size) other.end(error);
    }
  }

  #endOf({id, topic}: AnyStore): End | undefined {
    const end = this.#ends.get(topic);
    return (end?.storeId ?? id) === id ? end : undefined;
  }

  #siblingsOf(store: AnyStore): AnyStore[] {
    return [...(this.#storesByTopic.get(store.topic) ?? [])].filter((other) => other !== store);
  }

  /** Ignores a store that is about to be released, so that a hook that returns to an earlier key starts over. */
  #find({id}: AnyReader): AnyStore | undefined {
    const store = this.#stores.get(id);
    return store?.mounted.size || store?.visible.size ? store : undefined;
  }

  #storeOf(reader: AnyReader): AnyStore {
    const found = this.#find(reader);
    if (found) return found;

    this.#forget(reader);
    const store = new Store(this, reader);
    const siblings = this.#storesByTopic.get(reader.topic) ?? new Set();
    this.#stores.set(reader.id, store);
    this.#storesByTopic.set(reader.topic, siblings.add(store));
    return store;
  }

  #forget({id, topic}: AnyReader | AnyStore): void {
    const siblings = this.#storesByTopic.get(topic);
    siblings?.delete(this.#stores.get(id)!);
    if (!siblings?.size) this.#storesByTopic.delete(topic);
    this.#stores.delete(id);
  }

  #start(store: AnyStore): void {
    if (this.#finish) this.#finish(store);
    else store.start(Math.max(0, (this.#endOf(store)?.retryAt ?? 0) - performance.now()));
  }

  #release(store: AnyStore): void {
    // StrictMode, and a component that replaces another, add a reader again at once.
    queueMicrotask(() => {
      if (store.visible.size) return;
      if (!store.mounted.size && this.#stores.get(store.id) === store) this.#forget(store);
      store.pause();
    });
  }

  #finishAll(finish: (store: AnyStore) => void): void {
    this.#acceptsSeeds = false;
    this.#finish = finish;
    this.#stores.forEach(finish);
  }
}
