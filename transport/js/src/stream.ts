// The caller's side of resumable calls.

import type * as api from "../kleeblatt.js";
import {deferred, ignore, Notifier, onAbort, Timers} from "./async.ts";
import type {Connection} from "./connection.ts";
import {markAsReceived, uriOf, WampError} from "./errors.ts";
import {maxWindowBytes, nextWindow} from "./flow.ts";
import type {Host} from "./host.ts";
import {IdTable} from "./idtable.ts";
import {toWireOptions} from "./options.ts";
import {encodePayload, payloadBytes, resultValue} from "./payload.ts";
import {
  canceled,
  confirmBytes,
  type Dict,
  featureNotSupported,
  maxMessageBytes,
  type Message,
  privateProcedure,
  runFailed,
  Type,
} from "./protocol.ts";
import {StepSender} from "./step.ts";

/** A reader holds this many bytes, or bufferGrowth times those that the application has taken. */
const initialBufferBytes = 256 << 10;
const bufferGrowth = 8;
/**
 * More than the items of this many round trips would hardly use the line better, but cost time in
 * the garbage collector.
 */
const bufferedRoundTrips = 10;

interface Address {
  procedure: string;
  /** The name of the callee's registration. */
  name: string;
  id: string;
}

function parseHandle(handle: string): Address {
  const [, procedure, name, id] = /^(\S+) ([^\s.]+) (\S+)$/.exec(handle) ?? [];
  if (!id) throw new TypeError("invalid handle: pass the value of await run.handle");
  return {procedure, name, id};
}

/** The runs that a session is opening or reading. */
export class Streams {
  readonly active = new Set<Run>();
  readonly host: Host;

  constructor(host: Host) {
    this.host = host;
    host.closing.addEventListener("abort", () => {
      for (const run of this.active) run.fail(host.closing.reason);
    });
  }

  /** The readers share one window, so that their items fit in the session's outbox at the node. */
  get shareBytes(): number {
    return Math.ceil(maxWindowBytes / (this.active.size || 1));
  }

  open(procedure: string, args: unknown, {kwargs, signal, ...options}: Dict, isReady: () => boolean): Run {
    const wireOptions = toWireOptions(this.host.codec, options);
    const payload = encodePayload(this.host.codec, args, kwargs);
    // An anonymous client gets a new authid in every session, so its run cannot be bound to one.
    const message = ({anonymous}: Connection) => [
      Type.Call,
      0,
      {...wireOptions, x_run: anonymous ? "open_unbound" : "open"},
      procedure,
      ...payload,
    ];

    return new Run(this, 0, signal, async (steps, opening) => {
      const [, , {x_run: address}] = await steps.send({
        message,
        isOpen: true,
        isReady,
        signal: opening,
        bytes: payloadBytes(payload),
      });
      if (!Array.isArray(address)) {
        throw new WampError(featureNotSupported, `${procedure} is not resumable, and has run as an ordinary call`);
      }
      return parseHandle([procedure, ...address].join(" "));
    });
  }

  attach(handle: string, {from, signal}: Dict): Run {
    const address = parseHandle(handle);
    return new Run(this, from ?? 0, signal, async () => address, address);
  }
}

/** One reader of a run, as the application holds it. */
export class Run implements api.Run {
  readonly handle: Promise<string>;
  position: number;

  #streams: Streams;
  #steps: StepSender;
  #address?: Address;
  /** Aborts the open or the read in flight. */
  #controller = new AbortController();
  #timers = new Timers();
  #changed = new Notifier();
  /** The application's signal, which stops the reader. */
  #signal?: AbortSignal;
  #removeSignalListener = ignore;

  /** The items that have arrived and are not consumed, by number. */
  #items = new IdTable<{value: unknown; bytes: number}>();
  #unconsumedBytes = 0;
  #takenBytes = 0;
  /** The time of the latest read, and the bytes that it has received. They give the rate of the run. */
  #readAt = 0;
  #readBytes = 0;
  /** The duration of the open. It describes the path to the callee only on the connection of the first read. */
  #roundTrip = Infinity;
  #firstConnection?: Connection;
  /** The number of the next item that the reader needs from the callee. */
  #nextNumber: number;
  #outcome?: {value: unknown} | {error: unknown};
  /** The outcome has come from the callee, so there is nothing to cancel. */
  #hasFinished = false;
  #result = deferred<any>();

  #loops = 0;
  #hasLeftLoop = false;
  #wantsResult = false;
  #hasDiscardedItems = false;
  #isReading = false;

  constructor(
    streams: Streams,
    from: number,
    signal: AbortSignal | undefined,
    open: (steps: StepSender, signal: AbortSignal) => Promise<Address>,
    address?: Address,
  ) {
    this.#streams = streams;
    this.#steps = new StepSender(streams.host);
    this.#address = address;
    this.position = from;
    this.#nextNumber = from;

    // The application gets an error from whichever of the handle, the loop and the result it awaits.
    this.#result.promise.catch(ignore);
    streams.active.add(this);
    this.#signal = signal;
    this.#removeSignalListener = onAbort(signal, () => this.fail(signal!.reason));

    const openedAt = performance.now();
    this.handle = open(this.#steps, this.#controller.signal).then((opened) => {
      if (!address && this.#controller.signal.aborted) throw this.#controller.signal.reason;
      this.#address = opened;
      if (!address) this.#roundTrip = performance.now() - openedAt;
      this.#read();
      return `${opened.procedure} ${opened.name} ${opened.id}`;
    });
    this.handle.catch((e) => this.fail(e));
  }

  /** With a tag, Vue does not wrap the object in a proxy, which would lack the private fields. */
  get [Symbol.toStringTag](): string {
    return "Run";
  }

  get result(): Promise<any> {
    this.#wantsResult = true;
    this.#onDemandChanged();
    return this.#result.promise;
  }

  async cancel(): Promise<void> {
    const address = this.#address;
    // Only a read starts the handler, so a run without a handle has nothing to stop.
    if (!address) {
      this.fail(new WampError(canceled, "the run was canceled"));
    } else if (!this.#hasFinished) {
      await this.#steps.send({message: () => stepMessage(address, {}, ["cancel", address.id]), skipsTurn: true});
    }
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<any, any> {
    if (this.#hasDiscardedItems) throw new TypeError("items were discarded to get run.result: start the loop first");
    this.#loops++;
    this.#onDemandChanged();

    try {
      for (;;) {
        if (this.#signal?.aborted) throw this.#signal.reason;
        if (this.#items.size) yield this.#takeItem();
        else if (!this.#outcome) await this.#changed.wait();
        else if ("error" in this.#outcome) throw this.#outcome.error;
        else return this.#outcome.value;
      }
    } finally {
      this.#loops--;
      this.#hasLeftLoop = true;
      this.#onDemandChanged();
    }
  }

  /** Ends the reader. Its loop gets the error after the items that have arrived. */
  fail(error: unknown): void {
    if (this.#outcome) return;
    this.#result.reject(error);
    this.#controller.abort(error);
    this.#end({error});
  }

  #end(outcome: {value: unknown} | {error: unknown}): void {
    this.#outcome = outcome;
    this.#streams.active.delete(this);
    this.#timers.stop();
    this.#changed.notify();
    this.#removeSignalListener();
  }

  /**
   * A run is read from the start. After the application has left its loop, it is read only on
   * demand, so it can expire.
   */
  get #isWanted(): boolean {
    return !this.#outcome && (this.#loops > 0 || this.#wantsResult || !this.#hasLeftLoop);
  }

  get #isHalfFree(): boolean {
    return this.#unconsumedBytes <= Math.min(initialBufferBytes, this.#streams.shareBytes) / 2;
  }

  #onDemandChanged(): void {
    this.#timers.wake();
    this.#read();
  }

  #takeItem(): unknown {
    const {value, bytes} = this.#items.take(this.position)!;
    this.position++;
    this.#unconsumedBytes -= bytes;
    this.#takenBytes += bytes;
    if (this.#isHalfFree) this.#timers.wake();
    return value;
  }

  /** Keeps one read in flight while the run is wanted and the window has space. */
  async #read(): Promise<void> {
    const address = this.#address;
    if (this.#isReading || !address) return;
    this.#isReading = true;

    try {
      while (this.#isWanted) {
        this.#streams.active.add(this);
        const keepaliveAt = performance.now() + this.#streams.host.timing.keepalive;
        await this.#readOnce(address);
        while (this.#isWanted && !this.#isHalfFree && performance.now() < keepaliveAt) {
          if (this.#wantsResult && !this.#loops) this.#discardItems();
          else await this.#timers.sleep(Math.max(keepaliveAt - performance.now(), 1));
        }
      }
    } catch (e) {
      this.fail(e);
    }
    this.#streams.active.delete(this);
    this.#isReading = false;
  }

  /** Without a loop, unconsumed items would pause the handler forever. */
  #discardItems(): void {
    this.#hasDiscardedItems = true;
    while (this.#items.size) this.#takeItem();
  }

  async #readOnce(address: Address): Promise<void> {
    const {signal} = this.#controller;

    // The value of #readBytes at which the next confirmation is due.
    let confirmAt = Infinity;
    const confirmation = () => stepMessage(address, {}, ["confirm", address.id, this.#nextNumber]);
    let stopKeepalive = ignore;
    const message = (connection: Connection) => {
      stopKeepalive();
      stopKeepalive = this.#steps.keepAlive(connection, confirmation);
      this.#firstConnection ??= connection;
      if (connection !== this.#firstConnection) this.#roundTrip = Infinity;

      const usefulBytes = nextWindow(this.#readBytes, this.#readAt, bufferedRoundTrips * this.#roundTrip);
      const grownBytes = Math.min(bufferGrowth * this.#takenBytes, usefulBytes);
      const limit = Math.min(Math.max(initialBufferBytes, grownBytes), this.#streams.shareBytes);
      const bytes = Math.min(nextWindow(this.#readBytes, this.#readAt), Math.max(limit - this.#unconsumedBytes, 0));
      const isPaced = connection.flow.hasFreeTurn;

      this.#readAt = performance.now();
      this.#readBytes = 0;
      confirmAt = isPaced && bytes > 2 * confirmBytes ? confirmBytes : Infinity;
      const options = {receive_progress: true, x_run: isPaced ? "paced" : "brief"};
      return stepMessage(address, options, ["read", address.id, this.#nextNumber, bytes]);
    };

    const onitem = (item: Message, connection: Connection) => {
      const [number, args, kwargs] = item[3] ?? [];
      if (number === "large") return Math.min(args, maxMessageBytes);
      if (number !== this.#nextNumber) return 0;

      const bytes = connection.lastMessageBytes;
      this.#items.set(number, {value: resultValue(args, kwargs), bytes});
      this.#nextNumber++;
      this.#unconsumedBytes += bytes;
      this.#readBytes += bytes;
      this.#changed.notify();

      if (this.#readBytes >= confirmAt) {
        confirmAt = this.#readBytes + confirmBytes;
        this.#steps.sendOnce(connection, {message: confirmation});
      }
      return 0;
    };

    // An end whose count differs has overtaken a lost item, which the next read requests again.
    try {
      const response = await this.#steps.send({message, onitem, signal});
      const [kind, count, args, kwargs] = response[3] ?? [];
      if (kind !== "result" || count !== this.#nextNumber || this.#outcome) return;
      const value = resultValue(args, kwargs);
      this.#hasFinished = true;
      this.#result.resolve(value);
      this.#end({value});
    } catch (e) {
      if (uriOf(e) !== runFailed) throw e;
      const [count, uri, args, kwargs] = (e as WampError).args;
      if (count !== this.#nextNumber) return;
      this.#hasFinished = true;
      this.fail(markAsReceived(new WampError(uri, args, kwargs)));
    } finally {
      stopKeepalive();
    }
  }
}

function stepMessage({procedure, name}: Address, options: Dict, args: unknown[]): Message {
  return [Type.Call, 0, options, privateProcedure(procedure, name), args];
}
