import {detailsKey, isAuthorizerException} from "./details.ts";
import {type Dict, maxRequests, transientErrors, unavailable} from "./protocol.ts";

export class WampError extends Error {
  // The bundler renames classes, and consoles show their names.
  static override name = "WampError";
  override name = "WampError" as const;
  uri: string;
  args: any[];
  kwargs: Dict;

  constructor(uri: string, args?: unknown, kwargs?: Dict) {
    // Applications often pass a text, as they do to Error.
    const list = Array.isArray(args) ? args : [args ?? []].flat();
    super(typeof list[0] === "string" ? `${uri}: ${list[0]}` : uri);
    this.uri = uri;
    this.args = list;
    this.kwargs = kwargs ?? {};
  }
}

/** A token function throws this to close the session permanently. */
export class SignedOut extends WampError {
  static override name = "SignedOut";

  constructor(text = "the user signed out") {
    super("kleeblatt.error.signed_out", text);
  }
}

/** The connection closed before the response arrived. A callee can forward the same URI, but not this class. */
export class ConnectionLost extends WampError {}

/** The router closed the connection because of this request, so it must not be sent again. */
export class FatalRequest extends WampError {}

/** Returns the URI of a WampError, and "" for any other exception. */
export function uriOf(error: unknown): string {
  return error instanceof WampError ? error.uri : "";
}

export function isTransient(error: unknown): boolean {
  return transientErrors.includes(uriOf(error));
}

/** Some authorizers deny by throwing, so only a request that restores an earlier grant is repeated after that. */
export function mayRetryRestore(error: unknown): boolean {
  return isTransient(error) || isAuthorizerException(error);
}

/** Marks the error of a request as if the router had sent it, so that `hideErrors` knows it from a handler's own. */
export function markAsReceived<T>(error: T): T {
  if (error instanceof WampError && !(detailsKey in error))
    Reflect.defineProperty(error, detailsKey, {value: undefined});
  return error;
}

/** Returns the message of an exception. It accepts any value, including one that cannot be converted to a string. */
export function messageOf(error: any): string {
  try {
    return String(error?.message ?? error);
  } catch {
    return "an exception without a message";
  }
}

export function checkRequestLimit(count: number): void {
  if (count >= maxRequests) {
    throw new WampError(unavailable, `${count} requests are in flight: await some of them first`);
  }
}
