/*! kleeblatt.js, the WAMP client of kleeblatt for browsers and Node.js 22. MIT licence */

// docs/javascript.md is the guide, and kleeblatt.d.ts has the public types. Nodes serve this file without the lines
// that hold only a comment, so comments on their own lines cost nothing.
//
// A Connection is one WebSocket with one WAMP session. A Session is the object that the application holds, and it
// outlives its connections: when one fails or its node drains, the Session opens the next one. Five parts keep the
// state that has to be restored there:
//
//   Topics       subscriptions, and the position from which the router resumes the kept ones
//   Rooms        memberships of topics, and their lists of members
//   Procedures   registrations
//   OnceStream   publications that are retried until they are acknowledged
//   Testaments   testaments, which follow the client in a planned move

/** @typedef {any[]} Message */
/** @typedef {(message: Message) => any} Handler */
/** @typedef {Record<string, any>} Dict */

const HELLO = 1;
const WELCOME = 2;
const ABORT = 3;
const CHALLENGE = 4;
const AUTHENTICATE = 5;
const GOODBYE = 6;
const ERROR = 8;
const PUBLISH = 16;
const SUBSCRIBE = 32;
const UNSUBSCRIBE = 34;
const EVENT = 36;
const CALL = 48;
const CANCEL = 49;
const RESULT = 50;
const REGISTER = 64;
const UNREGISTER = 66;
const INVOCATION = 68;
const INTERRUPT = 69;
const YIELD = 70;

// Requests that wait for a response, and requests that wait for a connection.
const maxRequests = 16384;
// Events that are held back or remembered in a planned move, and events received since the last position.
const maxEvents = 65536;
// Bytes in the socket's send buffer, and bytes of unacknowledged `once` publications.
const maxBytes = 16 << 20;
// Unacknowledged `once` publications.
const maxUnacknowledged = 4096;
// A link that carries this many bytes per silenceTimeout is slow, not silent.
const chunkBytes = 32 << 10;

const networkFailure = "wamp.error.network_failure";
const unavailable = "wamp.error.unavailable";
const canceled = "wamp.error.canceled";
const timedOut = "wamp.error.timeout";
const invalidArgument = "wamp.error.invalid_argument";
const tooLarge = "wamp.error.payload_size_exceeded";

// The router's errors for a call whose callee, or the callee's node, was lost.
const calleeLost = [canceled, networkFailure];
// Errors after which the same request may succeed later.
const revoked = "kleeblatt.error.revoked";
const transient = [...calleeLost, unavailable, timedOut, "wamp.error.authorization_failed"];

export class Result {
  /** @param {any[]} args @param {Dict} kwargs */
  constructor(args = [], kwargs = {}) {
    this.args = args;
    this.kwargs = kwargs;
  }
}

export class WampError extends Error {
  name = "WampError";
  /** @param {string} uri @param {any[]} args @param {Dict} kwargs */
  constructor(uri, args = [], kwargs = {}) {
    super(typeof args[0] === "string" ? `${uri}: ${args[0]}` : uri);
    Object.assign(this, {uri, args, kwargs});
  }
}

/** A token function throws this to close the session for good. */
export class SignedOut extends WampError {
  constructor(text = "the user signed out") {
    super("kleeblatt.error.signed_out", [text]);
  }
}

/** The connection closed before the response came. A callee may forward the same URI, but it cannot send this class. */
class ConnectionLost extends WampError {}

/** @param {string} uri @param {string} text */
const fault = (uri, text) => new WampError(uri, [text]);

const ignore = () => {};

/** Returns the value of a RESULT: a single argument as it is, anything more as a Result. @type {Handler} */
const resultOf = ([, , , args, kwargs]) => {
  const result = new Result(args ?? [], kwargs ?? {});
  return result.args.length > 1 || Object.keys(result.kwargs).length ? result : result.args[0];
};

/** Returns the trailing elements of a message. @param {any[]} args @param {Dict} [kwargs] */
const payload = (args, kwargs) => {
  if (!Array.isArray(args)) throw fault(invalidArgument, "args must be an array: use [value]");
  return kwargs ? [args, kwargs] : args.length ? [args] : [];
};

/** Returns options in WAMP's spelling: excludeMe becomes exclude_me. @param {Dict} options @returns {Dict} */
const snakeCase = (options) =>
  Object.fromEntries(Object.entries(options).map(([k, v]) => [k.replace(/[A-Z]/g, (c) => "_" + c.toLowerCase()), v]));

// Options that only the router can validate.
const routerOptions = /_|^(x|ppt|enc)[A-Z]|^(forwardTimeout|runmode|rkey)$/;

/** @typedef {[string, (value: any) => boolean]} OptionType a description and a test */
/** @type {OptionType} */
const shardType = ["a string", (v) => typeof v === "string"];
/** @type {OptionType} */
const retainForType = ["a positive whole number of milliseconds", (v) => Number.isSafeInteger(v) && v > 0];
/** The router aborts a session that sends an option of the wrong type. @type {Record<string, OptionType | undefined>} */
const optionTypes = {
  shard: shardType, xShard: shardType, x_shard: shardType,
  retainFor: retainForType, xRetainFor: retainForType, x_retain_for: retainForType,
  rkey: ["a string or a number", (v) => /string|bigint/.test(typeof v) || Number.isFinite(v)],
  last: ["a whole number", (v) => Number.isSafeInteger(v) && v >= 0],
  state: ["an object", (v) => ({}).toString.call(v) === "[object Object]"],
};

/** Returns a function that rejects unknown or mistyped options and surplus arguments. @param {string} usage @param {string} list */
const validator = (usage, list, unchecked = routerOptions) => {
  const names = list.split(" ");
  /** @param {any} options @param {any} surplus */
  return (options, surplus) => {
    let why = surplus !== undefined || typeof (options ??= {}) !== "object" ? "expects its arguments in this order" : "";
    if (!why) for (const k in options) if (!names.includes(k) && !unchecked.test(k)) why = `has no option ${k}`;
    if (why) throw new TypeError(`${usage}, {options}) ${why}. Valid options: ${names.join(", ")}`);
    for (const k in options) {
      const type = optionTypes[k];
      if (type && options[k] !== undefined && !type[1](options[k])) throw new TypeError(`${k} must be ${type[0]}`);
    }
    return options;
  };
};
const connectOptions = validator(
  "connect(urls",
  "realm auth serializer wait onstatus signal silenceTimeout tokenTimeout",
  /^$/,
);
const subscribeOptions = validator("subscribe(topic, handler", "match keep last newest getRetained ongap");
const presenceOptions = validator("presence(topic, handler", "state", /^$/);
const callOptions = validator("call(procedure, args", "kwargs timeout idempotent onprogress signal discloseMe rkey");
const registerOptions = validator("register(procedure, handler", "match invoke concurrency forceReregister discloseCaller shard");
const publishOptions = validator(
  "publish(topic, args",
  "kwargs acknowledge once excludeMe discloseMe retain retainFor exclude excludeAuthid excludeAuthrole eligible eligibleAuthid eligibleAuthrole",
);

/**
 * Calls the application. An exception becomes an unhandled rejection and does not disturb the client.
 * @param {any} callback
 * @param {any} value
 */
const callApplication = async (callback, value) => callback?.(value);

/** Returns a promise together with its resolve function. @returns {{promise: Promise<any>, resolve: (value?: any) => void}} */
const deferred = () => {
  /** @type {any} */
  let resolve;
  return {promise: new Promise((r) => (resolve = r)), resolve};
};

/** Returns a promise that rejects when the signal aborts. @param {AbortSignal} signal */
const aborted = (signal) => {
  const promise = new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
  promise.catch(ignore);
  return promise;
};

/**
 * Runs an action, and rejects as soon as the timeout expires or the signal aborts.
 * @param {string} name of the action, for the error
 * @param {number | undefined} timeout
 * @param {AbortSignal | undefined} signal
 * @param {(signal: AbortSignal) => any} action
 */
const withDeadline = async (name, timeout, signal, action) => {
  if (signal?.aborted) throw signal.reason;
  const deadline = new AbortController();
  const abort = () => deadline.abort(signal?.reason);
  const expire = () => deadline.abort(fault(timedOut, `${name} did not respond within ${timeout} ms`));
  const timer = timeout && setTimeout(expire, timeout);
  signal?.addEventListener("abort", abort);
  try {
    return await Promise.race([aborted(deadline.signal), action(deadline.signal)]);
  } finally {
    clearTimeout(timer);
    signal?.removeEventListener("abort", abort);
  }
};

/** Returns the delay after this many failures: exponential, with jitter. @param {number} failures @param {number} max */
const backoff = (failures, max) => failures && Math.min(50 * 2 ** failures, max) * (0.5 + Math.random() / 2);

/** Timers with a common owner. When the owner stops them, every sleep returns at once. */
class Timers {
  /** @type {Set<() => void> | undefined} */
  #sleepers = new Set();

  /** @param {number} ms @returns {Promise<void>} */
  sleep(ms) {
    return new Promise((resolve) => {
      if (!ms || !this.#sleepers) return resolve();
      const wake = () => {
        clearTimeout(timer);
        this.#sleepers?.delete(wake);
        resolve();
      };
      const timer = setTimeout(wake, ms);
      this.#sleepers.add(wake);
    });
  }

  stop() {
    for (const wake of this.#sleepers ?? []) wake();
    this.#sleepers = undefined;
  }
}

/** A set that remembers at least its latest `limit` values, and at most twice as many. */
class RecentSet {
  #older = new Set();
  #newer = new Set();

  /** @param {number} limit */
  constructor(limit) {
    this.limit = limit;
  }

  /** @param {any} value */
  has(value) {
    return this.#newer.has(value) || this.#older.has(value);
  }

  /** @param {any} value */
  add(value) {
    if (this.#newer.size >= this.limit) [this.#older, this.#newer] = [this.#newer, new Set()];
    this.#newer.add(value);
  }
}

// Serializers. Both accept the values that JSON.stringify accepts, and also bytes and bigints.

const utf8 = new TextEncoder();
const text = new TextDecoder("utf-8", {ignoreBOM: true});

/** Numbers are exact up to 2^53, where ids end. @param {bigint} v */
const whole = (v) => (v >= -(2n ** 53n) && v <= 2n ** 53n ? Number(v) : v);

/** @param {any} v */
const bytesOf = (v) =>
  ArrayBuffer.isView(v)
    ? new Uint8Array(/** @type {ArrayBuffer} */ (v.buffer), v.byteOffset, v.byteLength)
    : v instanceof ArrayBuffer && new Uint8Array(v);

/** @param {Uint8Array} b */
const base64 = (b) => btoa(b.reduce((s, x) => s + String.fromCharCode(x), ""));
/** @param {string} s */
const unbase64 = (s) => Uint8Array.from(atob(s), (c) => c.charCodeAt(0));

/** @param {string} _ @param {any} v @param {{source: string}} [at] how a number was written, where browsers tell */
const revive = (_, v, at) => {
  if (typeof v === "number" && at && /^-?\d+$/.test(at.source)) return whole(BigInt(at.source));
  try {
    return v?.[0] === "\0" ? unbase64(v.slice(1)) : v;
  } catch {
    return v; // other text that begins with NUL
  }
};

const json = {
  name: "wamp.2.json",
  /** @param {Message} m @returns {any} */
  encode: (m) =>
    JSON.stringify(m, function (key, v) {
      const b = bytesOf(this[key]);
      return b ? "\0" + base64(b) : typeof v === "bigint" ? /** @type {any} */ (JSON).rawJSON(v) : v;
    }),
  /** Few messages have bytes, or integers above 2^53: only these are looked at value by value. @param {any} m */
  decode: (m) => JSON.parse(m, /\\u0000|9\d{15}|\d{17}/.test(m) ? revive : undefined),
};

// MessagePack. Writing and reading never wait, so one place in each buffer is enough.

let out = new Uint8Array(4096);
let outView = new DataView(out.buffer);
let end = 0;

/** Makes room for n bytes, and returns where they begin. out may be another one then. @param {number} n */
const room = (n) => {
  if (end + n > out.length) {
    const more = new Uint8Array(2 * (end + n));
    more.set(out);
    out = more;
    outView = new DataView(more.buffer);
  }
  return (end += n) - n;
};

/** Writes a code, and a number behind it. @param {number} code @param {number} [size] in bytes @param {number} [n] */
const put = (code, size = 0, n = 0) => {
  const at = room(1 + size) + 1;
  out[at - 1] = code;
  if (size === 1) out[at] = n;
  else if (size === 2) outView.setUint16(at, n);
  else if (size === 4) outView.setUint32(at, n);
};

/**
 * Writes a length: within a code if it is below short, else behind the code of its size.
 * @param {number} n
 * @param {number} short
 * @param {number} within
 * @param {number} code of one byte, though lists and dicts, whose short is 16, have none
 */
const begin = (n, short, within, code) => {
  if (n < short) put(within | n);
  else if (n < 256 && short !== 16) put(code, 1, n);
  else n < 65536 ? put(code + 1, 2, n) : put(code + 2, 4, n);
};

/** @param {Uint8Array} b */
const copy = (b) => {
  const at = room(b.length);
  out.set(b, at);
};

/** @param {string} s */
const packText = (s) => {
  const n = s.length;
  if (n < 32) {
    const at = room(1 + n) + 1;
    let i = 0;
    for (let c = 0; i < n && (c = s.charCodeAt(i)) < 128; i++) out[at + i] = c;
    out[at - 1] = 0xa0 | n;
    if (i === n) return; // short and ASCII, as most texts are
    end = at - 1;
  }
  const b = utf8.encode(s);
  begin(b.length, 32, 0xa0, 0xd9);
  copy(b);
};

/** @param {number} n */
const packNumber = (n) => {
  if (Number.isSafeInteger(n)) {
    if (n >= -32 && n < 128) return put(n & 0xff);
    if (n >= 0 && n < 2 ** 32) return begin(n, 0, 0, 0xcc);
    put(n < 0 ? 0xd3 : 0xcf, 4, Math.floor(n / 2 ** 32));
    const at = room(4);
    return outView.setUint32(at, n);
  }
  put(0xcb);
  const at = room(8);
  outView.setFloat64(at, n);
};

/** @param {any} v */
const pack = (v) => {
  if (typeof v === "string") packText(v);
  else if (typeof v === "number") packNumber(v);
  else if (typeof v === "boolean") put(v ? 0xc3 : 0xc2);
  else if (typeof v === "bigint") {
    if (v < -(2n ** 63n) || v >= 2n ** 64n) throw new RangeError(`${v} is too large for MessagePack: send it as a string`);
    put(v < 0 ? 0xd3 : 0xcf);
    const at = room(8);
    outView.setBigInt64(at, v);
  } else if (!v || typeof v !== "object") put(0xc0);
  else if (Array.isArray(v)) {
    begin(v.length, 16, 0x90, 0xdb);
    for (const x of v) pack(x);
  } else {
    const b = bytesOf(v);
    if (b) {
      begin(b.length, 0, 0, 0xc4);
      copy(b);
    } else if (typeof v.toJSON === "function") pack(v.toJSON());
    else {
      const keys = Object.keys(v).filter((k) => v[k] !== undefined && typeof v[k] !== "function");
      begin(keys.length, 16, 0x80, 0xdd);
      for (const k of keys) {
        packText(k);
        pack(v[k]);
      }
    }
  }
};

let input = out;
let inputView = outView;
let at = 0;

/** Reads a number of 1, 2 or 4 bytes. @param {number} i which of these */
const size = (i) => {
  at += 1 << i;
  return i > 1 ? inputView.getUint32(at - 4) : i ? inputView.getUint16(at - 2) : input[at - 1];
};

/** @param {number} n */
const bytes = (n) => input.slice(at, (at += n));

const chars = String.fromCharCode;

/** One array of character codes for each length of a short text. */
const codes = Array.from({length: 65}, (_, n) => Array(n).fill(0));

/** Decodes the last n bytes. One call builds a short ASCII text faster than TextDecoder or concatenation. @param {number} n */
const buildText = (n) => {
  const b = input;
  const from = at - n;
  if (n < codes.length && at <= b.length) {
    const list = codes[n];
    let all = 0;
    for (let i = 0; i < n; i++) all |= list[i] = b[from + i];
    if (all < 128) return chars.apply(null, list);
  }
  return text.decode(b.subarray(from, at));
};

/**
 * Recent short texts by hash. Keys and short values repeat, and a string that has been a property name is much faster to use
 * as one.
 * @type {string[]}
 */
const known = Array(1024).fill("");

/** Eight words for each of them: its length and the up to three bytes behind its last whole word, and then its whole words. */
const knownWords = new Int32Array(8 * 1024);

/** @param {number} n @param {number} longest the longest text to look up, at most 31 */
const unpackText = (n, longest) => {
  const view = inputView;
  const from = at;
  const tail = from + (n & ~3);
  at += n;
  if (n > longest || tail + 4 > input.length) return buildText(n);
  const rest = (view.getInt32(tail, true) & ((1 << (8 * (n & 3))) - 1)) | (n << 24);
  let hash = rest;
  for (let i = from; i < tail; i += 4) hash = Math.imul(hash, 31) ^ view.getInt32(i, true);
  const slot = Math.imul(hash, 0x9e3779b1) >>> 22;
  const words = knownWords;
  let differs = words[8 * slot] ^ rest;
  for (let i = from, k = 8 * slot; i < tail; i += 4) differs |= words[++k] ^ view.getInt32(i, true);
  if (!differs) return known[slot];
  words[8 * slot] = rest;
  for (let i = from, k = 8 * slot; i < tail; i += 4) words[++k] = view.getInt32(i, true);
  return (known[slot] = buildText(n));
};

/** @param {number} n */
const unpackList = (n) => {
  const list = [];
  while (n--) list.push(unpack());
  return list;
};

/** @param {number} n */
const unpackDict = (n) => {
  /** @type {Dict} */ const dict = {};
  while (n--) {
    const key = input[at] >> 5 === 5 ? unpackText(input[at++] & 31, 31) : unpack();
    const value = unpack();
    if (key === "__proto__") Object.defineProperty(dict, key, {value, enumerable: true}); // no assignment makes it
    else dict[key] = value;
  }
  return dict;
};

/** @returns {any} */
const unpack = () => {
  if (at >= input.length) throw new RangeError("unexpected end of data");
  const c = input[at++];
  if (c < 0x80) return c;
  if (c < 0x90) return unpackDict(c & 15);
  if (c < 0xa0) return unpackList(c & 15);
  if (c < 0xc0) return unpackText(c & 31, 15);
  if (c >= 0xe0) return c - 256;
  if (c < 0xc4) return c === 0xc0 ? null : c === 0xc3;
  if (c < 0xc7) return bytes(size(c - 0xc4));
  if (c < 0xca) return bytes(size(c - 0xc7) + 1).slice(1); // an extension: its bytes without its type
  if (c === 0xca) return inputView.getFloat32((at += 4) - 4);
  if (c === 0xcb) return inputView.getFloat64((at += 8) - 8);
  if (c < 0xcf) return size(c - 0xcc);
  if (c === 0xcf) {
    const high = size(2);
    return high < 2 ** 21 ? high * 2 ** 32 + size(2) : whole(inputView.getBigUint64((at += 4) - 8));
  }
  if (c === 0xd0) return inputView.getInt8((at += 1) - 1);
  if (c === 0xd1) return inputView.getInt16((at += 2) - 2);
  if (c === 0xd2) return inputView.getInt32((at += 4) - 4);
  if (c === 0xd3) return whole(inputView.getBigInt64((at += 8) - 8));
  if (c < 0xd9) return bytes((1 << (c - 0xd4)) + 1).slice(1);
  if (c < 0xdc) return unpackText(size(c - 0xd9), 15);
  return c < 0xde ? unpackList(size(c - 0xdb)) : unpackDict(size(c - 0xdd));
};

const msgpack = {
  name: "wamp.2.msgpack",
  /** @param {Message} m @returns {any} */
  encode: (m) => {
    end = 0;
    pack(m);
    const message = out.slice(0, end);
    if (out.length > 1 << 20) outView = new DataView((out = new Uint8Array(4096)).buffer);
    return message;
  },
  /** @param {any} data an ArrayBuffer from the socket, or a result of encode @returns {Message} */
  decode: (data) => {
    input = new Uint8Array(data.buffer ?? data);
    inputView = new DataView(input.buffer);
    at = 0;
    return unpack();
  },
};

// Login

/** @param {string} why @returns {never} */
const refuse = (why) => {
  throw fault("wamp.error.authentication_failed", why);
};

const subtle = () =>
  crypto.subtle ?? refuse("Web Crypto is unavailable on this page: use https, localhost or a ticket");

/** @param {Uint8Array<ArrayBuffer>} key @param {string} message */
const hmac = async (key, message) => {
  const k = await subtle().importKey("raw", key, {name: "HMAC", hash: "SHA-256"}, false, ["sign"]);
  return new Uint8Array(await subtle().sign("HMAC", k, utf8.encode(message)));
};

/** @param {string} password @param {Uint8Array<ArrayBuffer>} salt @param {number} iterations @param {number} bytes */
const derive = async (password, salt, iterations, bytes) => {
  if (iterations > 1e7) refuse(`the router requires too many PBKDF2 iterations: ${iterations}`);
  const k = await subtle().importKey("raw", utf8.encode(password), "PBKDF2", false, ["deriveBits"]);
  const how = {name: "PBKDF2", hash: "SHA-256", salt, iterations};
  return new Uint8Array(await subtle().deriveBits(how, k, 8 * bytes));
};

/** @param {Uint8Array} b */
const hex = (b) => Array.from(b, (x) => x.toString(16).padStart(2, "0")).join("");
/** @param {string} s */
const unhex = (s) => Uint8Array.from(s.match(/../g) ?? [], (x) => parseInt(x, 16));

/**
 * Each has the authextra of HELLO, the answer to a challenge, and what WELCOME has to prove.
 * @type {Record<string, (secret: string, authid: string) => any>}
 */
const methods = {
  ticket: (secret) => ({answer: () => [secret, {}]}),

  wampcra: (secret) => ({
    answer: async (/** @type {Dict} */ {salt, iterations = 1000, keylen = 32, challenge}) => {
      const key = salt ? base64(await derive(secret, utf8.encode(salt), iterations, keylen)) : secret;
      return [base64(await hmac(utf8.encode(key), challenge)), {}];
    },
  }),

  "wamp-scram": (secret, authid) => {
    const ours = base64(crypto.getRandomValues(new Uint8Array(16)));
    let verifier = "";
    return {
      extra: {nonce: ours},
      answer: async (/** @type {Dict} */ {kdf, nonce, salt, iterations}) => {
        if (kdf !== "pbkdf2") refuse(`${kdf} is not supported: set the kdf of ${authid} to pbkdf2`);
        if (!nonce.startsWith(ours)) refuse("the router sent the wrong nonce");
        const name = authid.replace(/=/g, "=3D").replace(/,/g, "=2C");
        const signed = `n=${name},r=${ours},r=${nonce},s=${salt},i=${iterations},c=biws,r=${nonce}`;
        const salted = await derive(secret, unbase64(salt), iterations, 32);
        const key = await hmac(salted, "Client Key");
        const mask = await hmac(new Uint8Array(await subtle().digest("SHA-256", key)), signed);
        verifier = base64(await hmac(await hmac(salted, "Server Key"), signed));
        return [base64(key.map((x, i) => x ^ mask[i])), {nonce}];
      },
      check: (/** @type {Dict} */ extra) =>
        extra?.verifier === verifier || refuse("the router did not prove that it knows the password: check the URL"),
    };
  },

  cryptosign: async (secret) => {
    if (!/^[\da-f]{64}$/i.test(secret)) refuse("the cryptosign key must have 64 hexadecimal digits");
    const key = await subtle()
      .importKey("pkcs8", unhex("302e020100300506032b657004220420" + secret), "Ed25519", true, ["sign"])
      .catch(() => refuse("cryptosign requires Ed25519: update the browser, or use scram"));
    const {x = ""} = await subtle().exportKey("jwk", key);
    return {
      extra: {pubkey: hex(unbase64(x.replace(/-/g, "+").replace(/_/g, "/")))},
      answer: async (/** @type {Dict} */ {challenge}) => [
        hex(new Uint8Array(await subtle().sign("Ed25519", key, unhex(challenge)))) + challenge,
        {},
      ],
    };
  },
};

/** Returns 128 random bits in hexadecimal. */
const randomToken = () => hex(crypto.getRandomValues(new Uint8Array(16)));

// Connections

const role = {
  features: {
    call_canceling: true,
    progressive_call_results: true,
    registration_revocation: true,
    subscription_revocation: true,
  },
};

/** @param {number} count */
const limitRequests = (count) => {
  if (count >= maxRequests) throw fault(unavailable, `${count} requests are in flight: await some of them first`);
};

/** One WebSocket with one WAMP session. Every request gets its response, or fails with ConnectionLost. */
class Connection {
  // The session id and the details of WELCOME.
  id = 0;
  /** @type {Dict} */
  details = {};
  // The router announces x_resume, which also stands for x_once, x_owner and on_large.
  resumable = false;
  // The connection is open, and no later one has replaced it.
  current = false;
  // Why the connection has closed; empty while it is open.
  closeReason = "";
  closed = deferred();
  // Resolves when a subscription of an earlier connection has to be retried.
  retrying = deferred();
  timers = new Timers();

  /** @type {Map<number, Handler>} by subscription id */
  subscriptions = new Map();
  /** @type {Map<number, Handler>} by subscription id: the router's topics that the client itself watches */
  notices = new Map();
  /** @type {Map<number, Handler>} by registration id */
  registrations = new Map();
  /** @type {Map<number, AbortController>} by request id */
  invocations = new Map();
  /** @type {(details: Dict) => void} receives revocations of subscriptions and registrations */
  onrevoke = ignore;

  // Requests in flight by id. The handshake has id 0.
  /** @type {Map<number, {type: number, uri: string, onprogress?: Handler, respond: Handler, reject: (e: any) => void}>} */
  #pending = new Map();
  #lastRequest = 0;
  // The largest message sent so far, with its request id.
  #largest = {bytes: 0, id: 0};

  // Liveness is counted in timer ticks, not read from a clock, so a suspended process does not blame its node.
  #timer;
  #quietTicks = 0;
  // The size of the incoming message that the router has announced.
  #announcedBytes = 0;
  // The bytes sent since the last ping, and those sent ahead of each ping in flight.
  #unconfirmedBytes = 0;
  /** @type {Set<{bytes: number}>} */
  #pings = new Set();
  // bufferedAmount at the previous tick.
  #buffered = 0;

  /** @param {string} url @param {typeof json} codec @param {number} silenceTimeout */
  constructor(url, codec, silenceTimeout) {
    this.url = url;
    this.codec = codec;
    const ws = (this.ws = new WebSocket(url, codec.name));
    ws.binaryType = "arraybuffer";
    this.opened = new Promise((resolve) => (ws.onopen = resolve));
    const refused =
      globalThis.location?.protocol === "file:"
        ? "cannot connect from a file:// page: serve it over HTTP"
        : "cannot connect: check that the node is running, then the URL, allowed_origins and the node's log";
    // Node.js reports a failed connection attempt only as an error.
    /** @param {any} event */
    ws.onerror = ws.onclose = (event) => {
      // 1009 means that a message was too large. The router has not read it, and a retry would fail in the same way.
      if (event.code === 1009) this.#finish(this.#largest.id)?.reject(fault(tooLarge, event.reason));
      this.close(event.reason || (this.id ? "network error" : refused));
    };
    ws.onmessage = ({data}) => {
      this.#quietTicks = this.#announcedBytes = 0;
      try {
        this.#receive(codec.decode(data));
      } catch (e) {
        this.close(`invalid message: ${e}`);
      }
    };
    this.#timer = silenceTimeout && setInterval(() => this.#checkLiveness(), silenceTimeout / 10);
  }

  /**
   * Performs the WAMP handshake.
   * @param {string} realm
   * @param {string | undefined} authid
   * @param {Dict} logins by authentication method
   */
  async join(realm, authid, logins) {
    await Promise.race([this.opened, this.closed.promise]);
    const names = Object.keys(logins);
    const hello = {
      authid,
      authmethods: names.length ? names : undefined,
      authextra: Object.assign({}, ...names.map((name) => logins[name].extra)),
      agent: "kleeblatt.js",
      roles: {caller: role, callee: role, publisher: role, subscriber: role},
    };
    let response = await this.request([HELLO, realm, hello]);
    let login;
    while (response[0] === CHALLENGE) {
      login = logins[response[1]];
      response = await this.request([AUTHENTICATE, ...(await login.answer(response[2]))]);
    }
    const [, id, details] = response;
    login?.check?.(details.authextra);
    Object.assign(this, {id, details, resumable: !!details.roles?.broker?.features?.x_resume});
    // This is not an error, because an authenticator or a cookie may vouch for a name alone.
    if (authid && details.authid !== authid && details.authmethod === "anonymous") {
      console.warn(`the session is anonymous, not ${authid}: add a secret such as scram to auth`);
    }
    if (this.resumable) this.watch("kleeblatt.session.on_large", ([bytes]) => (this.#announcedBytes = bytes));
  }

  /**
   * Runs ten times per silenceTimeout. It pings every four quiet ticks, and closes the connection after nine. A large
   * message in either direction extends that limit, because WebSocket reports no progress within a message.
   */
  #checkLiveness() {
    const {bufferedAmount, readyState} = this.ws;
    if (this.#buffered - bufferedAmount > chunkBytes / 10) this.#quietTicks = 0;
    // Small amounts come and go while the operating system still has buffer space, even if the peer is gone.
    this.#buffered = bufferedAmount > chunkBytes ? bufferedAmount : 0;
    const [oldestPing] = this.#pings;
    const chunks = Math.max(1, (this.#announcedBytes + (oldestPing?.bytes ?? 0)) / chunkBytes);
    if (++this.#quietTicks >= (readyState ? 9 * chunks : 5)) this.close("the node is not responding");
    else if (this.#quietTicks % 4 === 0 && this.id) this.ping();
  }

  /**
   * Returns true when the router has processed everything sent so far, or false if the connection closes first. Browsers
   * cannot send a WebSocket ping, so this unsubscribes from a subscription that does not exist.
   */
  async ping() {
    const ping = {bytes: this.#unconfirmedBytes};
    this.#unconfirmedBytes = 0;
    this.#pings.add(ping);
    const response = await this.request([UNSUBSCRIBE, 0, 1]).catch((e) => e);
    this.#pings.delete(ping);
    return !(response instanceof ConnectionLost);
  }

  /** Sends a message, and returns the id that it has assigned to a request. @param {Message} message */
  send(message, isRequest = false) {
    const {bufferedAmount, readyState} = this.ws;
    // Control messages always pass, and `once` publications have their own limit.
    if (bufferedAmount > maxBytes && [PUBLISH, CALL, YIELD].includes(message[0]) && !message[2].x_once) {
      throw fault(unavailable, `the send buffer is full (${bufferedAmount} bytes): await each publish`);
    }
    if (isRequest) message[1] = this.#lastRequest + 1;
    const data = this.codec.encode(message);
    const id = isRequest ? ++this.#lastRequest : 0;
    if (data.length > this.#largest.bytes) this.#largest = {bytes: data.length, id};
    // Browsers log an error for a send on a closed socket.
    if (readyState === 1) this.ws.send(data);
    // A ping behind every half chunk makes the router respond while a backlog drains over a slow link.
    if ((this.#unconfirmedBytes += data.length) > chunkBytes / 2 && this.id) this.ping();
    return id;
  }

  /**
   * Sends a request, and resolves with the return value of onresponse.
   * @param {Message} message
   * @param {Handler} [onresponse] runs before any later message is handled, which a promise does not guarantee
   * @param {Handler} [onprogress]
   * @param {AbortSignal} [signal] cancels a call
   * @returns {Promise<any>}
   */
  request(message, onresponse = (response) => response, onprogress, signal) {
    return new Promise((resolve, reject) => {
      const [type, , , uri] = message;
      if (type !== UNSUBSCRIBE) limitRequests(this.#pending.size - this.#pings.size);
      const id = this.send(message, type > AUTHENTICATE);
      this.#pending.set(id, {type, uri, onprogress, respond: (response) => resolve(onresponse(response)), reject});
      signal?.addEventListener("abort", () => {
        if (!this.#pending.delete(id)) return;
        reject(signal.reason);
        this.send([CANCEL, id, {mode: "killnowait"}]);
      });
      if (this.closeReason) this.#failPending();
    });
  }

  /** Calls one of the router's procedures. @param {string} uri @param {any[]} args @param {Dict} [kwargs] */
  call(uri, args = [], kwargs) {
    return this.request([CALL, 0, {}, uri, ...payload(args, kwargs)], resultOf);
  }

  /**
   * Subscribes to one of the router's topics. Resolves with the subscription id, or with 0 if that fails.
   * @param {string} uri
   * @param {Handler} onnotice receives the arguments of each event
   * @returns {Promise<number>}
   */
  watch(uri, onnotice, options = {}) {
    return this.request([SUBSCRIBE, 0, options, uri], ([, , id]) => {
      this.notices.set(id, (event) => onnotice(event[4] ?? []));
      return id;
    }).catch(() => 0);
  }

  /**
   * Repeats an action with backoff while it fails with a retryable error. Resolves with undefined when the connection
   * is no longer current.
   * @param {string} warning is logged if the failure lasts
   * @param {() => any} action
   * @param {(error: any) => boolean} [retryable]
   */
  async retry(warning, action, retryable = (e) => transient.includes(e.uri)) {
    for (let failures = 1; this.current; failures++) {
      try {
        return await action();
      } catch (/** @type {any} */ e) {
        if (!this.current) return;
        if (!retryable(e)) throw e;
        if (failures === 5) console.warn(`${warning}: ${e.uri}`);
        await this.timers.sleep(backoff(failures, 3000));
      }
    }
  }

  /** Removes a request from the pending ones and returns it. @param {number} id */
  #finish(id) {
    const request = this.#pending.get(id);
    this.#pending.delete(id);
    return request;
  }

  /** @param {Message} message */
  #receive(message) {
    const [type, first, second] = message;
    if (type === EVENT) {
      this.notices.get(first)?.(message);
      this.subscriptions.get(first)?.(message);
    } else if (type === INVOCATION) this.registrations.get(second)?.(message);
    else if (type === INTERRUPT) this.invocations.get(first)?.abort(fault(canceled, "the call was canceled"));
    else if (type === ABORT || type === GOODBYE) {
      const reply = "wamp.close.goodbye_and_out";
      if (type === ABORT) this.#finish(0)?.reject(fault(second, first.message));
      else if (second !== reply) this.send([GOODBYE, {}, reply]);
      this.close(first.message ?? second);
    } else if (type === WELCOME || type === CHALLENGE) this.#finish(0)?.respond(message);
    // UNSUBSCRIBED or UNREGISTERED without a request id is a revocation.
    else if (!first) this.onrevoke(second);
    else if (type === ERROR) this.#finish(second)?.reject(new WampError(message[4], message[5], message[6]));
    else if (type === RESULT && second.progress) this.#pending.get(first)?.onprogress?.(message);
    else this.#finish(first)?.respond(message);
  }

  #failPending() {
    const cause = `${this.url}: ${this.closeReason}`;
    for (const [id, {type, uri, reject}] of this.#pending) {
      const [outcome, remedy] =
        type === PUBLISH ? ["been published", "To retry safely, set once"] : ["run", "If it is safe to retry, set idempotent"];
      const text = `${uri} may have ${outcome}: the response was lost (${cause}). ${remedy}: true`;
      reject(id ? new ConnectionLost("kleeblatt.error.may_have_run", [text]) : fault(networkFailure, cause));
    }
    this.#pending.clear();
  }

  /** Stops taking calls, waits for the requests and invocations in flight, and then leaves. */
  async retire() {
    for (const id of this.registrations.keys()) this.request([UNREGISTER, 0, id]).catch(ignore);
    while (!this.closeReason && this.#pending.size + this.invocations.size) await this.timers.sleep(50);
    await this.leave();
  }

  /** Sends GOODBYE, and waits up to a second for the reply. */
  async leave() {
    if (this.id) {
      this.send([GOODBYE, {}, "wamp.close.close_realm"]);
      await this.timers.sleep(1000);
    }
    this.close("closed by the client");
  }

  /** @param {string} reason */
  close(reason) {
    if (this.closeReason) return;
    this.closeReason = reason;
    this.current = false;
    clearInterval(this.#timer);
    this.timers.stop();
    this.ws.onmessage = this.ws.onclose = null;
    this.ws.close();
    this.#failPending();
    for (const invocation of this.invocations.values()) invocation.abort(fault(canceled, `the connection was lost: ${reason}`));
    this.closed.resolve();
  }
}

/** Holds requests until the current connection is ready for them, and then sends them in their original order. */
class RequestQueue {
  /** @type {Connection | undefined} */
  connection;
  /** @type {WampError | undefined} set when the session is closed */
  error;
  /** @type {Set<() => boolean>} each sends its request if it can, and returns whether it is done */
  #waiting = new Set();

  /**
   * Runs an action as soon as there is a connection for which isReady holds: synchronously, if there is one now.
   * @param {(connection: Connection) => any} action
   * @param {(connection: Connection) => boolean} [isReady]
   * @param {AbortSignal} [signal]
   * @returns {Promise<any>}
   */
  run(action, isReady = () => true, signal) {
    return new Promise((resolve, reject) => {
      const attempt = () => {
        const {connection, error} = this;
        try {
          if (error) throw error;
          if (!connection?.current || !isReady(connection)) return false;
          resolve(action(connection));
        } catch (e) {
          reject(e);
        }
        return true;
      };
      if (attempt()) return;
      limitRequests(this.#waiting.size);
      this.#waiting.add(attempt);
      signal?.addEventListener("abort", () => this.#waiting.delete(attempt));
    });
  }

  /** Sends the requests that have become ready. Call it whenever a condition of run may have changed. */
  flush() {
    for (const attempt of this.#waiting) if (attempt()) this.#waiting.delete(attempt);
  }
}

// Subscriptions

/** One listener of a topic, as the application holds it. */
class Subscription {
  /** @type {any[]} events that the application's loop has not taken yet */
  #queue = [];
  #wakeLoop = ignore;
  #ended = deferred();
  #handler;
  // With getRetained: the publications delivered as live and as retained events, so that none is delivered twice.
  /** @type {RecentSet[] | undefined} */
  #delivered;
  /** @type {{error?: WampError} | undefined} */
  outcome;
  /** @type {any} */
  ready;
  ended = this.#ended.promise;
  // A listener with getRetained starts at its own SUBSCRIBED, which the retained events follow.
  started = false;
  awaitsRetained = false;
  hasEvents = false;
  // The number of past events that the listener waits for. Until then it gets no live events, because the past has them.
  last = 0;
  more = false;

  /** @param {string} topic @param {any} handler @param {Dict} options @param {() => any} release */
  constructor(topic, handler, {keep, last = 0, newest = 0, get_retained, ongap, match}, release) {
    this.topic = topic;
    this.last = last;
    this.#handler = handler;
    this.keep = keep;
    this.newest = newest;
    this.getRetained = get_retained;
    this.ongap = ongap;
    // A pattern with more topics may get a retained event twice after a reconnect.
    if (get_retained) this.#delivered = [0, 1].map(() => new RecentSet(match === "exact" ? 64 : 4096));
    this.unsubscribe = () => (this.end(), release());
  }

  /** @param {WampError} [error] */
  end(error) {
    this.outcome ??= {error};
    this.#ended.resolve(error);
    this.#wakeLoop();
  }

  /** @param {any} event */
  deliver(event) {
    const {publication, details} = event;
    if (this.outcome || this.last || (details.retained && !this.awaitsRetained)) return;
    if (this.#delivered) {
      if (!this.started || this.#delivered.some((set) => set.has(publication))) return;
      this.#delivered[details.retained ? 1 : 0].add(publication);
    }
    this.hasEvents = true;
    if (this.#handler) return callApplication(this.#handler, event);
    if (this.#queue.push(event) > 2 * maxEvents) {
      this.end(fault(unavailable, `${this.topic}: the loop is too slow, ${2 * maxEvents} events are queued`));
      this.unsubscribe();
    }
    this.#wakeLoop();
  }

  async *[Symbol.asyncIterator]() {
    try {
      for (;;) {
        yield* this.#queue.splice(0);
        if (this.#queue.length) continue;
        if (this.outcome?.error) throw this.outcome.error;
        if (this.outcome) return;
        await new Promise((resolve) => (this.#wakeLoop = () => resolve(0)));
      }
    } finally {
      this.unsubscribe();
    }
  }
}

/**
 * One subscription at the router, shared by all listeners with the same URI and match policy.
 * @typedef {object} Topic
 * @property {object} [partial] set while the router may not have sent all retained events
 * @property {string} key
 * @property {string} uri
 * @property {Dict} options for SUBSCRIBE
 * @property {Set<Subscription>} listeners
 * @property {number} requests SUBSCRIBEs in flight
 * @property {number} id the subscription id, 0 before the first SUBSCRIBED
 * @property {boolean} [kept] the router has granted x_keep
 * @property {boolean} [interrupted] the router cannot resume it, so the client has to report a gap
 * @property {Connection} [subscribed] the latest connection that has subscribed
 * @property {Connection} [source] the connection whose events are delivered; in a planned move still the old one
 * @property {Message[]} [held] the events of `subscribed` that wait until `source` has delivered its last ones
 */

/** @param {Topic} topic */
const wantsKeep = (topic) => [...topic.listeners].some((listener) => listener.keep);

/** The subscriptions of a session. The router replays, orders and de-duplicates kept events; this stores the position. */
class Topics {
  /** @type {Map<string, Topic>} */
  #topics = new Map();
  #requests;
  #ongap;
  #onrefusal;

  /** @type {string | null} the router's latest position */
  #position = null;
  /** @type {number[][]} subscription and publication of the kept events received since that position */
  #seen = [];
  /** @type {Connection | undefined} the connection that position and seen follow: the last one to call resume */
  #tracked;
  /** @type {number[]} our latest session ids, so that the router does not replay our own publications */
  #sessionIds = [];
  /** @type {Promise<any> | undefined} the resume call of the current connection */
  #resumed;
  /** @type {ReturnType<typeof deferred> | undefined} set while kept topics are restored; resolves when one waits for resume */
  restoring;

  // In a planned move both connections may deliver an event, so events are remembered until a monotonic time.
  /** @type {{events: RecentSet, until: number} | undefined} */
  #overlap;

  /** @param {RequestQueue} requests @param {(gap: Dict) => void} ongap @param {(error: any, more: Dict) => void} onrefusal */
  constructor(requests, ongap, onrefusal) {
    this.#requests = requests;
    this.#ongap = ongap;
    this.#onrefusal = onrefusal;
  }

  /** Adds a listener. @param {string} uri @param {any} handler @param {Dict} options */
  add(uri, handler, {keep, last, newest, ongap, match = "exact", ...rest}) {
    const {get_retained, ...options} = snakeCase(rest);
    if (last && get_retained) throw new TypeError("subscribe: last cannot be combined with getRetained");
    const key = `${match} ${uri}`;
    const topic = this.#topics.get(key) ?? {key, uri, options: {match}, listeners: new Set(), requests: 0, id: 0};
    this.#topics.set(key, topic);
    Object.assign(topic.options, options);
    const listener = new Subscription(uri, handler, {keep, last, newest, get_retained, ongap, match}, () => {
      topic.listeners.delete(listener);
      return this.#release(topic);
    });
    topic.listeners.add(listener);
    listener.ready = new Promise((resolve, reject) =>
      this.#start(topic, listener, resolve).catch((e) => {
        listener.end(e);
        listener.unsubscribe();
        reject(e);
      }),
    );
    // A loop over the events throws the error too.
    listener.ready.catch(ignore);
    return listener;
  }

  /**
   * Subscribes for a new listener, and again on the next connection until that has succeeded.
   * @param {Topic} topic
   * @param {Subscription} listener
   * @param {(value?: any) => void} onready
   */
  async #start(topic, listener, onready) {
    // A kept subscription waits for the resume of the earlier ones, so that its guarantee starts with SUBSCRIBED.
    const isReady = () => {
      if (!this.restoring || !(topic.kept || wantsKeep(topic))) return true;
      this.restoring.resolve();
      return false;
    };
    /** @param {Connection} connection */
    const subscribe = async (connection) => {
      const keep = topic.kept || wantsKeep(topic);
      if (keep) this.#resumed ??= this.#resume(connection, []);
      const resumed = keep && this.#resumed;
      await connection.retry(
        `still trying to subscribe to ${topic.uri}`,
        () => listener.outcome || this.#subscribe(connection, topic, keep, listener.getRetained ? [listener] : []),
        // The caller can react to an exceeded limit, but a retry cannot.
        (e) => e.uri !== unavailable && transient.includes(e.uri),
      );
      await resumed;
      while (listener.last && !listener.outcome && connection.current) await this.#fetchPast(connection, topic, listener);
      if (listener.outcome?.error) throw listener.outcome.error;
      if (!connection.current) return false;
      onready();
      // The retained events have arrived once a later request has had its response.
      return !listener.getRetained || connection.ping();
    };
    while (!(await this.#requests.run(subscribe, isReady)));
  }

  /**
   * Starts a listener with the last events. The router's result ends where the connection's next event begins.
   * @param {Connection} connection
   * @param {Topic} topic
   * @param {Subscription} listener
   */
  #fetchPast(connection, topic, listener) {
    // In a planned move the previous connection has to deliver its last events first.
    if (topic.source !== connection) return connection.timers.sleep(20);
    /** @type {Handler} */
    const onresult = ([, , {complete, reason = "unreachable", more = false}, events]) => {
      if (!connection.current) return;
      listener.last = 0;
      listener.more = more;
      if (complete === false) callApplication(listener.ongap, {reason, node: "", complete, topics: [topic.uri]});
      for (const {args = [], kwargs = {}, publication, details, timestamp} of events ?? []) {
        listener.deliver({args, kwargs, topic: topic.uri, publication, details: {...details, past: true, timestamp}});
      }
    };
    return connection.retry(
      `still trying to read the history of ${topic.uri}`,
      () => listener.outcome || connection.request([CALL, 0, {}, "kleeblatt.session.last", [topic.id, listener.last]], onresult),
    );
  }

  /**
   * Sends one SUBSCRIBE.
   * @param {Connection} connection
   * @param {Topic} topic
   * @param {boolean | undefined} keep
   * @param {Subscription[]} retainedFor the listeners that are to get the retained events
   */
  async #subscribe(connection, topic, keep, retainedFor) {
    const options = {...topic.options};
    // The listener that wants the most events decides.
    const newest = topic.kept ? 0 : [...topic.listeners].reduce((ms, listener) => Math.min(ms, listener.newest), Infinity);
    if (newest) options.x_newest = newest;
    if (keep) options.x_keep = true;
    if (retainedFor.length) options.get_retained = true;
    topic.requests++;
    try {
      await connection.request([SUBSCRIBE, 0, options, topic.uri], ([, , id]) => {
        if (!connection.current) return;
        topic.id = id;
        connection.subscriptions.set(id, (event) => this.#receive(connection, topic, event));
        if (topic.subscribed !== connection) this.#startHandover(connection, topic);
        topic.kept ||= keep;
        if (topic.kept) this.restoring?.resolve();
        if (!retainedFor.length) return;
        for (const listener of topic.listeners) if (listener.hasEvents) listener.awaitsRetained = false;
        for (const listener of retainedFor) listener.started = listener.awaitsRetained = true;
        if (options.match !== "exact") this.#confirmRetained(connection, topic).catch(ignore);
      });
    } finally {
      topic.requests--;
      this.#release(topic);
    }
  }

  /**
   * Repeats the SUBSCRIBE of a pattern, whose response follows the last retained event. Until then, the next connection
   * requests the retained events again.
   * @param {Connection} connection
   * @param {Topic} topic
   */
  async #confirmRetained(connection, topic) {
    const request = (topic.partial = {});
    await this.#resumed;
    if (connection.current && topic.listeners.size) await this.#subscribe(connection, topic, false, []);
    if (connection.current && topic.partial === request) topic.partial = undefined;
  }

  /**
   * Makes a connection the source of a topic. If the previous source is still open, the new connection's events wait
   * until the previous one has delivered what its node had received. A kept topic changes its source at resume instead.
   * @param {Connection} connection
   * @param {Topic} topic
   */
  #startHandover(connection, topic) {
    this.#finishHandover(topic);
    topic.subscribed = connection;
    const {source} = topic;
    if (!source || source.closeReason || source === connection) topic.source = connection;
    else if (!topic.kept || !connection.resumable) this.#hold(topic);
  }

  /**
   * Holds back the events of the new connection until the source has delivered what its node had received.
   * @param {Topic} topic
   * @param {any} [started] resolves when the new connection receives all events
   */
  async #hold(topic, started) {
    /** @type {Message[]} */
    const held = (topic.held = []);
    if (started) await started;
    await topic.source?.ping();
    if (topic.held === held) this.#finishHandover(topic);
  }

  /** @param {Topic} topic */
  #finishHandover(topic) {
    const {held} = topic;
    if (!held) return;
    topic.held = undefined;
    topic.source = topic.subscribed;
    for (const event of held) this.#deliver(topic, event);
  }

  /** @param {Connection} connection @param {Topic} topic @param {Message} event */
  #receive(connection, topic, event) {
    const [, id, publication, {retained}] = event;
    if (topic.kept && connection === this.#tracked && !retained && this.#seen.push([id, publication]) > maxEvents) {
      this.#position = null;
      this.#seen = [];
    }
    if (connection === topic.source) this.#deliver(topic, event);
    else if (connection === topic.subscribed && (topic.held?.push(event) ?? 0) >= maxEvents) this.#finishHandover(topic);
  }

  /** @param {Topic} topic @param {Message} event */
  #deliver(topic, [, , publication, details, args, kwargs]) {
    if (this.#overlap && !details.retained) {
      const {events, until} = this.#overlap;
      const key = `${publication} ${topic.key}`;
      if (events.has(key)) return;
      events.add(key);
      if (performance.now() > until) this.#overlap = undefined;
    }
    const event = {args: args ?? [], kwargs: kwargs ?? {}, topic: details.topic ?? topic.uri, publication, details};
    for (const listener of [...topic.listeners]) listener.deliver(event);
  }

  /** Starts to skip duplicates, because two connections are about to deliver the same topics. */
  expectOverlap() {
    this.#overlap = {events: this.#overlap?.events ?? new RecentSet(maxEvents), until: performance.now() + 60_000};
  }

  /**
   * Restores all subscriptions on a new connection. Resolves with the result of resume if any of them is kept.
   * @param {Connection} connection
   * @param {Promise<any>} [start] delays the requests in a planned move
   */
  async restore(connection, start) {
    this.#sessionIds = [connection.id, ...this.#sessionIds.slice(0, 16)];
    const topics = [...this.#topics.values()].filter((topic) => topic.id);
    const kept = topics.filter((topic) => (topic.kept &&= wantsKeep(topic)));
    if (!kept.length || !connection.resumable) this.#dropPosition();
    const restoring = (this.restoring = kept.length ? deferred() : undefined);
    this.#resumed = undefined;
    if (start) await start;
    if (!connection.current) return;

    const keptSubscribed = deferred();
    if (restoring) this.#resumed = this.#resume(connection, kept, keptSubscribed.promise);
    const resumed = restoring && this.#resumed;
    const others = topics.filter((topic) => !topic.kept).map((topic) => this.#resubscribe(connection, topic, !start));
    if (restoring) {
      // A topic that is not subscribed at resume is never replayed, so resume waits for retries. It waits at most 5 s
      // if that holds up another topic.
      const all = Promise.all(kept.map((topic) => this.#resubscribe(connection, topic, !start && !this.#position)));
      const patience = Promise.all([restoring.promise, connection.retrying.promise]).then(() => connection.timers.sleep(5000));
      Promise.race([all, patience]).then(keptSubscribed.resolve);
      Promise.all([all, resumed]).then(() => this.#reportInterrupted(connection, kept));
    }
    const result = await resumed;
    if (restoring && connection.current) {
      this.#reportInterrupted(connection, kept);
      this.restoring = undefined;
      this.#requests.flush();
    }
    return {result, subscribed: Promise.all(others)};
  }

  /**
   * Subscribes to a topic of an earlier connection, and ends its listeners if the router refuses it for good.
   * @param {Connection} connection
   * @param {Topic} topic
   * @param {boolean} missedEvents the retained event may have changed unnoticed
   */
  async #resubscribe(connection, topic, missedEvents) {
    const subscribe = () => {
      const retainedFor = [...topic.listeners].filter((listener) => (missedEvents || topic.partial) && listener.started);
      return topic.listeners.size && this.#subscribe(connection, topic, topic.kept, retainedFor);
    };
    try {
      await connection.retry(`still trying to resubscribe to ${topic.uri}`, subscribe, (e) => {
        if (!transient.includes(e.uri)) return false;
        connection.retrying.resolve();
        return true;
      });
    } catch (e) {
      this.#reportGap({}, [topic]);
      this.#end(topic, e);
    }
  }

  /**
   * Subscribes to positions and calls resume. Resolves with the result, which is empty if the router cannot resume.
   * @param {Connection} connection
   * @param {Topic[]} topics the kept topics of earlier connections
   * @param {Promise<any>} [subscribed] resolves when they are subscribed; without it both requests are pipelined
   */
  async #resume(connection, topics, subscribed) {
    /** @type {Handler} */
    const onposition = ([position, gaps]) => {
      if (connection !== this.#tracked) return;
      this.#position = position;
      this.#seen = [];
      for (const gap of gaps ?? []) {
        const ids = new Set(gap.subscriptions);
        this.#reportGap(gap, [...this.#topics.values()].filter((topic) => ids.has(topic.id)));
      }
    };
    /** @returns {Promise<any>} */
    const call = async () => {
      const position = this.#position;
      const ids = [];
      for (const topic of topics) {
        if (!position || topic.subscribed !== connection) topic.interrupted = true;
        else if (topic.listeners.size) ids.push(topic.id);
      }
      const args = [position, position ? this.#seen : [], ids];
      try {
        return await connection.call("kleeblatt.session.resume", args, {was: this.#sessionIds.slice(1)});
      } catch (/** @type {any} */ e) {
        const badPosition = position && [invalidArgument, tooLarge].includes(e.uri);
        if (!badPosition || !connection.current) throw e;
        this.#position = null;
        return call();
      }
    };

    const watching = connection.resumable ? connection.watch("kleeblatt.session.on_position", onposition, {x_keep: true}) : 0;
    const watched = subscribed ? await subscribed.then(() => watching) : watching;
    if (!connection.current) return;
    const response = watched && connection.retry("still trying to resume the session", call).catch(ignore);
    if (connection.resumable) {
      // From here on, the previous connection's positions and kept events are ignored. Without a position nothing is
      // replayed, so the topics are handed over like ordinary ones.
      this.#tracked = connection;
      for (const topic of topics) {
        this.#finishHandover(topic);
        if (this.#position || topic.subscribed !== connection) topic.source = connection;
        else if (topic.source !== connection) this.#hold(topic, response);
      }
    }
    const result = await response;
    const id = await watching;
    if ((result && id) || !connection.current) return result;
    // The router cannot resume, or denies it. It holds back kept events while the session watches positions.
    if (id) connection.request([UNSUBSCRIBE, 0, id]).catch(ignore);
    this.#dropPosition();
    for (const topic of topics) topic.interrupted = true;
    return {};
  }

  #dropPosition() {
    this.#position = null;
    this.#seen = [];
    this.#tracked = undefined;
  }

  /**
   * Reports the gaps that the client has detected itself. It does so only for topics that deliver again, because state
   * that the application fetches any earlier could miss further events.
   * @param {Connection} connection
   * @param {Topic[]} topics
   */
  #reportInterrupted(connection, topics) {
    const restored = topics.filter((topic) => connection.current && topic.interrupted && topic.subscribed === connection);
    for (const topic of restored) topic.interrupted = false;
    this.#reportGap({}, restored);
  }

  /** Reports a gap to the listeners with keep, and to the session. @param {Dict} gap @param {Topic[]} topics */
  #reportGap({reason = "not_resumed", node = "", complete = false}, topics) {
    const affected = topics.filter((topic) => topic.kept && wantsKeep(topic));
    if (!affected.length) return;
    const gap = {reason, node, complete, topics: affected.map((topic) => topic.uri)};
    for (const topic of affected) {
      for (const listener of [...topic.listeners]) if (listener.keep) callApplication(listener.ongap, gap);
    }
    this.#ongap(gap);
  }

  /** Unsubscribes from a topic that has no listeners left. @param {Topic} topic */
  async #release(topic) {
    if (topic.listeners.size || topic.requests || this.#topics.get(topic.key) !== topic) return;
    this.#topics.delete(topic.key);
    const {subscribed, id} = topic;
    subscribed?.subscriptions.delete(id);
    if (subscribed?.current && !subscribed.notices.has(id)) await subscribed.request([UNSUBSCRIBE, 0, id]).catch(ignore);
  }

  /** Ends a topic that the router has refused or revoked. @param {Topic} topic @param {any} error */
  #end(topic, error) {
    if (!topic.listeners.size) return;
    this.#topics.delete(topic.key);
    for (const listener of topic.listeners) listener.end(error);
    topic.listeners.clear();
    this.#onrefusal(error, {topic: topic.uri});
  }

  /** @param {number} id @param {WampError} error */
  revoke(id, error) {
    for (const topic of this.#topics.values()) if (topic.id === id) this.#end(topic, error);
  }

  /** @param {WampError} [error] */
  close(error) {
    for (const topic of this.#topics.values()) for (const listener of topic.listeners) listener.end(error);
    this.#topics.clear();
  }
}

// Presence

/**
 * One membership at the router, shared by all `presence` calls for its topic.
 * @typedef {object} Membership
 * @property {string} topic
 * @property {string} token identifies it across reconnects
 * @property {Dict} state the latest one that the router has accepted
 * @property {number} order that the router has given to the state; 0 if it is unknown
 * @property {Set<Dict>} handles
 * @property {Map<string, Dict>} members by authid
 * @property {number} joins SUBSCRIBEs so far
 * @property {number} updates state changes so far
 * @property {number} requests SUBSCRIBEs in flight
 * @property {number} [id] the subscription id
 * @property {Connection} [connection] the latest connection that has joined
 */

/** The topics of which a session is a member. The router sends the list after each join, and then its changes. */
class Rooms {
  /** @type {Map<string, Membership>} */
  #rooms = new Map();
  #requests;
  #onrefusal;

  /** @param {RequestQueue} requests @param {(error: any, more: Dict) => void} onrefusal */
  constructor(requests, onrefusal) {
    this.#requests = requests;
    this.#onrefusal = onrefusal;
  }

  /** Resolves when the first list has arrived. @param {string} topic @param {any} handler @param {Dict} options */
  async add(topic, handler, {state}) {
    /** @type {Membership} */
    const room = this.#rooms.get(topic) ??
      {topic, token: randomToken(), state: {}, order: 0, handles: new Set(), members: new Map(), joins: 0, updates: 0, requests: 0};
    this.#rooms.set(topic, room);
    const {promise: ended, resolve: end} = deferred();
    const listed = deferred();
    const leave = () => (end(), room.handles.delete(handle), this.#release(room));
    const update = async (/** @type {Dict} */ state) => this.#update(room, handle, state);
    const result = {topic, members: [], ended, update, leave};
    /** @type {Dict} */
    const handle = {result, handler, end};
    room.handles.add(handle);
    /** @param {Connection} connection */
    const join = async (connection) => {
      await this.#join(connection, room, state, (e) => e.uri !== unavailable);
      return connection.current;
    };
    try {
      handle.onlist = listed.resolve;
      while (!(await this.#requests.run(join)));
      const error = await Promise.race([listed.promise, ended.then((error) => error ?? this.#requests.error)]);
      if (error) throw error;
    } catch (e) {
      leave();
      throw e;
    }
    return result;
  }

  /**
   * Sends SUBSCRIBE, and repeats it after transient errors.
   * @param {Connection} connection
   * @param {Membership} room
   * @param {Dict} [state]
   * @param {(error: any) => boolean} [retryable]
   */
  async #join(connection, room, state, retryable = () => true) {
    if (!connection.details.roles?.broker?.features?.x_presence) {
      throw fault("wamp.error.feature_not_supported", `${connection.url} does not support presence: upgrade the node`);
    }
    const subscribe = () => {
      const sent = state ?? room.state;
      const options = {x_presence: sent, x_member: [room.token, ++room.joins], x_order: state ? 0 : room.order};
      return connection.request([SUBSCRIBE, 0, options, room.topic], ([, , id]) => {
        if (!connection.current) return;
        Object.assign(room, {connection, id}, state && {state, order: 0});
        connection.subscriptions.set(id, (event) => room.connection === connection && this.#apply(room, event[4][0]));
      });
    };
    room.requests++;
    try {
      await connection.retry(`still trying to join ${room.topic}`, subscribe, (e) => transient.includes(e.uri) && retryable(e));
    } finally {
      room.requests--;
      this.#release(room);
      this.#requests.flush();
    }
  }

  /** Applies a list or a batch of changes, and reports the difference. @param {Membership} room @param {Dict} update */
  #apply(room, {members: list, partial, order, joined = [], updated = [], left = []}) {
    const {members, handles} = room;
    room.order = order ?? room.order;
    // A partial list comes from a node that has just started, and does not know who is about to reconnect.
    if (list && !partial) {
      const listed = new Set(list.map((/** @type {Dict} */ member) => member.authid));
      left = [...members.keys()].filter((authid) => !listed.has(authid));
    }
    /** @type {Record<string, any[]>} */
    const change = {joined: [], updated: [], left: left.flatMap((/** @type {string} */ authid) => members.get(authid) ?? [])};
    for (const authid of left) members.delete(authid);
    for (const member of list ?? [...joined, ...updated]) {
      const known = members.get(member.authid);
      if (known && json.encode([known.state]) === json.encode([member.state])) continue;
      change[known ? "updated" : "joined"].push(member);
      members.set(member.authid, member);
    }
    const changed = Object.values(change).some((some) => some.length);
    for (const handle of [...handles]) {
      const {result, handler, onlist} = handle;
      if (!handles.has(handle) || !(onlist ? list : changed)) continue;
      const all = (result.members = [...members.values()].sort((a, b) => (a.authid < b.authid ? -1 : 1)));
      handle.onlist = onlist?.();
      callApplication(() => handler?.(all, onlist ? {joined: all, updated: [], left: []} : change), null);
    }
  }

  /** Sets the state, and again after a reconnect until that has succeeded. @param {Membership} room @param {Dict} handle @param {Dict} state */
  async #update(room, handle, state) {
    const n = ++room.updates;
    /** @param {Connection} connection */
    const send = async (connection) => {
      if (!room.handles.has(handle)) throw fault("wamp.error.no_such_subscription", `not a member of ${room.topic} any more`);
      const accepted = () => Object.assign(room, {state, order: 0});
      const call = () => connection.request([CALL, 0, {}, "kleeblatt.presence.update", [room.topic, state]], accepted);
      await connection.retry("", call, () => false);
      // A retry must not overwrite a later update.
      return connection.current || n < room.updates;
    };
    while (!(await this.#requests.run(send, (connection) => room.connection === connection || !room.handles.has(handle))));
  }

  /** Leaves a topic that has no handles left. @param {Membership} room */
  async #release(room) {
    const {topic, connection, id = 0} = room;
    if (room.handles.size || room.requests || this.#rooms.get(topic) !== room) return;
    this.#rooms.delete(topic);
    this.#requests.flush();
    connection?.subscriptions.delete(id);
    await connection?.request([UNSUBSCRIBE, 0, id]).catch(ignore);
  }

  /** Joins all topics on a new connection. @param {Connection} connection */
  restore(connection) {
    const joined = [...this.#rooms.values()].filter((room) => room.id);
    return Promise.all(joined.map((room) => this.#join(connection, room).catch((e) => this.#end(room, e))));
  }

  /** Ends a membership that the router has refused or revoked. @param {Membership} room @param {any} error */
  #end(room, error) {
    if (!room.handles.size) return;
    for (const handle of room.handles) handle.end(error);
    room.handles.clear();
    this.#release(room);
    this.#onrefusal(error, {topic: room.topic});
  }

  /** @param {number} id @param {WampError} error */
  revoke(id, error) {
    for (const room of this.#rooms.values()) if (room.id && room.id === id) this.#end(room, error);
  }

  /** @param {WampError} [error] */
  close(error) {
    for (const room of this.#rooms.values()) for (const handle of room.handles) handle.end(error);
    this.#rooms.clear();
  }
}

// Registrations

/**
 * @typedef {object} Procedure
 * @property {string} uri
 * @property {Dict} options for REGISTER
 * @property {(invocation: Dict) => any} handler
 * @property {(error?: WampError) => void} end resolves the registration's `ended`
 * @property {number} [id] the registration id
 * @property {Connection} [connection] the latest connection that has registered it
 */

/** The registrations of a session. */
class Procedures {
  /** @type {Set<Procedure>} */
  #procedures = new Set();
  // Proves to the router that a registration of an earlier session belongs to this client.
  #owner = randomToken();
  #requests;
  #onrefusal;

  /** @param {RequestQueue} requests @param {(error: any, more: Dict) => void} onrefusal */
  constructor(requests, onrefusal) {
    this.#requests = requests;
    this.#onrefusal = onrefusal;
  }

  /** @param {string} uri @param {any} handler @param {Dict} options */
  async add(uri, handler, {shard, ...options}) {
    if (shard !== undefined) options.x_shard = shard;
    const {promise: ended, resolve: end} = deferred();
    /** @type {Procedure} */
    const procedure = {uri, handler, end, options: {concurrency: 1024, ...snakeCase(options), x_owner: this.#owner}};
    /** @param {Connection} connection */
    const register = async (connection) => {
      await connection.retry("", () => this.#register(connection, procedure), () => false);
      return connection.current && this.#procedures.add(procedure);
    };
    while (!(await this.#requests.run(register)));
    const unregister = async () => {
      end();
      if (this.#procedures.delete(procedure)) await this.#unregister(procedure);
    };
    return {ended, unregister};
  }

  /** Sends one REGISTER. @param {Connection} connection @param {Procedure} procedure */
  #register(connection, procedure) {
    const options = {...procedure.options};
    const previous = procedure.connection;
    // Routers without x_owner hand a registration over only with force_reregister.
    if (previous && !(previous.resumable && connection.resumable)) options.force_reregister = true;
    // In a planned move the old session has to serve until every node routes calls to the new one.
    if (previous && !previous.closeReason) options.x_barrier ??= 2000;
    return connection.request([REGISTER, 0, options, procedure.uri], ([, , id]) => {
      connection.registrations.set(id, (invocation) => this.#invoke(connection, procedure, invocation));
      if (connection.current) Object.assign(procedure, {connection, id});
    });
  }

  /** @param {Procedure} procedure */
  async #unregister({connection, id}) {
    await connection?.request([UNREGISTER, 0, id]).catch(ignore);
  }

  /** Registers all procedures on a new connection, and retries after any refusal. @param {Connection} connection */
  restore(connection) {
    /** @param {Procedure} procedure */
    const register = async (procedure) => {
      if (!this.#procedures.has(procedure)) return;
      await this.#register(connection, procedure).catch(async (e) => {
        // Without x_owner, the session that the client is leaving has to give the procedure up first.
        if (e.uri === "wamp.error.procedure_already_exists") await this.#unregister(procedure);
        throw e;
      });
      if (!this.#procedures.has(procedure)) await this.#unregister(procedure);
    };
    return Promise.all(
      [...this.#procedures].map((p) => connection.retry(`still trying to register ${p.uri}`, () => register(p), () => true)),
    );
  }

  /** @param {Connection} connection @param {Procedure} procedure @param {Message} invocation */
  async #invoke(connection, {uri, handler}, [, id, , details, args, kwargs]) {
    const controller = new AbortController();
    const {signal} = controller;
    connection.invocations.set(id, controller);
    /** @param {Dict} options @param {any} value */
    const respond = (options, value) => {
      const values = value instanceof Result ? payload(value.args, value.kwargs) : value === undefined ? [] : [[value]];
      if (connection.invocations.has(id)) connection.send([YIELD, id, options, ...values]);
    };
    /** @param {any} value */
    const progress = (value) => details.receive_progress && respond({progress: true}, value);
    const call = {args: args ?? [], kwargs: kwargs ?? {}, procedure: details.procedure ?? uri, details, signal, progress};
    try {
      respond({}, await Promise.race([aborted(signal), handler(call)]));
    } catch (/** @type {any} */ e) {
      const {uri = "wamp.error.runtime_error", args = [`${e?.message ?? e}`], kwargs} = e ?? {};
      connection.send([ERROR, INVOCATION, id, {}, uri, args, kwargs ?? {}]);
    } finally {
      connection.invocations.delete(id);
    }
  }

  /** @param {number} id @param {WampError} error */
  revoke(id, error) {
    for (const procedure of this.#procedures) {
      if (procedure.id !== id) continue;
      this.#procedures.delete(procedure);
      procedure.end(error);
      this.#onrefusal(error, {procedure: procedure.uri});
    }
  }

  /** @param {WampError} [error] */
  close(error) {
    for (const procedure of this.#procedures) procedure.end(error);
    this.#procedures.clear();
  }
}

// Safe retries

/**
 * @typedef {object} Publication
 * @property {any} data the encoded PUBLISH, so that a retry is not affected by later changes to its arguments
 * @property {(outcome: any) => void} settle takes the publication id, or a rejected promise
 * @property {number} [n] its number in the stream, once it has been sent with x_once
 * @property {Promise<any>} [inFlight] resolves when the latest attempt has ended
 * @property {WampError} [lost] the error of an attempt that got no response; the publication waits for a retry
 */

/** The `once` publications of a session. They are numbered, so the router and subscribers' nodes can drop repeats. */
class OnceStream {
  #name = randomToken();
  #lastNumber = 0;
  /** @type {Set<Publication>} in the order of publishing */
  #unacknowledged = new Set();
  #bytes = 0;
  // The router's latest receipt. It orders the publications of a new session behind those of earlier ones.
  #receipt = "";
  /** @type {Connection | undefined} the connection that has been given the receipt */
  #connection;
  // Nothing follows the PUBLISH with the receipt until its response, so that it can be repeated if the receipt is refused.
  blocked = false;
  #requests;
  #codec;

  /** @param {RequestQueue} requests @param {typeof json} codec */
  constructor(requests, codec) {
    this.#requests = requests;
    this.#codec = codec;
  }

  get idle() {
    return !this.#unacknowledged.size;
  }

  /** Resolves with the publication id. @param {Message} message @param {() => boolean} isReady */
  publish(message, isReady) {
    const data = this.#codec.encode(message);
    const {size} = this.#unacknowledged;
    if (size >= maxUnacknowledged || (size && this.#bytes + data.length > maxBytes)) {
      throw fault(unavailable, `${size} publications (${this.#bytes} bytes) are unacknowledged: await some of them first`);
    }
    const {promise, resolve: settle} = deferred();
    const publication = {data, settle};
    this.#unacknowledged.add(publication);
    this.#bytes += data.length;
    this.#requests.run((connection) => void this.#send(connection, publication), isReady).catch((e) => this.#fail(publication, e));
    return promise;
  }

  /** @param {Connection} connection @param {Publication} publication */
  #send(connection, publication) {
    const message = this.#codec.decode(publication.data);
    const options = message[2];
    options.acknowledge = true;
    // Other routers would pass these options on to subscribers.
    if (connection.resumable) {
      options.x_once = [this.#name, (publication.n ??= ++this.#lastNumber)];
      if (this.#receipt && this.#connection !== connection) {
        options.x_after = this.#receipt;
        this.blocked = true;
      }
      this.#connection = connection;
    }
    publication.lost = undefined;
    const attempt = async () => {
      try {
        const id = await connection.request(message, ([, , id, details]) => {
          this.#receipt = details?.x_receipt ?? this.#receipt;
          return id;
        });
        this.#settle(publication, id);
      } catch (/** @type {any} */ e) {
        if (options.x_after && e.uri === invalidArgument) {
          this.#receipt = "";
          await this.#send(connection, publication);
        } else if (e instanceof ConnectionLost && publication.n) publication.lost = e;
        else this.#fail(publication, e);
      }
      if (!options.x_after) return;
      this.blocked = false;
      this.#requests.flush();
    };
    return (publication.inFlight = attempt());
  }

  /** Repeats the publications whose responses were lost. @param {Connection} connection */
  async retry(connection) {
    await Promise.all([...this.#unacknowledged].map((publication) => publication.inFlight));
    for (const publication of this.#unacknowledged) {
      if (!connection.current) return;
      if (!publication.lost) continue;
      if (!connection.resumable) this.#fail(publication, publication.lost);
      else {
        const attempt = this.#send(connection, publication);
        if (this.blocked) await attempt;
      }
    }
  }

  /** @param {Publication} publication @param {any} outcome */
  #settle(publication, outcome) {
    this.#unacknowledged.delete(publication);
    this.#bytes -= publication.data.length;
    publication.settle(outcome);
  }

  /** @param {Publication} publication @param {any} error */
  #fail(publication, error) {
    this.#settle(publication, Promise.reject(error));
  }

  /** Fails the publications that wait for a retry. Call it when all connections are closed. */
  async close() {
    for (const publication of this.#unacknowledged) {
      await publication.inFlight;
      if (publication.lost) this.#fail(publication, publication.lost);
    }
  }
}

// Testaments

const addTestament = "wamp.session.add_testament";
const flushTestaments = "wamp.session.flush_testaments";

/** The testaments that the application has added and not flushed. The router limits their number and size. */
class Testaments {
  /** @type {{connection: Connection, scope: string, data: any}[]} */
  #testaments = [];

  /** Records a successful call of one of the two procedures. @param {Connection} connection @param {any} data the encoded CALL */
  record(connection, data) {
    const [, , , uri, , kwargs] = connection.codec.decode(data);
    const scope = kwargs?.scope ?? "destroyed";
    if (uri === addTestament) this.#testaments.push({connection, scope, data});
    else this.#testaments = this.#testaments.filter((testament) => testament.scope !== scope);
  }

  /**
   * Moves the testaments from the connections that are still open to a new one. Those of closed connections have fired.
   * @param {Connection[]} previous
   * @param {Connection} connection
   * @param {(error: any, more: Dict) => void} onrefusal
   */
  async move(previous, connection, onrefusal) {
    this.#testaments = this.#testaments.filter((testament) => previous.includes(testament.connection));
    // Calls in flight may still add testaments.
    await Promise.all(previous.map((old) => old.ping()));
    if (!this.#testaments.length) return;
    for (const testament of this.#testaments) {
      const message = connection.codec.decode(testament.data);
      const add = () => connection.request(message, () => (testament.connection = connection));
      await connection.retry("still trying to restore a testament", add).catch((e) => onrefusal(e, {topic: message[4][0]}));
    }
    if (!connection.current) return;
    const flushes = previous.flatMap((old) => ["detached", "destroyed"].map((scope) => old.call(flushTestaments, [], {scope})));
    await Promise.allSettled(flushes);
  }
}

/** Encodes a value as the node does for the placeholders of template rules. @param {string | number | bigint} value */
export const uriComponent = (value) =>
  `${value}`.replace(/[.#%\p{White_Space}]/gu, (c) => (c === "." ? "%2E" : encodeURIComponent(c)));

// Sessions

class Session {
  id = 0;
  url = "";
  details = {};
  /** @type {any} */
  status;

  #urls;
  #nextUrl = 0;
  #options;
  #codec;
  /** @type {Set<Connection>} all that are not closed: the current one, those being left, and one being opened */
  #connections = new Set();
  #reconnecting = false;
  // How many sessions in a row have ended soon after WELCOME.
  #shortSessions = 0;
  /** @type {Connection | undefined} the connection that may publish, because earlier ones have handed over */
  #publisher;
  /** @type {Connection | undefined} the connection that the application has been notified of */
  #announced;
  /** @type {Dict[]} gaps that wait for the next "connected" status */
  #gaps = [];
  #closing = new AbortController();
  #timers = new Timers();

  #requests = new RequestQueue();
  /** @param {any} error @param {Dict} subject the topic or procedure */
  #onrefusal = (error, subject) => {
    const text = `the router rejected ${subject.topic ?? subject.procedure}: ${error.message}`;
    console.warn(text);
    this.#notify(this.status.state, text, {url: this.status.url, error, ...subject});
  };
  #topics = new Topics(this.#requests, (gap) => this.#ongap(gap), this.#onrefusal);
  #procedures = new Procedures(this.#requests, this.#onrefusal);
  #rooms = new Rooms(this.#requests, this.#onrefusal);
  #testaments = new Testaments();
  #once;
  #mayPublish = () => this.#publisher === this.#requests.connection && !this.#once.blocked;

  /** @param {string[]} urls @param {Dict} options */
  constructor(urls, options) {
    this.#urls = urls;
    this.#options = options;
    this.#codec = options.serializer === "json" ? json : msgpack;
    this.#once = new OnceStream(this.#requests, this.#codec);
    this.onstatus = options.onstatus;
  }

  /** @param {any[]} rest @returns {Promise<Session>} */
  static async open(...rest) {
    let urls = rest[0]?.constructor === Object ? undefined : rest.shift();
    const options = connectOptions(rest[0], rest[1]);
    const {serializer, wait, signal} = options;
    if (serializer && !/^(json|msgpack)$/.test(serializer)) throw new TypeError(`unknown serializer ${serializer}: use msgpack or json`);
    for (const name of ["silenceTimeout", "tokenTimeout"]) {
      const ms = options[name] ?? 0;
      if (!(ms >= 0 && ms < 2 ** 31)) throw new TypeError(`${name} is ${ms}: use milliseconds, or 0 for no limit`);
    }
    // The default is the node that has served this module.
    const {url} = import.meta;
    urls ??= /^http/.test(url) ? `${new URL("ws", url)}` : refuse('a URL is required: connect("ws://127.0.0.1:8080/ws")');
    /** @param {string} url */
    const absolute = (url) => {
      if (/^[^/]+:\d+(\/|$)/.test(url)) throw new TypeError(`invalid URL ${url}: use ws://HOST:PORT/ws`);
      return new URL(url, globalThis.location?.href).href.replace(/^http/, "ws");
    };
    const session = new Session([urls].flat().map(absolute), options);
    try {
      await withDeadline("", 0, signal, async () => session.#adopt(await (wait ? session.#redial() : session.#dialAny())));
    } catch (/** @type {any} */ e) {
      session.#shutDown(e);
      // The handler that shows the login page also has to run if the user was signed out from the start.
      if (e instanceof SignedOut) session.#notify("closed", e.message, {error: e});
      throw e;
    }
    return session;
  }

  // Status

  /** @param {string} state @param {string} text @param {Dict} [more] */
  #notify(state, text, more) {
    this.status = {state, text, ...more};
    callApplication(this.onstatus, this.status);
  }

  /** Reports a gap at once, or with the status that ends a reconnect. @param {Dict} gap */
  #ongap(gap) {
    this.#gaps.push(gap);
    if (this.#announced?.current && !this.#topics.restoring) this.#notifyConnected(this.#announced, {});
  }

  /**
   * Notifies the application of a new connection, or of gaps on the current one.
   * @param {Connection} connection
   * @param {Dict} [result] of resume; undefined if no topic is kept
   */
  #notifyConnected(connection, result) {
    const {url, id, details} = connection;
    const from = connection === this.#announced ? undefined : this.url;
    this.#announced = connection;
    Object.assign(this, {url, id, details});
    const {replayed: events = 0, pending = false, delayed = false} = result ?? {};
    const gaps = this.#gaps.splice(0);
    const missing = gaps.find((gap) => !gap.complete);
    const complete = missing ? false : result && !delayed ? true : undefined;
    let text = `connected to ${url}`;
    if (missing) text += `: events of ${missing.topics[0]} may be missing (${missing.reason})`;
    else if (pending) text += `: ${events} events replayed, more may follow`;
    else if (result) text += `: ${events} events replayed, none missing`;
    this.#notify("connected", text, {url, from, complete, events, pending, gaps, reason: (missing ?? gaps[0])?.reason});
  }

  // Connecting

  /** Opens a connection and joins the realm. @param {string} url */
  async #dial(url) {
    const {realm = "realm1", auth = {}, silenceTimeout = 10_000} = this.#options;
    const {authid, ...secrets} = auth;
    const {signal} = this.#closing;
    /** @type {Dict} */
    const logins = {};
    for (let [key, secret] of Object.entries(secrets)) {
      const name = key === "scram" ? "wamp-scram" : key;
      if (!methods[name]) refuse(`unknown auth method ${key}: use ticket, wampcra, scram or cryptosign`);
      if (typeof secret === "function") secret = await this.#fetchSecret(key, secret);
      logins[name] = await methods[name](secret, authid);
    }
    signal.throwIfAborted();
    const connection = new Connection(url, this.#codec, silenceTimeout);
    this.#connections.add(connection);
    connection.closed.promise.then(() => this.#connections.delete(connection));
    try {
      await connection.join(realm, authid, logins);
      signal.throwIfAborted();
      if (typeof auth.ticket === "function") this.#keepRenewing(connection, auth.ticket, logins.ticket.answer()[0]);
      return connection;
    } catch (e) {
      connection.close(`${e}`);
      throw e;
    }
  }

  /** Calls a function in `auth`. @param {string} key @param {() => any} get */
  #fetchSecret(key, get) {
    return withDeadline(`the ${key} function`, this.#options.tokenTimeout ?? 10_000, this.#closing.signal, () => get());
  }

  /**
   * Renews a connection's token a minute before the node would close it. From then on, each attempt waits for half of
   * the remaining time, which suits short-lived tokens and limits the retries. A node that announces no expiry cannot renew.
   * @param {Connection} connection
   * @param {() => any} ticket
   * @param {string} token the current one
   */
  async #keepRenewing(connection, ticket, token) {
    let expires = performance.now() + (connection.details.x_expires_in ?? 0);
    for (let left; (left = expires - performance.now()) > 0; ) {
      await connection.timers.sleep(Math.min(Math.max(left - 60_000, left / 2, 100), 2 ** 31 - 1));
      if (connection.closeReason) return;
      try {
        const next = await this.#fetchSecret("ticket", ticket);
        if (next === token) continue;
        const sent = performance.now();
        const [, , , [result]] = await connection.request([CALL, 0, {}, "kleeblatt.session.renew", [next]]);
        [token, expires] = [next, sent + result.expires_in];
      } catch (/** @type {any} */ e) {
        if (e instanceof SignedOut) return this.#close(e, e);
        if (connection.current) console.warn(`cannot renew the token: ${e?.message}`);
      }
    }
  }

  /** Tries each URL once. If all fail, it throws the most informative error. */
  async #dialAny() {
    /** @type {any} */
    let error;
    for (const _ of this.#urls) {
      try {
        return await this.#dial(this.#urls[this.#nextUrl++ % this.#urls.length]);
      } catch (/** @type {any} */ e) {
        if (e instanceof SignedOut || e?.uri === revoked || this.#requests.error) throw e;
        if (!error || error.uri === networkFailure) error = e;
      }
    }
    throw error;
  }

  /** Dials with backoff until a node accepts the client, the user signs out or the session is closed. */
  async #redial() {
    for (let failures = 1; ; failures++) {
      try {
        return await this.#dialAny();
      } catch (/** @type {any} */ e) {
        if (e instanceof SignedOut || this.#requests.error) throw e;
        // Only a function can provide another token.
        if (e?.uri === revoked && typeof this.#options.auth?.ticket !== "function") throw e;
        if (!this.#requests.connection?.current) this.#notify("lost", `not connected yet: ${e?.message}`);
        await this.#timers.sleep(backoff(failures, e?.uri === networkFailure ? 2000 : 30_000));
      }
    }
  }

  /** Replaces the current connection, which is closed or draining. @param {number} delay */
  async #reconnect(delay) {
    if (this.#reconnecting) return;
    this.#reconnecting = true;
    await this.#timers.sleep(delay);
    const connection = await this.#redial().catch((e) => void this.#close(e, e));
    this.#reconnecting = false;
    if (connection) this.#adopt(connection);
  }

  /**
   * Makes a connection the current one, and restores the session's state on it. Earlier connections that are still open
   * mean a planned move: they keep delivering and serving until the new one has taken over.
   * @param {Connection} connection
   */
  async #adopt(connection) {
    const previous = [...this.#connections].filter((old) => old !== connection);
    for (const old of previous) old.current = false;
    connection.current = !connection.closeReason && !this.#requests.error;
    this.#requests.connection = connection;
    if (!previous.length && this.#once.idle) this.#publisher = connection;
    this.#supervise(connection);

    // flush returns when our earlier publications have reached every node. Later ones then cannot overtake them, and
    // the new session does not receive them as events. A slow flush must not use up the time that the old node grants.
    const flushed = Promise.allSettled(previous.map((old) => old.call("kleeblatt.session.flush")));
    const start = previous.length ? Promise.race([flushed, connection.timers.sleep(500)]) : undefined;
    const restored = this.#topics.restore(connection, start);
    const registered = this.#procedures.restore(connection);
    const joined = this.#rooms.restore(connection);
    const subscribed = restored.then((topics) => topics?.subscribed);
    const subscribedOrRetrying = Promise.race([subscribed, connection.retrying.promise]);
    // Publications also wait until the old sessions have stopped delivering, because these would receive them as events.
    const switched = previous.map((old) => subscribedOrRetrying.then(() => old.ping()));
    const testaments = this.#testaments.move(previous, connection, this.#onrefusal);
    const handedOver = Promise.all([flushed, testaments, ...switched]).then(async () => {
      await this.#once.retry(connection);
      if (!connection.current) return;
      this.#publisher = connection;
      this.#requests.flush();
    });
    this.#requests.flush();

    Promise.all([subscribed, registered, joined, handedOver]).then(() => {
      if (connection.current) for (const old of previous) old.retire();
    });

    // The connection is usable while subscriptions are being retried, so the status waits only briefly for those.
    await subscribedOrRetrying;
    if (connection.current && this.#topics.restoring) {
      await Promise.race([restored, connection.timers.sleep(2500)]);
      if (connection.current && this.#topics.restoring) this.#notifyConnected(connection, {pending: true, delayed: true});
    }
    const topics = await restored;
    if (connection.current) this.#notifyConnected(connection, topics?.result);
  }

  /** Handles the revocations, the drain notice and the end of a connection. @param {Connection} connection */
  async #supervise(connection) {
    connection.onrevoke = ({subscription, registration, reason = unavailable}) => {
      if (!connection.current) return;
      const error = fault(reason, "revoked by the router");
      this.#topics.revoke(subscription, error);
      this.#rooms.revoke(subscription, error);
      this.#procedures.revoke(registration, error);
    };
    connection.watch("kleeblatt.node.on_drain", async ([, within = 0]) => {
      this.#topics.expectOverlap();
      // A random delay spreads the node's clients over the time that it grants.
      await connection.timers.sleep(Math.random() * within);
      if (connection.current) this.#reconnect(0);
    });
    const joined = performance.now();
    await connection.closed.promise;
    if (connection !== this.#requests.connection || this.#requests.error) return;
    this.#shortSessions = performance.now() - joined < 3000 ? this.#shortSessions + 1 : 0;
    this.#notify("lost", `lost the connection to ${connection.url} (${connection.closeReason}); reconnecting`);
    this.#reconnect(backoff(this.#shortSessions, 10_000));
  }

  // Closing

  close() {
    return this.#close(fault("kleeblatt.error.closed", "the session is closed: call connect() for a new one"));
  }

  /** @param {WampError} error for later requests @param {WampError} [cause] set unless the application has called close */
  async #close(error, cause) {
    if (this.#requests.error) return;
    this.#topics.close(cause);
    this.#rooms.close(cause);
    this.#procedures.close(cause);
    await this.#shutDown(error);
    this.#notify("closed", cause?.message ?? "closed by the application", cause && {error});
  }

  /** Releases all timers and connections, and fails the requests that wait. @param {WampError} error */
  async #shutDown(error) {
    this.#requests.error = error;
    this.#requests.flush();
    this.#closing.abort(error);
    this.#timers.stop();
    for (const connection of this.#connections) connection.current = false;
    await Promise.all([...this.#connections].map((connection) => connection.leave()));
    await this.#once.close();
  }

  // Requests

  /** @param {string} uri @param {any[]} rest @returns {any} */
  subscribe(uri, ...rest) {
    const handler = typeof rest[0] === "function" && rest.shift();
    const subscription = this.#topics.add(uri, handler, subscribeOptions(rest[0], rest[1]));
    return handler ? subscription.ready.then(() => subscription) : subscription;
  }

  /** @param {string} topic @param {any} [handler] @param {any} [options] @returns {Promise<any>} */
  async presence(topic, handler, options) {
    return this.#rooms.add(topic, handler, presenceOptions(options, handler && typeof handler !== "function" ? true : undefined));
  }

  /** @param {string} uri @param {any} handler @param {any} [options] */
  async register(uri, handler, options) {
    return this.#procedures.add(uri, handler, registerOptions(options, typeof handler === "function" ? undefined : true));
  }

  /** @param {string} topic @param {any[]} [args] @param {any[]} rest @returns {Promise<any>} */
  async publish(topic, args = [], ...rest) {
    const {kwargs, once, retainFor, ...options} = publishOptions(rest[0], rest[1]);
    if (retainFor) Object.assign(options, {retain: true, x_retain_for: retainFor});
    const message = [PUBLISH, 0, snakeCase(options), topic, ...payload(args, kwargs)];
    if (once) return this.#once.publish(message, this.#mayPublish);
    return this.#requests.run(async (connection) => {
      if (options.acknowledge) return connection.request(message, ([, , id]) => id);
      connection.send(message, true);
      while (!connection.closeReason && connection.ws.bufferedAmount > maxBytes / 16) await connection.timers.sleep(10);
    }, this.#mayPublish);
  }

  /** @param {string} uri @param {any[]} [args] @param {any[]} rest */
  async call(uri, args = [], ...rest) {
    const {kwargs, timeout, idempotent, onprogress, signal, ...options} = callOptions(rest[0], rest[1]);
    const message = [CALL, 0, {...snakeCase(options), receive_progress: !!onprogress}, uri, ...payload(args, kwargs)];
    // Changes to the testaments wait, like publications, until a planned move has handed over.
    const testament = (uri === addTestament || uri === flushTestaments) && this.#codec.encode(message);
    return withDeadline(uri, timeout, signal, async (deadline) => {
      /** @param {Connection} connection */
      const send = (connection) => {
        /** @type {Handler} */
        const onresult = (result) => {
          if (testament) this.#testaments.record(connection, testament);
          return resultOf(result);
        };
        return connection.request(message, onresult, (result) => callApplication(onprogress, resultOf(result)), deadline);
      };
      for (let retries = 0; ; retries++) {
        try {
          return await this.#requests.run(send, testament ? this.#mayPublish : undefined, deadline);
        } catch (/** @type {any} */ e) {
          // A lost callee needs a moment to register again.
          const unregistered = retries && e?.uri === "wamp.error.no_such_procedure";
          if (!idempotent || retries > 7 || !(e instanceof ConnectionLost || calleeLost.includes(e?.uri) || unregistered)) throw e;
          await this.#timers.sleep(backoff(retries, 10_000));
          deadline.throwIfAborted();
        }
      }
    });
  }
}

/** @param {any} [urls] @param {Dict} [options] @returns {Promise<import("./kleeblatt.js").Session>} */
export const connect = (urls, options) => Session.open(urls, options);

