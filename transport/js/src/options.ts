// Validation of arguments and options. A router aborts the session for a value of the wrong type, so the client checks
// every option that it knows before it sends a request.

import {type Codec, Encoded} from "./codec.ts";
import {msgpack} from "./msgpack.ts";
import {wellFormed} from "./payload.ts";
import type {Dict} from "./protocol.ts";
import {hasUncheckedOptions} from "./violation.ts";

interface Rule {
  /** Completes the sentence "NAME must be". */
  expected: string;
  /** Returns the value to use, or undefined if it is invalid. */
  parse(value: any): unknown;
}

const maxFilterEntries = 65536;

/** Returns a value as the router would see it. The copy is not affected by later changes to the original. */
function wireCopy(value: unknown): any {
  if (typeof value === "string") return wellFormed(value);
  return typeof value === "object" || typeof value === "bigint" ? msgpack.decode(msgpack.encode(value)) : value;
}

/** A rule for an option that only the client reads. */
function local(expected: string, isValid: (value: any) => unknown): Rule {
  return {expected, parse: (value) => (isValid(value) ? value : undefined)};
}

/** A rule for an option that the client sends to the router. */
function sent(expected: string, isValid: (value: any) => unknown): Rule {
  const {parse} = local(expected, isValid);
  return {expected, parse: (value) => parse(wireCopy(value))};
}

function listOf(expected: string, isValid: (value: any) => boolean): Rule {
  const isValidList = (list: unknown) => Array.isArray(list) && list.length <= maxFilterEntries && list.every(isValid);
  return sent(`an array of at most ${maxFilterEntries} ${expected}`, isValidList);
}

/** Converts numbers, numeric strings and bigint, and returns NaN for anything else. */
function toNumber(value: unknown): number {
  return /number|string|bigint|boolean/.test(typeof value) ? Number(value) : NaN;
}

const isString = (value: unknown) => typeof value === "string";
const isWholeNumber = (value: any) => Number.isInteger(value) && value >= 0 && value <= 2 ** 53;
const isPositive = (value: any) => isWholeNumber(value) && value > 0;

const flag: Rule = {expected: "", parse: Boolean};
const anything = local("", () => true);
const callback: Rule = {
  expected: "a function",
  parse: (value) => (typeof value === "function" ? value : value ? undefined : null),
};
const signal = local(
  "an AbortSignal",
  (value) => value.addEventListener && value.removeEventListener && "aborted" in value,
);
const boolean = sent("true or false", (value) => typeof value === "boolean");
const string = sent("a string", isString);
const wholeNumber = sent("a whole number", isWholeNumber);
const positiveNumber = sent("a positive whole number", isPositive);
const sessionIds = listOf("session ids", isPositive);
const strings = listOf("strings", isString);
const retainFor = sent("a positive whole number of milliseconds", isPositive);
const rkey = sent("a string or a number", (value) => /string|bigint/.test(typeof value) || Number.isFinite(value));
const state = sent("an object", (value) => Object.prototype.toString.call(value) === "[object Object]");

const timeout: Rule = {
  expected: "a number of milliseconds",
  parse(value) {
    // A negative timeout is a deadline that has passed, and NaN is no limit.
    const ms = toNumber(value);
    return Number.isNaN(ms) && typeof value !== "number" ? undefined : ms;
  },
};

const interval: Rule = {
  expected: "a number of milliseconds",
  parse(value) {
    const ms = Math.ceil(toNumber(value || 0));
    return isWholeNumber(ms) ? ms : undefined;
  },
};

/** Options that only the router can validate. */
const routerOption = /_|^(x|ppt|enc)[A-Z]/;
/** The options that are validated although they are not listed for a method. */
const aliasRules = new Map<string, Rule>(
  Object.entries({
    xShard: string,
    x_shard: string,
    xRetainFor: retainFor,
    x_retain_for: retainFor,
    forwardTimeout: boolean,
    runmode: string,
    rkey,
  }),
);

/** The options of one method. */
export class OptionSchema {
  #usage: string;
  #rules: Map<string, Rule>;
  #allowsRouterOptions: boolean;

  constructor(usage: string, rules: Record<string, Rule>, allowsRouterOptions = true) {
    this.#usage = usage;
    this.#rules = new Map(Object.entries(rules));
    this.#allowsRouterOptions = allowsRouterOptions;
  }

  /**
   * Returns a validated copy of the options, without those that are undefined. `surplus` is the
   * argument that follows them.
   */
  parse(options: any, surplus?: unknown): Dict {
    if (surplus !== undefined || typeof (options ?? {}) !== "object") throw this.misuse();

    const parsed: Dict = {};
    for (const name in options) {
      const rule = this.#rules.get(name) ?? (this.#allowsRouterOptions ? aliasRules.get(name) : undefined);
      if (!rule && !(this.#allowsRouterOptions && routerOption.test(name))) throw this.misuse(`has no option ${name}`);

      const value = options[name];
      if (value === undefined || name === "__proto__") continue;
      parsed[name] = rule && value !== null ? rule.parse(value) : value;
      if (parsed[name] === undefined) throw new TypeError(`${name} must be ${rule?.expected}`);
      if (!rule) Object.assign(parsed, {[hasUncheckedOptions]: true});
    }
    return parsed;
  }

  misuse(problem = "expects its arguments in this order"): TypeError {
    return new TypeError(`${this.#usage}, {options}) ${problem}. Valid options: ${[...this.#rules.keys()].join(", ")}`);
  }
}

export const connectOptions = new OptionSchema(
  "connect(urls",
  {
    realm: string,
    agent: string,
    auth: local("an object", (value) => typeof value === "object" || !value),
    serializer: anything,
    wait: flag,
    background: flag,
    onstatus: callback,
    onnotrecorded: callback,
    signal,
    silenceTimeout: anything,
    tokenTimeout: anything,
    longpoll: flag,
    hideErrors: flag,
  },
  false,
);

export const subscribeOptions = new OptionSchema("subscribe(topic, handler", {
  match: string,
  keep: flag,
  last: wholeNumber,
  newest: interval,
  getRetained: flag,
  ongap: callback,
  signal,
});

export const presenceOptions = new OptionSchema("presence(topic, handler", {state, signal}, false);

export const callOptions = new OptionSchema("call(procedure, args", {
  kwargs: anything,
  timeout,
  idempotent: flag,
  onprogress: callback,
  signal,
  discloseMe: boolean,
  rkey,
});

export const registerOptions = new OptionSchema("register(procedure, handler", {
  match: string,
  invoke: string,
  concurrency: wholeNumber,
  freeOnCancel: flag,
  forceReregister: boolean,
  discloseCaller: boolean,
  shard: string,
  resumable: flag,
  buffer: positiveNumber,
  keepFor: local("a number of milliseconds", (value) => typeof value === "number" && value > 0),
  perCaller: positiveNumber,
  shareHandles: boolean,
});

const drainOptions = new OptionSchema("drain(", {timeout}, false);

/** Returns the timeout of drain or close. Anything else is ignored, because the function may be an event listener. */
export function parseTimeout(argument?: Dict): number | undefined {
  return drainOptions.parse({timeout: argument?.timeout}).timeout;
}

export const flushOptions = new OptionSchema("flush(", {timeout, signal}, false);

export const streamOptions = new OptionSchema("stream(procedure, args", {
  kwargs: anything,
  signal,
  discloseMe: boolean,
  rkey,
});

export const attachOptions = new OptionSchema("attach(handle", {from: wholeNumber, signal}, false);

export const publishOptions = new OptionSchema("publish(topic, args", {
  kwargs: anything,
  acknowledge: boolean,
  once: flag,
  volatile: flag,
  timeout,
  signal,
  excludeMe: boolean,
  discloseMe: boolean,
  retain: boolean,
  retainFor,
  exclude: sessionIds,
  excludeAuthid: strings,
  excludeAuthrole: strings,
  eligible: sessionIds,
  eligibleAuthid: strings,
  eligibleAuthrole: strings,
});

/**
 * Checks that a URI or handle is a string. Only the router validates the syntax of a URI, because
 * realms differ in that.
 */
export function parseString(name: string, value: unknown): string {
  const text = wireCopy(value);
  if (!isString(text)) throw new TypeError(`${name} must be a string, not ${value === null ? "null" : typeof value}`);
  return text;
}

/** Returns the name of an option as it is sent: excludeMe becomes exclude_me. */
export function toWireName(name: string): string {
  return wellFormed(name).replace(/[A-Z]/g, (letter) => "_" + letter.toLowerCase());
}

/** Returns parsed options as they are sent. Objects are encoded at once. */
export function toWireOptions(codec: Codec, options: Dict): Dict {
  const wire: Dict = hasUncheckedOptions in options ? {[hasUncheckedOptions]: true} : {};
  for (const name of Object.keys(options)) {
    const value = options[name];
    wire[toWireName(name)] = value && /object|bigint/.test(typeof value) ? new Encoded(codec, value) : value;
  }
  return wire;
}
