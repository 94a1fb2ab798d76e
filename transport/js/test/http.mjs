import {once} from "node:events";
import {createServer} from "node:http";
import {connect} from "node:net";
import {text} from "node:stream/consumers";

/**
 * Serves a handler of POST requests until the test ends, and returns its URL.
 * @param {import("node:test").TestContext} t
 * @param {(request: Request) => Response | Promise<Response>} handler
 */
export async function serveHandler(t, handler) {
  const server = createServer(async (incoming, outgoing) => {
    const headers = /** @type {Record<string, string>} */ (incoming.headers);
    const response = await handler(new Request(`http://127.0.0.1${incoming.url}`, {method: "POST", headers, body: await text(incoming)}));
    outgoing.writeHead(response.status, Object.fromEntries(response.headers)).end(await response.text());
  });

  t.after(() => server.close().closeAllConnections());
  return listen(server);
}

/** Returns a URL with a free port, for a server whose address must be known before it starts. */
export async function freeUrl() {
  const server = createServer().on("connection", (socket) => socket.destroy());
  const url = await listen(server);

  // This connection leaves the port in TIME_WAIT, so for a minute Linux gives it only to a server that asks for it.
  await once(connect(Number(new URL(url).port), "127.0.0.1").resume(), "close");
  await once(server.close(), "close");
  return url;
}

/** Returns the URL of a node's bridge. @param {{url: string}} node */
export function bridgeUrl({url}) {
  return `http://${new URL(url).host}`;
}

/** @param {import("node:http").Server} server */
async function listen(server) {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return `http://127.0.0.1:${/** @type {import("node:net").AddressInfo} */ (server.address()).port}`;
}
