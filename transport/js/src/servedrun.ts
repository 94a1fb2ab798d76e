import type * as api from "../kleeblatt.js";
import {ignore, Notifier, startTimer} from "./async.ts";
import {randomToken} from "./bytes.ts";
import {WampError} from "./errors.ts";
import {drainGenerator} from "./generator.ts";
import type {Host} from "./host.ts";
import type {IncomingCall, ProcedureHandler} from "./invocation.ts";
import {encodeError, encodeResult, hideError, type Payload, payloadBytes} from "./payload.ts";
import {confirmBytes, invalidArgument, payloadSizeExceeded, runFailed} from "./protocol.ts";
import {itemBytes, RunBuffer} from "./runbuffer.ts";

/** The registration of a run. */
export interface RunOwner {
  host: Host;
  bufferBytes: number;
  /** The run has a result or an error. It is called again if the end turns out to be too large, and is replaced. */
  onEnd(run: ServedRun): void;
  /** The end has been sent to a reader. */
  onEndSent(run: ServedRun): void;
}

interface Read {
  call: IncomingCall;
  /** The number of the next item to send. */
  next: number;
  remainingBytes: number;
  cancelTimer(): void;
  /** Serves the read when its connection has capacity again. */
  resume(): void;
}

/** The fraction of Timing.readDuration for which a brief read stays open. */
const briefReadDivisor = 20;
/** The end of a run does not wait for capacity of the connection up to this size. */
const smallEndBytes = 1 << 10;

function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0;
}

/** The callee's state of one resumable call. */
export class ServedRun {
  readonly id = randomToken();
  /** The authid of the caller, if the router has disclosed it. */
  readonly caller: string | undefined;
  /** Only the caller's authid may read and cancel the run. */
  readonly isBound: boolean;
  hasStarted = false;
  /**
   * A reader is expected to fetch the end: the run was opened or read after its end was last sent,
   * and after a cancel.
   */
  expectsReader = true;
  lastReadAt = performance.now();
  cancelExpiry = ignore;

  #owner: RunOwner;
  /** The arguments, until the handler starts. */
  #request?: Omit<api.Invocation, "signal" | "progress">;
  #controller = new AbortController();
  #buffer: RunBuffer;
  #reads = new Set<Read>();
  /** Wakes a handler that is paused by a full buffer. */
  #unpause = new Notifier();
  /** The result, or the error if it has a URI. */
  #end?: {uri?: string; payload: Payload};

  constructor(owner: RunOwner, {args, kwargs, procedure, details}: IncomingCall, isBound: boolean) {
    this.#owner = owner;
    this.#request = {args, kwargs, procedure, details};
    this.#buffer = new RunBuffer(owner.bufferBytes);
    this.caller = details.caller_authid;
    this.isBound = isBound;
  }

  get hasEnded(): boolean {
    return !!this.#end;
  }

  get hasReaders(): boolean {
    return this.#reads.size > 0;
  }

  /** The handler cannot continue until a reader confirms items. */
  get isPaused(): boolean {
    return this.#buffer.isFull && !this.#end;
  }

  get bytes(): number {
    return this.#buffer.bytes + payloadBytes(this.#end?.payload ?? []);
  }

  /** Runs the handler. Resolves when it has returned, which may be after the run was canceled. */
  async execute(handler: ProcedureHandler): Promise<void> {
    const {signal} = this.#controller;
    const invocation = {...this.#request!, signal, progress: refuseProgress};
    this.#request = undefined;
    this.hasStarted = true;
    try {
      const value = await drainGenerator(await handler(invocation), signal, (item) => this.#append(item));
      if (!this.#end) this.#setEnd(undefined, encodeResult(this.#owner.host.codec, value));
    } catch (e) {
      if (!this.#end) this.#setError(this.#owner.host.hideErrors ? hideError(e, invocation.procedure, signal) : e);
    }
  }

  /** Serves a read until its window is used up, the run has ended, or its time is over. */
  read(call: IncomingCall, from: unknown, windowBytes: unknown): void {
    if (!isCount(from) || !isCount(windowBytes) || !call.details.receive_progress) {
      throw new WampError(invalidArgument, "a read needs an item number, a window and receive_progress");
    }
    if (from > this.#buffer.count) {
      throw new WampError(invalidArgument, `cannot read from item ${from}: the run has ${this.#buffer.count} items`);
    }

    this.expectsReader = true;
    this.confirm(from);

    // A read is short, so that the nodes on its path can drain.
    const duration = this.#owner.host.timing.readDuration / (call.details.x_run === "brief" ? briefReadDivisor : 1);
    const cancelTimer = startTimer(duration, () => this.#finishRead(read, ["more"]));
    const read: Read = {call, next: from, remainingBytes: windowBytes, cancelTimer, resume: () => this.#serve(read)};
    this.#reads.add(read);
    call.signal.addEventListener("abort", () => this.#removeRead(read));
    this.#serve(read);
  }

  /** Records that a reader is present, and has all items before this number. */
  confirm(from: unknown): void {
    this.lastReadAt = performance.now();
    if (isCount(from)) this.#buffer.confirm(Math.min(from, this.#buffer.count));
    this.#unpause.notify();
  }

  /** Fails a run that has not ended, and stops its handler. */
  abort(reason: WampError): void {
    if (this.#end) return;
    this.#setError(reason);
    this.#stopHandler(reason);
  }

  /** Stops the handler, and fails the reads themselves, because there is no run to continue. */
  forget(reason: WampError): void {
    const isRunning = !this.#end;
    this.#end = {payload: []};
    this.cancelExpiry();
    for (const read of this.#reads) this.#failRead(read, reason);
    if (isRunning) this.#stopHandler(reason);
  }

  #stopHandler(reason: WampError): void {
    this.#request = undefined;
    this.#controller.abort(reason);
    this.#unpause.notify();
  }

  /** Copies an item. Returns a promise if the handler has to wait. */
  #append(value: unknown): Promise<void> | void {
    const {host, bufferBytes} = this.#owner;
    const item = encodeResult(host.codec, value);
    const bytes = payloadBytes(item);
    if (bytes > bufferBytes) {
      return this.abort(new WampError(payloadSizeExceeded, `an item has ${bytes} bytes: split it, or raise buffer`));
    }

    this.#buffer.push(item);
    this.#serveAll();
    if (this.isPaused) return this.#pause();
  }

  async #pause(): Promise<void> {
    while (this.isPaused) await this.#unpause.wait();
  }

  #setError(error: unknown): void {
    const [uri, ...payload] = encodeError(this.#owner.host.codec, error);
    this.#setEnd(uri, payload);
  }

  #setEnd(uri: string | undefined, payload: Payload): void {
    this.#end = {uri, payload};
    this.#owner.onEnd(this);
    this.#serveAll();
  }

  /** Fails the run at an item, or at its end, that no reader can ever get. */
  #onTooLarge(number: number, error: WampError): void {
    this.#buffer.truncate(number);
    this.#setError(error);
    this.#stopHandler(error);
  }

  #serveAll(): void {
    for (const read of this.#reads) this.#serve(read);
  }

  #serve(read: Read): void {
    const buffer = this.#buffer;
    const {call} = read;
    if (read.next < buffer.first) {
      const text = `the callee no longer has item ${read.next}: raise buffer`;
      return this.#failRead(read, new WampError("kleeblatt.error.evicted", text));
    }

    try {
      while (read.next < buffer.count && read.remainingBytes > 0) {
        const item = buffer.get(read.next);
        const bytes = itemBytes(item);
        if (!prepareToSend(read, bytes)) return;
        const [args = [], kwargs = {}] = item;
        call.progress([[read.next, args, kwargs]], this.#sendOptions(read.next));
        read.next++;
        read.remainingBytes -= bytes;
      }

      const isConfirmedMeanwhile = call.details.x_run === "paced" && this.#owner.bufferBytes >= 2 * confirmBytes;
      if (this.#end && read.next >= buffer.count) this.#sendEnd(read, this.#end.uri, this.#end.payload);
      // If the buffer is smaller than the window, only the next read can confirm its items and let
      // the handler continue.
      else if (read.remainingBytes <= 0 || (buffer.isFull && !isConfirmedMeanwhile)) this.#finishRead(read, ["more"]);
    } catch (e) {
      // A confirmed item has passed a node with a higher limit, so the run is intact.
      if (read.next < buffer.confirmed) this.#failRead(read, e as WampError);
      else this.#onTooLarge(read.next, e as WampError);
    }
  }

  #sendOptions(number: number) {
    return {force: true, onTooLarge: (error: WampError) => this.#onTooLarge(number, error)};
  }

  #sendEnd(read: Read, uri: string | undefined, payload: Payload): void {
    const bytes = payloadBytes(payload);
    if (bytes > smallEndBytes && !prepareToSend(read, bytes)) return;

    const {count} = this.#buffer;
    const [args, kwargs] = payload;
    const values = [args ?? [], kwargs ?? {}];
    if (uri) read.call.fail(new WampError(runFailed, [count, uri, ...values]), this.#sendOptions(count));
    else read.call.finish([["result", count, ...values]], {}, this.#sendOptions(count));

    this.#removeRead(read);
    this.expectsReader = false;
    this.#owner.onEndSent(this);
  }

  #finishRead(read: Read, args: unknown[]): void {
    this.#removeRead(read);
    read.call.finish([args], {}, {force: true});
  }

  #failRead(read: Read, error: WampError): void {
    this.#removeRead(read);
    read.call.fail(error);
  }

  #removeRead(read: Read): void {
    read.cancelTimer();
    read.call.connection.flow.waiters.delete(read.resume);
    this.#reads.delete(read);
  }
}

/**
 * Reports whether the connection of a read has capacity. If not, the read is served again when it
 * is its turn. A response that exceeds the window is announced, because it may take longer than the
 * reader's timeout to leave.
 */
function prepareToSend({call, resume}: Read, bytes: number): boolean {
  const {flow} = call.connection;
  if (!flow.hasCapacity) {
    flow.waiters.add(resume);
    return false;
  }
  if (call.details.x_run && bytes > flow.windowBytes) call.progress([["large", bytes]], {force: true});
  return true;
}

function refuseProgress(): never {
  throw new TypeError("progress() cannot pause a resumable handler: yield the value instead");
}
