// The entry point of kleeblatt/react. It imports the client instead of containing it.
//
// A Client has the session of one user. A Store holds what the hooks with one key share, and a
// Source fills it. Nothing starts in a render: the first visible hook starts a store, and the last
// one stops it.
//
// An Activity that hides a component cleans up all its effects except insertion effects, so those
// tell hiding from unmounting.

"use client";

import {
  createContext,
  createElement,
  useContext,
  useEffect,
  useId,
  useInsertionEffect,
  useMemo,
  useReducer,
  useRef,
  useSyncExternalStore,
} from "react";
import type * as api from "../../kleeblatt-react.js";
import {ignore} from "../async.ts";
import {Client} from "./client.ts";
import {history} from "./history.ts";
import type {BaseView, Reader, Source} from "./store.ts";
import {stream} from "./stream.ts";
import {events, latest, presence, type Stored, synced} from "./topics.ts";

const ClientContext = /* @__PURE__ */ createContext<Client | undefined>(undefined);

/** Functions are new in each render, so a key records only that there is one. */
function toKey(options: object): string {
  return JSON.stringify(options, (_, value) => (typeof value === "function" ? "function" : value));
}

const increment = (count: number) => count + 1;

export const KleeblattProvider: typeof api.KleeblattProvider = (props) => {
  const {children, onstatus: _onstatus, ...identity} = props;
  const [userChanges, onuserchange] = useReducer(increment, 0);
  const isFirst = useRef(true);
  const client = useMemo(() => new Client(props, isFirst.current, onuserchange), [toKey(identity), userChanges]);

  useInsertionEffect(() => {
    client.props = props;
  });
  useInsertionEffect(() => {
    isFirst.current = false;
    return () => client.retire();
  }, [client]);
  useEffect(() => client.connect(), [client]);

  return createElement(ClientContext.Provider, {value: client}, children);
};

function useClient(): Client {
  const client = useContext(ClientContext);
  if (!client) throw new Error("the hooks of kleeblatt/react need a <KleeblattProvider> above the component");
  return client;
}

/**
 * Returns the view of the store with this key, and a function that sends it a command. Without a key there is no store.
 * `seed` is the first view for the hook's first key.
 */
function useStore<View extends BaseView, Props, Command>(
  source: Source<View, Props, Command>,
  key: unknown[] | undefined,
  props: Props,
  topic?: string,
  seed?: View,
) {
  const {stores, isSignedOut} = useClient();
  const id = key && !isSignedOut ? JSON.stringify([source.name, ...key]) : undefined;
  const [, render] = useReducer(increment, 0);
  const isFirst = useRef(true);

  // Each key has its own reader, so the store of the previous topic never sees the functions of the next one.
  const {reader, subscribe, send} = useMemo(() => {
    const added: Reader<View, Props, Command> | undefined = id
      ? {id, topic, source, render, props, seed: isFirst.current ? seed : undefined}
      : undefined;
    return {
      reader: added,
      subscribe: (notify: () => void) => (added ? stores.retain(added, notify) : ignore),
      send: (command: Command) => added && stores.send(added, command),
    };
  }, [stores, id]);

  useInsertionEffect(() => {
    if (reader) reader.props = props;
  });
  useInsertionEffect(() => {
    if (reader) isFirst.current = false;
    return reader && stores.mount(reader);
  }, [reader]);

  const empty = isSignedOut ? source.ended : source.initial;
  const view = useSyncExternalStore(
    subscribe,
    () => (reader ? stores.viewOf(reader) : empty),
    () => (reader && stores.seedOf(reader)) ?? empty,
  );
  return [view, send] as const;
}

function useTopic<View extends BaseView, Props, Command>(
  source: Source<View, Props & {topic: string}, Command>,
  topic: api.Topic,
  key: unknown[],
  props: Props,
  seed?: View,
) {
  const storeKey = topic === null || topic === undefined ? undefined : [topic, ...key];
  return useStore(source, storeKey, {...props, topic: topic!}, topic!, seed);
}

/** Programs switch over the three statuses of a SubscriptionView, so it has no fourth. */
function useStaleFlag<View extends Stored<api.SubscriptionView>>(view: View) {
  const flagged = useMemo(() => (view.status === "stale" ? {...view, status: "loading", stale: true} : view), [view]);
  return flagged as View & api.SubscriptionView;
}

export const useStatus: typeof api.useStatus = () => {
  const client = useClient();
  return useSyncExternalStore(
    client.watchStatus,
    () => client.shownStatus,
    () => client.initialStatus,
  );
};

export const useSession: typeof api.useSession = (): any => {
  const client = useClient();
  // A component may render the session's id, details or status.
  useStatus();
  return client.isSignedOut ? undefined : client.handle;
};

// Each handler has its own store. The session still has only one subscription for the topic.
export const useEvents: typeof api.useEvents = (topic, handler, options = {}) =>
  useStaleFlag(useTopic(events, topic, [useId(), toKey(options)], {handler, options})[0]);

export const useLatest: typeof api.useLatest = (topic, options = {}) =>
  useStaleFlag(useTopic(latest, topic, [options], {options})[0]);

export const useHistory: typeof api.useHistory = (topic, {last = 50, limit = 1000} = {}) =>
  useTopic(history, topic, [last, limit], {last, limit})[0];

export const usePresence: typeof api.usePresence = (topic, state) => {
  const [view, send] = useTopic(presence, topic, [], {state});
  useEffect(() => state && send(state), [send, JSON.stringify(state)]);
  return useStaleFlag(view);
};

export const useSync: typeof api.useSync = (topic, {key, initial, ...options}) => {
  const {apply, refresh, timeout, spacing} = options;
  const ownId = useId();
  const owner = key === undefined ? ownId : "";
  const seed = initial === undefined ? undefined : ({status: "stale", state: initial, error: undefined} as const);
  return useTopic(synced, topic, [owner, key, !!apply, `${[refresh, timeout, spacing]}`], {options}, seed)[0];
};

export const useStream: typeof api.useStream = (procedure, {resume} = {}) => {
  const {user, realm} = useClient().props;
  const ownId = useId();
  const storageKey =
    resume === undefined ? undefined : `kleeblatt.stream ${JSON.stringify([realm, user, procedure, resume])}`;
  const [view, send] = useStore(stream, [procedure, storageKey ?? ownId], {procedure, storageKey});
  const controls = useMemo<api.StreamControls>(
    () => ({start: (args, options) => send({args, options}), cancel: () => send("cancel")}),
    [send],
  );
  return useMemo(() => ({...view, ...controls}), [view, controls]);
};

export const createHooks: typeof api.createHooks = (): any => ({
  useSession,
  useStatus,
  useEvents,
  useLatest,
  useHistory,
  usePresence,
  useSync,
  useStream,
});
