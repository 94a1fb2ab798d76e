// The entry point of kleeblatt.js. docs/clients/javascript.md is the guide, and kleeblatt.d.ts has the public types.
//
// A Connection is one WebSocket with one WAMP session. A Session is the object that the application holds, and it
// outlives its connections. These parts keep the state that has to be restored on the next one:
//
//   Topics        subscriptions; Resumer has the position from which the router resumes the kept ones
//   Memberships   presence in topics, and their lists of members
//   Procedures    registrations
//   OnceStream    publications that are retried until they are acknowledged
//   Testaments    testaments, which follow the client to its next session
//
// Streams and RunServer are the two ends of resumable calls. Their steps are ordinary calls, so they restore nothing.

import type * as api from "../kleeblatt.js";
import {parseConfig} from "./config.ts";
import {type Prepare, prepareKey} from "./host.ts";
import {Session} from "./session.ts";

export {SignedOut, WampError} from "./errors.ts";
export {Result} from "./payload.ts";

export async function connect(urls?: unknown, options?: api.Options): Promise<api.Session> {
  return Session.open(parseConfig([urls, options]));
}

const prepare: Prepare = (urls, options, predecessor) =>
  Session.prepare(parseConfig([urls, options]), predecessor as Session);
connect[prepareKey] = prepare;

/** Encodes a value as the node does for the placeholders of template rules. */
export function uriComponent(value: string | number | bigint): string {
  return `${value}`.replace(/[.#%\p{White_Space}]/gu, (character) =>
    character === "." ? "%2E" : encodeURIComponent(character),
  );
}
