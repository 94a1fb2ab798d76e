// usage: reconnect.mjs autobahn|wampy URL TOPIC
// Prints the events of a topic. Reconnecting is left to the library; only its delays are shortened.
import ws from "ws";

const [library, url, topic] = process.argv.slice(2);

if (library === "autobahn") {
  // Unlike browsers, Node.js 22 reports no close event for a refused connection, so a slow restart would end the retries.
  // The ws package does, but it throws without an error listener, and autobahn adds none.
  globalThis.WebSocket = class extends ws {
    /** @param {string} address @param {string[]} protocols */
    constructor(address, protocols) {
      super(address, protocols);
      this.on("error", () => {});
    }
  };
  const { default: autobahn } = await import("autobahn");
  const connection = new autobahn.Connection({ url, realm: "realm1", initial_retry_delay: 0.2, max_retry_delay: 0.5, max_retries: -1 });
  connection.onopen = (session) => session.subscribe(topic, ([n]) => console.log(`order ${n}`));
  connection.open();
} else {
  const { Wampy } = await import("wampy");
  const client = new Wampy(url, { realm: "realm1", ws, reconnectInterval: 200, maxRetries: 0 });
  await client.connect();
  await client.subscribe(topic, ({ argsList: [n] }) => console.log(`order ${n}`));
}
