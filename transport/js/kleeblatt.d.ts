/** The WAMP client of kleeblatt. README.md beside it is the manual. */

/**
 * Joins a realm at the first URL that answers. Without a URL that is the node which has served this module.
 * URLs may begin with ws, wss, http or https, and are tried in their order.
 */
export function connect(urls: string | URL | (string | URL)[] | undefined, options?: Options): Promise<Session>;
export function connect(options?: Options): Promise<Session>;

export interface Options {
  /** Default: realm1. */
  realm?: string;
  /** The credentials. Without them the session is anonymous. */
  auth?: Auth;
  /** Default: msgpack. */
  serializer?: "msgpack" | "json";
  /** Retry until a node accepts the client, instead of failing when none does. */
  wait?: boolean;
  /** Receives connection changes, gaps, and subscriptions and registrations that the router has ended. */
  onstatus?: (status: Status) => void;
  /** Cancels `connect`. It has no effect once `connect` has resolved. */
  signal?: AbortSignal;
  /** Milliseconds within which the client leaves a node that does not respond. Default: 10000; 0 means no limit. */
  silenceTimeout?: number;
  /** Milliseconds that a function in `auth` may take. Default: 10000; 0 means no limit. */
  tokenTimeout?: number;
}

/** A secret, or a function that returns it for each connection attempt. The function may throw `SignedOut`. */
export type Secret = string | (() => string | Promise<string>);

/** One of the methods, by the names that they have in the node's file of users. */
export interface Auth {
  authid?: string;
  /** A ticket or a JSON Web Token. */
  ticket?: Secret;
  wampcra?: Secret;
  /** A password. */
  scram?: Secret;
  /** The private key, as `kleeblatt user` prints it. */
  cryptosign?: Secret;
}

export interface Status {
  /** While the state is "lost", the client reconnects. "closed" is final. */
  state: "connected" | "lost" | "closed";
  /** A description for people. */
  text: string;
  /** The current node. */
  url?: string;
  /** The previous node. Set only in the first status of a new connection. */
  from?: string;
  /** False if events of subscriptions with `keep` may be missing. Undefined if there are none, or if resume is delayed. */
  complete?: boolean;
  /** The reason of the first gap that is not complete, or else of the first gap. */
  reason?: Gap["reason"];
  /** The gaps since the previous "connected" status. */
  gaps?: Gap[];
  /** How many events the router has replayed. */
  events?: number;
  /** The resume is not finished: more events or a gap may follow. */
  pending?: boolean;
  /** Why the router has ended `topic` or `procedure`, or the `SignedOut` that has closed the session. */
  error?: WampError;
  topic?: string;
  procedure?: string;
}

/** A notice that events of subscriptions with `keep` may be missing. */
export interface Gap {
  /** Later versions may add reasons, so decide by `complete`. */
  reason: "evicted" | "out_of_order" | "not_resumed" | "dropped" | "no_start" | "unreachable" | "crashed" | (string & {});
  /** True if only publications that were never acknowledged can be missing. */
  complete: boolean;
  /** The affected subscriptions, by the topic or pattern that was passed to `subscribe`. */
  topics: string[];
  /** The node where the events were published, or "". */
  node: string;
}

/** An error of a node, of a callee, or of this client. A callee may throw one. */
export class WampError extends Error {
  constructor(uri: string, args?: unknown[], kwargs?: Record<string, unknown>);
  name: "WampError";
  uri: string;
  args: any[];
  kwargs: Record<string, any>;
}

/** A function in `auth` throws this to close the session for good. Its URI is kleeblatt.error.signed_out. */
export class SignedOut extends WampError {
  constructor(text?: string);
}

/** What a call returns that returns several values, or values by name. A callee may return one. */
export class Result {
  constructor(args?: unknown[], kwargs?: Record<string, unknown>);
  args: any[];
  kwargs: Record<string, any>;
}

export interface Session {
  /** Of the present WAMP session: another node gives another one. */
  readonly id: number;
  /** The node that it is connected to, or was last. */
  readonly url: string;
  /** What the node has said: realm, authid, authrole and more. */
  readonly details: Record<string, any>;
  readonly status: Status;
  onstatus?: (status: Status) => void;

  call<T = any>(procedure: string, args?: unknown[], options?: CallOptions): Promise<T>;
  /** Resolves with the publication id if `acknowledge` or `once` is set. */
  publish(topic: string, args?: unknown[], options?: PublishOptions): Promise<number | undefined>;
  /** Listens at once. `for await` takes the events, and its end unsubscribes. */
  subscribe(topic: string, options?: SubscribeOptions): Subscription & AsyncIterable<Event>;
  /** Returns when the node has subscribed. */
  subscribe(topic: string, handler: (event: Event) => unknown, options?: SubscribeOptions): Promise<Subscription>;
  register(procedure: string, handler: (call: Invocation) => unknown, options?: RegisterOptions): Promise<Registration>;
  close(): Promise<void>;
}

export interface CallOptions {
  kwargs?: Record<string, unknown>;
  /** Milliseconds until the call fails, whatever the connection does. */
  timeout?: number;
  /** The call may run twice: it is repeated when its connection or its callee is lost. */
  idempotent?: boolean;
  /** Takes progressive results. */
  onprogress?: (value: any) => void;
  /** Cancels the call. */
  signal?: AbortSignal;
  discloseMe?: boolean;
}

export interface PublishOptions {
  kwargs?: Record<string, unknown>;
  /** Wait until the node has taken it. */
  acknowledge?: boolean;
  /** Retry across reconnects until a node acknowledges it. Subscribers receive it only once. */
  once?: boolean;
  /** Default: true, so this session does not get its own event. */
  excludeMe?: boolean;
  discloseMe?: boolean;
  /** The node keeps it for those who subscribe later. */
  retain?: boolean;
  exclude?: number[];
  excludeAuthid?: string[];
  excludeAuthrole?: string[];
  eligible?: number[];
  eligibleAuthid?: string[];
  eligibleAuthrole?: string[];
}

export type Match = "exact" | "prefix" | "wildcard";

export interface SubscribeOptions {
  match?: Match;
  /** Resume after a reconnect: the router replays missed events, or reports a gap. */
  keep?: boolean;
  /** Receives the gaps of this subscription. Needs `keep`. */
  ongap?: (gap: Gap) => void;
  /** Milliseconds in which at most one event of a topic comes, the newest. Not together with `keep`. */
  newest?: number;
  /** Start with the event that was published with `retain`. Each listener receives it once. */
  getRetained?: boolean;
}

export interface RegisterOptions {
  match?: Match;
  /** Who is called where several have registered. Default: single. */
  invoke?: "single" | "roundrobin" | "random" | "first" | "last";
  /** How many calls run at a time. Default: 1024. */
  concurrency?: number;
  /** Take the procedure from an old session of the same user. */
  forceReregister?: boolean;
  discloseCaller?: boolean;
}

export interface Event {
  args: any[];
  kwargs: Record<string, any>;
  topic: string;
  publication: number;
  /** As WAMP has them: publisher, retained, … */
  details: Record<string, any>;
}

export interface Invocation {
  args: any[];
  kwargs: Record<string, any>;
  procedure: string;
  /** As WAMP has them: caller, … */
  details: Record<string, any>;
  /** Aborts when nobody waits for the result any more. */
  signal: AbortSignal;
  /** Sends a result before the last one, if the caller takes them. */
  progress(value: unknown): void;
}

export interface Subscription {
  readonly topic: string;
  /** Settles when the node has subscribed, or refused. */
  readonly ready: Promise<void>;
  /** Settles when it is over: with an error if the node has ended it. */
  readonly ended: Promise<WampError | undefined>;
  ongap?: (gap: Gap) => void;
  unsubscribe(): Promise<void>;
}

export interface Registration {
  /** Settles when it is over: with an error if the node has ended it. */
  readonly ended: Promise<WampError | undefined>;
  unregister(): Promise<void>;
}
