import type * as api from "../../kleeblatt-outbox.js";
import {abortable, callApplication, Notifier} from "../async.ts";
import {type Bytes, randomToken} from "../bytes.ts";
import type {Connection} from "../connection.ts";
import type {Host} from "../host.ts";
import {Sender} from "./sender.ts";
import {type Delivery, type Identity, type State, type Store, StoreFull} from "./store.ts";
import {StoreView} from "./view.ts";

const defaultMaxBytes = 256 << 20;
const defaultListLimit = 1000;
/** The time between attempts to write the outcomes that the store has refused. */
const catchUpInterval = 1000;

export class Outbox implements api.Outbox {
  #host: Host;
  #store: Store;
  #view: StoreView;
  #identity: Identity;
  #settings: api.OutboxSettings;
  #sender: Sender;
  #closing = new AbortController();
  #changed = new Notifier();
  /** Why the outbox cannot use its session or its store. */
  #error?: Error;
  /** The latest failure of a call, until one succeeds. */
  #deliveryError?: Error;
  /** The URI of the last failure that was passed to onerror. */
  #reportedUri?: string;
  #isCatchingUp = false;

  constructor(host: Host, store: Store, identity: Identity, settings: api.OutboxSettings) {
    this.#host = host;
    this.#store = store;
    this.#view = new StoreView(store);
    this.#identity = identity;
    this.#settings = settings;
    this.#sender = new Sender({
      host,
      store: this.#view,
      procedure: identity.procedure,
      ordered: !!settings.ordered,
      closing: this.#closing.signal,
      onOutcome: (failure) => this.#onOutcome(failure),
      onStoreError: (error) => this.#onStoreError(error),
    });

    store.onchange = () => {
      this.#view.rescan();
      this.#sender.reload();
      this.#onChange();
    };
    this.#followConnections();
  }

  /** With a tag, Vue does not wrap the object in a proxy, which would lack the private fields. */
  get [Symbol.toStringTag](): string {
    return "Outbox";
  }

  async send(value: unknown): Promise<string> {
    const record = {
      key: randomToken(),
      time: Date.now(),
      data: this.#host.library.msgpack.encode(value) as Bytes,
    };
    await this.#useStore(() => this.#store.add(record, this.#settings.maxBytes ?? defaultMaxBytes));
    this.#onChange();
    return record.key;
  }

  status(): Promise<api.OutboxStatus> {
    return this.#useStore(async (store) => {
      const {new: untried, failed, rejected, bytes} = await store.totals();
      const oldestId = await store.oldestPendingId();
      const oldest = oldestId === undefined ? undefined : await store.get(oldestId);
      const pending = untried + failed;
      const error = this.#error ?? (pending ? this.#deliveryError : undefined);
      return {pending, failing: failed, rejected, bytes, oldest: oldest && new Date(oldest.time), error};
    });
  }

  failing(limit = defaultListLimit): Promise<api.OutboxRecord[]> {
    return this.#list("failed", limit);
  }

  rejected(limit = defaultListLimit): Promise<api.OutboxRecord[]> {
    return this.#list("rejected", limit);
  }

  async retry(key: string): Promise<boolean> {
    const found = await this.#useStore((store) => store.edit(`${key}`, {state: "new", timeouts: 0}));
    if (!found) return false;

    this.#sender.onRetry();
    this.#onChange();
    return true;
  }

  async remove(key: string): Promise<boolean> {
    const found = await this.#useStore((store) => store.edit(`${key}`));
    if (found) this.#onChange();
    return found;
  }

  async flush({signal}: {signal?: AbortSignal} = {}): Promise<void> {
    const closing = this.#host.closing;
    for (;;) {
      const changed = this.#changed.wait();
      const oldestId = await this.#useStore((store) => store.oldestPendingId());
      if (oldestId === undefined) return;
      if (closing.aborted) throw closing.reason;
      await (signal ? abortable(changed, signal) : changed);
    }
  }

  async close(): Promise<void> {
    if (this.#closing.signal.aborted) return;

    this.#closing.abort(
      new this.#host.library.WampError("kleeblatt.error.closed", "the outbox is closed: call openOutbox() again"),
    );
    this.#changed.notify();
    await this.#view.catchUp();
    await this.#store.close();
  }

  async #list(state: State, limit: number): Promise<api.OutboxRecord[]> {
    if (!Number.isInteger(limit) || limit < 1) throw new TypeError("the limit must be a positive whole number");
    return this.#useStore(async (store) => {
      const ids = await store.ids(state, limit);
      const records = await Promise.all(ids.map((id) => store.get(id)));
      return records.flatMap((record) => {
        if (record?.state !== state) return [];
        const value = record.data.length ? this.#host.library.msgpack.decode(record.data) : undefined;
        return {key: record.key, time: new Date(record.time), value, error: record.error!};
      });
    });
  }

  async #useStore<T>(action: (store: StoreView) => Promise<T>): Promise<T> {
    const {signal} = this.#closing;
    if (signal.aborted) throw signal.reason;
    try {
      return await action(this.#view);
    } catch (e) {
      throw this.#toPublicError(e);
    }
  }

  #toPublicError(error: unknown): unknown {
    return error instanceof StoreFull
      ? new this.#host.library.WampError("kleeblatt.error.outbox_full", error.message)
      : error;
  }

  #onChange(): void {
    this.#sender.wake();
    this.#changed.notify();
    callApplication(this.#settings.onchange);
  }

  #setError(error: unknown): void {
    this.#error = error as Error | undefined;
    if (this.#error) this.#report(this.#error);
  }

  #report(error: Error): void {
    callApplication(this.#settings.onerror ?? (({message}) => console.warn(message)), error);
  }

  /**
   * Reports every rejection, and any other failure when its URI differs from the last. The session
   * reports lost connections.
   */
  #onOutcome(failure?: Delivery): void {
    const {uri = "kleeblatt.error.rejected", message} = failure?.error ?? {};
    const error =
      failure &&
      new this.#host.library.WampError(
        uri,
        `the outbox for ${this.#identity.procedure} cannot deliver a record: ${message}`,
      );

    const isRejected = failure?.state === "rejected";
    this.#deliveryError = isRejected ? undefined : error;

    const isLost = uri === "kleeblatt.error.may_have_run" || this.#host.closing.aborted;
    if (error && (isRejected || (uri !== this.#reportedUri && !isLost))) this.#report(error);
    if (!isRejected) this.#reportedUri = error && uri;

    this.#onChange();
  }

  /** Reports a failure of the store once, until the store has taken every outcome. */
  #onStoreError(cause: unknown): void {
    const error = (cause && this.#toPublicError(cause)) as Error | undefined;
    if (error ? error.message !== this.#error?.message : !this.#view.isBehind) this.#setError(error);
    if (!this.#isCatchingUp) this.#catchUp();
  }

  async #catchUp(): Promise<void> {
    const {closing, timers} = this.#host;
    this.#isCatchingUp = true;
    while (this.#view.isBehind) {
      await timers.sleep(catchUpInterval);
      if (closing.aborted || this.#closing.signal.aborted) return;
      await this.#view.catchUp();
      if (!this.#view.isBehind) this.#setError(undefined);
    }
    this.#isCatchingUp = false;
  }

  /** Sends on each connection of the session in turn, until the session or the outbox is closed. */
  async #followConnections(): Promise<void> {
    let connection = await this.#nextConnection();
    while (connection) {
      const stop = new AbortController();
      connection.closed.promise.then(() => stop.abort());
      const sending = this.#sendOn(connection, stop.signal);
      connection = await this.#nextConnection(connection);
      stop.abort();
      await sending;
    }
    this.#changed.notify();
  }

  async #nextConnection(previous?: Connection): Promise<Connection | undefined> {
    const {requests, timers} = this.#host;
    const {signal} = this.#closing;
    while (!signal.aborted && !requests.error) {
      try {
        return await requests.run((connection) => connection, {
          isReady: (connection) => connection !== previous,
          signal,
        });
      } catch {
        // The user has changed, the queue is full, or something has closed.
        await timers.sleep(signal.aborted ? 0 : 10);
      }
    }
    return undefined;
  }

  /**
   * A tab becomes the sender only while it can send, so one that is offline or has another user
   * does not block the others.
   */
  async #sendOn(connection: Connection, signal: AbortSignal): Promise<void> {
    const {user} = this.#identity;
    const sessionUser = connection.anonymous ? null : connection.details.authid;
    if (sessionUser !== user) {
      const owner = user ?? "anonymous sessions";
      const text = `the outbox of ${owner} sends nothing while the session is ${sessionUser ?? "anonymous"}`;
      return this.#setError(new this.#host.library.WampError("kleeblatt.error.user_changed", text));
    }

    this.#setError(undefined);
    const patience = this.#host.timing.recordTimeout / 3;
    await this.#store
      .asSender(signal, patience, (turn) => this.#sender.run(connection, turn))
      .catch((e) => signal.aborted || this.#setError(e));
  }
}
