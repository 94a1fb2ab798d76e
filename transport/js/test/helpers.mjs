// Helpers for tests against a real node. Each test file has its own, which ends with its process.
import {createHmac, randomUUID} from "node:crypto";
import {once} from "node:events";
import {mkdtempSync, readFileSync, rmSync} from "node:fs";
import net from "node:net";
import {tmpdir} from "node:os";
import {join} from "node:path";
import {connect} from "../kleeblatt.js";
import {startCluster} from "../kleeblatt-testing.js";
import {binary} from "./environment.mjs";
import {until} from "./wait.mjs";

export {until};
export const {url} = await startCluster({binary, config: new URL("node.yaml", import.meta.url)});
export const timingKey = Symbol.for("kleeblatt.timing");

// The client warns of the failures that the tests cause.
console.warn = () => {};

export function uniqueUri() {
  return `test.${randomUUID()}`;
}

/** Returns a directory that is removed after the test. @param {import("node:test").TestContext} t */
export function temporaryDir(t) {
  const dir = mkdtempSync(join(tmpdir(), "kleeblatt-"));
  t.after(() => rmSync(dir, {recursive: true}));
  return dir;
}

/** Returns a seeded generator of integers from 0 to n - 1. @param {number} seed */
export function seededRandom(seed) {
  let state = seed;
  return (/** @type {number} */ n) => {
    state = (Math.imul(state, 1664525) + 1013904223) >>> 0;
    return Math.floor((state / 2 ** 32) * n);
  };
}

/** Returns a token that the node accepts for a user. @param {string} user */
export function tokenFor(user) {
  const parts = [{alg: "HS256"}, {iss: "test", aud: "test", sub: user, exp: Math.floor(Date.now() / 1000) + 3600}];
  const signed = parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
  return `${signed}.${createHmac("sha256", "0123456789".repeat(4)).update(signed).digest("base64url")}`;
}

/**
 * Connects a session that is closed after the test, and records its statuses.
 * @param {import("node:test").TestContext} t
 * @param {import("../kleeblatt.js").Options & {url?: string, timing?: object}} options
 */
export async function open(t, {url: target = url, timing, ...options} = {}) {
  /** @type {import("../kleeblatt.js").Status[]} */
  const statuses = [];
  const hidden = {[timingKey]: {maxBackoff: 50, ...timing}};
  const session = await connect(target, {silenceTimeout: 0, onstatus: (status) => statuses.push(status), ...options, ...hidden});
  t.after(() => session.close());

  return Object.assign(session, {statuses, losses: () => statuses.filter(({text}) => text.startsWith("lost")).length});
}

/** A TCP proxy in front of the node, which a test can take down. */
export class Proxy {
  url = "";
  up = true;
  /** @type {Set<net.Socket>} */
  #sockets = new Set();

  /** @param {import("node:test").TestContext} t */
  static async start(t) {
    const proxy = new Proxy();
    const server = net.createServer((client) => proxy.#accept(client)).listen(0, "127.0.0.1");
    await once(server, "listening");
    proxy.url = `ws://127.0.0.1:${/** @type {net.AddressInfo} */ (server.address()).port}/ws`;

    t.after(() => {
      proxy.down();
      server.close();
    });
    return proxy;
  }

  /** @param {net.Socket} client */
  #accept(client) {
    if (!this.up) {
      client.on("error", () => {});
      client.resume().end("HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\n\r\n");
      return;
    }

    const {hostname, port} = new URL(url);
    const node = net.connect(Number(port), hostname);
    for (const [from, to] of [[client, node], [node, client]]) {
      this.#sockets.add(from);
      from.setNoDelay().pipe(to);
      from.on("error", () => to.destroy());
    }
  }

  /** Stops reading on the current connections. */
  freeze() {
    for (const socket of this.#sockets) socket.unpipe().pause();
  }

  /** Breaks the current connections. */
  cut() {
    for (const socket of this.#sockets) socket.destroy();
    this.#sockets.clear();
  }

  /** Breaks the current connections, and refuses new ones until `up` is set. */
  down() {
    this.up = false;
    this.cut();
  }
}

/**
 * Runs a JavaScript example of a guide in docs/build without its imports, and returns the value of an expression.
 * @param {string} page a file name, optionally followed by "#" and the text of a heading
 * @param {number} index of the example among the JavaScript blocks of the page, or among those after the heading
 * @param {Record<string, unknown>} variables
 */
export function manualExample(page, index, variables, result = "") {
  const [file, heading] = page.split("#");
  const manual = readFileSync(new URL(`../../../docs/build/${file}`, import.meta.url), "utf8");
  const section = heading ? manual.split(`# ${heading}\n`)[1] : manual;
  const code = section.split("```js\n")[index + 1].split("```")[0].replace(/^import .*/gm, "");
  const AsyncFunction = /** @type {FunctionConstructor} */ (until.constructor);
  return new AsyncFunction(...Object.keys(variables), `${code}; return ${result}`)(...Object.values(variables));
}
