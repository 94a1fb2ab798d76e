import type * as api from "../../kleeblatt-sync.js";
import type {Session, Status} from "../../kleeblatt.js";
import {callApplication, ignore, onAbort, startTimer} from "../async.ts";
import type {Host} from "../host.ts";
import {isVersion, Machine, type Settings} from "./machine.ts";

export interface Config<State> extends Settings<State> {
  load: api.SyncOptions<State>["load"];
  timeout: number;
  signal?: AbortSignal;
}

/** Returns the value if it is an Error. Otherwise `throw undefined` would look like a success. */
export function toError(thrown: unknown): Error {
  return thrown && typeof thrown === "object" ? (thrown as Error) : new Error(String(thrown));
}

/** Connects a Machine to a subscription, the loads, a timer and the application's listeners. */
export class Synced<State> implements api.Synced<State> {
  current: api.SyncView<State> = {status: "loading", state: undefined, error: undefined};

  #session: Session;
  #host: Host;
  #topic: string;
  #config: Config<State>;
  #listeners = new Set<(view: api.SyncView<State>) => unknown>();
  /** Undefined until the subscription is confirmed. */
  #machine?: Machine<State>;
  /** Aborts the subscription of the current user. */
  #subscription = new AbortController();
  #load?: AbortController;
  #timer = {deadline: Infinity, cancel: ignore};
  #forgetSignal = ignore;

  constructor(session: Session, host: Host, topic: string, config: Config<State>) {
    this.#session = session;
    this.#host = host;
    this.#topic = topic;
    this.#config = config;
    host.watchers.add(this.#onstatus);
    this.#forgetSignal = onAbort(config.signal, this.close);
    if (!config.signal?.aborted) this.#start();
  }

  readonly subscribe = (listener: (view: api.SyncView<State>) => unknown): (() => void) => {
    // The same function may be added twice, and each is removed by itself.
    const entry = (view: api.SyncView<State>) => listener(view);
    this.#listeners.add(entry);
    callApplication(entry, this.current);
    return () => void this.#listeners.delete(entry);
  };

  readonly close = (): void => this.#end();

  #onstatus = ({error}: Status): void => {
    if (error?.uri !== "kleeblatt.error.user_changed") {
      this.#step(ignore);
      return;
    }
    this.#stop();
    this.#start();
    this.#show({status: "loading", state: undefined, error: undefined});
  };

  async #start(): Promise<void> {
    this.#subscription = new AbortController();
    const {signal} = this.#subscription;
    const machine = new Machine(this.#config);
    let error;
    try {
      const subscription = await this.#session.subscribe(this.#topic, (event) => this.#step((_, now) => machine.receive(now, event)), {
        keep: true,
        // A notice may precede the confirmation, and no_start has to take effect even then.
        ongap: (gap) => {
          machine.gap(performance.now(), gap);
          this.#step(ignore);
        },
        signal,
      });
      if (signal.aborted) return;
      this.#machine = machine;
      this.#step(ignore);
      error = await subscription.ended;
    } catch (e) {
      error = toError(e);
    }
    if (!signal.aborted) this.#end(error);
  }

  /** Gives the machine an input, and carries out its decisions. */
  #step(input: (machine: Machine<State>, now: number) => void): void {
    const machine = this.#machine;
    if (!machine) return;
    const now = performance.now();
    input(machine, now);
    // `apply` may have called close.
    if (machine !== this.#machine) return;
    if (machine.poll(now)) this.#runLoad();
    this.#setTimer(machine.deadline);
    const {state, pending, complete} = this.#session.status;
    // A pending status without `complete` means that the client is still trying to subscribe.
    this.#show(machine.view(state === "connected" && !(pending && complete === undefined)));
  }

  async #runLoad(): Promise<void> {
    const {load, apply, timeout} = this.#config;
    const controller = new AbortController();
    const {signal} = controller;
    this.#load = controller;
    const cancelTimeout = startTimer(timeout, () => {
      const error = new this.#host.library.WampError("wamp.error.timeout", `loading ${this.#topic} took more than ${timeout} ms`);
      controller.abort(error);
      this.#step((machine, now) => machine.fail(now, error));
    });
    signal.addEventListener("abort", cancelTimeout);
    try {
      // The application's code runs after the current step.
      const snapshot = await Promise.resolve().then(() => (signal.aborted ? undefined : load({signal})));
      if (signal.aborted) return;
      if (!snapshot || typeof snapshot !== "object" || !("state" in snapshot)) throw new TypeError("load must return {state}");
      if (apply && !isVersion(snapshot.version)) throw new TypeError("with apply, load must return {version, state}, and version must be an integer");
      this.#load = undefined;
      this.#step((machine, now) => machine.succeed(now, snapshot.state, snapshot.version));
    } catch (e) {
      if (signal.aborted) return;
      const error = toError(e);
      if ("final" in error && error.final === true) this.#end(error);
      else this.#step((machine, now) => machine.fail(now, error));
    } finally {
      cancelTimeout();
    }
  }

  #setTimer(deadline: number): void {
    if (deadline === this.#timer.deadline) return;
    this.#timer.cancel();
    const expire = () => {
      this.#timer = {deadline: Infinity, cancel: ignore};
      this.#step(ignore);
    };
    this.#timer = {deadline, cancel: deadline === Infinity ? ignore : startTimer(Math.ceil(deadline - performance.now()), expire)};
  }

  #show(view: api.SyncView<State>): void {
    const {status, state, error} = this.current;
    if (status === "ended" || (status === view.status && Object.is(state, view.state) && error === view.error)) return;
    this.current = view;
    for (const listener of Array.from(this.#listeners)) {
      // An earlier listener may have removed this one, or called close.
      if (this.current === view && this.#listeners.has(listener)) callApplication(listener, view);
    }
  }

  /** Forgets everything that belongs to the current user. */
  #stop(): void {
    this.#machine = undefined;
    this.#setTimer(Infinity);
    this.#subscription.abort();
    this.#load?.abort();
  }

  #end(error?: Error): void {
    this.#host.watchers.delete(this.#onstatus);
    this.#forgetSignal();
    this.#stop();
    this.#show({status: "ended", state: undefined, error});
  }
}
