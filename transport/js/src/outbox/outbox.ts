import type * as api from "../../kleeblatt-outbox.js";
import {abortable, callApplication, Notifier} from "../async.ts";
import {type Bytes, randomToken} from "../bytes.ts";
import type {Connection} from "../connection.ts";
import {describeLoss} from "../content.ts";
import type {Host} from "../host.ts";
import {Sender} from "./sender.ts";
import {type Identity, type State, type Store, StoreFull} from "./store.ts";

const defaultMaxBytes = 256 << 20;
const defaultListLimit = 1000;

function refuseLoss(type: string): never {
  throw new TypeError(describeLoss(type));
}

export class Outbox implements api.Outbox {
  #host: Host;
  #store: Store;
  #identity: Identity;
  #settings: api.OutboxSettings;
  #sender: Sender;
  #closing = new AbortController();
  #changed = new Notifier();
  #error?: Error;

  constructor(host: Host, store: Store, identity: Identity, settings: api.OutboxSettings) {
    this.#host = host;
    this.#store = store;
    this.#identity = identity;
    this.#settings = settings;
    this.#sender = new Sender({
      host,
      store,
      procedure: identity.procedure,
      ordered: !!settings.ordered,
      closing: this.#closing.signal,
      onChange: () => this.#onChange(),
      onStoreError: (error) => this.#setError(error && this.#toPublicError(error)),
    });
    store.onchange = () => this.#onChange();
    this.#followConnections();
  }

  async send(value: unknown): Promise<string> {
    const record = {key: randomToken(), time: Date.now(), data: this.#host.library.msgpack.encode(value, refuseLoss) as Bytes};
    await this.#useStore((store) => store.add(record, this.#settings.maxBytes ?? defaultMaxBytes));
    this.#onChange();
    return record.key;
  }

  status(): Promise<api.OutboxStatus> {
    return this.#useStore(async (store) => {
      const {new: untried, failed, rejected, bytes} = await store.totals();
      const oldestId = await store.oldestPendingId();
      const oldest = oldestId === undefined ? undefined : await store.get(oldestId);
      return {pending: untried + failed, failing: failed, rejected, bytes, oldest: oldest && new Date(oldest.time), error: this.#error};
    });
  }

  failing(limit = defaultListLimit): Promise<api.OutboxRecord[]> {
    return this.#list("failed", limit);
  }

  rejected(limit = defaultListLimit): Promise<api.OutboxRecord[]> {
    return this.#list("rejected", limit);
  }

  async retry(key: string): Promise<boolean> {
    const found = await this.#useStore((store) => store.update(`${key}`, {state: "new", timeouts: 0}));
    if (!found) return false;
    this.#sender.endPause();
    this.#onChange();
    return true;
  }

  async remove(key: string): Promise<boolean> {
    const found = await this.#useStore((store) => store.delete(`${key}`, false));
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
    this.#closing.abort(new this.#host.library.WampError("kleeblatt.error.closed", "the outbox is closed: call openOutbox() again"));
    this.#changed.notify();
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

  async #useStore<T>(action: (store: Store) => Promise<T>): Promise<T> {
    const {signal} = this.#closing;
    if (signal.aborted) throw signal.reason;
    try {
      return await action(this.#store);
    } catch (e) {
      throw this.#toPublicError(e);
    }
  }

  #toPublicError(error: unknown): unknown {
    return error instanceof StoreFull ? new this.#host.library.WampError("kleeblatt.error.outbox_full", error.message) : error;
  }

  #onChange(): void {
    this.#sender.wake();
    this.#changed.notify();
    callApplication(this.#settings.onchange);
  }

  #setError(error: unknown): void {
    this.#error = error as Error | undefined;
    if (this.#error) callApplication(this.#settings.onerror ?? (({message}) => console.warn(message)), this.#error);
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
        return await requests.run((connection) => connection, {isReady: (connection) => connection !== previous, signal});
      } catch {
        // The user has changed, the queue is full, or something has closed.
        await timers.sleep(signal.aborted ? 0 : 10);
      }
    }
    return undefined;
  }

  /** A tab becomes the sender only while it can send, so one that is offline or has another user does not block the others. */
  async #sendOn(connection: Connection, signal: AbortSignal): Promise<void> {
    const {user} = this.#identity;
    const sessionUser = connection.anonymous ? null : connection.details.authid;
    if (sessionUser !== user) {
      const text = `the outbox of ${user ?? "anonymous sessions"} sends nothing while the session is ${sessionUser ?? "anonymous"}`;
      return this.#setError(new this.#host.library.WampError("kleeblatt.error.user_changed", text));
    }
    this.#setError(undefined);
    await this.#store.asSender(signal, () => this.#sender.run(connection, signal)).catch((e) => signal.aborted || this.#setError(e));
  }
}
