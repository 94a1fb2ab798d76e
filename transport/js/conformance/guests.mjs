// An adapter for the participants of a deployment that are not the client: HTTP backends, an EventSource and autobahn-js.
// chaos/clients/deployment/doc.go describes its commands.
//
// usage: node guests.mjs SOURCE, where SOURCE is the checkout whose backend library it loads
import {createRequire} from "node:module";
import {createInterface} from "node:readline";
import {pathToFileURL} from "node:url";

/** @typedef {Record<string, any>} Command */

const load = createRequire(`${process.env.KLEEBLATT_NODE_MODULES}/`);
const autobahn = load("autobahn");
const {EventSource} = load("eventsource");
const {createBackend} = await import(pathToFileURL(`${process.argv[2]}/transport/js/kleeblatt-server.js`).href);

const requestTimeout = 10_000;
const reconnectDelay = 500;

/** The connect commands, by their ids. @type {Map<number, Command>} */
const clients = new Map();

// The WebSocket of Node.js 22 reports no close after a refused connection, so autobahn would not retry.
// That of ws reports it, but also needs a listener for the error.
globalThis.WebSocket = /** @type {any} */ (
  class extends load("ws") {
    /** @param {string} url @param {string[]} protocols */
    constructor(url, protocols) {
      super(url, protocols);
      this.on("error", () => {});
    }
  }
);

// autobahn warns on standard output, which belongs to the protocol.
console.log = console.error;

/** @param {object} message */
function print(message) {
  process.stdout.write(JSON.stringify(message) + "\n");
}

/** Publishes with one request, as a backend without a library does. @param {Command} client @param {Command} command */
async function post({urls, password}, {topic, args}) {
  const response = await fetch(`${urls[0]}/publish`, {
    method: "POST",
    headers: {"Content-Type": "application/json", Authorization: `Basic ${btoa(`backend:${password}`)}`},
    body: JSON.stringify({topic, args}),
    signal: AbortSignal.timeout(requestTimeout),
  });

  const body = await response.text();
  const uri = response.status < 500 ? "adapter.error" : "wamp.error.unavailable";
  if (!response.ok) throw Object.assign(new Error(`status ${response.status}: ${body}`), {uri});
}

/** Resolves at the first event id, with which the guarantee begins. @param {Command} client @param {Command} command */
function openEventSource({id: clientId, urls, token}, {id, topic}) {
  const source = new EventSource(`${urls[0]}/subscribe?topic=${topic}`, {
    fetch: (/** @type {string} */ url, /** @type {RequestInit} */ init) =>
      fetch(url, {...init, headers: {...init.headers, Authorization: `Bearer ${token}`}}),
  });

  source.addEventListener("message", (/** @type {MessageEvent} */ {data}) => {
    print({id, event: "event", topic, args: JSON.parse(data).args});
  });
  source.addEventListener("gap", (/** @type {MessageEvent} */ {data}) => print({...JSON.parse(data), id, event: "gap"}));
  source.addEventListener("error", (/** @type {{message?: string}} */ {message}) => {
    print({id: clientId, event: source.readyState === source.CLOSED ? "closed" : "lost", uri: message ?? ""});
  });

  return new Promise((resolve) => source.addEventListener("alive", () => resolve(undefined)));
}

/**
 * Subscribes as the manual asks of other libraries: after any close, the program connects to its next URL and subscribes again.
 * A program behind the sidecar then reloads its state, which the adapter reports as a gap.
 * @param {Command} client @param {Command} command
 */
function subscribeWithAutobahn({id: clientId, urls, token, sidecar}, {id, topic}) {
  return new Promise((resolve) => {
    let attempts = 0;
    let hasSubscribed = false;

    function open() {
      const url = urls[attempts % urls.length];
      const connection = new autobahn.Connection({url, realm: "realm1", max_retries: 0, authmethods: ["ticket"], onchallenge: () => token});
      let isOpen = false;
      attempts++;

      connection.onopen = async (/** @type {any} */ session) => {
        isOpen = true;
        try {
          await session.subscribe(topic, (/** @type {unknown[]} */ args) => print({id, event: "event", topic, args}));
        } catch {
          return; // the connection has closed
        }

        if (hasSubscribed && sidecar) print({id, event: "gap", reason: "events_lost", complete: false});
        hasSubscribed = true;
        resolve(undefined);
      };

      connection.onclose = (/** @type {string} */ reason, /** @type {Command} */ details) => {
        if (isOpen) print({id: clientId, event: "lost", uri: details.reason ?? reason});
        setTimeout(open, reconnectDelay);
        return true; // stops autobahn's own retries
      };
      connection.open();
    }
    open();
  });
}

/** Each operation gets the command and its client. @type {Record<string, (command: Command, client: Command) => unknown>} */
const operations = {
  return() {}, // the runner measures the adapter's delay with it

  connect(command) {
    const library = command.backend === "library" && createBackend({url: command.urls, password: command.password});
    clients.set(command.id, {...command, library});
  },

  publish: (command, client) => (client.library ? client.library.publish(command.topic, command.args) : post(client, command)),
  subscribe: (command, client) => (client.eventsource ? openEventSource : subscribeWithAutobahn)(client, command),
};

/** @param {Command} command */
async function execute(command) {
  try {
    await operations[command.op](command, clients.get(command.on) ?? {});
    print({id: command.id, ok: {}});
  } catch (/** @type {any} */ error) {
    print({id: command.id, error: {uri: error.uri ?? "wamp.error.network_failure", message: error.message}});
  }
}

print({features: []});
for await (const line of createInterface({input: process.stdin})) execute(JSON.parse(line));
process.exit();
