// What hooks show before they are subscribed, after a refusal, and after they were hidden.
import {render} from "@testing-library/react";
import {type Session, SignedOut, WampError} from "kleeblatt";
import {
  createHooks,
  KleeblattProvider,
  type ProviderProps,
  useLatest,
  useSession,
  useStream,
  useSync,
} from "kleeblatt/react";
import {Activity, type ReactNode, useEffect} from "react";
import {hydrateRoot} from "react-dom/client";
import {renderToString} from "react-dom/server";
import {describe, expect, expectTypeOf, test, vi} from "vitest";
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
} from "./helpers";

useNode();

const never = () => new Promise<never>(() => {});
const errors = (all: ReturnType<typeof useAll>) => [
  ...new Set(Object.values(all).map(({error}) => (error as WampError)?.uri)),
];
const visibleIf = (isVisible: boolean, children: ReactNode) => (
  <Activity mode={isVisible ? "visible" : "hidden"}>{children}</Activity>
);
const provide = (children: ReactNode, props: Partial<ProviderProps> = {}) => (
  <KleeblattProvider urls={cluster.url} auth={{ticket: () => tokenFor("ann")}} {...props}>
    {children}
  </KleeblattProvider>
);

/** Returns an element that uses a hook, and the results of its renders. */
function probe<T>(useHook: () => T) {
  const renders: T[] = [];
  function Probe() {
    renders.push(useHook());
    return null;
  }
  return {element: <Probe />, renders, value: () => renders[renders.length - 1]};
}

async function registerWhoami() {
  const procedure = uniqueUri();
  const callers: string[] = [];
  await backend.register(procedure, ({details}) => callers.push(details.caller_authid), {discloseCaller: true});
  return {procedure, callers};
}

describe("useSession", () => {
  test("returns a session in the first render, which a server never connects", async () => {
    const {procedure, callers} = await registerWhoami();
    const ticket = vi.fn(() => tokenFor("ann"));
    const page = probe(() => useSession());

    renderToString(provide(page.element, {urls: "/ws", auth: {ticket}}));
    await backend.call("wamp.session.count");
    expect([page.value()?.status.state, ticket.mock.calls]).toEqual(["lost", []]);

    page.renders.length = 0;
    render(provide(page.element));
    await page.renders[0]!.call(procedure);
    expect([callers, new Set(page.renders).size]).toEqual([["ann"], 1]);
  });

  test("fails a waiting request when the user changes", async () => {
    const {procedure, callers} = await registerWhoami();
    let signIn!: (token: string) => void;
    const token = new Promise<string>((resolve) => {
      signIn = resolve;
    });
    const provider = {user: "ann", auth: {ticket: () => token}};
    const page = mount(() => {}, provider);

    const first = page.session();
    const waiting = first.call(procedure);
    provider.user = "bob";
    page.rerender();
    signIn(tokenFor("bob"));

    await expect(waiting).rejects.toThrow("kleeblatt.error.closed");
    await expect(first.call(procedure)).rejects.toThrow("kleeblatt.error.closed");

    await page.session().call(procedure);
    expect(callers).toEqual(["bob"]);
  });

  test("stays usable after its provider was hidden, but only for the same user", async () => {
    const {procedure, callers} = await registerWhoami();
    let user = "ann";
    const page = probe(() => useSession());
    const tree = provide(page.element, {auth: {ticket: () => tokenFor(user)}});
    const {rerender} = render(visibleIf(true, tree));
    const session = page.value()!;

    const callWhileHidden = async () => {
      rerender(visibleIf(false, tree));
      await eventually(() => session.status.state).toBe("lost");
      const result = session.call(procedure);
      rerender(visibleIf(true, tree));
      return result;
    };

    await eventually(() => session.status.state).toBe("connected");
    await callWhileHidden();

    user = "bob";
    await expect(callWhileHidden()).rejects.toThrow("kleeblatt.error.user_changed");
    expect(callers).toEqual(["ann"]);
  });

  test("sends the publications of a cleanup, and does not fail for a refused one", async () => {
    const logged = vi.spyOn(console, "error").mockReturnValue();
    const topic = uniqueUri();
    const received: unknown[] = [];
    await backend.subscribe(topic, ({args}) => received.push(args[0]));
    const page = mount(() => useSession(), {auth: {authid: "backend", ticket: "secret"}});
    await eventually(() => page.status().state).toBe("connected");
    const session = page.session();

    page.unmount();
    for (const uri of ["not a topic", topic]) session.publish(uri, ["left"], {acknowledge: false});

    await eventually(() => received).toEqual(["left"]);
    await eventually(() => logged.mock.calls.length).toBe(1);
    logged.mockRestore();
  });

  test("sends a request from the cleanup of an effect", async () => {
    const {procedure, callers} = await registerWhoami();
    const page = mount(() => {
      const session = useSession();
      useEffect(() => () => void (session?.id && session.call(procedure).catch(() => {})), [session]);
    });
    await eventually(() => page.status().state).toBe("connected");

    page.unmount();
    await eventually(() => callers).toEqual(["ann"]);
  });
});

describe("a waiting hook", () => {
  test("shows a refused login, which is logged once, and useSync loads anyway", async () => {
    vi.mocked(console.warn).mockClear();
    const ticket = vi.fn(() => `${tokenFor("ann")}wrong`);
    const topic = uniqueUri();

    const page = mount(() => useAll(topic), {auth: {ticket}});
    await eventually(() => page.value().synced).toMatchObject({status: "stale", state: "loaded"});
    await eventually(() => ticket.mock.calls.length).toBeGreaterThan(2);
    expect(errors(page.value())).toEqual(["wamp.error.authentication_denied"]);
    expect(vi.mocked(console.warn).mock.calls.filter(([text]) => /cannot log in/.test(text))).toHaveLength(1);

    ticket.mockImplementation(() => tokenFor("ann"));
    await eventually(() => errors(page.value())).toEqual([undefined]);
  });

  test("outlasts an authorizer that is missing or throws, but not a deliberate error", async () => {
    const [topic, denied] = [uniqueUri(), uniqueUri()];
    const page = mount((name: string) => useAll(name), {auth: {authid: "guest", ticket: "secret"}}, topic);
    await eventually(() => errors(page.value())).toEqual(["wamp.error.authorization_failed"]);

    let isBroken = true;
    await backend.register("auth.authorize", ({args: [, uri]}) => {
      if (uri === denied) throw new WampError("app.error.no");
      if (uri === topic && isBroken) throw new Error("no free connection");
      return true;
    });
    await eventually(() => errors(page.value())).toEqual(["wamp.error.not_authorized"]);

    isBroken = false;
    await eventually(() => errors(page.value())).toEqual([undefined]);
    await publish(topic);
    await eventually(() => statuses(page.value())).toEqual(["live"]);
    expect(page.renders.flatMap(statuses)).not.toContain("ended");

    page.rerender(denied);
    await eventually(() => statuses(page.value())).toEqual(["ended"]);
  });
});

describe("a refused hook", () => {
  test("tries a new token, which all hooks share", async () => {
    await backend.register(
      "private.new",
      async function* () {
        yield "item";
      },
      {resumable: true},
    );

    const ticket = vi.fn(() => tokenFor("ann", ["new"])).mockReturnValueOnce(tokenFor("ann"));
    const page = mount(() => ({all: useAll("private.new"), stream: useStream("private.new")}), {auth: {ticket}});

    page.value().stream.start();
    await eventually(() => [statuses(page.value().all), errors(page.value().all)]).toEqual([["live"], [undefined]]);
    await eventually(() => page.value().stream).toMatchObject({status: "done", items: ["item"], error: undefined});

    expect(page.renders.flatMap(({all}) => statuses(all))).not.toContain("ended");
    expect(ticket.mock.calls.length).toBeLessThan(4);
  });

  test.each(["shared", undefined])(
    "with the key %s stays ended until the retry of a new reader succeeds",
    async (key) => {
      const rooms: string[] = [];
      const props = {auth: {ticket: () => tokenFor("ann", rooms)}};
      const [sidebar, early, late] = [1, 2, 3].map(() =>
        probe(() => useSync("private.red", {key, load: () => ({state: 1})}).status),
      );
      const tree = (panel?: ReactNode) =>
        provide(
          <>
            {sidebar.element}
            {panel}
          </>,
          props,
        );

      const {rerender} = render(tree());
      await eventually(sidebar.value).toBe("ended");

      sidebar.renders.length = 0;
      rerender(tree(early.element));
      await eventually(early.value).toBe("ended");

      rooms.push("red");
      rerender(tree(late.element));
      await eventually(() => [sidebar.value(), late.value()]).toEqual(["live", "live"]);
      expect(sidebar.renders.filter((status) => status !== "ended" && status !== "live")).toEqual([]);
    },
  );
});

test("useSync hooks without a key have their own states", async () => {
  const topic = uniqueUri();
  const page = mount(() => ["orders", "totals"].map((state) => useSync(topic, {load: () => ({state})}).state));
  await eventually(page.value).toEqual(["orders", "totals"]);
});

describe("a hidden hook", () => {
  test("unsubscribes, and keeps its data as stale", async () => {
    const topic = uniqueUri();
    await publish(topic, "old", {retain: true});
    const page = probe(() => useAll(topic));
    const {rerender} = render(provide(visibleIf(true, page.element)));
    await eventually(() => data(page.value())).toEqual(["old", "old", "ann", "loaded"]);

    page.renders.length = 0;
    rerender(provide(visibleIf(false, page.element)));
    await eventually(() => isSubscribed(topic)).toBe(false);
    await eventually(() => page.value() && statuses(page.value()).sort()).toEqual(["loading", "stale"]);
    expect(page.value().latest).toMatchObject({status: "loading", stale: true});

    await publish(topic, "new", {retain: true});
    rerender(provide(visibleIf(true, page.element)));
    await eventually(() => [statuses(page.value()), data(page.value())]).toEqual([
      ["live"],
      ["new", "old", "new", "ann", "loaded"],
    ]);
    expect(page.renders.filter((all) => data(all).length < 4)).toEqual([]);
  });

  test("learns that its value was cleared meanwhile", async () => {
    const topic = uniqueUri();
    await publish(topic, "old", {retain: true});
    const page = probe(() => useLatest(topic));
    const {rerender} = render(provide(visibleIf(true, page.element)));
    await eventually(() => page.value().value).toBe("old");

    rerender(provide(visibleIf(false, page.element)));
    await eventually(() => isSubscribed(topic)).toBe(false);
    await backend.call("kleeblatt.retained.clear", [topic]);
    rerender(provide(visibleIf(true, page.element)));

    await eventually(() => page.value()).toMatchObject({value: undefined, status: "live"});
  });

  test("continues its stream", async () => {
    const procedure = uniqueUri();
    const next = backend.subscribe(procedure);
    await backend.register(
      procedure,
      async function* () {
        yield "first";
        for await (const {args} of next) yield args[0];
      },
      {resumable: true},
    );

    const page = probe(() => useStream(procedure));
    const {rerender} = render(provide(visibleIf(true, page.element)));
    page.value().start();
    await eventually(() => page.value().items).toEqual(["first"]);

    rerender(provide(visibleIf(false, page.element)));
    await publish(procedure, "second", {excludeMe: false});
    rerender(provide(visibleIf(true, page.element)));
    await eventually(() => page.value().items).toEqual(["first", "second"]);
  });

  const kill = (session: Session) => backend.call("wamp.session.kill", [session.id]);
  test.each([
    ["a sign-out", () => Promise.reject(new SignedOut()), kill],
    ["a change of user", async () => tokenFor("bob"), kill],
    [
      "a withdrawn right",
      async () => tokenFor("ann"),
      (session: Session) => session.call("kleeblatt.session.renew", [tokenFor("ann")]),
    ],
  ])("loses its data at %s, and so does initial", async (_, nextTicket, cause) => {
    const ticket = vi.fn<() => Promise<string>>(nextTicket).mockResolvedValueOnce(tokenFor("ann", ["red"]));
    const load = vi.fn<() => Promise<{state: string}>>(never).mockResolvedValueOnce({state: "secret"});
    const shown = probe(() => ({session: useSession()!, ...useLatest("private.red")}));
    const hidden = probe(() => useSync("private.red", {load}).state);
    const [neverShown, later] = [1, 2].map(() => probe(() => useSync("private.red", {load, initial: "secret"}).state));

    const tree = (isVisible: boolean, more?: ReactNode) =>
      provide(
        <>
          {shown.element}
          {visibleIf(isVisible, hidden.element)}
          {visibleIf(!!more, neverShown.element)}
          {more}
        </>,
        {auth: {ticket}},
      );

    const {rerender} = render(tree(true));
    await eventually(() => [shown.value().status, hidden.value(), neverShown.value()]).toEqual([
      "live",
      "secret",
      "secret",
    ]);

    rerender(tree(false));
    await cause(shown.value().session);
    await eventually(() => [hidden.value(), neverShown.value()]).toEqual([undefined, undefined]);

    rerender(tree(true, later.element));
    expect([hidden.value(), neverShown.value(), ...later.renders].filter(Boolean)).toEqual([]);
  });
});

describe("initial", () => {
  test("is rendered on a server, and is stale until the first load", async () => {
    const topic = uniqueUri();
    const texts = new Set<string>();
    function Orders() {
      const {status, state} = useSync(topic, {initial: "rendered", load: () => ({state: "loaded"})});
      texts.add(`${status} ${state}`);
      return state;
    }

    const container = document.createElement("div");
    container.innerHTML = renderToString(provide(<Orders />));
    expect(container.textContent).toBe("rendered");

    const root = hydrateRoot(container, provide(<Orders />));
    await eventually(() => [...texts]).toContain("live loaded");
    expect([...texts].filter((text) => !text.endsWith("loaded"))).toEqual(["stale rendered"]);
    root.unmount();
  });

  test.each(["user", "topic", "key"] as const)("does not return after a change of the %s", async (name) => {
    const provider = {user: "a"};
    const hook = {topic: "a", key: "a"};
    const page = mount(
      () => useSync(`app.${hook.topic}`, {key: hook.key, initial: "rendered", load: never}).state,
      provider,
    );
    expect(page.value()).toBe("rendered");

    page.renders.length = 0;
    for (const value of ["b", "a"]) {
      Object.assign(name === "user" ? provider : hook, {[name]: value});
      page.rerender();
    }

    expect(page.renders.filter(Boolean)).toEqual([]);
  });
});

test("createHooks checks topics and payloads", () => {
  interface Shop {
    procedures: {"app.count"(to: number): AsyncGenerator<number, string>};
    topics: {"app.price": [cents: number]; [shop: `app.shop.${number}`]: [order: string]};
  }
  const hooks = createHooks<Shop>();
  const load = async () => ({version: 0, state: ["tea"]});

  function useShop(id: number) {
    expectTypeOf(hooks.useLatest("app.price").value).toEqualTypeOf<number | undefined>();
    expectTypeOf(hooks.useHistory(id ? `app.shop.${id}` : null).events.map(({args}) => args[0])).toEqualTypeOf<
      string[]
    >();
    expectTypeOf(
      hooks.useSync(`app.shop.${id}`, {load, apply: (state, {args}) => [...state, args[0]]}).state,
    ).toEqualTypeOf<string[] | undefined>();
    hooks.useEvents("app.", () => {}, {match: "prefix"});

    // @ts-expect-error the topic is not declared
    hooks.useSync(`app.shops.${id}`, {load});
    // @ts-expect-error the id is a number
    hooks.usePresence("app.shop.seven");
    // @ts-expect-error an order is a string
    hooks.useEvents(`app.shop.${id}`, ({args}) => args[0].toFixed());

    const {start, items} = hooks.useStream("app.count");
    expectTypeOf(items).toEqualTypeOf<readonly number[]>();
    // @ts-expect-error the argument is a number
    return () => start(["three"]);
  }

  mount(useShop, {user: null}, 7);
});
