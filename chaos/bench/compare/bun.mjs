// The publish/subscribe server that is built into Bun (uWebSockets): bun bun.mjs HOST PORT
// "S topic" subscribes, and "P topic text" publishes to all subscribers. It parses no JSON and checks no permissions.

/** @typedef {{subscribe(topic: string): void, send(text: string): void}} Socket */

const [hostname, port] = Bun.argv.slice(2);
const server = Bun.serve({
  hostname,
  port: Number(port),
  /** @param {Request} request */
  fetch(request) {
    return server.upgrade(request) ? undefined : new Response("ready");
  },
  websocket: {
    /** @param {Socket} socket @param {string} text */
    message(socket, text) {
      if (text[0] === "S") {
        socket.subscribe(text.slice(2));
        socket.send("ok");
      } else {
        server.publish(text.slice(2, text.indexOf(" ", 2)), text);
      }
    },
  },
});
