// Generated from kleeblatt-react.d.ts by go generate; do not edit.
/** React hooks. The guide is docs/clients/react.md in the kleeblatt manual. */

import type {ReactElement, ReactNode} from "react";
import type {SyncOptions, SyncView} from "./kleeblatt-sync.cjs";
import type {
  Api,
  ArgsOf,
  Event,
  ItemOf,
  Member,
  Options,
  ProcedureName,
  ResultOf,
  Session,
  Status,
  StreamOptions,
  SubscribeOptions,
  TopicName,
  TypedSession,
} from "./kleeblatt.cjs";

/**
 * Owns the session of the hooks below it. It connects in the background once it has mounted, and never on a server. A change
 * of a prop that is not a function opens a new session, and all hooks start over.
 */
export function KleeblattProvider(props: ProviderProps): ReactElement;

export interface ProviderProps extends Omit<Options, "wait" | "background" | "signal"> {
  urls: string | URL | (string | URL)[];
  /** Identifies the signed-in user. With null, the provider does not connect, and the hooks have the status "ended". */
  user?: string | number | null;
  children?: ReactNode;
}

/**
 * Returns the session, for calls and publications, or undefined while `user` is null. Requests wait for the connection, and
 * fail if the user changes first.
 */
export function useSession(): Session | undefined;
export function useSession<A extends Api>(): TypedSession<A> | undefined;

/** Returns the connection status. Its state is "lost" until the first connection. */
export function useStatus(): Status;

/** With null or undefined, a hook subscribes to nothing and keeps the status "loading". */
export type Topic = string | null | undefined;

export interface SubscriptionView {
  /** "ended" follows a final refusal, a withdrawn right or a sign-out, and clears the hook's data. */
  readonly status: "loading" | "live" | "ended";
  /** True if the hook is "loading" and still has the data of an earlier subscription, as after an Activity has hidden it. useHistory has a status for that. */
  readonly stale?: boolean;
  /** The failure that keeps the hook waiting, or the cause of the end. */
  readonly error: Error | undefined;
}

/** Calls `handler` for each event while the component is mounted. Events do not render the component. */
export function useEvents<Args = any[]>(
  topic: Topic,
  handler: (event: Event<Args>) => unknown,
  options?: Omit<SubscribeOptions, "signal">,
): SubscriptionView;

/** Returns the first argument of the topic's latest event. It starts with the retained event, if there is one. */
export function useLatest<Value = any>(topic: Topic, options?: Pick<SubscribeOptions, "newest">): LatestView<Value>;

export interface LatestView<Value> extends SubscriptionView {
  readonly value: Value | undefined;
}

/** Returns a topic's past events, followed by the live ones. After a gap it is "stale" until it has read the past again. */
export function useHistory<Args = any[]>(topic: Topic, options?: HistoryOptions): HistoryView<Args>;

export interface HistoryOptions {
  /** The number of past events to start with. The topic needs a `history` with `per_topic`. Default: 50. */
  last?: number;
  /** The number of events at which the list drops its oldest ones. Default: 1000. */
  limit?: number;
}

export interface HistoryView<Args> extends Omit<SubscriptionView, "status"> {
  readonly status: SubscriptionView["status"] | "stale";
  /** The oldest event comes first. */
  readonly events: readonly Event<Args>[];
  /** True if the topic has had older events. */
  readonly more: boolean;
  /** False if the history has lost events that belong in the list. */
  readonly complete: boolean;
}

/** Makes the user a member of a topic, and returns the members. A `state` with new content updates the membership. */
export function usePresence<State extends object = Record<string, any>>(
  topic: Topic,
  state?: State,
): PresenceView<State>;

export interface PresenceView<State> extends SubscriptionView {
  readonly members: readonly Member<State>[];
}

/**
 * Returns state that follows a database, as `sync` of kleeblatt/sync does. Components with the same topic and `key` share the
 * state and its loads. Without a `key`, each has its own. `load` and `apply` may be new functions in each render.
 */
export function useSync<State, Args = any[]>(topic: Topic, options: UseSyncOptions<State, Args>): SyncView<State>;

export interface UseSyncOptions<State, Args = any[]> extends Omit<SyncOptions<State, Args>, "signal"> {
  /** A JSON value with whatever else `load` depends on, such as a filter. The hook starts over when it changes. */
  key?: unknown;
  /**
   * A state from the server's render, which is "stale" until the first load. It applies only to the provider's first user and
   * the hook's first topic and key, and never after a sign-out or a final refusal.
   */
  initial?: State;
}

/** Starts and reads the runs of a resumable procedure, one at a time. Unmounting stops reading, and does not stop the run. */
export function useStream<Item = any, Value = any>(
  procedure: string,
  options?: UseStreamOptions,
): StreamView<Item, Value> & StreamControls;

export interface UseStreamOptions {
  /** Saves the handle of an unfinished run in sessionStorage under this name, so that a reload or remount reads it again. */
  resume?: string;
}

export interface StreamView<Item, Value> {
  /** "ended" follows a sign-out, and clears the items. */
  readonly status: "idle" | "streaming" | "done" | "canceled" | "failed" | "ended";
  readonly items: readonly Item[];
  /** The handler's return value, once the status is "done". */
  readonly result: Value | undefined;
  readonly error: Error | undefined;
}

export interface StreamControls {
  /** Cancels the current run, and starts a new one. */
  readonly start: (args?: unknown[], options?: Omit<StreamOptions, "signal">) => void;
  /** Stops the handler. The items so far stay. */
  readonly cancel: () => void;
}

/** Returns the hooks with the types of an application's declaration: `export const {useSync, useEvents} = createHooks<Shop>()`. */
export function createHooks<A extends Api>(): TypedHooks<A>;

export interface TypedStreamControls<Args> extends Omit<StreamControls, "start"> {
  readonly start: (
    ...rest: [] extends Args ? [args?: Args, options?: StartOptions] : [args: Args, options?: StartOptions]
  ) => void;
}

type StartOptions = Omit<StreamOptions, "signal">;
type EventsOptions = Omit<SubscribeOptions, "signal">;
type FirstOf<Args> = Args extends readonly unknown[] ? Args[0] : never;

/** Hooks that accept only the declared URIs, with their types. Patterns stay untyped. */
export interface TypedHooks<A extends Api> {
  useSession: () => TypedSession<A> | undefined;
  useStatus: () => Status;
  useEvents: {
    <T extends TopicName<A>>(
      topic: T | null | undefined,
      handler: (event: Event<A["topics"][T]>) => unknown,
      options?: EventsOptions,
    ): SubscriptionView;
    (
      pattern: Topic,
      handler: (event: Event) => unknown,
      options: EventsOptions & {match: "prefix" | "wildcard"},
    ): SubscriptionView;
  };
  useLatest: <T extends TopicName<A>>(
    topic: T | null | undefined,
    options?: Pick<SubscribeOptions, "newest">,
  ) => LatestView<FirstOf<A["topics"][T]>>;
  useHistory: <T extends TopicName<A>>(
    topic: T | null | undefined,
    options?: HistoryOptions,
  ) => HistoryView<A["topics"][T]>;
  usePresence: <State extends object = Record<string, any>>(
    topic: TopicName<A> | null | undefined,
    state?: State,
  ) => PresenceView<State>;
  useSync: <State, T extends TopicName<A> = TopicName<A>>(
    topic: T | null | undefined,
    options: UseSyncOptions<State, A["topics"][T]>,
  ) => SyncView<State>;
  useStream: <P extends ProcedureName<A>>(
    procedure: P,
    options?: UseStreamOptions,
  ) => StreamView<ItemOf<A["procedures"][P]>, ResultOf<A["procedures"][P]>> &
    TypedStreamControls<ArgsOf<A["procedures"][P]>>;
}

// Only the declarations marked with `export` are public.
export {};
