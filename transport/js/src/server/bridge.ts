// Requests to the HTTP bridge.

import {Result} from "kleeblatt";
import type {BackendOptions, RequestOptions, UserId} from "../../kleeblatt-server.js";
import {toBase64, utf8} from "../bytes.ts";
import {json} from "../json.ts";
import type {Dict} from "../protocol.ts";
import {authidOf, checkKeys, required} from "./settings.ts";

const timedOut = "wamp.error.timeout";
const networkFailure = "wamp.error.network_failure";
const unavailable = "wamp.error.unavailable";
const defaultTimeout = 5000;
const maxTimeout = 300_000;
const firstRetryDelay = 100;
const maxRetryDelay = 2000;

export class BridgeError extends Error {
  // The bundler renames classes, and consoles show their names.
  static override name = "BridgeError";
  override name = "BridgeError";
  uri: string;
  status: number | undefined;
  args: any[];
  kwargs: Dict;

  constructor(uri: string, text: string, details: {status?: number; args?: any[]; kwargs?: Dict; cause?: unknown}) {
    super(`${uri}: ${text}`, details);
    this.uri = uri;
    this.status = details.status;
    this.args = details.args ?? [];
    this.kwargs = details.kwargs ?? {};
  }
}

type Route = "publish" | "call";
type Attempt = {signal: AbortSignal; index: number};

function urlOf(settings: BackendOptions, route: Route): URL {
  const base = required(settings, "url");
  if (!/^https?:\/\/[^@?#]+$/.test(base)) throw new TypeError("url must be an HTTP URL without credentials or a query, such as http://127.0.0.1:8080");
  const url = new URL(`${base.replace(/\/$/, "")}/${route}`);
  if (settings.realm) url.searchParams.set("realm", settings.realm);
  return url;
}

/** Successive attempts take turns among the URLs. All are checked, so that a mistake shows before an outage. */
function urlOfAttempt(settings: BackendOptions, route: Route, attempt: number): URL {
  const urls = (settings.url?.length ? [settings.url].flat() : [""]).map((url) => urlOf({...settings, url}, route));
  return urls[attempt % urls.length]!;
}

/** The Fetch standard hides the cause of a network error, but Node.js reports it. */
function wasRefused(error: any): boolean {
  return error?.cause?.code === "ECONNREFUSED";
}

function decodeIfJson(text: string): Dict | undefined {
  try {
    return json.decode(text);
  } catch {
    return undefined;
  }
}

async function post(settings: BackendOptions, route: Route, message: Dict, {signal, index}: Attempt): Promise<Dict> {
  const url = urlOfAttempt(settings, route, index);
  const login = toBase64(utf8(`${settings.authid ?? "backend"}:${required(settings, "password")}`));
  const headers = {"Content-Type": "application/json", Authorization: `Basic ${login}`};
  const body = json.encode(message) as string;
  const subject = `${JSON.stringify(message.topic ?? message.procedure)} at ${url}`;
  let status, reply;
  try {
    const response = await fetch(url, {method: "POST", headers, body, signal, redirect: "manual"});
    status = response.status;
    reply = decodeIfJson(await response.text());
  } catch (cause) {
    if (wasRefused(cause)) throw new BridgeError(unavailable, `${subject} was not sent, because the connection was refused: check that the node runs`, {cause});
    throw new BridgeError(signal.aborted ? timedOut : networkFailure, `${subject} got no response, so its outcome is unknown`, {cause});
  }
  if (typeof reply?.error === "string" && Array.isArray(reply.args)) {
    const reason = typeof reply.args[0] === "string" ? reply.args[0] : `status ${status}`;
    throw new BridgeError(reply.error, `${subject} failed: ${reason}`, {status, args: reply.args, kwargs: reply.kwargs});
  }
  if (status === 200 && reply?.[route === "publish" ? "id" : "args"]) return reply;
  const remedy = "check that url leads to a running node whose configuration sets bridge";
  throw new BridgeError(networkFailure, `${subject} got status ${status}, but not from the bridge: ${remedy}`, {status});
}

/** Repeats an attempt with backoff, and throws its latest error when the time does not suffice for another. */
async function retry<T>(timeout: number, isRetryable: (error: BridgeError) => boolean, run: (attempt: Attempt) => Promise<T>): Promise<T> {
  if (!Number.isInteger(timeout) || timeout < 1 || timeout > maxTimeout) throw new TypeError(`timeout must be 1 to ${maxTimeout} milliseconds`);
  const deadline = Date.now() + timeout;
  const signal = AbortSignal.timeout(timeout);
  for (let index = 0; ; index++) {
    const delay = Math.min(firstRetryDelay * 2 ** index, maxRetryDelay);
    try {
      return await run({signal, index});
    } catch (e) {
      if (!(e instanceof BridgeError) || !isRetryable(e) || Date.now() + delay >= deadline) throw e;
    }
    await new Promise((resolve) => setTimeout(resolve, (delay * (1 + Math.random())) / 2));
  }
}

/** A 503 can also come from a proxy, or from a procedure that has run. The router never passes on a procedure's `unavailable`. */
function hadNoEffect(route: Route, {status, uri}: BridgeError): boolean {
  if (status === undefined) return uri === unavailable;
  return status === 503 && (route === "call" ? uri === unavailable : uri !== networkFailure);
}

function isTransient({status}: BridgeError): boolean {
  return status === undefined || status >= 502;
}

function send(settings: BackendOptions, route: Route, target: Dict, args: unknown[], request: RequestOptions): Promise<any> {
  checkKeys(route, request, ["kwargs", "options", "timeout"]);
  if (!Array.isArray(args)) throw new TypeError("args must be an array: use [value]");
  const {kwargs, timeout = defaultTimeout} = request;
  const options = route === "call" ? {timeout, ...request.options} : request.options;
  const isRetryable = (error: BridgeError) => hadNoEffect(route, error);
  return retry(timeout, isRetryable, (attempt) => post(settings, route, {...target, args, kwargs, options}, attempt));
}

export async function publish(settings: BackendOptions, topic: string, args: unknown[], request: RequestOptions): Promise<{id: number}> {
  return send(settings, "publish", {topic}, args, request);
}

export async function call(settings: BackendOptions, procedure: string, args: unknown[], request: RequestOptions): Promise<any> {
  const reply = await send(settings, "call", {procedure}, args, request);
  const result = new Result(reply.args, reply.kwargs);
  return result.args.length > 1 || Object.keys(result.kwargs).length ? result : result.args[0];
}

export async function recheck(settings: BackendOptions, user: UserId, request: RequestOptions): Promise<void> {
  checkKeys("recheck", request, ["timeout"]);
  const authid = authidOf(user);
  let unconfirmed: string[] | undefined;
  try {
    await retry(request.timeout ?? defaultTimeout, isTransient, async (attempt) => {
      const {args} = await post(settings, "call", {procedure: "kleeblatt.user.recheck", args: [authid]}, attempt);
      unconfirmed = args[0].unconfirmed as string[];
      if (unconfirmed.length) throw new BridgeError(timedOut, `no confirmation from ${unconfirmed.join(", ")}`, {});
    });
  } catch (cause) {
    if (!(cause instanceof BridgeError) || !isTransient(cause)) throw cause;
    const text = `the recheck of ${JSON.stringify(authid)} is incomplete, so the user may keep access until the next token renewal: repeat it`;
    throw new BridgeError(timedOut, text, {kwargs: {unconfirmed}, cause});
  }
}
