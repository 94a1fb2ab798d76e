// Sends a list of events in requests that the bridge accepts.

import type {Published} from "../../kleeblatt-server.js";
import {utf8} from "../bytes.ts";
import {mayHaveRun} from "../protocol.ts";
import {BridgeError, errorOf, networkFailure, timedOut, unavailable} from "./errors.ts";

const maxEvents = 1000;
/** The default of limits.body, and of nginx. */
const maxBodyBytes = 1 << 20;
const unknownOutcomes = [timedOut, networkFailure, mayHaveRun];

type EncodedEvent = {name: string; body: string};
type Outcome = Published | BridgeError;

export class PublishAllError extends BridgeError {
  static override name = "PublishAllError";
  results: Outcome[];
  published: number[];
  notPublished: number[];
  inDoubt: number[];

  constructor(results: Outcome[]) {
    const published: number[] = [];
    const notPublished: number[] = [];
    const inDoubt: number[] = [];
    for (const [index, result] of results.entries()) {
      if (!(result instanceof BridgeError)) published.push(index);
      else if (unknownOutcomes.includes(result.uri)) inDoubt.push(index);
      else notPublished.push(index);
    }

    const index = inDoubt[0] ?? notPublished[0];
    const cause = results[index] as BridgeError;
    const counts = `${published.length} published, ${notPublished.length} not, ${inDoubt.length} in doubt`;
    const text = `publishAll is incomplete (${counts}); publication ${index}${cause.message.slice(cause.uri.length)}`;
    super(cause.uri, text, {status: cause.status, cause});

    this.results = results;
    this.published = published;
    this.notPublished = notPublished;
    this.inDoubt = inDoubt;
  }
}

/** Returns the events for one request. One that exceeds maxBytes goes alone, because the limit may be higher. */
function nextBatch(events: EncodedEvent[], start: number, maxBytes: number): EncodedEvent[] {
  const batch = [];
  let size = 1;
  for (const event of events.slice(start, start + maxEvents)) {
    size += utf8(event.body).length + 1;
    if (batch.length && size > maxBytes) break;
    batch.push(event);
  }
  return batch;
}

export async function publishList(
  events: EncodedEvent[],
  send: (body: string, count: number) => Promise<Published[]>,
): Promise<Published[]> {
  const results: Outcome[] = [];
  let maxBytes = maxBodyBytes;

  while (results.length < events.length) {
    const batch = nextBatch(events, results.length, maxBytes);
    const body = `[${batch.map((event) => event.body).join()}]`;
    try {
      const replies = await send(body, batch.length);
      results.push(...replies.map((reply, i) => errorOf(batch[i].name, 200, reply) ?? reply));
    } catch (error) {
      if (!(error instanceof BridgeError)) throw error;

      if (error.status !== 413) {
        const skipped = new BridgeError(
          unavailable,
          "the event was not sent, because an earlier request has failed",
          {},
        );
        results.push(...batch.map(() => error));
        while (results.length < events.length) results.push(skipped);
      } else if (batch.length > 1) {
        // The node or a proxy has a lower limit, and has published none of them.
        maxBytes = utf8(body).length / 2;
      } else {
        results.push(error);
      }
    }
  }

  if (results.some((result) => result instanceof BridgeError)) throw new PublishAllError(results);
  return results as Published[];
}
