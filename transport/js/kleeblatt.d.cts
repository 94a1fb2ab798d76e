// Generated from kleeblatt.d.ts by go generate; do not edit.
/** A WAMP client with automatic failover. The guide is docs/clients/javascript.md in the kleeblatt manual. */

/**
 * Connects to the first node that accepts the client, and joins a realm. URLs are tried in order, and may use the
 * scheme ws, wss, http or https. The default is the node from which this module was imported.
 */
export function connect(urls: string | URL | (string | URL)[] | undefined, options?: Options): Promise<Session>;
export function connect(options?: Options): Promise<Session>;
/** Connects a session whose procedures and topics are checked against the declaration A. */
export function connect<A extends Api>(
  urls: string | URL | (string | URL)[] | undefined,
  options?: Options,
): Promise<TypedSession<A>>;
export function connect<A extends Api>(options?: Options): Promise<TypedSession<A>>;
// ReturnType and Parameters use the last overload.
export function connect(options?: Options): Promise<Session>;

/**
 * Encodes a user name, a realm or the value of a claim as one URI component, as the node does for the placeholders of
 * template rules: "joe.smith" becomes "joe%2Esmith".
 */
export function uriComponent(value: string | number | bigint): string;

export interface Options {
  /** The realm to join. Default: "realm1". */
  realm?: string;
  /** The program's name, which operators see in `kleeblatt sessions`. Default: "kleeblatt.js". */
  agent?: string;
  /** The credentials. Without them the session is anonymous. */
  auth?: Auth;
  /** The wire format. Default: "msgpack". */
  serializer?: "msgpack" | "json";
  /** Retry until a node accepts the client, instead of failing when none does. */
  wait?: boolean;
  /** Resolve at once, and connect in the background until a node accepts the client. Requests wait for the connection. */
  background?: boolean;
  /** Called on connection changes and gaps, and when the router ends a subscription or registration. */
  onstatus?: (status: Status) => void;
  /** Called before `publish` resolves, if a history has not recorded the event. Without it, the client logs a warning. */
  onnotrecorded?: (event: NotRecorded) => void;
  /** Cancels `connect`. It has no effect once `connect` has resolved. */
  signal?: AbortSignal;
  /**
   * Milliseconds within which the client leaves an unresponsive node; 0 means no limit. Default: 10000, or 25000 while
   * the page is hidden and has no registrations or pending requests.
   */
  silenceTimeout?: number;
  /** Milliseconds that a function in `auth` may take. Default: 10000; 0 means no limit. */
  tokenTimeout?: number;
  /** Fall back to long polling if WebSocket is blocked and the node has `longpoll: on`. Default: true. */
  longpoll?: boolean;
  /** Log the exceptions of procedures, and send their callers a fixed text. A `WampError` of your own is still sent. Default: true. */
  hideErrors?: boolean;
}

/** A secret, or a function that returns it for each connection attempt. The function may throw `SignedOut`. */
export type Secret = string | (() => string | Promise<string>);

/** Credentials. Set one method; the names are the same as in the node's `users` configuration. */
export interface Auth {
  /** The user name. Optional with a JSON Web Token or `cryptosign`. */
  authid?: string;
  /** A ticket or a JSON Web Token. It is sent as it is, so use wss. With a function, the client renews a token before it expires. */
  ticket?: Secret;
  /** The secret for WAMP-CRA. */
  wampcra?: Secret;
  /** The password for SCRAM. */
  scram?: Secret;
  /** The Ed25519 private key as 64 hexadecimal digits, as printed by `kleeblatt user`. */
  cryptosign?: Secret;
}

export interface Status {
  /** While the state is "lost", the client is reconnecting. "closed" is final. */
  state: "connected" | "lost" | "closed";
  /** A human-readable description. Its wording may change between versions. */
  text: string;
  /** The URL of the current node. */
  url?: string;
  /** The transport of the current connection. */
  transport?: "websocket" | "longpoll";
  /** The URL of the previous node. Set only in the first status of a new connection. */
  from?: string;
  /** False if kept subscriptions may have missed events. Undefined if there are none, or if the resume is delayed. */
  complete?: boolean;
  /** The reason of the first gap that is not complete, or else of the first gap. */
  reason?: Gap["reason"];
  /** The gaps since the previous "connected" status. */
  gaps?: Gap[];
  /** The number of events that the router replayed. */
  events?: number;
  /** True if the resume has not finished, so more events or a gap may follow. */
  pending?: boolean;
  /**
   * Why the router ended `topic` or `procedure`, the `SignedOut` that closed the session, or kleeblatt.error.user_changed
   * after a reconnect as another user.
   */
  error?: WampError;
  /** The subscription that `error` refers to. */
  topic?: string;
  /** The registration that `error` refers to. */
  procedure?: string;
}

/** A notice that an event was delivered, but that a history of its topic has not recorded it. */
export interface NotRecorded {
  topic: string;
  /** The publication id, with which `publish` resolves. */
  publication: number;
  /** The cause. Later versions may add reasons. */
  reason: "too_large" | (string & {});
}

/** A notice that subscriptions may have missed events. */
export interface Gap {
  /** The cause. Later versions may add reasons, so base decisions on `complete`. */
  reason:
    "evicted" | "out_of_order" | "not_resumed" | "dropped" | "no_start" | "unreachable" | "crashed" | (string & {});
  /** True if only unacknowledged publications can be missing. If false, reload your state. */
  complete: boolean;
  /** The affected subscriptions, by the topic or pattern that was passed to `subscribe`. */
  topics: string[];
  /** The node where the events were published, or "". */
  node: string;
}

/** An error from the router, a callee or this client. Throw one in a procedure to return an error with your own URI. */
export class WampError extends Error {
  constructor(uri: string, args?: unknown[] | string, kwargs?: Record<string, unknown>);
  name: "WampError";
  /** Identifies the error, such as "wamp.error.no_such_procedure". Match on this, not on `message`. */
  uri: string;
  args: any[];
  kwargs: Record<string, any>;
}

/** Throw this in an `auth` function to close the session permanently. Its URI is kleeblatt.error.signed_out. */
export class SignedOut extends WampError {
  constructor(text?: string);
}

/** A call result with several values or with keyword values. A procedure can also return one. */
export class Result {
  constructor(args?: unknown[], kwargs?: Record<string, unknown>);
  args: any[];
  kwargs: Record<string, any>;
}

/** A connection to the cluster. It reconnects and restores its subscriptions and registrations until it is closed. */
export interface Session {
  /** The current WAMP session id. It changes with every reconnect. */
  readonly id: number;
  /** The URL of the current node, or of the last one while disconnected. */
  readonly url: string;
  /** The details of WELCOME, including realm, authid and authrole. */
  readonly details: Record<string, any>;
  /** The latest status. */
  readonly status: Status;
  /** Called with each new status. Initially the `onstatus` option of `connect`. */
  onstatus?: (status: Status) => void;
  /** Called for each acknowledged event that a history has not recorded. Initially the `onnotrecorded` option of `connect`. */
  onnotrecorded?: (event: NotRecorded) => void;

  /** Calls a procedure. Resolves with its value, with undefined if it has none, or with a `Result`. */
  call<T = any>(procedure: string, args?: unknown[], options?: WithCustom<CallOptions>): Promise<T>;
  /**
   * Publishes an event, and retries it across reconnects. Resolves with the publication id when a node has accepted it,
   * and rejects if it is refused. You may ignore the promise: unless you have set `acknowledge` or `once` to true, a
   * failure is also logged, and is no unhandled rejection.
   */
  publish(topic: string, args?: unknown[], options?: WithCustom<PublishOptions>): Promise<number | undefined>;
  /** Subscribes immediately. Read the events with `for await`; leaving the loop unsubscribes. */
  subscribe(topic: string, options?: WithCustom<SubscribeOptions>): Subscription & AsyncIterable<Event>;
  /** Calls `handler` for each event. Resolves when the router has confirmed the subscription. */
  subscribe(
    topic: string,
    handler: (event: Event) => unknown,
    options?: WithCustom<SubscribeOptions>,
  ): Promise<Subscription>;
  /**
   * Makes this user a member of a topic. `handler` is called with the first list of members, and after each change.
   * Resolves when the first list has arrived. The topic's events need a separate `subscribe`.
   */
  presence<State extends object = Record<string, any>>(
    topic: string,
    handler?: (members: Member<State>[], change: PresenceChange<State>) => unknown,
    options?: PresenceOptions<State>,
  ): Promise<Room<State>>;
  /**
   * Registers a resumable procedure, whose handler is usually an async generator. Callers use `stream`, and get each item
   * that it yields, and then its return value.
   */
  register(
    procedure: string,
    handler: (call: Invocation) => unknown,
    options: WithCustom<ResumableOptions>,
  ): Promise<ResumableRegistration>;
  /** Registers a procedure. The caller receives the handler's return value, or its exception as an error. */
  register(
    procedure: string,
    handler: (call: Invocation) => unknown,
    options?: WithCustom<RegisterOptions>,
  ): Promise<Registration>;
  /** Starts a resumable call, which survives reconnects. Read its items with `for await`. */
  stream<Item = any, Value = any>(
    procedure: string,
    args?: unknown[],
    options?: WithCustom<StreamOptions>,
  ): Run<Item, Value>;
  /** Reads a run by its handle, for example after a page has reloaded. */
  attach<Item = any, Value = any>(handle: string, options?: AttachOptions): Run<Item, Value>;
  /**
   * Waits until the cluster has accepted all earlier publications. Rejects with the first failure since the last flush
   * that `publish` could not report, because it had `acknowledge: false` or its wait had ended.
   */
  flush(options?: {timeout?: number; signal?: AbortSignal}): Promise<void>;
  /**
   * Prepares a service for `close`: drains all registrations, ends the subscriptions, waits for their handlers and
   * loops, and flushes. It also resolves after `timeout` milliseconds. A handler or loop must not await it.
   */
  drain(options?: {timeout?: number}): Promise<void>;
  /**
   * Stops delivering events, finishes the publications, leaves the realm, and releases all timers and sockets. It gives
   * up after `timeout` milliseconds, or 15 s without an acknowledgement. It then rejects if a publication with
   * `acknowledge: false` remains, as it does if one has been refused since the last flush. You may ignore the promise.
   */
  close(options?: {timeout?: number}): Promise<void>;
}

/**
 * The declaration of an application's procedures and topics, for `connect<Api>`. A procedure is a function type, which
 * returns an AsyncIterable or AsyncGenerator if it streams. A topic is the tuple of its arguments. A template literal type as the
 * key declares a family of URIs.
 *
 *     interface Shop {
 *       procedures: {"shop.add"(a: number, b: number): number};
 *       topics: {"shop.orders": [order: Order]; [room: `shop.room.${string}`]: [text: string]};
 *     }
 */
export interface Api {
  procedures?: object;
  topics?: object;
}

export type ProcedureName<A extends Api> = keyof A["procedures"] & string;
export type TopicName<A extends Api> = keyof A["topics"] & string;
export type ArgsOf<F> = F extends (...args: infer Args) => unknown ? Args : never;
type ReturnOf<F> = F extends (...args: any) => infer R ? Awaited<R> : never;
export type ItemOf<F> = ReturnOf<F> extends AsyncIterable<infer Item> ? Item : never;
type FinalValue<R> = R extends AsyncGenerator<any, infer Value> ? Value : R extends AsyncIterable<any> ? void : R;
export type ResultOf<F> = FinalValue<ReturnOf<F>>;
type HandlerOf<F> = (call: Invocation<ArgsOf<F>>) => ReturnOf<F> | PromiseLike<ReturnOf<F>>;
/** The parameters after a URI. The arguments are optional if they may be empty. */
type ArgsAndOptions<Args, O> = [] extends Args
  ? [args?: Args, options?: WithCustom<O>]
  : [args: Args, options: WithCustom<O>] | [args: Args];
type RouterUri = `wamp.${string}` | `kleeblatt.${string}`;
type PatternOptions = WithCustom<SubscribeOptions> & {match: "prefix" | "wildcard"};

/** A session that accepts only the declared URIs, with their types. The router's own URIs and patterns stay untyped. */
export interface TypedSession<A extends Api> extends Omit<
  Session,
  "call" | "publish" | "subscribe" | "register" | "stream"
> {
  call<T = any>(procedure: RouterUri, args?: unknown[], options?: WithCustom<CallOptions>): Promise<T>;
  call<P extends ProcedureName<A>>(
    procedure: P,
    ...rest: ArgsAndOptions<ArgsOf<A["procedures"][P]>, CallOptions>
  ): Promise<ResultOf<A["procedures"][P]>>;

  stream<P extends ProcedureName<A>>(
    procedure: P,
    ...rest: ArgsAndOptions<ArgsOf<A["procedures"][P]>, StreamOptions>
  ): Run<ItemOf<A["procedures"][P]>, ResultOf<A["procedures"][P]>>;

  publish<T extends TopicName<A>>(
    topic: T,
    ...rest: ArgsAndOptions<A["topics"][T], PublishOptions>
  ): Promise<number | undefined>;

  subscribe<T extends TopicName<A>>(
    topic: T,
    options?: WithCustom<SubscribeOptions>,
  ): Subscription & AsyncIterable<Event<A["topics"][T]>>;
  subscribe<T extends TopicName<A>>(
    topic: T,
    handler: (event: Event<A["topics"][T]>) => unknown,
    options?: WithCustom<SubscribeOptions>,
  ): Promise<Subscription>;
  subscribe(topic: RouterUri, options?: WithCustom<SubscribeOptions>): Subscription & AsyncIterable<Event>;
  subscribe(
    topic: RouterUri,
    handler: (event: Event) => unknown,
    options?: WithCustom<SubscribeOptions>,
  ): Promise<Subscription>;
  subscribe(pattern: string, options: PatternOptions): Subscription & AsyncIterable<Event>;
  subscribe(pattern: string, handler: (event: Event) => unknown, options: PatternOptions): Promise<Subscription>;

  register<P extends ProcedureName<A>>(
    procedure: P,
    handler: HandlerOf<A["procedures"][P]>,
    options: WithCustom<ResumableOptions>,
  ): Promise<ResumableRegistration>;
  register<P extends ProcedureName<A>>(
    procedure: P,
    handler: HandlerOf<A["procedures"][P]>,
    options?: WithCustom<RegisterOptions>,
  ): Promise<Registration>;
  register(
    pattern: string,
    handler: (call: Invocation) => unknown,
    options: WithCustom<RegisterOptions> & {match: "prefix" | "wildcard"},
  ): Promise<Registration>;
}

/**
 * Custom options, such as `x_traceparent`. Those of a call or publication appear in the receiver's `details`, up to 8 KiB
 * per message. Write the names in lower case, because the client converts capital letters to snake case.
 */
export interface CustomOptions {
  [name: `x_${Lowercase<string>}`]: unknown;
}

/** The options T, with or without custom ones. The union also accepts interfaces, which have no index signature. */
export type WithCustom<T> = T | (T & CustomOptions);

export interface CallOptions {
  /** Keyword arguments. */
  kwargs?: Record<string, unknown>;
  /** Milliseconds until the call fails with wamp.error.timeout, including time spent reconnecting. */
  timeout?: number;
  /** Retry the call if its connection or its callee is lost. Set this only if the call is safe to run twice. */
  idempotent?: boolean;
  /** Called for each progressive result. `retry` is set if an idempotent call has started over. */
  onprogress?: (value: any, retry?: Retry) => void;
  /** Cancels the call, which then rejects with the signal's reason. */
  signal?: AbortSignal;
  /** Reveal this session's id, authid and role to the callee. */
  discloseMe?: boolean;
  /** A routing key. Calls with the same key go to the same callee of a shared registration. */
  rkey?: string | number;
}

/** Marks the progressive results of a repeated call, which starts from the beginning. */
export interface Retry {
  /** The number of the attempt: 2 for the first retry. */
  attempt: number;
  /** True for the attempt's first result. Discard the earlier ones. */
  first: boolean;
}

export interface PublishOptions {
  /** Keyword arguments. */
  kwargs?: Record<string, unknown>;
  /**
   * Wait until the router has accepted the event. Default: true. With false, the promise resolves when the event is sent,
   * and `flush` or `close` reports a refusal. It then waits only while thousands of events are unacknowledged, which suits
   * fast loops.
   */
  acknowledge?: boolean;
  /** Retry across reconnects until a node acknowledges the event. The cluster drops the duplicates. Default: true. */
  once?: boolean;
  /**
   * For values that are soon outdated, such as cursors. The event is neither acknowledged, retried nor replayed, and is
   * dropped while the client is offline or changing nodes. Cannot be combined with `acknowledge` or `once`.
   */
  volatile?: boolean;
  /** Milliseconds until the wait fails with wamp.error.timeout, including time spent reconnecting. The event is still sent. */
  timeout?: number;
  /** Ends the wait, which then rejects with the signal's reason. The event is still sent, unless the signal had aborted before. */
  signal?: AbortSignal;
  /** Do not deliver the event to this session. Default: true. */
  excludeMe?: boolean;
  /** Reveal this session's id, authid and role to the subscribers. */
  discloseMe?: boolean;
  /** Store the event as the topic's retained event, for later subscribers that set `getRetained`. */
  retain?: boolean;
  /** With false, an event that cannot be retained is delivered, and deletes the previous one. By default, it is refused. */
  x_retain_required?: boolean;
  /** Retain the event for this many milliseconds, or for the realm's `retain_for` if that is shorter. Implies `retain`. */
  retainFor?: number;
  /** Do not deliver to these session ids. */
  exclude?: number[];
  /** Do not deliver to these users. */
  excludeAuthid?: string[];
  /** Do not deliver to these roles. */
  excludeAuthrole?: string[];
  /** Deliver only to these session ids. In all three `eligible` options, `undefined` is a TypeError. */
  eligible?: number[];
  /** Deliver only to these users. */
  eligibleAuthid?: string[];
  /** Deliver only to these roles. */
  eligibleAuthrole?: string[];
}

/** How a URI is matched. In a wildcard pattern such as "com..orders", an empty component matches any one component. */
export type Match = "exact" | "prefix" | "wildcard";

export interface SubscribeOptions {
  /** Default: "exact". */
  match?: Match;
  /**
   * Resume after a reconnect: the router replays missed events, or reports a gap. Default: true. Meta events and
   * subscriptions with `newest` are not replayed, so each lost connection is a gap.
   */
  keep?: boolean;
  /**
   * Start with up to this many past events, which live events follow without a gap or duplicate. The topic needs a
   * `history` with `per_topic`. Cannot be combined with `newest`, `getRetained` or a pattern.
   */
  last?: number;
  /** Called for each gap of this subscription. Without it, a gap is logged. */
  ongap?: (gap: Gap) => void;
  /** Deliver only the newest event of each topic per interval of this many milliseconds. */
  newest?: number;
  /** Start with the topic's retained event. Each `subscribe` call receives it once, and a `cleared` event when it is gone. */
  getRetained?: boolean;
  /** Unsubscribes. If the subscription is not confirmed yet, `subscribe` and `ready` reject with the signal's reason. */
  signal?: AbortSignal;
}

export interface RegisterOptions {
  /** Default: "exact". */
  match?: Match;
  /** How the router chooses among several callees. Default: "single", which allows only one. */
  invoke?: "single" | "roundrobin" | "random" | "first" | "last";
  /** The maximum number of concurrent calls. If you set it, a call counts until its handler has ended. Default: 1024. */
  concurrency?: number;
  /** Stop counting a call towards `concurrency` when its caller gives up. It has no effect with `resumable`. */
  freeOnCancel?: boolean;
  /** Take over the procedure from an earlier session of the same user, for example after a restart. */
  forceReregister?: boolean;
  /** The name by which this callee owns keys (see `rkey`). Keep it across restarts. Default: one random name per `connect`. */
  shard?: string;
  /** Include the caller's session id, authid and role in the details of each call. */
  discloseCaller?: boolean;
}

export interface ResumableOptions extends Omit<RegisterOptions, "match"> {
  resumable: true;
  /** Bytes of items that no reader has confirmed, at which the handler pauses. No item may be larger. Default: 1 MiB. */
  buffer?: number;
  /** Milliseconds without a read, after which a run is aborted and forgotten. Default: 300000; at least 100000. */
  keepFor?: number;
  /** The number of unfinished runs that one authid may hold. Default: 64. */
  perCaller?: number;
  /** Let any user who has a handle read and cancel its run. By default, only the user who has opened it can. */
  shareHandles?: boolean;
}

export interface StreamOptions extends Pick<CallOptions, "kwargs" | "discloseMe" | "rkey"> {
  /** Stops reading. The loop and the result reject with the signal's reason, and the run continues: only `cancel` stops it. */
  signal?: AbortSignal;
}

export interface AttachOptions extends Pick<StreamOptions, "signal"> {
  /** The number of the first item to read. Default: 0. */
  from?: number;
}

/**
 * A reader of a resumable call. A loop gets each item once and in order, and throws if the run fails. Leaving the loop stops
 * reading but does not cancel the run, and a later loop continues where that one ended.
 */
export interface Run<Item = any, Value = any> extends AsyncIterable<Item> {
  /** The secret string that `attach` takes. It rejects if the run cannot be opened. */
  readonly handle: Promise<string>;
  /** The handler's return value. If you await it without a loop, the items are discarded when they fill the window. */
  readonly result: Promise<Value>;
  /** The number of the next item that a loop gets. Pass it to `attach` as `from`. */
  readonly position: number;
  /** Stops the handler. All readers get wamp.error.canceled after the items that it has already produced. */
  cancel(): Promise<void>;
}

export interface Event<Args = any[]> {
  args: Args;
  /** With `getRetained`: the topic's value was cleared or has expired, and `args` is empty. */
  cleared?: true;
  kwargs: Record<string, any>;
  /** The topic that the event was published to, also for a pattern subscription. */
  topic: string;
  /** The publication id, which is the same for all subscribers. */
  publication: number;
  /** The WAMP details of the event, such as `retained`, `publisher_authid` and the publisher's `x_` options. Past events also have `past` and `timestamp`. */
  details: Record<string, any>;
}

export interface Invocation<Args = any[]> {
  args: Args;
  kwargs: Record<string, any>;
  /** The procedure that was called, also for a pattern registration. */
  procedure: string;
  /** The WAMP details of the invocation, such as `caller_authid` and the caller's `x_` options. */
  details: Record<string, any>;
  /** The key of a record from an outbox. A repeated delivery has the same key. */
  key?: string;
  /** Aborts when the call is canceled or the connection is lost. That of a run aborts when the run is canceled or forgotten. */
  signal: AbortSignal;
  /** Sends a progressive result. It does nothing unless the caller has requested them. In a run it throws: use `yield`. */
  progress(value: unknown): void;
}

export interface Subscription {
  readonly topic: string;
  /** Resolves when the router confirms the subscription, and rejects if it refuses. */
  readonly ready: Promise<void>;
  /** Resolves when the subscription ends: with an error if the router ended it, otherwise with undefined. */
  readonly ended: Promise<WampError | undefined>;
  /** With `last`: true if the topic has had older events than the past ones. It is set before those are delivered. */
  readonly more: boolean;
  /** Called for each gap. Initially the `ongap` option of `subscribe`. */
  ongap?: (gap: Gap) => void;
  unsubscribe(): Promise<void>;
}

export interface PresenceOptions<State = Record<string, any>> {
  /** What the other members see of this user, such as a name or a status. At most 1 KiB. Default: {}. */
  state?: State;
  /** Leaves the topic. If the first list has not arrived yet, `presence` rejects with the signal's reason. */
  signal?: AbortSignal;
}

/** A user who is a member of a topic, with any number of sessions. */
export interface Member<State = Record<string, any>> {
  authid: string;
  /** The state that the user has set last. The user chooses it, so treat it as untrusted input. */
  state: State;
}

/** The difference from the previous list. In the first call of the handler, all members have joined. */
export interface PresenceChange<State = Record<string, any>> {
  joined: Member<State>[];
  updated: Member<State>[];
  left: Member<State>[];
}

/** A membership of a topic. It survives reconnects. */
export interface Room<State = Record<string, any>> {
  readonly topic: string;
  /** The current members, including this user, sorted by authid. Each change replaces the array. */
  readonly members: Member<State>[];
  /** Resolves when the membership ends: with an error if the router ended it, otherwise with undefined. */
  readonly ended: Promise<WampError | undefined>;
  /** Replaces this user's state. While the client is reconnecting, it waits for the new connection. */
  update(state: State): Promise<void>;
  /** Ends the membership. Subscriptions to the same topic continue. */
  leave(): Promise<void>;
}

export interface Registration {
  /** Resolves when the registration ends: with an error if the router ended it, otherwise with undefined. */
  readonly ended: Promise<WampError | undefined>;
  unregister(): Promise<void>;
  /**
   * Unregisters, and resolves when the running handlers have ended, or after `timeout` milliseconds.
   * A handler of this registration must not await it.
   */
  drain(options?: {timeout?: number}): Promise<void>;
}

export interface ResumableRegistration extends Registration {
  /**
   * Stops taking new runs, and unregisters when the handlers have returned and the readers have fetched the ends of their runs.
   * It waits 45 s for an absent reader. After `timeout` milliseconds, it aborts the remaining runs and resolves.
   */
  drain(options?: {timeout?: number}): Promise<void>;
}

// Only the declarations marked with `export` are public.
export {};
