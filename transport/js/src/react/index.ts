// The entry point of kleeblatt/react. It imports the client instead of containing it.
//
// A Client has the session of one user. A Store holds what the hooks with one key share, and a Source fills it. Nothing starts
// in a render: the first mounted hook starts a store, and the last one stops it.

"use client";

import {createContext, createElement, useContext, useEffect, useId, useInsertionEffect, useMemo, useReducer, useSyncExternalStore} from "react";
import type * as api from "../../kleeblatt-react.js";
import {ignore} from "../async.ts";
import {Client, connection, storeId} from "./client.ts";
import {history} from "./history.ts";
import type {Source} from "./store.ts";
import {stream} from "./stream.ts";
import {events, latest, presence, synced} from "./topics.ts";

const ClientContext = /* @__PURE__ */ createContext<Client | undefined>(undefined);

/** Functions are new in each render, so a key records only that there is one. */
function toKey(options: object): string {
  return JSON.stringify(options, (_, value) => (typeof value === "function" ? "function" : value));
}

export const KleeblattProvider: typeof api.KleeblattProvider = (props) => {
  const {children, onstatus: _onstatus, ...identity} = props;
  const [userChanges, onuserchange] = useReducer((count: number) => count + 1, 0);
  const client = useMemo(() => new Client(props, onuserchange), [toKey(identity), userChanges]);
  useInsertionEffect(() => {
    client.props = props;
  });
  useEffect(() => (client.isSignedOut ? undefined : client.retain(storeId(connection, []), connection, {props: undefined}, () => {})), [client]);
  return createElement(ClientContext.Provider, {value: client}, children);
};

function useClient(): Client {
  const client = useContext(ClientContext);
  if (!client) throw new Error("the hooks of kleeblatt/react need a <KleeblattProvider> above the component");
  return client;
}

/** Returns the view of the store with this key, and a function that sends it a command. Without a key there is no store. */
function useStore<View, Props, Command>(source: Source<View, Props, Command>, key: unknown[] | undefined, props: Props) {
  const client = useClient();
  const id = key && !client.isSignedOut ? storeId(source, key) : undefined;
  // Each key has its own reader, so the store of the previous topic never sees the functions of the next one.
  const {reader, subscribe, send} = useMemo(() => {
    const added = {props};
    const retain = (notify: () => void) => (id ? client.retain(id, source, added, notify) : ignore);
    return {
      reader: added,
      subscribe: retain,
      // The effect of a child can send a command before this hook has subscribed.
      send(command: Command) {
        const release = retain(() => {});
        if (id) client.find<View, Command>(id)?.send(command);
        release();
      },
    };
  }, [client, id]);
  useInsertionEffect(() => {
    reader.props = props;
  });
  const empty = () => (client.isSignedOut ? source.ended : source.initial);
  const view = useSyncExternalStore(subscribe, () => (id && client.find<View, Command>(id)?.view) || empty(), empty);
  return [view, send] as const;
}

function useTopic<View, Props, Command>(source: Source<View, Props & {topic: string}, Command>, topic: api.Topic, key: unknown[], props: Props) {
  return useStore(source, topic === null || topic === undefined ? undefined : [topic, ...key], {...props, topic: topic!});
}

export const useSession: typeof api.useSession = (): any => useStore(connection, [], undefined)[0].session;

export const useStatus: typeof api.useStatus = () => useStore(connection, [], undefined)[0].status;

// Each handler has its own store. The session still has only one subscription for the topic.
export const useEvents: typeof api.useEvents = (topic, handler, options = {}) =>
  useTopic(events, topic, [useId(), toKey(options)], {handler, options})[0];

export const useLatest: typeof api.useLatest = (topic, options = {}) => useTopic(latest, topic, [options], {options})[0];

export const useHistory: typeof api.useHistory = (topic, {last = 50, limit = 1000} = {}) =>
  useTopic(history, topic, [last, limit], {last, limit})[0];

export const usePresence: typeof api.usePresence = (topic, state) => {
  const [view, send] = useTopic(presence, topic, [], {state});
  useEffect(() => state && send(state), [send, JSON.stringify(state)]);
  return view;
};

export const useSync: typeof api.useSync = (topic, {key, ...options}) => {
  const {apply, refresh, timeout, spacing} = options;
  return useTopic(synced, topic, [key, !!apply, `${[refresh, timeout, spacing]}`], {options})[0];
};

export const useStream: typeof api.useStream = (procedure, {resume} = {}) => {
  const {user, realm} = useClient().props;
  const ownId = useId();
  const storageKey = resume === undefined ? undefined : `kleeblatt.stream ${JSON.stringify([realm, user, procedure, resume])}`;
  const [view, send] = useStore(stream, [procedure, storageKey ?? ownId], {procedure, storageKey});
  const controls = useMemo<api.StreamControls>(() => ({start: (args, options) => send({args, options}), cancel: () => send("cancel")}), [send]);
  return useMemo(() => ({...view, ...controls}), [view, controls]);
};
