// kleeblatt/ai with the real useChat, in jsdom and StrictMode, and with the backends of docs/build/streams.md.
import assert from "node:assert/strict";
import {spawn} from "node:child_process";
import {once} from "node:events";
import {readFileSync} from "node:fs";
import {createRequire} from "node:module";
import {describe, test} from "node:test";
import {fileURLToPath} from "node:url";
import {KleeblattProvider, useSession} from "../kleeblatt-react.js";
import {SignedOut, WampError} from "../kleeblatt.js";
import {open, Proxy, tokenFor, uniqueUri, until, url} from "./helpers.mjs";

/** @typedef {import("node:test").TestContext} Context */
/** @typedef {import("ai").UIMessage} Message */

const python = process.env.KLEEBLATT_PYTHON ?? "";
const load = createRequire(import.meta.url);

/** Returns the manual's example in a language, for the given procedure. @param {string} language @param {string} procedure */
function example(language, procedure) {
  const manual = readFileSync(new URL("../../../docs/build/streams.md", import.meta.url), "utf8");
  const section = manual.split("## Vercel's AI SDK\n")[1];
  return section.split(`\`\`\`${language}\n`)[1].split("```")[0].replace("app.api.chat", procedure);
}

/** A stand-in for a language model, whose tokens the test supplies. Prompts identify the answers. */
class Model {
  /** @type {string[]} */
  started = [];
  /** @type {string[]} */
  ended = [];
  /** @type {Record<string, string[]>} */
  #tokens = {};

  /** An empty token ends the answer. @param {string} prompt @param {string[]} tokens */
  emit(prompt, ...tokens) {
    this.#tokens[prompt] = [...(this.#tokens[prompt] ?? []), ...tokens];
  }

  /** @param {string} prompt @param {AbortSignal} signal */
  async next(prompt, signal) {
    if (!this.started.includes(prompt)) this.started.push(prompt);
    await until(() => signal.aborted || this.#tokens[prompt]?.length);
    return this.#tokens[prompt]?.shift() ?? "";
  }

  /** @param {string} prompt @param {AbortSignal} signal */
  async *stream(prompt, signal) {
    for (let token = await this.next(prompt, signal); token; token = await this.next(prompt, signal)) yield token;
    this.ended.push(prompt);
  }
}

/** @type {Record<string, (t: Context, procedure: string, model: Model) => Promise<void>>} */
const backends = {
  async "Node.js"(t, procedure, model) {
    const doStream = async (/** @type {any} */ {prompt, abortSignal}) => {
      async function* parts() {
        yield {type: "text-start", id: "1"};
        for await (const delta of model.stream(prompt.at(-1).content[0].text, abortSignal)) yield {type: "text-delta", id: "1", delta};
        yield {type: "text-end", id: "1"};
        yield {type: "finish", finishReason: {unified: "stop"}, usage: {inputTokens: {}, outputTokens: {}}};
      }

      return {stream: /** @type {any} */ (ReadableStream).from(parts())};
    };

    const {convertToModelMessages, streamText, toUIMessageStream} = load("ai");
    const variables = {convertToModelMessages, streamText, toUIMessageStream, session: await open(t), model: new (load("ai/test").MockLanguageModelV4)({doStream})};
    const AsyncFunction = /** @type {FunctionConstructor} */ (until.constructor);
    await new AsyncFunction(...Object.keys(variables), example("js", procedure).replace(/^import .*/gm, ""))(...Object.values(variables));
  },

  async Python(t, procedure, model) {
    const control = uniqueUri();
    const session = await open(t);
    await session.register(`${control}.next`, ({args: [prompt], signal}) => model.next(prompt, signal));
    await session.register(`${control}.ended`, ({args: [prompt]}) => void model.ended.push(prompt));

    const [script, source] = ["ai/backend.py", "../../python/src"].map((path) => fileURLToPath(new URL(path, import.meta.url)));
    const child = spawn(python, ["-B", script, url, control, example("python", procedure)], {env: {...process.env, PYTHONPATH: source}, stdio: ["pipe", "inherit", "inherit"]});
    const exited = once(child, "exit");
    t.after(() => child.kill("SIGKILL") && exited);
    await until(() => session.call("wamp.registration.match", [procedure]));
  },
};

let pageLoads = 0;

/** A browser tab. Only its sessionStorage survives a reload. */
class Tab {
  /** @type {import("../kleeblatt.js").Session} */
  session = /** @type {any} */ (null);
  /** @type {typeof import("../kleeblatt-ai.js")} */
  #module = /** @type {any} */ (null);
  /** @type {Set<() => void>} */
  #unmounts = new Set();
  /** @type {Partial<import("../kleeblatt-ai.js").ChatTransportOptions>} */
  transportOptions = {};
  /** If it is set, chats get their session from a provider for this user. @type {string | null | undefined} */
  user;

  /** @param {Context} t @param {string} procedure */
  constructor(t, procedure, target = url) {
    const {window} = new (load("jsdom").JSDOM)("", {url: "http://app.example/"});
    Object.assign(globalThis, {window, document: window.document, sessionStorage: window.sessionStorage});

    this.t = t;
    this.procedure = procedure;
    this.url = target;
    t.after(() => this.#unmounts.forEach((unmount) => unmount()));
  }

  async reload() {
    // A page that is unloaded gets no chance to change its storage.
    const stored = {...sessionStorage};
    this.#unmounts.forEach((unmount) => unmount());
    await this.session?.close();
    Object.assign(sessionStorage, stored);

    pageLoads++;
    this.#module = await import(`../kleeblatt-ai.js?${pageLoads}`);
    this.session = await open(this.t, {url: this.url});
    return this;
  }

  /** Renders a chat. @param {string} id @param {import("ai").ChatInit<Message>} options */
  mount(id, options = {}) {
    const {createElement, StrictMode} = load("react");
    /** @type {typeof import("@ai-sdk/react")} */
    const {useChat} = load("@ai-sdk/react");
    const container = document.createElement("div");
    const root = load("react-dom/client").createRoot(container);

    const view = {
      chat: /** @type {ReturnType<typeof useChat<Message>>} */ (/** @type {unknown} */ (null)),
      stop: async () => {},
      rendered: /** @type {string[]} */ ([]),
      shows: (/** @type {string} */ text) => until(() => container.textContent === text).catch(() => assert.equal(container.textContent, text)),
      unmount: () => root.unmount(),
      render: () => {
        const {user, url: urls} = this;
        const chat = createElement(Chat);
        const page = user === undefined ? chat : createElement(KleeblattProvider, {urls, user, auth: {ticket: () => tokenFor(user ?? "")}}, chat);
        load("react-dom").flushSync(() => root.render(createElement(StrictMode, null, page)));
      },
    };

    const Chat = () => {
      const session = this.user === undefined ? this.session : useSession();
      const transport = new this.#module.KleeblattChatTransport({session, procedure: this.procedure, body: {board: 7}, ...this.transportOptions});
      view.chat = useChat({id, transport, resume: true, ...options});
      view.rendered.push(JSON.stringify(view.chat.messages));
      view.stop = () => transport.stop(id);

      const texts = view.chat.messages.map(({parts}) => parts.map((part) => (part.type === "text" ? part.text : "")).join(""));
      return `${view.chat.status}: ${texts.join("|")}`;
    };

    view.render();
    this.#unmounts.add(view.unmount);
    return view;
  }
}

/** Registers a handler, and opens a tab for it. @param {Context} t @param {(call: import("../kleeblatt.js").Invocation) => unknown} handler */
async function tabWith(t, handler, target = url) {
  const procedure = uniqueUri();
  await (await open(t)).register(procedure, handler, {resumable: true});
  return new Tab(t, procedure, target).reload();
}

/** Returns a handler that streams the model's answer to the last message. @param {Model} model */
function answerWith(model) {
  return (/** @type {import("../kleeblatt.js").Invocation} */ {args: [{messages}], signal}) => model.stream(messages.at(-1).parts[0].text, signal);
}

describe("useChat", () => {
  for (const [name, startBackend] of Object.entries(backends)) {
    test(`with a backend in ${name}`, {skip: name === "Python" && !python && !process.env.CI && "set KLEEBLATT_PYTHON"}, async (t) => {
      const [procedure, model, proxy] = [uniqueUri(), new Model(), await Proxy.start(t)];
      await startBackend(t, procedure, model);
      const tab = await new Tab(t, procedure, proxy.url).reload();
      let [a, b] = [tab.mount("a"), tab.mount("b")];

      void a.chat.sendMessage({text: "A?"});
      void b.chat.sendMessage({text: "B?"});
      model.emit("A?", "1");
      model.emit("B?", "x");
      await a.shows("streaming: A?|1");
      await b.shows("streaming: B?|x");

      // A lost connection is invisible.
      proxy.cut();
      model.emit("A?", "2");
      await a.shows("streaming: A?|12");

      // An unmount leaves the work alone, and the replay replaces the partial answer.
      const partial = a.chat.messages;
      a.unmount();
      model.emit("A?", "3");
      a = tab.mount("a", {messages: partial});
      await a.shows("streaming: A?|123");

      // After a reload, each chat gets its own answer, also one that has ended meanwhile.
      await tab.reload();
      model.emit("A?", "4", "");
      await until(() => model.ended.length === 1);
      [a, b] = [tab.mount("a", {messages: partial.slice(0, 1)}), tab.mount("b")];
      await a.shows("ready: A?|1234");
      assert.equal(a.chat.messages[1].id, partial[1].id);
      await b.shows("streaming: x");

      // The SDK's stop only stops reading. The transport's stop ends the work.
      await b.chat.stop();
      model.emit("B?", "y");
      void b.chat.resumeStream();
      await b.shows("streaming: xy");
      await b.stop();
      await b.shows("ready: xy");
      await until(() => model.ended.length === 2);
      assert.deepEqual(model.ended, ["A?", "B?"]);
      assert.equal(sessionStorage.length, 0);
    });
  }

  test("sends the SDK's request, and combines text, chunks and the result", async (t) => {
    /** @type {any[]} */
    const requests = [];
    const tab = await tabWith(t, async function* ({args}) {
      requests.push(...args);
      yield* ["a", null, "b", {type: "data-source", data: 1}];
      return "c";
    });
    const view = tab.mount("chat");

    await view.chat.sendMessage({text: "?"}, {body: {tone: "dry"}});
    await view.shows("ready: ?|abc");

    const [question, {id, parts}] = JSON.parse(JSON.stringify(view.chat.messages));
    assert.deepEqual(parts, [{type: "step-start"}, {type: "text", text: "ab", state: "done"}, {type: "data-source", data: 1}, {type: "text", text: "c", state: "done"}]);
    assert.deepEqual(requests, [{board: 7, tone: "dry", id: "chat", messages: [question], trigger: "submit-message", responseId: id}]);

    await view.chat.regenerate();
    await until(() => view.chat.status === "ready" && view.chat.messages[1]?.id === requests[1].responseId);
    await view.shows("ready: ?|abc");
  });

  test("continues a message after a tool result, and keeps its parts after a reload", async (t) => {
    const model = new Model();
    const tab = await tabWith(t, async function* ({args: [{messages}], signal}) {
      yield* [{type: "start"}, {type: "start-step"}];
      if (messages.length === 1) yield* ["Where?", {type: "tool-input-available", toolCallId: "1", toolName: "locate", input: {}}];
      else yield* model.stream("tool", signal);
    });
    let view = tab.mount("chat", {sendAutomaticallyWhen: load("ai").lastAssistantMessageIsCompleteWithToolCalls});

    await view.chat.sendMessage({text: "?"});
    await view.chat.addToolOutput({tool: "locate", toolCallId: "1", output: "Bonn"});
    model.emit("tool", " Bonn");
    await view.shows("streaming: ?|Where? Bonn");

    const [question, answer] = view.chat.messages;
    await tab.reload();
    view = tab.mount("chat", {messages: [question, {...answer, parts: answer.parts.slice(0, 3)}]});
    model.emit("tool", ".", "");
    await view.shows("ready: ?|Where? Bonn.");
  });

  const call = (/** @type {string} */ toolCallId, toolName = "locate") => ({type: "tool-input-available", toolCallId, toolName, input: {to: [1]}});
  const searched = [call("s", "search"), {type: "tool-output-available", toolCallId: "s", output: 1}];
  for (const [name, replies] of Object.entries({
    "text after the page's result": [[call("1")], ["end"]],
    "text around each call": [["a", call("1"), "b"], ["c", call("2"), "d"], ["end"]],
    "text after the backend's result": [["a", ...searched, "end"]],
    "text in the step of a result": [[{type: "start-step"}, ...searched, "end", {type: "finish-step"}]],
    "text while one of two calls waits": [[call("1"), ...searched, "a"], ["end"]],
    "an empty answer to a result": [[call("1")], []],
  })) {
    test(`sends each tool result once: ${name}`, async (t) => {
      let requests = 0;
      const tab = await tabWith(t, async function* () {
        yield* replies[requests++];
      });
      const view = tab.mount("chat", {
        sendAutomaticallyWhen: load("ai").lastAssistantMessageIsCompleteWithToolCalls,
        onToolCall({toolCall: {toolName, toolCallId}}) {
          if (toolName === "locate") void view.chat.addToolOutput({tool: toolName, toolCallId, output: "Bonn"});
        },
      });

      await view.chat.sendMessage({text: "?"});
      await view.shows(`ready: ?|${replies.flat().filter((value) => typeof value === "string").join("")}`);
      assert.equal(requests, replies.length);
    });
  }

  test("resumes after approvals with the same message, whatever the page has stored", async (t) => {
    const model = new Model();
    let requests = 0;
    const tab = await tabWith(t, async function* ({signal}) {
      if (requests++) {
        yield* [{type: "tool-output-available", toolCallId: "yes", output: 1}, {type: "tool-output-denied", toolCallId: "no"}];
        return yield* model.stream("tool", signal);
      }

      yield* [{type: "start", messageMetadata: {model: "m"}}, {type: "reasoning-start", id: "r"}, {type: "reasoning-delta", id: "r", delta: "hm"}];
      yield* [{type: "reasoning-end", id: "r", providerMetadata: {m: {signature: "s"}}}, {type: "source-url", sourceId: "1", url: "a:b"}];
      yield* [{type: "data-price", data: 1}, ...searched, {...call("e"), dynamic: true}, {type: "tool-output-error", toolCallId: "e", errorText: "no"}, "Pay?"];
      for (const id of ["yes", "no"]) yield* [call(id, "pay"), {type: "tool-approval-request", toolCallId: id, approvalId: id, signature: "s", reason: "money"}];
    });

    const sendAutomaticallyWhen = load("ai").lastAssistantMessageIsCompleteWithApprovalResponses;
    let view = tab.mount("chat", {sendAutomaticallyWhen});

    await view.chat.sendMessage({text: "?"});
    await view.shows("ready: ?|Pay?");
    const unapproved = view.chat.messages;

    for (const id of ["yes", "no"]) await view.chat.addToolApprovalResponse({id, approved: id === "yes", reason: "because"});
    model.emit("tool", " Paid");
    await view.shows("streaming: ?|Pay? Paid");
    const partial = view.chat.messages;

    const onToolCall = t.mock.fn();
    for (const messages of [partial, unapproved, partial.slice(0, 1)]) {
      await tab.reload();
      view = tab.mount("chat", {messages, sendAutomaticallyWhen, onToolCall});
      await view.shows("streaming: ?|Pay? Paid");
      assert.deepEqual(JSON.parse(JSON.stringify(view.chat.messages)), JSON.parse(JSON.stringify(partial)));
      if (messages !== unapproved) assert.doesNotMatch(view.rendered.join(), /approval-requested|input-/);
    }

    model.emit("tool", ".", "");
    await view.shows("ready: ?|Pay? Paid.");
    assert.deepEqual([requests, onToolCall.mock.callCount(), sessionStorage.length], [2, 0, 0]);
  });

  test("resumes the records of version 0.5", async (t) => {
    const tab = await tabWith(t, () => "old");
    for (const [id, messageId] of Object.entries({first: "m1", continued: undefined})) {
      sessionStorage.setItem(`kleeblatt.ai ${tab.procedure} ${id}`, JSON.stringify({handle: await tab.session.stream(tab.procedure).handle, messageId}));
      await tab.mount(id).shows("ready: old");
    }
  });

  test("a failure to connect keeps the handle", async (t) => {
    const [model, proxy, procedure] = [new Model(), await Proxy.start(t), uniqueUri()];
    await (await open(t, {url: proxy.url})).register(procedure, answerWith(model), {resumable: true});
    const tab = await new Tab(t, procedure).reload();
    const view = tab.mount("chat");

    void view.chat.sendMessage({text: "?"});
    model.emit("?", "1");
    await view.shows("streaming: ?|1");

    proxy.down();
    const signedOut = () => open(t, {background: true, auth: {ticket: () => Promise.reject(new SignedOut())}});
    for (const session of [undefined, () => open(t, {url: proxy.url}), signedOut, () => open(t, {timing: {giveUpAfter: 1}})]) {
      await tab.reload();
      tab.transportOptions = {session};
      await tab.mount("chat").shows("error: ");
    }

    proxy.up = true;
    tab.transportOptions = {};
    await (await tab.reload()).mount("chat").shows("streaming: 1");
  });

  test("below the provider, a question waits for the connection of its own user", async (t) => {
    const [model, proxy] = [new Model(), await Proxy.start(t)];
    const tab = await tabWith(t, answerWith(model), proxy.url);
    proxy.down();
    tab.user = "ann";
    const view = tab.mount("chat");

    const unsent = view.chat.sendMessage({text: "Ann?"});
    await until(() => view.chat.messages.length);

    tab.user = "bob";
    view.render();
    await unsent;

    void view.chat.sendMessage({text: "Bob?"});
    proxy.up = true;
    model.emit("Bob?", "1");
    await until(() => view.chat.status === "streaming");

    tab.user = null;
    await (await tab.reload()).mount("chat").shows("error: ");
    tab.user = "bob";
    model.emit("Bob?", "2", "");
    await (await tab.reload()).mount("chat").shows("ready: 12");
    assert.deepEqual(model.started, ["Bob?"]);
  });

  test("awaits the body, and never sends it as the next user", async (t) => {
    const proxy = await Proxy.start(t);
    const tab = await tabWith(t, ({args: [{board}], details}) => `${details.caller_authid} ${board}`);
    let [user, isReady] = ["ann", false];
    const session = await open(t, {url: proxy.url, auth: {ticket: () => tokenFor(user)}});
    tab.transportOptions = {session, body: () => until(() => isReady).then(() => ({board: 8}))};
    const view = tab.mount("chat");

    void view.chat.sendMessage({text: "A?"});
    await view.shows("submitted: A?");

    user = "bob";
    proxy.cut();
    await until(() => session.details.authid === "bob");

    isReady = true;
    await view.shows("error: A?");
    assert.match(String(view.chat.error), /user_changed/);

    await view.chat.sendMessage({text: "B?"});
    await view.shows("ready: A?|B?|bob 8");
  });

  test("an answer starts although its chat unmounts before the run is open", async (t) => {
    const [model, proxy] = [new Model(), await Proxy.start(t)];
    const tab = await tabWith(t, answerWith(model), proxy.url);
    const view = tab.mount("chat");

    proxy.down();
    void view.chat.sendMessage({text: "?"});
    await view.shows("submitted: ?");
    view.unmount();

    proxy.up = true;
    await until(() => model.started.length);
    model.emit("?", "!", "");
    await until(() => model.ended.length);

    await tab.mount("chat").shows("ready: !");
  });

  test("a stop works offline, and ends the work after a reload", async (t) => {
    const [model, proxy] = [new Model(), await Proxy.start(t)];
    const tab = await tabWith(t, answerWith(model), proxy.url);
    const [running, unsent] = [tab.mount("running"), tab.mount("unsent")];
    void running.chat.sendMessage({text: "?"});
    model.emit("?", "!");
    await running.shows("streaming: ?|!");

    proxy.down();
    void unsent.chat.sendMessage({text: "never"});
    await unsent.shows("submitted: never");
    await unsent.stop();
    await unsent.shows("ready: never");

    const failed = assert.rejects(running.stop());
    await running.shows("ready: ?|!");
    await tab.session.close();
    await failed;

    proxy.up = true;
    await tab.reload();
    await tab.mount("running").shows("ready: ");
    await until(() => model.ended.length && sessionStorage.length === 0);
    assert.deepEqual(model.started, ["?"]);
  });

  test("a new question ends the chat's unfinished answer", async (t) => {
    const model = new Model();
    const view = (await tabWith(t, answerWith(model))).mount("chat");
    void view.chat.sendMessage({text: "A?"});
    model.emit("A?", "a");
    await view.shows("streaming: A?|a");

    await view.chat.stop();
    void view.chat.sendMessage({text: "B?"});
    model.emit("B?", "b");
    await view.shows("streaming: A?|a|B?|b");
    await until(() => model.ended.includes("A?"));

    await view.stop();
    await until(() => model.ended.includes("B?"));
  });

  test("an answer continues in another session after the application has closed the first", async (t) => {
    const model = new Model();
    const tab = await tabWith(t, answerWith(model));
    const view = tab.mount("chat");
    void view.chat.sendMessage({text: "?"});
    model.emit("?", "1");
    await view.shows("streaming: ?|1");

    await tab.session.close();
    await view.shows("error: ?|1");

    tab.session = await open(t);
    model.emit("?", "2", "");
    await tab.mount("chat").shows("ready: 12");
  });

  test("reports each failure once", async (t) => {
    const tab = await tabWith(t, async function* ({args: [{messages}]}) {
      const {text} = messages.at(-1).parts[0];
      if (text === "throw") throw new WampError("app.error.quota", "no credit");
      yield text === "chunk" ? {type: "error", errorText: "overloaded"} : 7;
    });

    for (const [text, message] of Object.entries({throw: /app.error.quota: no credit/, chunk: /overloaded/, number: /must yield text or chunks/})) {
      const view = tab.mount(text);
      await view.chat.sendMessage({text});
      await view.shows(`error: ${text}`);
      assert.match(String(view.chat.error), message);
      assert.equal(sessionStorage.length, 0);
    }

    tab.procedure = uniqueUri();
    const view = tab.mount("absent");
    await view.chat.sendMessage({text: "?"});
    await view.shows("error: ?");
    assert.match(String(view.chat.error), /no_such_procedure/);

    await view.chat.resumeStream();
    await view.shows("ready: ?");
  });
});
