import type {StreamView} from "../../kleeblatt-react.js";
import type {Run, Session, StreamOptions, WampError} from "../../kleeblatt.js";
import {ignore} from "../async.ts";
import type {Source, Store} from "./store.ts";

type View = StreamView<any, any>;
type Props = {procedure: string; storageKey?: string};
type Command = "cancel" | {args?: unknown[]; options?: StreamOptions};

const idle: View = {status: "idle", items: [], result: undefined, error: undefined};

/** Reads the runs of one hook, and keeps the handle of an unfinished one. */
class StreamReader {
  #session: Session;
  #store: Store<View, Props, Command>;
  #run?: Run;

  constructor(session: Session, store: Store<View, Props, Command>) {
    this.#session = session;
    this.#store = store;
  }

  resume(): void {
    const handle = this.#withStorage((key) => sessionStorage.getItem(key));
    if (handle) this.#read(() => this.#session.attach(handle, {signal: this.#store.signal}));
  }

  execute(command: Command): void {
    const {props, signal} = this.#store;
    const run = this.#run;
    if (command === "cancel") {
      run?.cancel().catch((error) => run === this.#run && this.#store.update({error}));
      return;
    }
    run?.cancel().catch(ignore);
    this.#withStorage((key) => sessionStorage.removeItem(key));
    this.#read(() => this.#session.stream(props.procedure, command.args, {...command.options, signal}));
  }

  async #read(open: () => Run): Promise<void> {
    const items: unknown[] = [];
    let run: Run | undefined;
    let timer: ReturnType<typeof setTimeout> | undefined;
    let outcome: Partial<View>;
    const isCurrent = () => run === this.#run && !this.#store.signal.aborted;
    const showItems = () => {
      timer = undefined;
      if (isCurrent()) this.#store.update({items: [...items]});
    };
    this.#run = undefined;
    this.#store.update({...idle, status: "streaming"});
    try {
      run = open();
      this.#run = run;
      const handle = await run.handle;
      if (run === this.#run) this.#withStorage((key) => sessionStorage.setItem(key, handle));
      for await (const item of run) {
        if (!isCurrent()) return;
        items.push(item);
        // A replay delivers thousands of items at once, which must not cause a render each.
        timer ??= setTimeout(showItems);
      }
      outcome = {status: "done", result: await run.result};
    } catch (e) {
      const error = e as WampError;
      outcome = error?.uri === "wamp.error.canceled" ? {status: "canceled"} : {status: "failed", error};
    }
    if (!isCurrent()) return;
    this.#run = undefined;
    this.#withStorage((key) => sessionStorage.removeItem(key));
    this.#store.update({...outcome, items});
  }

  /** A browser can deny sessionStorage, and React Native has none. The run then works, but does not survive a reload. */
  #withStorage<T>(action: (key: string) => T): T | undefined {
    const {storageKey} = this.#store.props;
    try {
      return storageKey === undefined ? undefined : action(storageKey);
    } catch (e) {
      console.warn(`useStream cannot resume a run, because sessionStorage has failed: ${e}`);
      return undefined;
    }
  }
}

export const stream: Source<View, Props, Command> = {
  name: "stream",
  initial: idle,
  ended: {...idle, status: "ended"},
  run(session, store) {
    const reader = new StreamReader(session, store);
    store.oncommand = (command) => reader.execute(command);
    reader.resume();
    return new Promise(ignore);
  },
};
