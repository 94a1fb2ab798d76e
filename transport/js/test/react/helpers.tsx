// Vitest runs these tests, against the bundles and a real node.
import {cleanup, configure, renderHook} from "@testing-library/react";
import {connect, type Session} from "kleeblatt";
import {
  KleeblattProvider,
  type ProviderProps,
  useEvents,
  useHistory,
  useLatest,
  usePresence,
  useSession,
  useStatus,
  useSync,
} from "kleeblatt/react";
import {type Cluster, startCluster} from "kleeblatt/testing";
import {createHmac, randomUUID} from "node:crypto";
import {join} from "node:path";
import {afterAll, afterEach, beforeAll, expect, vi} from "vitest";

export let cluster: Cluster;
export let backend: Session;

export function useNode() {
  configure({reactStrictMode: true});
  beforeAll(async () => {
    vi.spyOn(console, "warn").mockReturnValue(); // the client warns of the failures that the tests cause
    cluster = await startCluster({config: join(import.meta.dirname, "kleeblatt.yaml")});
    backend = await connect(cluster.urls, {auth: {authid: "backend", ticket: "secret"}});
  });
  afterEach(cleanup);
  afterAll(async () => {
    await backend.close();
    await cluster.close();
  });
}

export const eventually = <T,>(get: () => T) => expect.poll(get, {timeout: 30_000, interval: 5});
export const uniqueUri = () => `app.${randomUUID()}`;
export const publish = (topic: string, value?: unknown, options = {}) =>
  backend.publish(topic, [value], {once: true, ...options});
export const isSubscribed = async (topic: string) => Boolean(await backend.call("wamp.subscription.lookup", [topic]));

export function tokenFor(sub: string, rooms: string[] = []) {
  const parts = [{alg: "HS256"}, {iss: "test", aud: "test", sub, rooms, exp: Math.floor(Date.now() / 1000) + 3600}];
  const signed = parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
  return `${signed}.${createHmac("sha256", "0123456789".repeat(4)).update(signed).digest("base64url")}`;
}

/** Renders a hook below a provider, in StrictMode, and records the result of every render. */
export function mount<T, Props = undefined>(
  useHook: (props: Props) => T,
  provider: Partial<ProviderProps> = {},
  initialProps?: NoInfer<Props>,
) {
  const renders: T[] = [];
  const useRecorded = (props: Props) => {
    const value = useHook(props);
    renders.push(value);
    return {value, session: useSession(), status: useStatus()};
  };

  const view = renderHook(useRecorded, {
    initialProps,
    wrapper: ({children}) => (
      <KleeblattProvider
        urls={[cluster.url]}
        auth={{ticket: () => tokenFor(`${provider.user ?? "ann"}`)}}
        {...provider}
      >
        {children}
      </KleeblattProvider>
    ),
  });

  return {
    ...view,
    renders,
    value: () => view.result.current.value,
    status: () => view.result.current.status,
    session: () => view.result.current.session!,
  };
}

export const values = (history: {events: readonly {args: unknown[]}[]}) => history.events.map(({args}) => args[0]);

/** Uses every hook that holds data of a topic. */
export function useAll(topic: string, load = async () => ({state: "loaded"})) {
  return {
    events: useEvents(topic, () => {}),
    latest: useLatest(topic),
    history: useHistory(topic),
    presence: usePresence(topic),
    synced: useSync(topic, {load}),
  };
}

export const statuses = (all: ReturnType<typeof useAll>) => [...new Set(Object.values(all).map(({status}) => status))];

export const data = ({latest, history, presence, synced}: ReturnType<typeof useAll>) =>
  [latest.value, ...values(history), ...presence.members.map(({authid}) => authid), synced.state].filter(Boolean);
