// The arguments of connect.

import type * as api from "../kleeblatt.js";
import {failLogin, findAuthMethod} from "./auth.ts";
import type {Codec} from "./codec.ts";
import {json} from "./json.ts";
import {msgpack} from "./msgpack.ts";
import {connectOptions, parseString} from "./options.ts";
import type {Dict} from "./protocol.ts";
import {checkRuntime} from "./runtime.ts";
import {Timing, timingKey} from "./timing.ts";

type PlainOption = "wait" | "background" | "onstatus" | "onnotrecorded" | "signal" | "longpoll" | "hideErrors";

export interface Config extends Pick<api.Options, PlainOption> {
  urls: string[];
  realm: string;
  agent: string;
  auth: api.Auth;
  codec: Codec;
  timing: Timing;
  /** It is undefined unless the application has set it. */
  silenceTimeout?: number;
  tokenTimeout: number;
}

function parseTimeout(options: Dict, name: string): number | undefined {
  const ms = options[name];
  if (ms === undefined || ms === null) return undefined;
  if (!(ms >= 0)) throw new TypeError(`${name} is ${ms}: use milliseconds, or 0 for no limit`);
  return Number(ms);
}

/**
 * The URL class of React Native prepends the base even to a WebSocket URL, and older versions
 * append a slash to the path.
 */
function resolveUrl(url: string): string {
  const {href} = new URL(url, /^\w+:\/\//.test(url) ? undefined : globalThis.location?.href);
  return href === `${url}/` && /\/\/.+\//.test(url) ? url : href;
}

function parseUrl(url: string | URL): string {
  const parsed = /^[^/]+:\d+(\/|$)/.test(`${url}`) ? "" : resolveUrl(`${url}`).replace(/^http/, "ws");
  if (!/^wss?[:+]/.test(parsed)) throw new TypeError(`invalid URL ${url}: use ws://HOST:PORT/ws`);
  return parsed;
}

/** Returns the URL of the node that has served this module. */
function defaultUrl(): string {
  const {url} = import.meta;
  if (!/^https?:/.test(url)) failLogin('a URL is required: connect("ws://127.0.0.1:8080/ws")');
  // Bundlers would take `new URL("ws", url)` for an asset.
  return url.replace(/[^/?#]*([?#].*)?$/, "ws");
}

/** Rejects credentials with which no attempt can succeed. */
function checkAuth({authid, ...secrets}: Dict): void {
  parseString("auth.authid", authid ?? "");
  if (typeof secrets.ticket !== "function") parseString("auth.ticket", secrets.ticket ?? "");

  const methods = Object.keys(secrets);
  for (const method of methods) findAuthMethod(method);
  if (methods.length && methods.every((method) => (secrets[method] ?? null) === null)) {
    throw new TypeError(`auth.${methods[0]} is not set: pass a string, or a function that returns one`);
  }
}

export function parseConfig(args: any[]): Config {
  // The comparison is by name, because Jest runs its tests in another realm.
  const hasUrls = args[0]?.constructor?.name !== "Object";
  const [urlList, rawOptions, surplus] = hasUrls ? args : [undefined, ...args];
  const options = connectOptions.parse(rawOptions, surplus);

  const serializer = options.serializer || "msgpack";
  if (serializer !== "msgpack" && serializer !== "json") {
    throw new TypeError(`unknown serializer ${serializer}: use msgpack or json`);
  }

  const silenceTimeout = parseTimeout(options, "silenceTimeout");
  const tokenTimeout = parseTimeout(options, "tokenTimeout") ?? 10_000;
  const auth = options.auth || {};
  checkAuth(auth);

  const urls = [urlList ?? defaultUrl()].flat().map(parseUrl);
  if (!urls.length) throw new TypeError("the list of URLs is empty: name at least one node");

  checkRuntime(serializer !== "json");
  return {
    ...options,
    urls,
    realm: options.realm ?? "realm1",
    agent: options.agent || "kleeblatt.js",
    auth,
    codec: serializer === "json" ? json : msgpack,
    timing: Object.assign(new Timing(), rawOptions?.[timingKey]),
    silenceTimeout,
    tokenTimeout,
  };
}
