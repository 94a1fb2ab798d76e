// The callee's side of resumable calls.

import type * as api from "../kleeblatt.js";
import {startTimer, Timers} from "./async.ts";
import {randomToken} from "./bytes.ts";
import {withDeadline} from "./deadline.ts";
import {WampError} from "./errors.ts";
import {drainGenerator} from "./generator.ts";
import type {Host} from "./host.ts";
import type {IncomingCall, ProcedureHandler} from "./invocation.ts";
import {parseTimeout} from "./options.ts";
import {defaultConcurrency, type Procedure, type Procedures} from "./procedures.ts";
import {canceled, type Dict, invalidArgument, maxBufferedBytes, privateProcedure, unavailable} from "./protocol.ts";
import {RunPool} from "./runpool.ts";
import {type RunOwner, ServedRun} from "./servedrun.ts";
import {UnreadEnds} from "./unreadends.ts";

const drainPollInterval = 50;

const runLost = (text: string) => new WampError("kleeblatt.error.run_lost", text);

/** Registers the private and the public procedure of a resumable registration. */
export async function registerResumable(
  host: Host,
  procedures: Procedures,
  uri: string,
  handler: ProcedureHandler,
  {buffer, keepFor, perCaller, shareHandles, concurrency, ...options}: Dict,
): Promise<api.ResumableRegistration> {
  if ((options.match ?? "exact") !== "exact") throw new TypeError("a pattern registration cannot be resumable");
  if ((keepFor ?? Infinity) < host.timing.minKeepFor) {
    throw new TypeError(`keepFor must be at least ${host.timing.minKeepFor} ms`);
  }

  const server = new RunServer(host, handler, {
    bufferBytes: buffer ?? 1 << 20,
    keepFor: keepFor ?? 300_000,
    perCaller: perCaller ?? 64,
    concurrency: concurrency === undefined ? defaultConcurrency : concurrency || Infinity,
    shareHandles,
  });

  // The server enforces the concurrency, because a handler outlives the call that has opened its run.
  const privateOptions = {concurrency: undefined, x_barrier: options.x_barrier};
  const steps = await procedures.add(
    privateProcedure(uri, server.name),
    privateOptions,
    (call) => server.serveStep(call),
    true,
  );
  steps.ended.promise.then(() => server.close());
  let opens: Procedure;
  try {
    opens = await procedures.add(uri, {...options, concurrency: undefined}, (call) => server.serveOpen(call), true);
  } catch (e) {
    procedures.remove(steps);
    throw e;
  }

  const unregister = async () => {
    server.close();
    await Promise.all([procedures.remove(opens), procedures.remove(steps)]);
  };
  const finishRuns = async () => {
    await procedures.remove(opens);
    await server.waitUntilIdle();
    await unregister();
  };
  const drain = async (argument?: Dict) => {
    const timeout = parseTimeout(argument);
    await withDeadline({name: uri, timeout}, finishRuns).catch(() => void unregister());
  };

  // If another client takes the public procedure over, the runs that are open still finish here.
  opens.ended.promise.then((error) => error && finishRuns());
  steps.ended.promise.then((error) => {
    opens.ended.resolve(error);
    procedures.remove(opens);
  });
  return {ended: opens.ended.promise, unregister, drain};
}

interface RunLimits {
  bufferBytes: number;
  keepFor: number;
  perCaller: number;
  concurrency: number;
  shareHandles: boolean;
}

/** The runs of one registration. */
class RunServer implements RunOwner {
  readonly name = randomToken();
  readonly host: Host;
  readonly bufferBytes: number;

  /** It is cleared when the registration has ended. */
  #handler?: ProcedureHandler;
  #limits: RunLimits;
  #runs = new Map<string, ServedRun>();
  /** The runs that have not ended, and the ordinary calls whose handler is running. */
  #unfinishedByCaller = new Map<string | undefined, Set<ServedRun | IncomingCall>>();
  #unstarted = new RunPool<ServedRun>();
  #unread = new UnreadEnds<ServedRun>();
  #ended = new RunPool<ServedRun>();
  /** The runs that have had a read while the concurrency limit was reached, in order. */
  #waiting = new Set<ServedRun>();
  #runningHandlers = 0;
  #drainTimers = new Timers();

  constructor(host: Host, handler: ProcedureHandler, limits: RunLimits) {
    this.host = host;
    this.bufferBytes = limits.bufferBytes;
    this.#handler = handler;
    this.#limits = limits;
  }

  /** Serves a call of the public procedure. */
  serveOpen(call: IncomingCall): void {
    const handler = this.#handler;
    const {x_run: mode, caller_authid: caller} = call.details;
    try {
      if (!handler) throw new WampError(unavailable, "the procedure has been unregistered");
      if (this.#runningHandlers >= this.#limits.concurrency) {
        throw new WampError(unavailable, "the callee is at its concurrency limit");
      }
      const unfinished = this.#unfinishedByCaller.get(caller)?.size ?? 0;
      if (caller !== undefined && unfinished >= this.#limits.perCaller) {
        throw new WampError(unavailable, `this user has ${unfinished} unfinished runs and calls: wait, or cancel some`);
      }

      if (mode === undefined) return void this.#servePlainCall(call, handler);
      if (mode !== "open" && mode !== "open_unbound") {
        throw new WampError(invalidArgument, "x_run must be open or open_unbound");
      }
      this.#open(call, mode === "open" && caller !== undefined && !this.#limits.shareHandles);
    } catch (e) {
      call.fail(e);
    }
  }

  /** Serves a call of the private procedure. */
  serveStep(call: IncomingCall): void {
    const [step, id, from, windowBytes] = call.args;
    const run = this.#runs.get(id);
    try {
      if (!["read", "confirm", "cancel"].includes(step)) {
        throw new WampError(invalidArgument, "the step must be read, confirm or cancel");
      }
      const isForeign = run?.isBound && run.caller !== call.details.caller_authid;
      if (isForeign || (!run && step !== "cancel")) {
        throw runLost("the callee has forgotten the run, or another user has opened it");
      }

      if (run && step === "read") return this.#read(run, call, from, windowBytes);
      if (run && step === "confirm") {
        run.confirm(from);
        this.#restartExpiry(run);
      } else if (run) {
        run.abort(new WampError(canceled, "the run was canceled"));
        run.expectsReader = false;
      }
      call.finish([], {}, {force: true});
    } catch (e) {
      call.fail(e);
    }
  }

  /**
   * Resolves when no handler runs and no reader is expected. It aborts the handlers that are paused
   * for an absent reader.
   */
  async waitUntilIdle(): Promise<void> {
    while (this.#handler) {
      const absentBefore = performance.now() - this.host.timing.drainQuiet;
      let expectsReader = false;
      for (const run of this.#runs.values()) {
        if (run.hasReaders || run.lastReadAt > absentBefore) expectsReader ||= run.expectsReader;
        else if (run.isPaused) this.#forget(run, "the callee has drained while the reader was absent");
      }
      if (!expectsReader && !this.#runningHandlers) return;
      await this.#drainTimers.sleep(drainPollInterval);
    }
  }

  close(): void {
    this.#handler = undefined;
    this.#drainTimers.stop();
    for (const run of this.#runs.values()) this.#forget(run, "the procedure has been unregistered");
  }

  onEnd(run: ServedRun): void {
    if (!this.#runs.has(run.id)) return;
    this.#removeUnfinished(run);
    this.#ended.delete(run);
    // A started run holds the only copy of its outcome.
    if (run.hasStarted) this.#unread.add(run, run.bytes);
    else this.#allowEviction(run);
  }

  onEndSent(run: ServedRun): void {
    if (this.#unread.delete(run)) this.#allowEviction(run);
  }

  #allowEviction(run: ServedRun): void {
    this.#ended.add(run, run.bytes);
    this.#evict(this.#ended);
  }

  async #servePlainCall(call: IncomingCall, handler: ProcedureHandler): Promise<void> {
    const caller = call.details.caller_authid;
    this.#charge(caller, call);
    await this.#countHandler(() => call.runHandler((invocation) => runPlainCall(call, handler, invocation)));
    this.#release(caller, call);
  }

  /** Stores the arguments. The first read starts the handler, so an open that fails or is repeated has no effect. */
  #open(call: IncomingCall, isBound: boolean): void {
    const run = new ServedRun(this, call, isBound);
    if (this.#unread.refusesCaller(run.caller)) {
      throw new WampError(unavailable, "too many results are not read yet: read runs to their end");
    }

    this.#runs.set(run.id, run);
    this.#charge(run.caller, run);
    this.#restartExpiry(run);
    this.#unstarted.add(run, call.connection.lastMessageBytes);
    this.#evict(this.#unstarted);
    call.finish([], {x_run: [this.name, run.id]}, {force: true});
  }

  #read(run: ServedRun, call: IncomingCall, from: unknown, windowBytes: unknown): void {
    run.read(call, from, windowBytes);
    if (!this.#runs.has(run.id)) return;
    this.#restartExpiry(run);
    if (run.hasStarted || run.hasEnded) return;
    if (this.#runningHandlers < this.#limits.concurrency) this.#start(run);
    else this.#waiting.add(run);
  }

  #start(run: ServedRun): void {
    this.#waiting.delete(run);
    this.#unstarted.delete(run);
    this.#countHandler(() => run.execute(this.#handler!));
  }

  async #countHandler(execute: () => Promise<void>): Promise<void> {
    this.#runningHandlers++;
    await execute();
    this.#runningHandlers--;

    for (const run of this.#waiting) {
      if (this.#runningHandlers >= this.#limits.concurrency) break;
      // A run whose reader is away starts at its next read.
      if (run.hasReaders) this.#start(run);
      else this.#waiting.delete(run);
    }
  }

  #restartExpiry(run: ServedRun): void {
    run.cancelExpiry();
    const expire = () => this.#forget(run, "the run has not been read for keepFor");
    run.cancelExpiry = startTimer(this.#limits.keepFor, expire);
  }

  #evict(pool: RunPool<ServedRun>): void {
    for (let run = pool.nextVictim(); run; run = pool.nextVictim()) {
      this.#forget(run, "the callee has run out of memory for runs");
    }
  }

  #forget(run: ServedRun, reason: string): void {
    this.#runs.delete(run.id);
    this.#removeUnfinished(run);
    this.#unread.delete(run);
    this.#ended.delete(run);
    run.forget(runLost(reason));
  }

  #charge(caller: string | undefined, work: ServedRun | IncomingCall): void {
    const unfinished = this.#unfinishedByCaller.get(caller) ?? new Set();
    this.#unfinishedByCaller.set(caller, unfinished.add(work));
  }

  #release(caller: string | undefined, work: ServedRun | IncomingCall): void {
    const unfinished = this.#unfinishedByCaller.get(caller);
    unfinished?.delete(work);
    if (!unfinished?.size) this.#unfinishedByCaller.delete(caller);
  }

  #removeUnfinished(run: ServedRun): void {
    this.#release(run.caller, run);
    this.#unstarted.delete(run);
    this.#waiting.delete(run);
  }
}

/** Runs a resumable handler for an ordinary call. Its items become progressive results. */
async function runPlainCall(
  {connection}: IncomingCall,
  handler: ProcedureHandler,
  invocation: api.Invocation,
): Promise<unknown> {
  const {signal, progress} = invocation;
  let count = 0;
  return drainGenerator(await handler(invocation), signal, async (item) => {
    while (!signal.aborted && connection.bufferedAmount > maxBufferedBytes / 16) await connection.timers.sleep(10);
    progress(item);
    count++;
    // A generator that never waits would keep the client from receiving the call's cancellation.
    if (count % 1024 === 0) await connection.timers.sleep(1);
  });
}
