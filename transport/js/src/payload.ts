// The arguments of requests, results and errors.

import type {Signal} from "./async.ts";
import {type Codec, Encoded, type Slab} from "./codec.ts";
import {detailsKey} from "./details.ts";
import {messageOf, WampError} from "./errors.ts";
import {type Dict, invalidArgument} from "./protocol.ts";

/** The last elements of a message: none, args, or args and kwargs. */
export type Payload = Encoded[];

const maxUriLength = 1024;

export class Result {
  static name = "Result";
  args: any[];
  kwargs: Dict;

  constructor(args: unknown[] = [], kwargs: Dict = {}) {
    this.args = args;
    this.kwargs = kwargs;
  }
}

/** Returns the value of a result: a single argument as it is, and anything more as a Result. */
export function resultValue(args?: unknown[], kwargs?: Dict): any {
  const hasMore = (args && args.length > 1) || (kwargs && Object.keys(kwargs).length);
  return hasMore ? new Result(args ?? [], kwargs ?? {}) : args?.[0];
}

/**
 * Encodes arguments. It checks their encoded form, because toJSON can change a value's type. Pass mayShare unless the
 * result is stored for long.
 */
export function encodePayload(codec: Codec, args: unknown, kwargs?: unknown, mayShare?: boolean | Slab): Payload {
  const encodedArgs = new Encoded(codec, args, mayShare);
  if (codec.containerType(encodedArgs.data) !== "array") {
    throw new WampError(invalidArgument, "args must be an array: use [value]");
  }

  const hasKwargs = kwargs && !(Array.isArray(kwargs) && !kwargs.length);
  if (!hasKwargs) return (args as unknown[]).length === 0 ? [] : [encodedArgs];

  const encodedKwargs = new Encoded(codec, kwargs, mayShare);
  const isObject = codec.containerType(encodedKwargs.data) === "object";
  if (!isObject) throw new WampError(invalidArgument, "kwargs must be an object: use {name: value}");
  return [encodedArgs, encodedKwargs];
}

/** Encodes the return value of a handler. */
export function encodeResult(codec: Codec, value: unknown, mayShare?: boolean): Payload {
  if (!(value instanceof Result)) return value === undefined ? [] : encodePayload(codec, [value], undefined, mayShare);
  try {
    return encodePayload(codec, value.args, value.kwargs, mayShare);
  } catch (e) {
    // This is not a WampError, because the caller's arguments are not at fault.
    throw new TypeError(`invalid Result: ${messageOf(e)}`, {cause: e});
  }
}

function isValidUri(uri: unknown): boolean {
  return (
    typeof uri === "string" &&
    uri.length <= maxUriLength &&
    uri.split(".").every((part) => /^[^\s#\p{Cs}]+$/u.test(part))
  );
}

/** Returns the URI and the payload for any exception of a handler. Only a WampError chooses them. */
export function encodeError(codec: Codec, error: unknown): [string, ...Payload] {
  let text;
  try {
    // Some libraries end their session when they receive an invalid URI.
    if (error instanceof WampError && isValidUri(error.uri)) {
      return [error.uri, ...encodePayload(codec, error.args, error.kwargs)];
    }
    text = messageOf(error);
  } catch (e) {
    text = `cannot encode the procedure's error: ${messageOf(e)}`;
  }
  return ["wamp.error.runtime_error", ...encodePayload(codec, [wellFormed(text)], {})];
}

/** Applies the option `hideErrors`: returns a handler's error if it is meant for the caller, and otherwise logs it. */
export function hideError(error: unknown, procedure: string, signal: Signal): unknown {
  if (signal.aborted && error === signal.reason) return error;

  // The caller would take the router's error for a nested request for that of its own call.
  const isForCaller =
    error instanceof WampError &&
    isValidUri(error.uri) &&
    !(detailsKey in error && /^(wamp|kleeblatt)\./.test(error.uri));
  if (isForCaller) return error;

  console.error("the procedure %s failed:", JSON.stringify(procedure), error);
  return new Error("the procedure failed; the callee's log has the cause");
}

export function payloadBytes(payload: Payload): number {
  return payload.reduce((sum, part) => sum + part.data.length, 0);
}

/** Replaces unpaired surrogates, which routers reject in URIs and options. */
export function wellFormed(text: string): string {
  return text.replace(/\p{Cs}/gu, "\uFFFD");
}
