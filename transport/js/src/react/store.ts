import {Timers, toError} from "../async.ts";
import type {HostedSession} from "../host.ts";

export interface BaseView {
  readonly status: string;
  readonly error: Error | undefined;
}

/** A kind of data that hooks can share, such as the members of a topic. */
export interface Source<View extends BaseView, Props, Command = never> {
  name: string;
  initial: View;
  /** The view without any data, after the end. */
  ended: View;
  /** Keeps the view up to date until `feed.signal` aborts. When it settles, the store ends with the error, if any. */
  run(session: HostedSession, feed: Feed<View, Props, Command>): Promise<Error | undefined>;
}

/** One hook with one key. */
export interface Reader<View extends BaseView, Props, Command = never> {
  readonly id: string;
  readonly topic?: string;
  readonly source: Source<View, Props, Command>;
  /** Renders the hook, even while it is hidden. */
  readonly render: () => void;
  /** The props of its latest render. */
  props: Props;
  /** The view of the option `initial`, until the store takes it over. */
  seed?: View;
  /** The end that the hook has seen. It shows this view until a retry succeeds. */
  ended?: View;
}

/** Returns the status of a view that no longer follows its topic. */
export function interrupted<View extends BaseView>({status}: View): View["status"] {
  return status === "live" ? "stale" : status;
}

/** The access to a store for one run of its source. It has no effect once its signal has aborted. */
export class Feed<View extends BaseView, Props, Command = never> {
  readonly store: Store<View, Props, Command>;
  readonly signal: AbortSignal;

  constructor(store: Store<View, Props, Command>, signal: AbortSignal) {
    this.store = store;
    this.signal = signal;
  }

  get view(): View {
    return this.store.view;
  }

  get props(): Props {
    return this.store.props;
  }

  update(change: Partial<View>): void {
    if (!this.signal.aborted) this.store.show({...this.view, ...change}, "soon");
  }
}

export type AnyStore = Store<any, any, any>;

/** When the hooks get a change. */
type Urgency = "now" | "soon";

export interface StoreOwner {
  session(): HostedSession;
  /** Calls the store's `notify`, at once or together with those of other stores. */
  notifySoon(store: AnyStore): void;
  /** Called when a run of the source is live for the first time. */
  onlive(store: AnyStore): void;
  /** Called when the source has ended by itself. */
  onend(store: AnyStore, error?: Error): void;
}

/**
 * The view of one source, shared by all hooks with the same key. It exists while one is mounted,
 * and runs while one is visible.
 */
export class Store<View extends BaseView, Props, Command = never> {
  readonly id: string;
  readonly topic?: string;
  view: View;
  /** The view that React has been notified of. A render for another reason must not show a later one. */
  shownView: View;
  /** Includes the hooks that an Activity hides. */
  readonly mounted = new Set<Reader<View, Props, Command>>();
  /** Maps the function that notifies React to its hook. */
  readonly visible = new Map<() => void, Reader<View, Props, Command>>();
  /** The source sets it before its first await. */
  oncommand?: (command: Command) => void;

  #owner: StoreOwner;
  #source: Source<View, Props, Command>;
  #latestReader: Reader<View, Props, Command>;
  #running?: AbortController;
  #started?: Promise<void>;
  #wasLive = false;
  /** The changes of the hooks that take effect together with the next `shownView`. */
  #onshown: (() => void)[] = [];

  constructor(owner: StoreOwner, reader: Reader<View, Props, Command>) {
    this.id = reader.id;
    this.topic = reader.topic;
    this.view = reader.source.initial;
    this.shownView = this.view;
    this.#owner = owner;
    this.#source = reader.source;
    this.#latestReader = reader;
  }

  /** The props of a hook that is still visible, if there is one. */
  get props(): Props {
    const [reader] = this.visible.values();
    if (reader) this.#latestReader = reader;
    return this.#latestReader.props;
  }

  /** Runs the source after a delay, unless it is running. */
  start(delay: number): void {
    if (this.#running) return;
    this.#running = new AbortController();
    this.#wasLive = false;

    const {signal} = this.#running;
    const timers = new Timers();
    signal.addEventListener("abort", () => timers.stop());
    if (this.view.status === "ended") this.show(this.#source.initial);
    this.#started = timers.sleep(delay).then(() => void this.#run(signal));
  }

  async send(command: Command): Promise<void> {
    await this.#started;
    this.oncommand?.(command);
  }

  /** Stops the source, and keeps its data. */
  pause(): void {
    if (this.#running) this.#stop({...this.view, status: interrupted(this.view)});
  }

  /** Stops the source, and discards its data. */
  reset(): void {
    this.#stop(this.#source.initial);
  }

  end(error?: Error, urgency?: Urgency): void {
    const view = {...this.#source.ended, error};
    this.#setEnded(view);
    this.#stop(view, urgency);
  }

  show(view: View, urgency: Urgency = "now"): void {
    this.view = view;
    if (view.status === "live" && !this.#wasLive) {
      this.#wasLive = true;
      this.#setEnded(undefined);
      this.#owner.onlive(this);
    }

    if (urgency === "now") this.notify();
    else this.#owner.notifySoon(this);
  }

  notify(): void {
    this.shownView = this.view;
    for (const change of this.#onshown.splice(0)) change();
    for (const notify of Array.from(this.visible.keys())) notify();
  }

  #setEnded(view: View | undefined): void {
    const readers = [...this.mounted];
    this.#onshown.push(() => {
      for (const reader of readers) reader.ended = view;
    });
  }

  async #run(signal: AbortSignal): Promise<void> {
    let error;
    try {
      if (!signal.aborted) error = await this.#source.run(this.#owner.session(), new Feed(this, signal));
    } catch (e) {
      error = toError(e);
    }

    if (signal.aborted) return;
    this.#owner.onend(this, error);
    this.end(error, "soon");
  }

  #stop(view: View, urgency?: Urgency): void {
    this.#running?.abort();
    this.#running = undefined;
    this.oncommand = undefined;
    this.#onshown.push(() => this.#renderHidden());
    this.show(view, urgency);
  }

  /** Otherwise React would reveal a hidden component with its previous view. */
  #renderHidden(): void {
    const notified = new Set(this.visible.values());
    for (const reader of this.mounted) {
      if (!notified.has(reader)) reader.render();
    }
  }
}
