/*! kleeblatt.js, the WAMP client of kleeblatt for browsers and Node.js 22. MIT licence */

// README.md is the manual, and kleeblatt.d.ts has the types for applications. Nodes serve this file without comments.
//
// A Line is one WebSocket with one WAMP session. A Session outlives its lines. When one breaks, or its node is
// drained, the session makes the next one, subscribes and registers again, asks for the events that it has missed,
// and goes on.

/** @typedef {any[]} Message */
/** @typedef {(m: Message) => any} Taker */
/** @typedef {Record<string, any>} Dict */

const requestsMax = 16384; // that wait for their answers, or for a line
const eventsMax = 65536; // remembered, held back in a switch, or waiting for a loop
const unsentMax = 16 << 20; // bytes in the socket; above a sixteenth of it publish() waits
const memory = 60_000; // ms for which an event is remembered, or it might come twice
const patience = 5_000; // ms for a node to let us in; later it is asked after two of silence, and given up after four

const unreached = "wamp.error.network_failure";
const unavailable = "wamp.error.unavailable";
const canceled = "wamp.error.canceled";
const mayHaveRun = "kleeblatt.error.may_have_run";
const gone = /may_have_run|canceled|available/; // the line or the callee: an idempotent call is repeated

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

/** @param {string} uri @param {string} text */
const fault = (uri, text) => new WampError(uri, [text]);

/** What the application gets: one value is that value. @param {any[]} [args] @param {Dict} [kwargs] */
const received = (args, kwargs) => {
  const r = new Result(args ?? [], kwargs ?? {});
  return r.args.length > 1 || Object.keys(r.kwargs).length ? r : r.args[0];
};

/** The end of a message. @param {any[]} args @param {Dict} [kwargs] */
const payload = (args, kwargs) => {
  if (!Array.isArray(args)) throw fault("wamp.error.invalid_argument", "arguments are a list: write [value]");
  return kwargs ? [args, kwargs] : args.length ? [args] : [];
};

/** Options as WAMP writes them: excludeMe becomes exclude_me. @param {Dict} options @returns {Dict} */
const wire = (options) => {
  const name = (/** @type {string} */ k) => k.replace(/[A-Z]/g, (c) => "_" + c.toLowerCase());
  return Object.fromEntries(Object.entries(options).map(([k, v]) => [name(k), v]));
};

const routers = /_|^(x|ppt|enc)[A-Z]|^(forwardTimeout|runmode|rkey)$/; // options that only the router can judge

/** Makes a check of options, and of what stands behind them. @param {string} usage @param {string} list */
const takes = (usage, list, foreign = routers) => {
  const names = list.split(" ");
  return (/** @type {any} */ options, /** @type {any} */ extra) => {
    let why = extra !== undefined || typeof (options ??= {}) !== "object" ? "takes its arguments in this order" : "";
    if (!why) for (const k in options) if (!names.includes(k) && !foreign.test(k)) why = `has no option ${k}`;
    if (why) throw new TypeError(`${usage}, {options}) ${why}. Its options are ${names.join(", ")}`);
    return options;
  };
};
const ofConnect = takes("connect(urls", "realm auth serializer wait onstatus", /^$/);
const ofSubscribe = takes("subscribe(topic, handler", "match keep newest getRetained");
const ofCall = takes("call(procedure, args", "kwargs timeout idempotent onprogress signal discloseMe");
const ofRegister = takes("register(procedure, handler", "match invoke concurrency forceReregister discloseCaller");
const ofPublish = takes(
  "publish(topic, args",
  "kwargs acknowledge excludeMe discloseMe retain exclude excludeAuthid excludeAuthrole eligible eligibleAuthid eligibleAuthrole",
);

/** @param {number} ms */
const pause = (ms) => new Promise((done) => setTimeout(done, ms));

/** Fails when a signal aborts. @param {AbortSignal} signal */
const aborted = (signal) => {
  const p = new Promise((_, no) => signal.addEventListener("abort", () => no(signal.reason)));
  p.catch(() => {}); // nobody may wait for it any more
  return p;
};

/** Calls the application. What it throws stops nothing here. @param {any} f @param {any} v */
const run = async (f, v) => f?.(v);

// Values. Both serializers take what JSON.stringify takes, and also bytes and bigints.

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
    if (v < -(2n ** 63n) || v >= 2n ** 64n) throw new RangeError(`MessagePack has no integer ${v}: send it as text`);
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

/** @param {number} n */
const unpackText = (n) => {
  let s = "";
  if (n < 32) for (let i = at; i < at + n && input[i] < 128; i++) s += String.fromCharCode(input[i]);
  at += n;
  return s.length === n ? s : text.decode(input.subarray(at - n, at));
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
    const key = unpack();
    const value = unpack();
    if (key === "__proto__") Object.defineProperty(dict, key, {value, enumerable: true}); // no assignment makes it
    else dict[key] = value;
  }
  return dict;
};

/** @returns {any} */
const unpack = () => {
  if (at >= input.length) throw new RangeError("it ends too early");
  const c = input[at++];
  if (c < 0x80) return c;
  if (c < 0x90) return unpackDict(c & 15);
  if (c < 0xa0) return unpackList(c & 15);
  if (c < 0xc0) return unpackText(c & 31);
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
  if (c < 0xdc) return unpackText(size(c - 0xd9));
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
  /** @param {ArrayBuffer} data @returns {Message} */
  decode: (data) => {
    input = new Uint8Array(data);
    inputView = new DataView(data);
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
  crypto.subtle ?? refuse("only pages of https and localhost have the cryptography for it: use https, or a ticket");

/** @param {Uint8Array<ArrayBuffer>} key @param {string} message */
const hmac = async (key, message) => {
  const k = await subtle().importKey("raw", key, {name: "HMAC", hash: "SHA-256"}, false, ["sign"]);
  return new Uint8Array(await subtle().sign("HMAC", k, utf8.encode(message)));
};

/** @param {string} password @param {Uint8Array<ArrayBuffer>} salt @param {number} iterations @param {number} bytes */
const derive = async (password, salt, iterations, bytes) => {
  if (iterations > 1e7) refuse(`the router asks for ${iterations} rounds of PBKDF2, which is too much work`);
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
        if (kdf !== "pbkdf2") refuse(`browsers cannot derive keys by ${kdf}: give ${authid} the kdf pbkdf2`);
        if (!nonce.startsWith(ours)) refuse("the router answers somebody else");
        const name = authid.replace(/=/g, "=3D").replace(/,/g, "=2C");
        const signed = `n=${name},r=${ours},r=${nonce},s=${salt},i=${iterations},c=biws,r=${nonce}`;
        const salted = await derive(secret, unbase64(salt), iterations, 32);
        const key = await hmac(salted, "Client Key");
        const mask = await hmac(new Uint8Array(await subtle().digest("SHA-256", key)), signed);
        verifier = base64(await hmac(await hmac(salted, "Server Key"), signed));
        return [base64(key.map((x, i) => x ^ mask[i])), {nonce}];
      },
      check: (/** @type {Dict} */ extra) =>
        extra?.verifier === verifier || refuse("the router did not prove that it knows the password: is it yours?"),
    };
  },

  cryptosign: async (secret) => {
    if (!/^[\da-f]{64}$/i.test(secret)) refuse("a private key for cryptosign has 64 hexadecimal digits");
    const key = await subtle()
      .importKey("pkcs8", unhex("302e020100300506032b657004220420" + secret), "Ed25519", true, ["sign"])
      .catch(() => refuse("this browser has no Ed25519, which cryptosign needs: use a newer one, or scram"));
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

// Lines

const can = {
  features: {
    call_canceling: true,
    progressive_call_results: true,
    registration_revocation: true,
    subscription_revocation: true,
  },
};

/** @param {number} n */
const bound = (n) => {
  if (n >= requestsMax) throw fault(unavailable, `${n} requests wait for answers: await some of them first`);
};

/** One connection with one WAMP session. Each request gets its answer, or the error that the line was lost. */
class Line {
  id = 0; // of the session
  /** @type {Dict} */ details = {}; // of WELCOME
  over = ""; // why it has ended
  heard = 0; // when there was the last sign of life
  #quiet = 0; // how often patience has been over since then
  #last = 0; // request
  /** @type {Map<number, {type: number, uri?: string, progress?: Taker, yes: Taker, no: (e: any) => void}>} */
  asked = new Map(); // by request; 0 is the handshake
  /** @type {Map<number, Taker>} */
  takers = new Map(); // of events by subscription, and of invocations by registration, with a minus
  /** @type {Map<number, AbortController>} */
  running = new Map(); // invocations
  /** @type {(details: Dict) => void} the router has taken something back */
  onrevoke = () => {};

  /** @param {string} url @param {string} [serializer] */
  constructor(url, serializer) {
    this.url = url;
    this.codec = serializer === "json" ? json : msgpack;
    const ws = (this.ws = new WebSocket(url, this.codec.name));
    ws.binaryType = "arraybuffer";
    this.opened = new Promise((done) => (ws.onopen = done));
    /** @type {Promise<string>} */
    this.ended = new Promise((done) => (this.onend = done));
    const none =
      globalThis.location?.protocol === "file:"
        ? "no WebSocket: nodes refuse a page that is a file, so serve it by http"
        : "no WebSocket: does the node run, is the URL right, do its allowed_origins name this page? See the node's log";
    // Node.js has only an error for a connection that fails.
    ws.onerror = ws.onclose = (/** @type {any} */ {reason}) => this.end(reason || (this.id ? "it broke" : none));
    ws.onmessage = ({data}) => {
      this.#quiet = 0;
      this.heard = Date.now();
      try {
        this.#take(this.codec.decode(data));
      } catch (e) {
        this.end(`a message could not be read: ${e}`);
      }
    };
    this.timer = setInterval(() => {
      if (++this.#quiet > 3) this.end("it is silent");
      else if (this.#quiet > 1 && this.id) this.ping();
    }, patience);
  }

  /** There is no such subscription, but any answer will do: browsers cannot send the ping of WebSocket. */
  ping() {
    return this.ask([34, 0, 1]).catch(() => [0, 0, {}]);
  }

  /** @param {Message} m */
  send(m) {
    const {bufferedAmount: n} = this.ws;
    if (n > unsentMax) throw fault(unavailable, `${n} bytes wait to be sent: await what you publish`);
    const data = this.codec.encode(m);
    if (this.ws.readyState === 1) this.ws.send(data); // else browsers complain
  }

  /** Sends a message with the next request id. @param {Message} m */
  tell(m) {
    m[1] = this.#last + 1;
    this.send(m);
    return ++this.#last;
  }

  /**
   * Sends a request. take sees the answer before anything that comes behind it.
   * @param {Message} m
   * @param {Taker} [take]
   * @param {Taker} [progress]
   * @param {AbortSignal} [signal]
   */
  ask(m, take = (m) => m, progress, signal) {
    return new Promise((yes, no) => {
      bound(this.asked.size);
      const id = m[0] < 6 ? (this.send(m), 0) : this.tell(m);
      this.asked.set(id, {type: m[0], uri: m[3], progress, yes: (m) => yes(new Promise((done) => done(take(m)))), no});
      signal?.addEventListener("abort", () => {
        if (!this.asked.has(id)) return;
        this.#end(id)?.no(signal.reason);
        this.send([49, id, {mode: "killnowait"}]);
      });
      if (this.over) this.#fail();
    });
  }

  /** Who has sent a request that is over now. @param {number} id */
  #end(id) {
    const a = this.asked.get(id);
    this.asked.delete(id);
    return a;
  }

  /** @param {Message} m */
  #take(m) {
    const [type, id, more] = m;
    if (type === 36) this.takers.get(id)?.(m);
    else if (type === 68) this.takers.get(-more)?.(m);
    else if (type === 69) this.running.get(id)?.abort(fault(canceled, "the caller has gone"));
    else if (type === 3 || type === 6) {
      if (type === 3) this.#end(0)?.no(fault(more, id.message));
      else if (more !== "wamp.close.goodbye_and_out") this.send([6, {}, "wamp.close.goodbye_and_out"]);
      this.end(id.message ?? more);
    } else if (!id) this.onrevoke(more);
    else if (type === 8) this.#end(more)?.no(new WampError(m[4], m[5], m[6]));
    else if (type === 50 && more.progress) this.asked.get(id)?.progress?.(m);
    else this.#end(type < 5 ? 0 : id)?.yes(m);
  }

  #fail() {
    for (const [id, {type, uri}] of this.asked) {
      const ended = `${this.url}: ${this.over}`;
      const [done, remedy] =
        type === 16
          ? ["been published", "Send it again with an id, by which receivers skip a second copy"]
          : ["run", "If it may run twice, say idempotent: true"];
      const what = `${uri} may have ${done}: the answer was lost (${ended}). ${remedy}`;
      this.#end(id)?.no(id ? fault(mayHaveRun, what) : fault(unreached, ended));
    }
  }

  /** @param {boolean} [calmly] when nothing is under way any more */
  async leave(calmly) {
    while (calmly && !this.over && this.asked.size + this.running.size) await pause(50);
    if (this.over) return;
    this.send([6, {}, "wamp.close.close_realm"]);
    const late = setTimeout(() => this.end("no GOODBYE"), 1000);
    await this.ended;
    clearTimeout(late);
  }

  /** @param {string} why */
  end(why) {
    if (this.over) return;
    this.over = why;
    clearInterval(this.timer);
    this.ws.onmessage = this.ws.onclose = null;
    this.ws.close();
    this.#fail();
    for (const r of this.running.values()) r.abort(fault(canceled, `the connection was lost: ${why}`));
    this.onend(why);
  }
}

/** Joins a realm. @param {string} url @param {Dict} options */
const dial = async (url, {realm = "realm1", auth = {}, serializer}) => {
  /** @type {Dict} */
  const {authid, ...secrets} = auth;
  /** @type {Dict} */
  const known = {};
  for (const [key, secret] of Object.entries(secrets)) {
    const name = key === "scram" ? "wamp-scram" : key;
    if (!methods[name]) refuse(`there is no login by ${key}: use ticket, wampcra, scram or cryptosign`);
    known[name] = await methods[name](typeof secret === "function" ? await secret() : secret, authid);
  }
  const line = new Line(url, serializer);
  const late = setTimeout(() => line.end("no answer"), patience);
  try {
    await Promise.race([line.opened, line.ended]);
    clearTimeout(late);
    const names = Object.keys(known);
    const hello = {
      authid,
      authmethods: names.length ? names : undefined,
      authextra: Object.assign({}, ...names.map((n) => known[n].extra)),
      agent: "kleeblatt.js",
      roles: {caller: can, callee: can, publisher: can, subscriber: can},
    };
    let m = await line.ask([1, realm, hello]);
    let method;
    while (m[0] === 4) {
      method = known[m[1]];
      m = await line.ask([5, ...(await method.answer(m[2]))]);
    }
    method?.check?.(m[2].authextra);
    [, line.id, line.details] = m;
    // No error, since an authenticator or a cookie may vouch for a name alone.
    if (authid && m[2].authid !== authid && m[2].authmethod === "anonymous") {
      console.warn(`this session is anonymous and not ${authid}: give auth a secret, such as scram`);
    }
    return line;
  } catch (e) {
    line.end(`${e}`);
    throw e;
  }
};

class Subscription {
  /** @type {any[]} */ #events = []; // that no loop has taken yet
  /** @type {any} */ #wake;
  /** @type {any} */ #done;
  /** @type {any} */ #over;
  #handler;
  /** @type {any} */ ready;
  ended = new Promise((done) => (this.#done = done));

  /** @param {string} topic @param {any} handler @param {() => any} leave */
  constructor(topic, handler, leave) {
    this.topic = topic;
    this.#handler = handler;
    this.unsubscribe = () => (this.end(), leave());
  }

  /** @param {any} [why] */
  end(why) {
    this.#over ??= {why};
    this.#done(why);
    this.#wake?.();
  }

  /** @param {any} event */
  take(event) {
    if (this.#over) return;
    if (this.#handler) return run(this.#handler, event);
    if (this.#events.push(event) > 2 * eventsMax) {
      this.end(fault(unavailable, `${this.topic}: the loop over its events is too slow, and ${2 * eventsMax} wait`));
      this.unsubscribe();
    }
    this.#wake?.();
  }

  async *[Symbol.asyncIterator]() {
    try {
      for (;;) {
        yield* this.#events.splice(0);
        if (this.#events.length) continue;
        if (this.#over?.why) throw this.#over.why;
        if (this.#over) return;
        await new Promise((done) => (this.#wake = done));
      }
    } finally {
      this.unsubscribe();
    }
  }
}

/**
 * A topic that the application listens to, in one place or in several. line delivers its events. next holds back
 * those of the line that is to follow, until what was missed has come.
 * @typedef {{
 *   key: string, uri: string, options: Dict, keep?: boolean, newest?: number, id: number, since: number, last: number[],
 *   asking: number, listeners: Set<Subscription>, line?: Line, next?: {line: Line, events: Message[], full?: boolean}
 * }} Topic
 * @typedef {{uri: string, options: Dict, handler: any, id: number, line?: Line, end: (why?: any) => void}} Procedure
 */

class Session {
  #urls;
  #at = 0; // the URL that is tried next
  #options;
  /** @type {Line | undefined} */ #line; // where requests go
  #moving = false; // to another line
  #held = false; // publications wait, or they would come back on the next line
  /** @type {any[]} */ #waiting = []; // for a line
  /** @type {WampError | undefined} */ #over;
  /** @type {Map<string, Topic>} */ #topics = new Map();
  /** @type {Set<Procedure>} */ #procedures = new Set();
  /** @type {Map<string, number>} */ #had = new Map(); // events, and when they came
  #doubled = 0; // until when two lines may bring the same ones
  #patterns = false; // a pattern is kept
  /** @type {number[]} */ #was = []; // our latest sessions: we do not get back what they have published
  id = 0;
  url = "";
  details = {};
  /** @type {any} */ status;

  /** @param {string[]} urls @param {Dict} options */
  constructor(urls, options) {
    this.#urls = urls;
    this.#options = options;
    this.onstatus = options.onstatus;
  }

  /** @param {any[]} rest @returns {Promise<Session>} */
  static async open(...rest) {
    let urls = rest[0]?.constructor === Object ? undefined : rest.shift();
    const options = ofConnect(rest[0], rest[1]);
    const {serializer: name} = options;
    if (name && !/^(json|msgpack)$/.test(name)) throw new TypeError(`no serializer ${name}: use msgpack or json`);
    const {url} = import.meta; // of the node that has served this module
    urls ??= /^http/.test(url) ? `${new URL("ws", url)}` : refuse('name a node: connect("ws://127.0.0.1:8080/ws")');
    const full = (/** @type {string} */ u) => {
      if (/^[^/]+:\d+(\/|$)/.test(u)) throw new TypeError(`${u} is no URL: write ws://HOST:PORT/ws`);
      return new URL(u, globalThis.location?.href).href.replace(/^http/, "ws");
    };
    const s = new Session([urls].flat().map(full), options);
    if (options.wait) await s.#move();
    else await s.#switch(await s.#dial());
    return s;
  }

  /** @param {string} state @param {string} text @param {Dict} [more] */
  #tell(state, text, more) {
    this.status = {state, text, ...more};
    run(this.onstatus, this.status);
  }

  /** The line for a request. @param {boolean} [publishes] */
  async #ready(publishes) {
    for (;;) {
      if (this.#over) throw this.#over;
      if (this.#line && !(publishes && this.#held)) return this.#line;
      bound(this.#waiting.length);
      await new Promise((done) => this.#waiting.push(done));
    }
  }

  #wake() {
    for (const go of this.#waiting.splice(0)) go();
  }

  /** Tries each URL once. */
  async #dial() {
    /** @type {any} */ let error;
    for (const _ of this.#urls) {
      try {
        return await dial(this.#urls[this.#at++ % this.#urls.length], this.#options);
      } catch (/** @type {any} */ e) {
        if (!error || error.uri === unreached) error = e;
      }
    }
    throw error;
  }

  /** Makes the next line, for as long as it takes. */
  async #move() {
    if (this.#moving) return;
    this.#moving = true;
    for (let ms = 50; !this.#over; ms *= 2) {
      try {
        await this.#switch(await this.#dial());
        break;
      } catch (/** @type {any} */ e) {
        if (!this.#line && !this.#over) this.#tell("lost", `not connected yet: ${e.message}`);
        await pause(Math.min(ms, e.uri === unreached ? 2000 : 30_000) * (0.5 + Math.random() / 2));
      }
    }
    this.#moving = false;
    if (!this.#line && !this.#over) this.#move();
  }

  /**
   * Goes on over a new line. Where the present one still lives, because its node is only about to leave, both deliver
   * until the new one has all topics.
   * @param {Line} line
   */
  async #switch(line) {
    const old = this.#line;
    const check = () => {
      if (line.over || this.#over) throw fault(unreached, line.over);
    };
    check();
    if (this.#was.push(line.id) > 16) this.#was.shift();
    line.onrevoke = (details) => this.#revoked(line, details);
    line.ended.then((why) => this.#lost(line, why));
    this.#held = !!old || [...this.#topics.values()].some((t) => t.keep);
    try {
      if (old) {
        this.#doubled = Date.now() + memory;
        await old.ping(); // what we have published there is on its way by now, and not to the new line
      } else {
        this.#line = line;
        this.#wake();
      }
      /** @type {Taker} */ const drain = ([, , , , args]) => this.#drained(line, args?.[1]);
      line.ask([32, 0, {}, "kleeblatt.node.on_drain"], (m) => line.takers.set(m[2], drain)).catch(() => {});
      const offers = [...this.#procedures].map((p) => this.#offer(p, line));
      const kept = await this.#follow(line);
      check();
      this.#line = line;
      this.#arrived(line, kept);
      if (old) Promise.race([Promise.all(offers), old.ended]).then(() => old.leave(true));
    } finally {
      if (this.#over) line.end("the session is closed");
      this.#held = false;
      this.#wake();
    }
  }

  /** Subscribes to all topics, those included that come meanwhile, and tells of the kept ones. @param {Line} line */
  async #follow(line) {
    /** @param {Topic} t */
    const listen = (t) =>
      this.#listen(t, line).catch((e) => {
        if (line.over) throw e;
        this.#drop(t, e); // the router does not allow it any more
      });
    /** @type {any[]} */ const kept = [];
    for (;;) {
      const rest = [...this.#topics.values()].filter((t) => t.line !== line);
      if (!rest.length) return kept.filter(Boolean);
      kept.push(...(await Promise.all(rest.map(listen))));
    }
  }

  /** @param {Line} line @param {string} why */
  #lost(line, why) {
    if (line !== this.#line) return;
    this.#line = undefined;
    if (this.#over) return;
    this.#tell("lost", `the connection to ${line.url} has ended (${why}), and the next one is being made`);
    this.#move();
  }

  /** The router has taken something back. @param {Line} line @param {Dict} details */
  #revoked(line, {subscription, registration, reason = unavailable}) {
    if (line !== this.#line || this.#moving) return; // we have it on another line
    const why = fault(reason, "the router took it back");
    for (const t of this.#topics.values()) if (t.id === subscription) this.#drop(t, why);
    for (const p of this.#procedures) if (p.id === registration && this.#procedures.delete(p)) p.end(why);
  }

  /** @param {Line} line @param {any[]} kept */
  #arrived({url, id, details}, kept) {
    const from = this.url;
    const events = kept.reduce((n, k) => n + k.events, 0);
    const complete = kept.length ? kept.every((k) => k.complete) : undefined;
    const late = kept.length ? `: ${events} events came late, ${complete ? "none is" : "others may be"} missing` : "";
    Object.assign(this, {url, id, details});
    this.#tell("connected", `connected to ${url}${late}`, {url, from, complete, events});
  }

  /** The node is about to leave. Its clients go one after the other. @param {Line} line @param {number} [ms] */
  async #drained(line, ms = 0) {
    await pause(Math.random() * ms);
    if (line === this.#line) this.#move();
  }

  async close() {
    if (this.#over) return;
    this.#over = fault("kleeblatt.error.closed", "this session was closed: connect() makes another one");
    this.#wake();
    for (const t of this.#topics.values()) this.#drop(t);
    for (const p of this.#procedures) p.end();
    await pause(0); // what was sent before goes first
    await this.#line?.leave();
    this.#tell("closed", "the application has closed the session");
  }

  // Topics

  /** @param {string} uri @param {any[]} rest @returns {any} */
  subscribe(uri, ...rest) {
    const handler = typeof rest[0] === "function" && rest.shift();
    const {keep, newest = 0, match = "exact", ...options} = ofSubscribe(rest[0], rest[1]);
    const key = `${match} ${uri}`;
    /** @type {Topic} */
    const topic =
      this.#topics.get(key) ??
      {key, uri, options: {match}, id: 0, since: 0, last: [], asking: 0, listeners: new Set()};
    this.#topics.set(key, topic);
    topic.keep ||= keep;
    topic.newest = Math.min(topic.newest ?? newest, newest); // who wants most events gets them
    this.#patterns ||= keep && match !== "exact";
    Object.assign(topic.options, wire(options));
    const s = new Subscription(uri, handler, () => (topic.listeners.delete(s), this.#clean(topic)));
    topic.listeners.add(s);
    s.ready = this.#settle((line) => this.#listen(topic, line)).catch((e) => {
      s.end(e);
      s.unsubscribe();
      throw e;
    });
    s.ready.catch(() => {}); // a loop tells it, too
    return handler ? s.ready.then(() => s) : s;
  }

  /** Does something on the line, and again if it is another one by then. @param {(l: Line) => Promise<any>} wish */
  async #settle(wish) {
    for (;;) {
      const line = await this.#ready();
      try {
        await wish(line);
        if (line === this.#line) return;
      } catch (e) {
        if (!line.over) throw e;
      }
    }
  }

  /**
   * Subscribes. Where another line has delivered before, the events of this one wait until the application has all
   * that was to come there: from the keepers if the topic is kept, else from the old line as long as that lives.
   * @param {Topic} topic
   * @param {Line} line
   * @returns {Promise<any>} what is known of a kept topic
   */
  async #listen(topic, line) {
    const {keep, newest, last} = topic;
    const from = topic.line !== line && (keep || !topic.line?.over) ? topic.line : undefined;
    const more = {...(!!newest && {x_newest: newest}), ...(keep && {x_keep: true, x_barrier: 2000}), ...(from && {get_retained: false})};
    topic.asking++;
    try {
      await line.ask([32, 0, {...topic.options, ...more}, topic.uri], (m) => {
        topic.id = m[2];
        topic.since ||= Date.now(); // before that nobody has kept it for us
        line.takers.set(topic.id, (m) => this.#event(topic, line, m));
        if (!from) topic.line = line;
        else if (topic.next?.line !== line) topic.next = {line, events: []};
      });
    } finally {
      topic.asking--;
    }
    this.#clean(topic);
    if (!from) return;
    const ago = Math.max(1, Date.now() - Math.max(topic.since, from.heard - 30_000));
    const ask = [48, 0, {}, "wamp.subscription.get_events", [topic.id], {ago, had: last, was: this.#was}];
    const [, , {complete = false}, missed] = await (keep ? line.ask(ask) : from.ping()).catch((e) => {
      if (line.over) throw e;
      return [0, 0, {}];
    });
    const {events, full} = topic.next ?? {events: []};
    topic.next = undefined;
    topic.line = line;
    // What is not kept came live alone, between others: what both have stands where it stood there.
    const live = new Map(events.map((m, i) => [m[2], i]));
    let next = 0;
    let late = 0;
    for (const {publication, details, timestamp, args, kwargs} of missed ?? []) {
      const until = live.get(publication);
      while (next < (until ?? 0)) this.#hand(topic, events[next++]);
      if (this.#hand(topic, [36, 0, publication, {...details, timestamp}, args, kwargs])) late++;
    }
    for (const m of events.slice(next)) this.#hand(topic, m);
    return keep && {complete: complete && !full, events: late};
  }

  /** @param {Topic} topic @param {Line} line @param {Message} m */
  #event(topic, line, m) {
    const {next} = topic;
    if (next?.line === line) next.events.length < eventsMax ? next.events.push(m) : (next.full = true);
    else if (topic.line === line) this.#hand(topic, m);
  }

  /** Gives an event to the application, if it has not had it. @param {Topic} topic @param {Message} m */
  #hand(topic, [, , publication, details, args, kwargs]) {
    if (topic.keep || Date.now() < this.#doubled) {
      const key = `${publication} ${topic.key}`;
      if (this.#had.has(key) || this.#had.has(`${publication}`)) return false;
      this.#remember(key);
      if (topic.last.push(publication) > 16) topic.last.shift();
    }
    const event = {args: args ?? [], kwargs: kwargs ?? {}, topic: details.topic ?? topic.uri, publication, details};
    for (const s of [...topic.listeners]) s.take(event);
    return true;
  }

  /** @param {string} key */
  #remember(key) {
    const now = Date.now();
    this.#had.set(key, now);
    for (const [old, at] of this.#had) {
      if (this.#had.size <= eventsMax && at > now - memory) break;
      this.#had.delete(old);
    }
  }

  /** Unsubscribes where nobody listens any more. @param {Topic} topic */
  async #clean(topic) {
    if (topic.listeners.size || topic.asking || this.#topics.get(topic.key) !== topic) return;
    this.#topics.delete(topic.key);
    const line = topic.next?.line ?? topic.line;
    line?.takers.delete(topic.id);
    if (line && !line.over) await line.ask([34, 0, topic.id]).catch(() => {});
  }

  /** @param {Topic} topic @param {any} [why] */
  #drop(topic, why) {
    this.#topics.delete(topic.key);
    for (const s of topic.listeners) s.end(why);
  }

  /** @param {string} topic @param {any[]} [args] @param {any[]} rest @returns {Promise<any>} */
  async publish(topic, args = [], ...rest) {
    const {kwargs, ...options} = ofPublish(rest[0], rest[1]);
    const more = wire(options);
    const m = [16, 0, more, topic, ...payload(args, kwargs)];
    const line = await this.#ready(true);
    // What we publish to a topic that we keep must not come back from its keepers later: we have to know its id.
    const own = options.excludeMe !== false && (this.#patterns || this.#topics.get(`exact ${topic}`)?.keep);
    if (options.acknowledge || (own && line.asked.size < 1024)) {
      more.acknowledge = true;
      const id = line.ask(m, (m) => (own && this.#remember(`${m[2]}`), m[2]));
      if (options.acknowledge) return id;
      id.catch(() => {});
    } else line.tell(m);
    while (!line.over && line.ws.bufferedAmount > unsentMax / 16) await pause(10);
  }

  // Procedures

  /** @param {string} uri @param {any[]} [args] @param {any[]} rest */
  async call(uri, args = [], ...rest) {
    const {kwargs, timeout, idempotent, onprogress, signal, ...options} = ofCall(rest[0], rest[1]);
    const limit = new AbortController();
    const until = limit.signal;
    const late = () => limit.abort(fault("wamp.error.timeout", `${uri} has not answered within ${timeout} ms`));
    const timer = timeout && setTimeout(late, timeout);
    const stop = () => limit.abort(signal.reason);
    signal?.addEventListener("abort", stop);
    if (signal?.aborted) stop();
    const given = aborted(until);
    /** @type {Taker} */ const value = ([, , , args, kwargs]) => received(args, kwargs);
    /** @type {Taker} */ const progress = (m) => run(onprogress, value(m));
    try {
      const body = [{...wire(options), receive_progress: !!onprogress}, uri, ...payload(args, kwargs)];
      for (let tries = 0; ; tries++) {
        until.throwIfAborted();
        try {
          const line = await Promise.race([this.#ready(), given]);
          return await line.ask([48, 0, ...body], value, progress, until);
        } catch (/** @type {any} */ e) {
          if (!idempotent || tries > 7 || !(gone.test(e?.uri) || (tries && /no_such_p/.test(e?.uri)))) throw e;
          if (tries) await Promise.race([pause(50 << tries), given]);
        }
      }
    } finally {
      clearTimeout(timer);
      signal?.removeEventListener("abort", stop);
    }
  }

  /** @param {string} uri @param {any} handler @param {any} [options] */
  async register(uri, handler, options) {
    options = ofRegister(options, typeof handler === "function" ? undefined : true);
    /** @type {any} */
    const p = {uri, handler, options: {concurrency: 1024, ...wire(options)}, id: 0};
    p.ended = new Promise((done) => (p.end = done));
    p.unregister = async () => {
      p.end();
      if (this.#procedures.delete(p) && !p.line.over) await p.line.ask([66, 0, p.id]).catch(() => {});
    };
    await this.#settle((line) => this.#claim(p, line));
    this.#procedures.add(p);
    return p;
  }

  /** What we had is taken from our last session, if that still counts. @param {Procedure} p @param {Line} line */
  #claim(p, line) {
    return line.ask([64, 0, {...p.options, ...(p.line && {force_reregister: true})}, p.uri], (m) => {
      p.line = line;
      p.id = m[2];
      line.takers.set(-p.id, (m) => this.#invoked(p, line, m));
    });
  }

  /** Registers on the next line, for as long as it takes. @param {Procedure} p @param {Line} line */
  async #offer(p, line) {
    for (let ms = 100; this.#procedures.has(p) && !line.over; ms = Math.min(2 * ms, 5000)) {
      try {
        return await this.#claim(p, line);
      } catch (/** @type {any} */ e) {
        // At first the cluster still counts our lost session. A drained one still answers.
        if (ms === 1600 && p.line?.over && !line.over) console.warn(`${p.uri} is not registered again yet: ${e.uri}`);
        await pause(ms);
      }
    }
  }

  /** @param {Procedure} p @param {Line} line @param {Message} m */
  async #invoked(p, line, [, id, , details, args, kwargs]) {
    const stop = new AbortController();
    line.running.set(id, stop);
    /** @param {Dict} options @param {any} v */
    const answer = (options, v) => {
      const values = v instanceof Result ? payload(v.args, v.kwargs) : v === undefined ? [] : [[v]];
      if (line.running.has(id) && !line.over) line.send([70, id, options, ...values]);
    };
    const progress = (/** @type {any} */ v) => details.receive_progress && answer({progress: true}, v);
    const {procedure = p.uri} = details;
    const call = {args: args ?? [], kwargs: kwargs ?? {}, procedure, details, signal: stop.signal, progress};
    try {
      answer({}, await Promise.race([p.handler(call), aborted(stop.signal)]));
    } catch (/** @type {any} */ e) {
      const {uri = "wamp.error.runtime_error", args = [`${e?.message ?? e}`], kwargs} = e ?? {};
      if (!line.over) line.send([8, 68, id, {}, uri, args, kwargs ?? {}]);
    }
    line.running.delete(id);
  }
}

/** @param {any} [urls] @param {Dict} [options] @returns {Promise<import("./kleeblatt.js").Session>} */
export const connect = (urls, options) => Session.open(urls, options);
