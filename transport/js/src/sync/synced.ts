import type * as api from "../../kleeblatt-sync.js";
import type {Event, Gap, Session, Status} from "../../kleeblatt.js";
import {callApplication, ignore, onAbort, startTimer, toError} from "../async.ts";
import {isAuthorizerException} from "../details.ts";
import type {Host} from "../host.ts";
import {isVersion, Machine, type Settings} from "./machine.ts";
import {Refusals} from "./refusals.ts";

export interface Config<State> extends Settings<State> {
  load: api.SyncOptions<State>["load"];
  timeout: number;
  signal?: AbortSignal;
}

/** Connects a Machine to a subscription, the loads, a timer and the application's listeners. */
export class Synced<State> implements api.Synced<State> {
  current: api.SyncView<State> = {status: "loading", state: undefined, error: undefined};

  #session: Session;
  #host: Host;
  #topic: string;
  #config: Config<State>;
  #listeners = new Set<(view: api.SyncView<State>) => unknown>();
  /** Undefined after the end. */
  #machine?: Machine<State>;
  /** The reason why the subscription is going to be requested again. */
  #refusal?: Error;
  /** The machine is suspended until the session has restored the subscription. */
  #isRestoring = false;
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
    host.obstacles.watchers.add(this.#onobstacle);
    this.#forgetSignal = onAbort(config.signal, this.close);
    if (!config.signal?.aborted) this.#start();
  }

  /** With a tag, Vue does not wrap the object in a proxy, which would lack the private fields. */
  get [Symbol.toStringTag](): string {
    return "Synced";
  }

  readonly subscribe = (listener: (view: api.SyncView<State>) => unknown): (() => void) => {
    // The same function may be added twice, and each is removed by itself.
    const entry = (view: api.SyncView<State>) => listener(view);
    this.#listeners.add(entry);
    callApplication(entry, this.current);
    return () => void this.#listeners.delete(entry);
  };

  readonly close = (): void => this.#end();

  #poll = (): void => this.#step(ignore);

  #onobstacle = (topic?: string): void => {
    if (!topic || topic === this.#topic) this.#poll();
  };

  #onstatus = ({error, topic}: Status): void => {
    if (error?.uri !== "kleeblatt.error.user_changed") {
      // The refusal of a topic changes nothing for the others, and a whole list may be refused.
      if (topic === undefined) this.#poll();
      return;
    }
    this.#stop();
    this.#start();
  };

  async #start(): Promise<void> {
    this.#subscription = new AbortController();
    const {signal} = this.#subscription;
    const refusals = new Refusals(this.#host, signal, this.#onrefusal);
    this.#machine = new Machine(this.#config, performance.now());
    this.#refusal = undefined;
    this.#isRestoring = false;
    this.#poll();

    let error;
    do error = await this.#follow(signal, refusals).catch(toError);
    while (await refusals.awaitRetry(error));
    if (!signal.aborted) this.#end(error);
  }

  /** Subscribes, and resolves with the cause when the subscription ends. */
  async #follow(signal: AbortSignal, refusals: Refusals): Promise<Error | undefined> {
    const onevent = (event: Event) => this.#step((machine, now) => machine.receive(now, event));
    const ongap = (gap: Gap) => this.#step((machine, now) => machine.gap(now, gap));
    const subscription = await this.#session.subscribe(this.#topic, onevent, {ongap, signal});
    if (signal.aborted) return undefined;
    refusals.reset();
    this.#refusal = undefined;
    this.#step((machine, now) => machine.subscribed(now));
    return subscription.ended;
  }

  #onrefusal = (error: Error): void => {
    this.#refusal = error;
    this.#isRestoring = false;
    if (isAuthorizerException(error)) {
      this.#load?.abort();
      this.#step((machine) => machine.suspend());
    } else {
      this.#step((machine) => machine.unsubscribed());
    }
  };

  /** Loads nothing while the session retries the subscription after an exception in the authorizer. */
  #followObstacle(machine: Machine<State>, now: number): void {
    const obstacle = this.#host.obstacles.find(this.#topic, machine.isSubscribed || this.#isRestoring);
    machine.setObstacle(now, obstacle);

    if (machine.isSubscribed && isAuthorizerException(obstacle)) {
      this.#isRestoring = true;
      machine.suspend();
      this.#load?.abort();
    } else if (this.#isRestoring && !obstacle) {
      this.#isRestoring = false;
      machine.subscribed(now);
    }
  }

  /** Gives the machine an input, and carries out its decisions. */
  #step(input: (machine: Machine<State>, now: number) => void): void {
    const machine = this.#machine;
    // The session of a render on a server never starts.
    if (!machine || this.#host.start) return;

    const now = performance.now();
    input(machine, now);
    // `apply` may have called close.
    if (machine !== this.#machine) return;
    this.#followObstacle(machine, now);
    if (machine.poll(now)) this.#runLoad();
    this.#setTimer(machine.deadline);

    const {state, pending, complete} = this.#session.status;
    // A pending status without `complete` means that the client is still trying to subscribe.
    this.#show(machine.view(state === "connected" && !(pending && complete === undefined), this.#refusal));
  }

  async #runLoad(): Promise<void> {
    const {load, apply, timeout} = this.#config;
    const controller = new AbortController();
    const {signal} = controller;
    this.#load = controller;

    const cancelTimeout = startTimer(timeout, () => {
      const remedy = "if it needs longer, raise sync's option timeout";
      const text = `loading ${this.#topic} took more than ${timeout} ms: ${remedy}`;
      const error = new this.#host.library.WampError("wamp.error.timeout", text);
      controller.abort(error);
      this.#step((machine, now) => machine.fail(now, error));
    });
    signal.addEventListener("abort", cancelTimeout);

    try {
      // The application's code runs after the current step.
      const snapshot = await Promise.resolve().then(() => (signal.aborted ? undefined : load({signal})));
      if (signal.aborted) return;
      if (!snapshot || typeof snapshot !== "object" || !("state" in snapshot)) {
        throw new TypeError("load must return {state}");
      }
      if (apply && !isVersion(snapshot.version)) {
        throw new TypeError("with apply, load must return {version, state}, and version must be an integer");
      }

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
      this.#poll();
    };
    this.#timer = {
      deadline,
      cancel: deadline === Infinity ? ignore : startTimer(Math.ceil(deadline - performance.now()), expire),
    };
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
    this.#host.obstacles.watchers.delete(this.#onobstacle);
    this.#forgetSignal();
    this.#stop();
    this.#show({status: "ended", state: undefined, error});
  }
}
