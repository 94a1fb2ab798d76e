// The adapter of the JavaScript client for the client suite. docs/internals/client-suite.md describes the protocol.
import {join} from "node:path";
import {createInterface} from "node:readline";
import {openOutbox} from "../kleeblatt-outbox.js";
import {FinalError, sync} from "../kleeblatt-sync.js";
import {connect, Result, SignedOut, WampError} from "../kleeblatt.js";

/** @typedef {Record<string, any>} Command */

/** The objects that commands have created, by the id of the command. @type {Map<number, any>} */
const objects = new Map();
/** The functions that are waiting for commands, by ref. @type {Map<string, Callback>} */
const callbacks = new Map();
let lastRef = 0;

// Values

/** @param {number} length */
function patternBytes(length) {
  const bytes = new Uint8Array(length);
  for (let i = 0; i < length; i++) bytes[i] = i % 251;
  return bytes;
}

/** @param {string} _ @param {any} value */
function fromTagged(_, value) {
  if (value?.$bytes !== undefined) return patternBytes(value.$bytes);
  if (value?.$int !== undefined) return BigInt(value.$int);
  if (value?.$unencodable) value.self = value;
  return value;
}

/** @param {string} _ @param {any} value */
function toTagged(_, value) {
  if (value instanceof Uint8Array) return {$bytes: value.every((byte, i) => byte === i % 251) ? value.length : -1};
  return typeof value === "bigint" ? {$int: `${value}`} : value;
}

/** @param {object} message */
function print(message) {
  process.stdout.write(JSON.stringify(message, toTagged) + "\n");
}

/** @param {number} id @param {string} event */
function emit(id, event, fields = {}) {
  print({id, event, ...fields});
}

/** @param {any} error */
function describeError(error) {
  if (error instanceof WampError) return {uri: error.uri, args: error.args, kwargs: error.kwargs, message: error.message};
  if (error?.name === "AbortError") return {uri: "wamp.error.canceled"};
  const isInvalid = error instanceof TypeError || error instanceof RangeError || error?.code === "mismatch";
  return {uri: isInvalid ? "wamp.error.invalid_argument" : "adapter.error", message: `${error?.stack}`};
}

/** @param {unknown} value */
function toValues(value) {
  if (value instanceof Result) return {args: value.args, kwargs: value.kwargs};
  return {args: value === undefined ? [] : [value]};
}

/** Converts the names of options to the library's spelling. @param {Command} [options] @returns {any} */
function camelCase(options = {}) {
  const convert = (/** @type {string} */ name) => name.replace(/_(.)/g, (_, letter) => letter.toUpperCase());
  return Object.fromEntries(Object.entries(options).map(([name, value]) => [name.startsWith("x_") ? name : convert(name), value]));
}

/** @param {number} id @param {{ended: Promise<WampError | undefined>}} object */
function keep(id, object) {
  objects.set(id, object);
  object.ended.then((error) => error && emit(id, "ended", {uri: error.uri}));
}

/** Returns a signal that the command `cancel` aborts, until the request has created its object. @param {number} id */
function cancelSignal(id) {
  const controller = new AbortController();
  objects.set(id, {cancel: () => controller.abort()});
  return controller.signal;
}

// Callbacks

/** A function of the application, which the runner plays. */
class Callback {
  /** @type {Command[]} */
  #commands = [];
  #wake = () => {};
  #signal;

  /** @param {number} id @param {string} event @param {object} [fields] @param {AbortSignal} [signal] */
  constructor(id, event, fields, signal) {
    lastRef++;
    this.ref = `${lastRef}`;
    this.#signal = signal;
    callbacks.set(this.ref, this);
    emit(id, event, {ref: this.ref, ...fields});
    signal?.addEventListener("abort", () => {
      if (callbacks.has(this.ref)) emit(id, "canceled", {ref: this.ref});
      this.#wake();
    });
  }

  /** @param {Command} command */
  enqueue(command) {
    this.#commands.push(command);
    this.#wake();
  }

  /** Executes the commands. It yields the values of `yield`, and replies to each when it is resumed. @param {(value: unknown) => void} [progress] */
  async *run(progress) {
    try {
      while (!this.#signal?.aborted) {
        const command = this.#commands.shift();
        if (!command) {
          await new Promise((resolve) => {
            this.#wake = () => resolve(undefined);
          });
          continue;
        }
        try {
          if (command.op === "return") return command.value;
          if (command.op === "throw") throw toException(command);
          if (command.op === "yield") yield command.value;
          else progress?.(command.value);
        } finally {
          print({id: command.id, ok: {}});
        }
      }
      return undefined;
    } finally {
      callbacks.delete(this.ref);
      for (const {id} of this.#commands) print({id, ok: {}});
    }
  }

  /** Executes the commands of an ordinary function. @param {(value: unknown) => void} [progress] */
  async result(progress) {
    return (await this.run(progress).next()).value;
  }
}

/** @param {Command} command */
function toException({uri, args, kwargs, message, final}) {
  if (final) return new FinalError(message);
  if (uri === "kleeblatt.error.signed_out") return new SignedOut();
  return uri ? new WampError(uri, args, kwargs) : Object.assign(new Error(message), {uri: "com.secret", args: ["secret"]});
}

// Commands

/** Returns a handler that turns statuses into events. @param {number} id */
function statusReporter(id) {
  let isConnected = false;
  return (/** @type {import("../kleeblatt.js").Status} */ {state, url, from, error}) => {
    if (error?.uri === "kleeblatt.error.user_changed") emit(id, "user_changed");
    else if (state === "connected" && from !== undefined) emit(id, "connected", {url});
    else if (state === "lost" && isConnected) emit(id, "lost");
    else if (state === "closed" && error) emit(id, "closed", {uri: error.uri});
    isConnected = state === "connected";
  };
}

/** @param {Command} timers */
function toTiming(timers) {
  const timing = {
    maxBackoff: timers.max_backoff,
    headStart: timers.head_start,
    maxStay: timers.stay,
    stepTimeout: timers.step,
    giveUpAfter: timers.give_up,
    keepalive: timers.keepalive,
    readDuration: timers.read,
    drainQuiet: timers.quiet,
    recordTimeout: timers.record,
    closePatience: timers.close,
    hole: timers.hole,
    patience: timers.patience,
    suspectRefresh: timers.suspect_refresh,
  };
  return {...Object.fromEntries(Object.entries(timing).filter(([, ms]) => ms)), minKeepFor: 0};
}

/** @param {Command} command */
function mutateIfRequested({mutate, args}) {
  if (mutate) args[0].n = -1;
}

/** @param {number} id @param {import("../kleeblatt.js").Run} run */
function keepRun(id, run) {
  objects.set(id, {cancel: () => run.cancel(), items: run[Symbol.asyncIterator]()});
}

/** The function `apply` of a sync. @param {unknown[]} state @param {import("../kleeblatt.js").Event} event */
function append(state, {args}) {
  if (!args.length) throw new Error("the event has no arguments");
  return [...state, args[0]];
}

/** Publishes or calls from inside a handler. @param {number} id @param {Command} relay @param {unknown[]} args @param {any} session */
async function relayEvent(id, {topic, procedure, options}, args, session) {
  try {
    await (procedure ? session.call(procedure, args, camelCase(options)) : session.publish(topic, args, camelCase(options)));
    emit(id, "relayed", {args});
  } catch (e) {
    emit(id, "relayed", {args, error: describeError(e)});
  }
}

/** Each operation gets the command and the object that it is for. @type {Record<string, (command: Command, on: any) => unknown>} */
const operations = {
  async connect({id, urls, realm, serializer, wait, background, auth, timers = {}, ...command}) {
    const options = {
      realm,
      serializer,
      wait,
      background,
      hideErrors: command.hide_errors,
      auth: auth?.token ? {ticket: () => new Callback(id, "token").result()} : auth,
      silenceTimeout: timers.silence,
      tokenTimeout: timers.token,
      onstatus: statusReporter(id),
      onnotrecorded: (/** @type {object} */ event) => emit(id, "not_recorded", event),
      [Symbol.for("kleeblatt.timing")]: toTiming(timers),
    };
    objects.set(id, await connect(urls, options));
  },

  async publish(command, session) {
    const {id, topic, args, kwargs, options} = command;
    const published = session.publish(topic, args, {kwargs, signal: cancelSignal(id), ...camelCase(options)});
    mutateIfRequested(command);
    await published;
  },

  async subscribe({id, topic, options, relay}, session) {
    const onevent = (/** @type {import("../kleeblatt.js").Event} */ {details, ...event}) => {
      emit(id, "event", {...event, cleared: !!event.cleared, retained: !!details.retained, past: !!details.past});
      return relay && relayEvent(id, relay, event.args, session);
    };
    const ongap = (/** @type {object} */ gap) => emit(id, "gap", gap);
    const subscription = await session.subscribe(topic, onevent, {...camelCase(options), ongap, signal: cancelSignal(id)});
    keep(id, subscription);
    return {more: subscription.more};
  },

  async call(command, session) {
    const {id, procedure, args, kwargs} = command;
    const {progress, ...options} = camelCase(command.options);
    let hasProgress = false;
    /** @type {import("../kleeblatt.js").CallOptions["onprogress"]} */
    const onprogress = (value, retry) => {
      if (retry?.first && hasProgress) emit(id, "restart");
      hasProgress = true;
      emit(id, "progress", toValues(value));
    };
    const result = session.call(procedure, args, {...options, kwargs, signal: cancelSignal(id), onprogress: progress && onprogress});
    mutateIfRequested(command);
    return toValues(await result);
  },

  async register({id, procedure: uri, options}, session) {
    const {ignoreCancel, ...registerOptions} = camelCase(options);
    const handler = (/** @type {import("../kleeblatt.js").Invocation} */ {procedure, args, kwargs, key, details, signal, progress}) => {
      if (ignoreCancel) signal.addEventListener("abort", () => emit(id, "canceled"));
      const fields = {procedure, args, kwargs, key, caller_authid: details.caller_authid};
      const callback = new Callback(id, "invocation", fields, ignoreCancel ? undefined : signal);
      return options?.resumable ? callback.run(progress) : callback.result(progress);
    };
    keep(id, await session.register(uri, handler, registerOptions));
  },

  async join({id, topic, state}, session) {
    const authids = (/** @type {{authid: string}[]} */ members) => members.map(({authid}) => authid);
    const onchange = (/** @type {object} */ members, /** @type {Command} */ {joined, updated, left}) =>
      emit(id, "members", {members, joined: authids(joined), updated: authids(updated), left: authids(left)});
    keep(id, await session.presence(topic, onchange, {state, signal: cancelSignal(id)}));
  },

  sync({id, topic, apply, options}, session) {
    const load = (/** @type {{signal: AbortSignal}} */ {signal}) => new Callback(id, "load", {}, signal).result();
    const synced = sync(session, topic, {load, apply: apply ? append : undefined, ...options});
    objects.set(id, synced);
    synced.subscribe(({status, state, error}) => {
      emit(id, "view", {status, state, error: error instanceof WampError ? error.uri : error && "application"});
    });
  },

  async stream({id, procedure, args}, session) {
    const run = session.stream(procedure, args);
    keepRun(id, run);
    return {handle: await run.handle};
  },

  async outbox({id, dir, procedure, user, anonymous, max_bytes: maxBytes, ordered}, session) {
    const onerror = (/** @type {Error} */ error) => emit(id, "error", describeError(error));
    objects.set(id, await openOutbox(session, procedure, {file: join(dir, "outbox.db"), user, anonymous, maxBytes, ordered, onerror}));
  },

  backlog: async (_, box) => ({pending: (await box.status()).pending, failing: await box.failing(), rejected: await box.rejected()}),
  attach: ({id, handle, from}, session) => keepRun(id, session.attach(handle, {from})),
  next: (_, run) => run.items.next(),
  cancel: (_, request) => request.cancel?.(),
  flush: ({timeout}, session) => session.flush({timeout}),
  close: ({timeout}, object) => object.close({timeout}),
  unsubscribe: (_, subscription) => subscription.unsubscribe(),
  unregister: (_, registration) => registration.unregister(),
  drain: ({timeout}, object) => object.drain({timeout}),
  update: ({state}, room) => room.update(state),
  leave: (_, room) => room.leave(),
  send: async ({value}, box) => ({key: await box.send(value)}),
  retry: async ({key}, box) => ({found: await box.retry(key)}),
  remove: async ({key}, box) => ({found: await box.remove(key)}),
};

/** @param {Command} command */
async function execute(command) {
  const {id, op, on, ref} = command;
  const callback = callbacks.get(ref);
  if (callback) return callback.enqueue(command);
  try {
    const ok = ref === undefined ? await operations[op](command, objects.get(on)) : undefined;
    return print({id, ok: ok ?? {}});
  } catch (e) {
    return print({id, error: describeError(e)});
  }
}

print({features: ["streams", "minority", "outbox", "not_recorded", "sync", "volatile", "flush", "pipelining", "dynamic", "scram", "wampcra", "cryptosign"]});
for await (const line of createInterface({input: process.stdin})) execute(JSON.parse(line, fromTagged));
process.exit();
