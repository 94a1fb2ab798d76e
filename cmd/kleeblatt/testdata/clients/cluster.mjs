// Nodes as far as a client sees them that loses its node: they keep events, die, come back and are drained when a story says so.
import {WebSocketServer} from "ws";

const pause = (ms) => new Promise((done) => setTimeout(done, ms));
const idOf = (uri) => [...uri].reduce((n, c) => (n * 31 + c.charCodeAt(0)) % 2 ** 40, 7);

export class Cluster {
  kept = []; // all events, with their time and the session that published them
  since = new Map(); // from when on a topic is kept
  nodes = [];
  #last = 1000;

  /** chance gives numbers from 0 to 1. It decides how long things take. */
  static async start(size, chance = () => 0) {
    const c = new Cluster();
    c.chance = chance;
    for (let i = 0; i < size; i++) {
      const n = {sessions: new Set(), heard: [], late: [], lag: Math.floor(chance() * 8), up: true};
      n.server = new WebSocketServer({port: 0, host: "127.0.0.1"});
      await new Promise((done) => n.server.on("listening", done));
      n.url = `ws://127.0.0.1:${n.server.address().port}/ws`;
      n.server.on("connection", (ws) => (n.up ? c.#welcome(n, ws) : ws.terminate()));
      c.nodes.push(n);
    }
    return c;
  }

  get urls() {
    return this.nodes.map((n) => n.url);
  }

  #welcome(n, ws) {
    const s = {id: this.#last++, topics: new Map(), ws, say: (...m) => ws.readyState === 1 && ws.send(JSON.stringify(m))};
    ws.on("close", () => n.sessions.delete(s));
    ws.on("message", async (data) => {
      const m = JSON.parse(data);
      const [type, id, options, uri, args, kwargs] = m;
      n.heard.push(m);
      if (n.behind) await pause(n.behind);
      if (type === 1) {
        n.sessions.add(s);
        s.say(2, s.id, {});
      } else if (type === 32) {
        await pause(this.chance() * 20);
        s.topics.set(uri, idOf(uri));
        if (options.x_keep && !this.since.has(idOf(uri))) this.since.set(idOf(uri), Date.now());
        s.say(33, id, idOf(uri));
      } else if (type === 34) s.say(8, 34, id, {}, "wamp.error.no_such_subscription");
      else if (type === 64 && n.refusals-- > 0) s.say(8, 64, id, {}, "wamp.error.procedure_already_exists");
      else if (type === 64) s.say(65, id, idOf(uri));
      else if (type === 16) {
        const publication = this.publish(uri, args, s.id);
        if (options.acknowledge && !n.mute) s.say(17, id, publication);
      } else if (type === 48 && uri === "wamp.subscription.get_events") {
        if (n.missing) return n.missing(s, id);
        const from = Date.now() - kwargs.ago;
        const found = this.kept.filter((e) => idOf(e.topic) === args[0] && e.at >= from && !kwargs.was.includes(e.by));
        const details = {complete: this.since.get(args[0]) <= from};
        await pause(this.chance() * 20);
        s.say(50, id, details, found.map((e) => ({publication: e.id, details: {}, args: e.args})));
      } else if (type === 48) {
        await pause(uri === "com.slow" ? 200 : 0);
        s.say(50, id, {}, args);
      } else if (type === 6) {
        s.say(6, {}, "wamp.close.goodbye_and_out");
        ws.close();
      }
    });
  }

  /** Each node delivers in the order of publishing, sooner or later. */
  publish(topic, args, by) {
    const e = {topic, args, by, id: this.#last++, at: Date.now()};
    this.kept.push(e);
    for (const n of this.nodes) {
      n.late.push(e);
      setTimeout(() => {
        const {topic, args, by, id} = n.late.shift();
        for (const s of n.sessions) if (s.id !== by && s.topics.has(topic)) s.say(36, idOf(topic), id, {}, args);
      }, n.lag);
    }
    return e.id;
  }

  /** The lines of a node break; for good, if it is down. */
  cut(n, down = false) {
    n.up = !down;
    for (const s of n.sessions) s.ws.terminate();
  }

  drain(n) {
    for (const s of n.sessions) s.say(36, idOf("kleeblatt.node.on_drain"), this.#last++, {}, ["n", 20]);
  }

  stop() {
    for (const n of this.nodes) this.cut(n, true), n.server.close();
  }
}
