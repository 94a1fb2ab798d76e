// Runs the client suite in a browser, with the unchanged adapter.
//
//   node run.mjs firefox|webkit|chromium bin/kleeblatt-chaos clients [FLAG]…
//
// Each adapter process that the suite starts is a relay, which connects its input and output to this server. The page
// runs the adapter in a frame for as long as that connection lasts, so the end of a process releases its locks and sockets.
import {spawn} from "node:child_process";
import {once} from "node:events";
import {readFileSync} from "node:fs";
import http from "node:http";
import net from "node:net";
import {createInterface} from "node:readline";
import {json} from "node:stream/consumers";
import {fileURLToPath} from "node:url";
import {browsers, launch} from "./launch.mjs";

const startTimeout = 120_000;
const [name, program, ...args] = process.argv.slice(2);

if (!Object.hasOwn(browsers, name) || !program) {
  console.error("usage: node run.mjs firefox|webkit|chromium bin/kleeblatt-chaos clients [FLAG]…");
  process.exit(2);
}

/** The connections of the relays, by the number of their frame. @type {net.Socket[]} */
const relays = [];
/** The event stream to the page. @type {http.ServerResponse | undefined} */
let page;

/** @param {{frame: number, open?: true, line?: string, close?: true}} message */
function sendToPage(message) {
  page?.write(`data: ${JSON.stringify(message)}\n\n`);
}

const relayServer = net.createServer({noDelay: true}, (relay) => {
  const frame = relays.push(relay) - 1;
  sendToPage({frame, open: true});
  const lines = createInterface({input: relay});
  lines.on("line", (line) => sendToPage({frame, line}));
  lines.on("error", () => relay.destroy()); // the suite has killed the relay
  relay.on("close", () => sendToPage({frame, close: true}));
});

const site = http.createServer(async (request, response) => {
  const {pathname} = new URL(request.url ?? "", "http://site");
  if (pathname === "/input") {
    page = response.writeHead(200, {"Content-Type": "text/event-stream"});
    site.emit("page", request.headers["user-agent"]);
  } else if (pathname === "/output") {
    const lines = /** @type {{frame?: number, text: string}[]} */ (await json(request));
    for (const {frame, text} of lines) (frame === undefined ? process.stderr : relays[frame]).write(text);
    response.end();
  } else {
    try {
      const file = readFileSync(new URL(`../..${pathname}`, import.meta.url));
      response.writeHead(200, {"Content-Type": pathname.endsWith(".html") ? "text/html" : "text/javascript"}).end(file);
    } catch {
      response.writeHead(404).end();
    }
  }
});
site.keepAliveTimeout = 0; // a browser does not repeat a POST that meets a closing connection

/** @param {net.Server} server */
async function listen(server) {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return /** @type {net.AddressInfo} */ (server.address()).port;
}

launch(name, `http://127.0.0.1:${await listen(site)}/conformance/browser/page.html`);
const [userAgent] = await once(site, "page", {signal: AbortSignal.timeout(startTimeout)});
console.log(userAgent);
const relay = `${process.execPath} ${fileURLToPath(new URL("relay.mjs", import.meta.url))} ${await listen(relayServer)}`;
const [status] = await once(spawn(program, [...args, "--adapter", `${name}=${relay}`], {stdio: "inherit"}), "exit");
process.exit(status ?? 1);
