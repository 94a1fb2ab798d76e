// The entry point kleeblatt/ai. It imports only types from the AI SDK.

import type {ChatTransport, UIMessage, UIMessageChunk} from "ai";
import type * as api from "../../kleeblatt-ai.js";
import type {Run} from "../../kleeblatt.js";
import {chunksOf} from "./chunks.ts";

/** The record of an unfinished answer, which survives a reload. */
interface Saved {
  handle: string;
  /** It is missing if the answer continues an existing message. */
  messageId?: string;
  /** The user has stopped the answer, and the backend has not confirmed that yet. */
  isStopped?: boolean;
}

/** An unfinished answer that this page has started or resumed. */
interface Answer {
  /** Resolves when the run is open. */
  saved: Promise<Saved>;
  stopped: AbortController;
}

/** The answers by the keys of their chats. They are not in the transport, because components create transports as they render. */
const answers = new Map<string, Answer>();

function ignore(): void {}

function uriOf(error: unknown): string | undefined {
  return (error as {uri?: string} | undefined)?.uri;
}

function randomId(): string {
  // crypto.randomUUID is missing on pages without HTTPS.
  return Array.from(crypto.getRandomValues(new Uint8Array(12)), (byte) => byte.toString(16).padStart(2, "0")).join("");
}

/** One chat's record in the application's storage. Without a storage, an answer survives everything but a reload. */
class Slot {
  readonly key: string;
  #storage: api.ChatTransportOptions["storage"];

  constructor({procedure, storage}: api.ChatTransportOptions, chatId: string) {
    this.key = `kleeblatt.ai ${procedure} ${chatId}`;
    this.#storage = storage;
  }

  load(): Saved | undefined {
    try {
      const saved = JSON.parse((this.#storage ?? globalThis.sessionStorage).getItem(this.key) ?? "");
      return typeof saved.handle === "string" ? saved : undefined;
    } catch {
      return undefined;
    }
  }

  save(saved: Saved): void {
    try {
      (this.#storage ?? globalThis.sessionStorage)?.setItem(this.key, JSON.stringify(saved));
    } catch (e) {
      console.warn("kleeblatt: this answer will not survive a reload, because its handle cannot be stored", e);
    }
  }

  /** Removes the record, unless a later answer has replaced it. */
  clear({handle}: Saved): void {
    if (this.load()?.handle === handle) (this.#storage ?? globalThis.sessionStorage).removeItem(this.key);
  }
}

export class KleeblattChatTransport<Message extends UIMessage> implements api.KleeblattChatTransport<Message> {
  readonly resumeStreamIsReplay = true;
  #options: api.ChatTransportOptions;

  constructor(options: api.ChatTransportOptions) {
    if (!options?.session || !options.procedure) throw new TypeError("KleeblattChatTransport needs the options session and procedure");
    this.#options = options;
  }

  async sendMessages({chatId, messages, trigger, messageId, body}: Parameters<ChatTransport<Message>["sendMessages"]>[0]) {
    const {procedure, body: common} = this.#options;
    // The SDK adds the answer to an existing message after tool results and approvals.
    const previous = messages.find(({id}) => id === messageId) ?? messages.at(-1);
    const isContinuation = trigger === "submit-message" && previous?.role === "assistant";
    const responseId = isContinuation ? previous.id : randomId();
    const fields = {...(typeof common === "function" ? common() : common), ...body, id: chatId, messages, trigger, messageId, responseId};
    // The backend gets the same values as over HTTP, whatever the serializer.
    const request = JSON.parse(JSON.stringify(fields));

    this.stop(chatId).catch(ignore);
    const slot = new Slot(this.#options, chatId);
    const stopped = new AbortController();
    const run = this.#session().then((session) => session.stream(procedure, [request], {signal: stopped.signal}));
    const saved = run.then(async ({handle}) => {
      const record = {handle: await handle, messageId: isContinuation ? undefined : responseId};
      if (!stopped.signal.aborted) slot.save(record);
      return record;
    });
    const answer = {saved, stopped};
    answers.set(slot.key, answer);
    return read(slot, answer, () => run);
  }

  async reconnectToStream({chatId}: {chatId: string}) {
    const slot = new Slot(this.#options, chatId);
    let answer = answers.get(slot.key);
    if (!answer) {
      const saved = slot.load();
      if (saved?.isStopped) this.stop(chatId).catch(ignore);
      if (!saved || saved.isStopped) return null;
      answer = {saved: Promise.resolve(saved), stopped: new AbortController()};
      answers.set(slot.key, answer);
    }
    const {signal} = answer.stopped;
    return read(slot, answer, async (handle) => (await this.#session()).attach(handle, {signal}));
  }

  async stop(chatId: string): Promise<void> {
    const slot = new Slot(this.#options, chatId);
    const answer = answers.get(slot.key);
    const stored = slot.load();
    answers.delete(slot.key);
    answer?.stopped.abort();
    if (stored) slot.save({...stored, isStopped: true});
    // A run whose opening has been aborted has no handle, and its handler never starts.
    const saved = answer ? await answer.saved.catch(ignore) : stored;
    if (!saved) return;
    try {
      // The aborted signal makes this a reader that reads nothing.
      await (await this.#session()).attach(saved.handle, {signal: AbortSignal.abort()}).cancel();
    } catch (e) {
      if (uriOf(e) !== "kleeblatt.error.run_lost" && uriOf(e) !== "kleeblatt.error.run_unreachable") throw e;
    }
    slot.clear(saved);
  }

  async #session(): Promise<api.ChatSession> {
    const {session} = this.#options;
    return typeof session === "function" ? session() : session;
  }
}

/**
 * Returns an answer's chunks, and forgets the answer when the SDK has read its end. The SDK cancels the stream at an unmount,
 * which leaves the run and its record alone.
 */
function read(slot: Slot, answer: Answer, open: (handle: string) => Promise<Run>): ReadableStream<UIMessageChunk> {
  let saved: Saved | undefined;
  const forget = () => {
    if (answers.get(slot.key) === answer) answers.delete(slot.key);
    if (saved) slot.clear(saved);
  };
  const chunks = (async function* () {
    saved = await answer.saved;
    yield* chunksOf(await open(saved.handle), saved.messageId);
  })();
  // A generator finishes its current step before it returns, so the backend starts even if the stream is canceled at once.
  let first: ReturnType<typeof chunks.next> | undefined = chunks.next();
  first.catch(() => saved || forget());
  const {signal} = answer.stopped;
  let isCanceled = false;

  return new ReadableStream({
    start(controller) {
      // The SDK treats an AbortError as a stop: it reports no error, and sends no automatic follow-up.
      signal.addEventListener("abort", () => controller.error(signal.reason));
    },
    async pull(controller) {
      const step = first ?? chunks.next();
      first = undefined;
      try {
        const {done, value} = await step;
        if (isCanceled || signal.aborted) return;
        // The SDK stops reading at an error chunk.
        if (done || value.type === "error") forget();
        if (done) controller.close();
        else controller.enqueue(value);
      } catch (e) {
        if (isCanceled || signal.aborted) return;
        // Another session can continue after the application has closed this one.
        if (uriOf(e) !== "kleeblatt.error.closed") forget();
        throw uriOf(e) === "wamp.error.canceled" ? new DOMException("another page has stopped the answer", "AbortError") : e;
      }
    },
    cancel() {
      isCanceled = true;
      chunks.return().catch(ignore);
    },
  }, {highWaterMark: 0});
}
