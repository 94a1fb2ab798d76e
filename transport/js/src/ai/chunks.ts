// Converts the items of a run to the chunks of the AI SDK's message stream.

import type {UIMessageChunk} from "ai";
import type {Run} from "../../kleeblatt.js";

/** Yields a run's items and then its result, without empty values. */
async function* valuesOf(run: Run): AsyncGenerator<string | UIMessageChunk> {
  const check = (value: any) => {
    if (typeof value === "string" || typeof value.type === "string") return value;
    throw new TypeError("the chat procedure must yield text or chunks with a type, such as those of toUIMessageStream");
  };
  for await (const item of run) {
    if (item) yield check(item);
  }
  const result = await run.result;
  if (result) yield check(result);
}

/** Turns each sequence of strings into one text part. */
async function* wrapText(values: AsyncIterable<string | UIMessageChunk>): AsyncGenerator<UIMessageChunk> {
  const id = "kleeblatt-text";
  let isInText = false;
  for await (const value of values) {
    const isText = typeof value === "string";
    if (isText !== isInText) yield {type: isText ? "text-start" : "text-end", id};
    isInText = isText;
    yield isText ? {type: "text-delta", id, delta: value} : value;
  }
  if (isInText) yield {type: "text-end", id};
}

/**
 * Yields the chunks of an answer. A new message starts with its id, so that a replay replaces the partial message in the page.
 * An answer that continues a message has no `messageId` and gets no start, at which a replay would erase the earlier parts.
 */
export async function* chunksOf(run: Run, messageId: string | undefined): AsyncGenerator<UIMessageChunk> {
  let isFirst = true;
  for await (const chunk of wrapText(valuesOf(run))) {
    if (chunk.type !== "start") {
      if (isFirst && messageId && chunk.type !== "error") yield {type: "start", messageId};
      yield chunk;
    } else if (!messageId) {
      yield {type: "message-metadata", messageMetadata: chunk.messageMetadata};
    } else {
      yield isFirst ? {...chunk, messageId: chunk.messageId ?? messageId} : chunk;
    }
    isFirst = false;
  }
}
