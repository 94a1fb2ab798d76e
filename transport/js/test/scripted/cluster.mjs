// A scripted cluster for tests of the client's recovery. Its nodes speak the resume protocol over one shared event log, and
// fail, drain or refuse requests when a test tells them to.
import {WebSocketServer} from "ws";

const pause = (ms) => new Promise((done) => setTimeout(done, ms));
export const idOf = (uri) => [...uri].reduce((n, c) => (n * 31 + c.charCodeAt(0)) % 2 ** 40, 7);
export const positionTopic = "kleeblatt.session.on_position";
export const resumeProcedure = "kleeblatt.session.resume";

// A position is sent after this many events, so that most resumes need the client's list of seen events.
const positionInterval = 7;

/**
 * A test controls a node through these fields:
 *
 *   up         false refuses connections
 *   resumable  false hides the feature x_resume
 *   behind     milliseconds by which every request is delayed
 *   mute       publications are accepted but not acknowledged
 *   intercept  (session, message) => true if it has handled the message
 *   heard      every message that the node has received
 */
export class Cluster {
  log = [];
  retained = new Map();
  nodes = [];
  #streams = new Map(); // the publication ids of each x_once stream, by number
  #lastId = 1000;

  /** @param {number} size */
  static async start(size) {
    const c = new Cluster();
    for (let i = 0; i < size; i++) {
      const n = {sessions: new Set(), heard: [], received: 0, up: true, resumable: true};
      n.server = new WebSocketServer({port: 0, host: "127.0.0.1"});
      await new Promise((done) => n.server.on("listening", done));
      n.url = `ws://127.0.0.1:${n.server.address().port}/ws`;
      n.server.on("connection", (ws) => (n.up ? c.#accept(n, ws) : ws.terminate()));
      c.nodes.push(n);
    }
    return c;
  }

  get urls() {
    return this.nodes.map((n) => n.url);
  }

  #accept(n, ws) {
    const s = {id: this.#lastId++, topics: new Set(), kept: new Set(), ws};
    s.send = (...m) => ws.readyState === 1 && ws.send(JSON.stringify(m));
    s.refuse = ([type, id], uri) => {
      s.send(8, type, id, {}, uri);
      return true;
    };
    s.notice = (topic, ...args) => s.topics.has(topic) && s.send(36, idOf(topic), this.#lastId++, {}, args);
    s.position = (...gaps) => s.notice(positionTopic, `${s.cursor}`, gaps);

    ws.on("close", () => n.sessions.delete(s));
    ws.on("message", async (data) => {
      const m = JSON.parse(data);
      n.heard.push(m);
      if (n.behind) await pause(n.behind);
      if (!n.intercept?.(s, m)) this.handle(n, s, m);
    });
  }

  /** The default response to a message. */
  async handle(n, s, m) {
    const [type, id, options, uri, args, kwargs] = m;
    if (type === 1) {
      n.sessions.add(s);
      s.send(2, s.id, {roles: {broker: {features: {x_resume: n.resumable}}}});
    } else if (type === 32) {
      if (!uri.startsWith("kleeblatt.")) await pause(0);
      s.topics.add(uri);
      if (options.x_keep && n.resumable) s.kept.add(uri);
      s.send(33, id, idOf(uri));
      const e = options.get_retained && this.retained.get(uri);
      if (e) s.send(36, idOf(uri), e.id, {retained: true}, e.args);
    } else if (type === 34) {
      const topic = [...s.topics].find((t) => idOf(t) === options);
      if (s.topics.delete(topic)) s.send(35, id);
      else s.refuse(m, "wamp.error.no_such_subscription");
    } else if (type === 64) s.send(65, id, idOf(uri));
    else if (type === 66) s.send(67, id);
    else if (type === 16) {
      const key = options.x_once?.join();
      const publication = this.#streams.get(key) ?? this.publish(uri, args, s.id, options.retain);
      if (key) this.#streams.set(key, publication);
      if (options.acknowledge && !n.mute) s.send(17, id, publication, ...(key ? [{x_receipt: `r${options.x_once[1]}`}] : []));
    } else if (type === 48 && uri === resumeProcedure) {
      const [position, seen] = args;
      Object.assign(s, {cursor: Number(position ?? this.log.length), seen: new Set(seen.map(String)), was: kwargs.was});

      const replayed = this.#deliverKept(n, s);
      s.position();
      await pause(0);
      s.send(50, id, {}, [{replayed, complete: true, pending: false}]);
    } else if (type === 48) {
      await pause({"com.slow": 200, "kleeblatt.session.flush": 10}[uri] ?? 0);
      s.send(50, id, {}, args);
    } else if (type === 6) {
      s.send(6, {}, "wamp.close.goodbye_and_out");
      s.ws.close();
    }
  }

  /** Sends the kept events from a session's cursor up to the latest one that its node has, and returns their number. */
  #deliverKept(n, s) {
    let count = 0;
    while (s.cursor < n.received) {
      const {topic, args, by, id} = this.log[s.cursor++];
      const skipped = s.seen.delete(`${idOf(topic)},${id}`) || by === s.id || s.was.includes(by);
      if (s.kept.has(topic) && !skipped) {
        count++;
        s.send(36, idOf(topic), id, {}, args);
      }

      if (s.cursor % positionInterval === 0 && !s.seen.size) s.position();
    }
    return count;
  }

  /** Publishes an event. Every node delivers in the order of publishing. */
  publish(topic, args, by, retain) {
    const e = {topic, args, by, id: this.#lastId++};
    this.log.push(e);
    if (retain) this.retained.set(topic, e);
    for (const n of this.nodes) setTimeout(() => this.#receiveNext(n));
    return e.id;
  }

  #receiveNext(n) {
    const {topic, args, by, id} = this.log[n.received++];
    for (const s of n.sessions) {
      if (s.id !== by && s.topics.has(topic) && !s.kept.has(topic)) s.send(36, idOf(topic), id, {}, args);
      this.#deliverKept(n, s);
    }
  }

  interceptAll(intercept) {
    for (const n of this.nodes) n.intercept = intercept;
  }

  /** Breaks a node's connections. With down, the node also refuses new ones. */
  cut(n, down = false) {
    n.up = !down;
    for (const s of n.sessions) s.ws.terminate();
  }

  drain(n) {
    for (const s of n.sessions) s.notice("kleeblatt.node.on_drain", "n", 20);
  }

  stop() {
    for (const n of this.nodes) {
      this.cut(n, true);
      n.server.close();
    }
  }
}
