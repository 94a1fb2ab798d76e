import type {Session} from "../../kleeblatt.js";

/** A kind of data that hooks can share, such as the members of a topic. */
export interface Source<View, Props, Command = never> {
  name: string;
  initial: View;
  /** The view without any data, after the end. */
  ended: View;
  /** Keeps the view up to date until `store.signal` aborts. When it settles, the store ends with the error, if any. */
  run(session: Session, store: Store<View, Props, Command>): Promise<Error | undefined>;
}

/** One mounted hook. It has the props of its latest render. */
export interface Reader<Props> {
  props: Props;
}

/** The view of one source, shared by all hooks with the same key. */
export class Store<View, Props, Command = never> {
  view: View;
  /** Maps the function that notifies React to its hook. */
  readonly readers = new Map<() => void, Reader<Props>>();
  /** The source sets it before its first await. */
  oncommand?: (command: Command) => void;

  #source: Source<View, Props, Command>;
  #latestReader: Reader<Props>;
  #stopping = new AbortController();
  #started: Promise<void>;

  constructor(source: Source<View, Props, Command>, reader: Reader<Props>, connecting: Promise<Session>) {
    this.view = source.initial;
    this.#source = source;
    this.#latestReader = reader;
    const end = (error?: Error) => this.end(error);
    this.#started = connecting.then((session) => {
      if (!this.signal.aborted) source.run(session, this).then(end, end);
    }, end);
  }

  get signal(): AbortSignal {
    return this.#stopping.signal;
  }

  /** The props of a hook that is still mounted, if there is one. */
  get props(): Props {
    const [reader] = this.readers.values();
    if (reader) this.#latestReader = reader;
    return this.#latestReader.props;
  }

  update(change: Partial<View>): void {
    if (!this.signal.aborted) this.#show({...this.view, ...change});
  }

  async send(command: Command): Promise<void> {
    await this.#started;
    if (!this.signal.aborted) this.oncommand?.(command);
  }

  /** Stops the source, and replaces its data with `view`. */
  stop(view: View = this.#source.initial): void {
    if (this.signal.aborted) return;
    this.#stopping.abort();
    this.#show(view);
  }

  end(error?: Error): void {
    this.stop({...this.#source.ended, error});
  }

  #show(view: View): void {
    this.view = view;
    for (const notify of Array.from(this.readers.keys())) notify();
  }
}
