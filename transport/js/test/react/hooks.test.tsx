import {QueryClient, QueryClientProvider, useQuery} from "@tanstack/react-query";
import {render} from "@testing-library/react";
import {SignedOut, WampError} from "kleeblatt";
import {KleeblattProvider, useEvents, useHistory, useLatest, usePresence, useStream, useSync} from "kleeblatt/react";
import {useEffect} from "react";
import {hydrateRoot} from "react-dom/client";
import {renderToString} from "react-dom/server";
import {get} from "svelte/store";
import {describe, expect, expectTypeOf, onTestFinished, test, vi} from "vitest";
import {effectScope} from "vue";
import {
  backend,
  cluster,
  data,
  eventually,
  isSubscribed,
  mount,
  publish,
  statuses,
  tokenFor,
  uniqueUri,
  useAll,
  useNode,
  values,
} from "./helpers";
// manual.mjs extracts these four modules from docs/clients/react.md.
import {App} from "./manual/setup";
import {syncedStore} from "./manual/svelte";
import {useInvalidation} from "./manual/tanstack";
import {useSync as useVueSync} from "./manual/vue";

useNode();

describe("the provider", () => {
  test("connects once in StrictMode, keeps the session across renders, and closes it at the end", async () => {
    const ticket = vi.fn(() => tokenFor("ann"));
    const provider = {auth: {ticket: () => ticket()}};
    const page = mount(() => {}, provider);
    expect(page.status().state).toBe("lost");
    await eventually(() => page.status().state).toBe("connected");

    const session = page.session();
    provider.auth = {ticket: () => ticket()};
    page.rerender();
    expect(page.session()).toBe(session);

    page.unmount();
    await eventually(() => session.status.state).toBe("closed");
    expect(ticket).toHaveBeenCalledOnce();
  });

  test("renders nothing of the previous user after the prop has changed", async () => {
    const topic = uniqueUri();
    await publish(topic, "for ann", {retain: true, eligibleAuthid: ["ann"]});
    const provider: {user: string | null} = {user: "ann"};
    const page = mount(() => useAll(topic, async () => ({state: `state of ${provider.user}`})), provider);
    await eventually(() => data(page.value())).toEqual(["for ann", "for ann", "ann", "state of ann"]);
    const first = page.session();

    page.renders.length = 0;
    provider.user = "bob";
    page.rerender();
    expect(data(page.renders[0])).toEqual([]);
    await eventually(() => data(page.value())).toEqual(["bob", "state of bob"]);
    expect(page.renders.flatMap(data).join()).not.toMatch(/(for|of) ann/);
    await eventually(() => first.status.state).toBe("closed");

    provider.user = null;
    page.rerender();
    expect([statuses(page.value()), data(page.value()), page.status().state, page.session()]).toEqual([
      ["ended"],
      [],
      "closed",
      undefined,
    ]);
  });

  test("starts over when a reconnect logs in as another user, and ends at SignedOut", async () => {
    const topic = uniqueUri();
    await publish(topic, "for ann", {retain: true, eligibleAuthid: ["ann"]});
    let user = "ann";
    const ticket = () => (user ? tokenFor(user) : Promise.reject(new SignedOut()));
    const page = mount(() => useAll(topic, async () => ({state: `state of ${user}`})), {auth: {ticket}});
    const reconnectAs = async (next: string) => {
      await eventually(() => [page.status().state, ...statuses(page.value())]).toEqual(["connected", "live"]);
      user = next;
      await backend.call("wamp.session.kill", [page.session().id]);
    };

    await reconnectAs("bob");
    await eventually(() => data(page.value())).toEqual(["bob", "state of bob"]);

    await reconnectAs("");
    await eventually(() => page.status().error).toBeInstanceOf(SignedOut);
    expect([statuses(page.value()), data(page.value())]).toEqual([["ended"], []]);
  });

  test("reports a mistake in its props to every hook", async () => {
    const log = vi.spyOn(console, "error").mockReturnValue();
    const page = mount(() => useLatest("app.a"), {urls: "localhost:8080"});
    await eventually(() => page.value().error?.message).toMatch("invalid URL");
    expect(page.status().state).toBe("closed");
    log.mockRestore();
  });
});

describe("the hooks of a topic", () => {
  test("end without data when the right is withdrawn, and when it is refused", async () => {
    await publish("private.red", "secret", {retain: true});
    const page = mount(() => ({red: useAll("private.red"), blue: useAll("private.blue")}), {
      auth: {ticket: tokenFor("cleo", ["red"])},
    });
    await eventually(() => data(page.value().red)).toEqual(["secret", "secret", "cleo", "loaded"]);

    await page.session().call("kleeblatt.session.renew", [tokenFor("cleo")]);
    for (const room of ["red", "blue"] as const) {
      await eventually(() => statuses(page.value()[room])).toEqual(["ended"]);
      expect(data(page.value()[room])).toEqual([]);
      for (const {error} of Object.values(page.value()[room]))
        expect(error).toMatchObject({uri: "wamp.error.not_authorized"});
    }
  });

  test("follow a change of the topic, and unsubscribe", async () => {
    const [a, b] = [uniqueUri(), uniqueUri()];
    await Promise.all([publish(a, 1, {retain: true}), publish(b, 2, {retain: true})]);
    const page = mount((topic: string | null) => useLatest<number>(topic), {}, a);
    expectTypeOf(page.value().value).toEqualTypeOf<number | undefined>();
    await eventually(() => page.value().value).toBe(1);

    page.renders.length = 0;
    page.rerender(b);
    await eventually(() => page.value().value).toBe(2);

    await publish(b, 3);
    await eventually(() => page.value().value).toBe(3);
    expect(page.renders.map(({value}) => value)).not.toContain(1);

    page.rerender(null);
    expect(page.value()).toEqual({status: "loading"});
    await eventually(async () => [await isSubscribed(a), await isSubscribed(b)]).toEqual([false, false]);
  });

  test("useEvents calls each component's latest handler once", async () => {
    const topic = uniqueUri();
    const calls: string[] = [];
    const useTwo = (name: string) =>
      [1, 2].map((i) => useEvents(topic, ({args}) => calls.push(`${name} ${i} ${args[0]}`)).status);
    const page = mount(useTwo, {}, "old");
    await eventually(page.value).toEqual(["live", "live"]);

    page.rerender("new");
    await Promise.all([publish(topic, "a"), publish(topic, "b")]);
    await eventually(() => calls).toEqual(["new 1 a", "new 2 a", "new 1 b", "new 2 b"]);
  });

  test("useSync shares one load, and outlives the component that has started it", async () => {
    const topic = uniqueUri();
    const loads: string[] = [];
    function Counter({name, filter = "all"}: {name: string; filter?: string}) {
      const load = () => {
        loads.push(name);
        return {version: 0, state: `${filter} by ${name}`};
      };
      return useSync<string>(topic, {key: filter, load, apply: (state, {args}) => `${state}+${args[0]}`}).state + ";";
    }

    const tree = (...counters: {name: string; filter?: string}[]) => (
      <KleeblattProvider urls={cluster.url} auth={{ticket: () => tokenFor("ann")}}>
        {counters.map((props) => (
          <Counter key={props.name} {...props} />
        ))}
      </KleeblattProvider>
    );

    const {container, rerender} = render(tree({name: "a"}, {name: "b"}));
    await eventually(() => container.textContent).toBe("all by a;all by a;");

    await publish(topic, 1, {kwargs: {version: 1}});
    await eventually(() => container.textContent).toBe("all by a+1;all by a+1;");

    rerender(tree({name: "c"}));
    expect([container.textContent, loads]).toEqual(["all by a+1;", ["a"]]);

    await publish(topic);
    await eventually(() => container.textContent).toBe("all by c;");

    rerender(tree({name: "c"}, {name: "d", filter: "open"}));
    await eventually(() => container.textContent).toBe("all by c;open by d;");
  });

  test("usePresence shares a membership, and sends a changed state", async () => {
    const topic = uniqueUri();
    const page = mount((mood: string) => [usePresence(topic), usePresence(topic, {mood})][0].members, {}, "calm");
    await eventually(page.value).toEqual([{authid: "ann", state: {mood: "calm"}}]);
    expect(page.renders.flat().every(({state}) => state.mood)).toBe(true);

    page.rerender("busy");
    await eventually(page.value).toEqual([{authid: "ann", state: {mood: "busy"}}]);

    page.unmount();
    await eventually(() => backend.call("kleeblatt.presence.list", [topic])).toEqual([]);
  });

  test("useHistory continues the past with live events, up to its limit", async () => {
    const topic = uniqueUri();
    await Promise.all([1, 2].map((n) => publish(topic, n)));

    const page = mount(() => useHistory(topic, {last: 2, limit: 3}));
    await eventually(() => values(page.value())).toEqual([1, 2]);
    expect(page.value()).toMatchObject({status: "live", more: false, complete: true});

    await Promise.all([3, 4].map((n) => publish(topic, n)));
    await eventually(() => values(page.value())).toEqual([2, 3, 4]);
    expect(page.value().more).toBe(true);
  });

  test("useHistory reads the past again after a gap", async () => {
    fixRandom(0.01);
    const topic = uniqueUri();
    await publish(topic, "lost with the node");
    let online: Promise<unknown> = Promise.resolve();
    const page = mount(() => useHistory(topic), {auth: {ticket: () => online.then(() => tokenFor("ann"))}});
    await eventually(() => values(page.value())).toEqual(["lost with the node"]);

    online = cluster
      .kill()
      .then(() => cluster.restart())
      .then(() => publish(topic, "missed"));
    await online;

    await eventually(() => [page.value().status, values(page.value())]).toEqual(["live", ["missed"]]);

    await publish(topic, "live");
    await eventually(() => values(page.value())).toEqual(["missed", "live"]);
    expect(page.renders.map(({status}) => status)).toContain("stale");
  });

  test("useHistory spreads its reads over 30 s after an outage", async () => {
    fixRandom(0.5);
    const topic = uniqueUri();
    const ticket = vi.fn(async () => tokenFor("ann"));
    const page = mount(() => useHistory(topic), {auth: {ticket}, silenceTimeout: 0});
    await eventually(() => page.value().status).toBe("live");

    const online = cluster
      .kill()
      .then(() => cluster.restart())
      .then(() => publish(topic, "missed"));
    ticket.mockRejectedValueOnce(new Error("offline")).mockImplementation(async () => {
      await online;
      vi.useFakeTimers({toFake: ["setTimeout", "clearTimeout"]});
      return tokenFor("ann");
    });
    onTestFinished(() => void vi.useRealTimers());

    const statusAfter = async (ms: number) => {
      await vi.advanceTimersByTimeAsync(ms);
      for (let i = 0; i < 20; i++)
        await page
          .session()
          .call("app.absent")
          .catch(() => {});
      return page.value().status;
    };

    await eventually(() => page.value().status).toBe("stale");
    expect(await statusAfter(5000)).toBe("stale");
    await statusAfter(10_000);
    await eventually(() => [page.value().status, values(page.value())]).toEqual(["live", ["missed"]]);
  });
});

function fixRandom(value: number) {
  const random = vi.spyOn(Math, "random").mockReturnValue(value);
  onTestFinished(() => random.mockRestore());
}

/** Registers a stream that yields its argument, and then waits for `finish`. */
async function registerStream() {
  const procedure = uniqueUri();
  const runs: {signal: AbortSignal; finish: (error?: Error) => void}[] = [];
  async function* handler({args, signal}: {args: string[]; signal: AbortSignal}) {
    const finished = new Promise((finish) => runs.push({signal, finish}));
    yield args[0];
    const error = await finished;
    if (error) throw error;
    yield "last";
    return 42;
  }

  await backend.register(procedure, handler, {resumable: true});
  return {procedure, runs};
}

describe("useStream", () => {
  test("resumes a run after a reload, and forgets a finished one", async () => {
    const {procedure, runs} = await registerStream();
    const useAnswer = () => useStream<string, number>(procedure, {resume: "answer"});
    const before = mount(useAnswer);

    before.value().start(["first"]);
    await eventually(() => before.value().items).toEqual(["first"]);
    before.unmount();

    const after = mount(useAnswer);
    await eventually(after.value).toMatchObject({status: "streaming", items: ["first"]});

    runs[0].finish();
    await eventually(after.value).toMatchObject({status: "done", items: ["first", "last"], result: 42});
    expect([runs.length, sessionStorage.length]).toEqual([1, 0]);
  });

  test("runs once from an effect, and can be replaced, canceled and fail", async () => {
    const {procedure, runs} = await registerStream();
    const page = mount(() => {
      const answer = useStream(procedure);
      useEffect(() => answer.start(["a"]), [answer.start]);
      return answer;
    });
    await eventually(() => page.value().items).toEqual(["a"]);

    page.value().start(["b"]);
    await eventually(() => page.value().items).toEqual(["b"]);

    page.value().cancel();
    await eventually(page.value).toMatchObject({status: "canceled", items: ["b"], error: undefined});
    await eventually(() => runs.map(({signal}) => signal.aborted)).toEqual([true, true]);

    page.value().start(["c"]);
    await eventually(() => page.value().items).toEqual(["c"]);
    runs[2].finish(new WampError("app.error.quota", ["out of tokens"]));
    await eventually(page.value).toMatchObject({status: "failed", items: ["c"], error: {args: ["out of tokens"]}});
  });
});

describe("the manual", () => {
  test("its application renders on a server, hydrates and follows the backend", async () => {
    const orders = ["tea"];
    const fetch = vi.fn(async (url: string) =>
      url === "/api/token" ? new Response(tokenFor("ann")) : Response.json(orders),
    );
    vi.stubGlobal("fetch", fetch);
    const app = <App urls={cluster.urls} user="ann" />;
    const container = document.createElement("div");

    container.innerHTML = renderToString(app);
    await backend.call("wamp.session.count");
    expect([container.textContent, fetch.mock.calls]).toEqual(["loading", []]);

    const onRecoverableError = vi.fn();
    const root = hydrateRoot(container, app, {onRecoverableError});
    await eventually(() => container.textContent).toBe("tea");

    orders.push("pot");
    await publish("app.shop.7");
    await eventually(() => container.textContent).toBe("teapot");
    expect(onRecoverableError).not.toHaveBeenCalled();
    root.unmount();
  });

  test("TanStack Query refetches, also if its first fetch is still running", async () => {
    const topic = uniqueUri();
    let row = "";
    const queryFn = () => row || new Promise<string>(() => {});
    function Row() {
      return `${useInvalidation(topic, ["row"])} ${useQuery({queryKey: ["row"], queryFn}).data}`;
    }

    const {container} = render(
      <KleeblattProvider urls={cluster.url} auth={{ticket: tokenFor("ann")}}>
        <QueryClientProvider client={new QueryClient()}>
          <Row />
        </QueryClientProvider>
      </KleeblattProvider>,
    );

    row = "first";
    await eventually(() => container.textContent).toBe("live first");

    row = "second";
    await publish(topic);
    await eventually(() => container.textContent).toBe("live second");
  });

  test("Vue and Svelte follow the state, and unsubscribe", async () => {
    const topic = uniqueUri();
    let state = 1;
    const load = async () => ({state});
    const scope = effectScope();
    const ref = scope.run(() => useVueSync(backend, topic, {load}))!;
    const store = syncedStore(backend, topic, {load});
    const unsubscribe = store.subscribe(() => {});
    await eventually(() => [ref.value.state, get(store).state]).toEqual([1, 1]);

    state = 2;
    await publish(topic, undefined, {excludeMe: false});
    await eventually(() => [ref.value.state, get(store).state]).toEqual([2, 2]);

    scope.stop();
    unsubscribe();
    await eventually(() => isSubscribed(topic)).toBe(false);
  });
});
