// How kleeblatt.js changes nodes, against the scripted cluster.
import assert from "node:assert/strict";
import {readFileSync} from "node:fs";
import {connect} from "../../kleeblatt.js";
import {idOf} from "./cluster.mjs";
import {heard, open, test, until, upTo, warnings} from "./harness.mjs";

/** Opens a session that collects the numbers on com.count, which are published until stop is called. */
async function counting(c, options = {keep: true}) {
  const {session, statuses} = await open(c);
  const got = [];
  await session.subscribe("com.count", ({args}) => got.push(args[0]), options);

  let n = 0;
  const timer = setInterval(() => c.publish("com.count", [n++]), 1);
  const stop = async () => {
    clearInterval(timer);
    await until(() => got.at(-1) === n - 1, `event ${n - 1} after ${got.at(-1)}`);
    return n;
  };

  await until(() => got.length > 20, "events");
  return {session, statuses, got, stop};
}

const tests = {
  async "each node learns the program's name"(c) {
    const {session} = await open(c, {agent: "orders/2.0"});

    c.cut(c.nodes[0]);
    await until(() => session.url === c.urls[1], "the next node");

    const agents = c.nodes.slice(0, 2).map((node) => heard(node, 1)[0][2].agent);
    assert.deepEqual(agents, ["orders/2.0", "orders/2.0"]);
  },

  async "each event comes once, in order, although the line breaks"(c) {
    const {session, statuses, got, stop} = await counting(c);

    c.cut(c.nodes[0]);
    await until(() => session.url === c.urls[1], "the next node");

    assert.deepEqual(got, upTo(await stop()));
    assert.deepEqual(statuses.map((s) => s.state), ["connected", "lost", "connected"]);
    assert.equal(statuses[2].complete, true);
    assert(statuses[2].events > 0);
    assert.equal(statuses[2].from, c.urls[0]);
  },

  async "what the client publishes itself does not come back"(c) {
    const {session} = await open(c);
    const got = [];
    await session.subscribe("com.kept", ({args}) => got.push(args[0]), {keep: true});
    await session.subscribe("com.plain", ({args}) => got.push(args[0]), {keep: false});

    const publish = () => session.publish("com.plain", ["own"]);
    c.nodes[0].behind = 30;
    const timer = setInterval(publish, 1);
    c.drain(c.nodes[0]);
    await until(() => session.url === c.urls[1], "the next node");
    clearInterval(timer);

    await session.publish("com.kept", ["own"]);
    await until(() => heard(c.nodes[1], 16, "com.kept").length, "the publication");
    c.cut(c.nodes[1], true);
    await until(() => session.url === c.urls[2], "the third node");

    c.publish("com.kept", ["another's"]);
    c.publish("com.plain", ["another's"]);
    await until(() => got.length > 1, "events of others");
    assert.deepEqual(got, ["another's", "another's"]);
    await session.close();
  },

  async "a call under way ends once, and is repeated only if it may be"(c) {
    const session = await connect(c.urls, {serializer: "json"});
    const calls = [session.call("com.slow", [1]), session.call("com.slow", [2], {idempotent: true})].map((p) => p.catch((e) => e));
    await until(() => c.nodes[0].heard.filter(([type]) => type === 48).length === 2, "two calls");

    c.cut(c.nodes[0]);
    const [lost, repeated] = await Promise.all(calls);

    assert.equal(lost.uri, "kleeblatt.error.may_have_run");
    assert.match(lost.message, /com\.slow may have run.*idempotent/);
    assert.equal(repeated, 2);
    assert.equal(c.nodes[1].heard.filter(([type]) => type === 48).length, 1);
    await session.close();
  },

  async "what is asked for without a node waits for one"(c) {
    for (const n of c.nodes) n.up = false;
    await assert.rejects(connect(c.urls, {serializer: "json"}), {uri: "wamp.error.network_failure"});

    const statuses = [];
    const coming = connect(c.urls, {serializer: "json", wait: true, onstatus: (s) => statuses.push(s.state)});
    await until(() => statuses.includes("lost"), "a first try");
    c.nodes[2].up = true;
    const session = await coming;
    assert.equal(session.url, c.urls[2]);

    c.cut(c.nodes[2], true);
    await until(() => session.status.state === "lost", "the loss");
    const asked = [session.call("com.any", [1]), session.publish("com.any", [2], {acknowledge: true})];
    await assert.rejects(session.call("com.any", [], {timeout: 20}), {uri: "wamp.error.timeout"});

    c.nodes[1].up = true;
    assert.equal((await Promise.all(asked))[0], 1);

    await session.close();
    await assert.rejects(session.call("com.any"), {uri: "kleeblatt.error.closed"});
  },

  async "a publication whose answer is lost says so, or by default is sent again"(c) {
    const session = await connect(c.urls, {serializer: "json"});
    const sent = (i) => c.nodes[i].heard.filter(([type]) => type === 16).map((m) => m[4][0]);
    for (const n of c.nodes.slice(0, 2)) n.mute = true;

    const lost = session.publish("com.once", [1], {once: false}).catch((e) => e);
    await until(() => sent(0).length, "a publication");
    c.cut(c.nodes[0], true);

    assert.equal((await lost).uri, "kleeblatt.error.may_have_run");
    assert.match((await lost).message, /com\.once may have been published/);
    assert.doesNotMatch((await lost).message, /idempotent/);

    const done = session.publish("com.once", ["hello"]);
    await until(() => sent(1).length, "the first try");
    c.cut(c.nodes[1], true);
    await done;

    assert.deepEqual([sent(1), sent(2)], [["hello"], ["hello"]]);
    assert.deepEqual(c.log.map((e) => e.args[0]), [1, "hello"]);
    await session.close();
  },

  async "what would be ignored is a TypeError that says what to write"(c) {
    const [url] = c.urls;
    /** @type {any} */
    const untypedConnect = connect;
    const session = await untypedConnect(url, {serializer: "json"});
    const f = () => {};

    for (const [mistake, message] of /** @type {const} */ ([
      [() => session.subscribe("com.no", {keep: true}, f), /subscribe\(topic, handler, \{options\}\)/],
      [() => session.subscribe("com.no", undefined, {keep: true}), /subscribe\(topic, handler, \{options\}\)/],
      [() => session.subscribe("com.no", "prefix"), /subscribe\(topic, handler, \{options\}\)/],
      [() => session.subscribe("com.no", f, {kepe: true}), /no option kepe.*keep/],
      [() => session.subscribe("com.no", {kepe: true}), /no option kepe.*keep/],
      [() => session.register("com.no", {invoke: "last"}, f), /register\(procedure, handler, \{options\}\)/],
      [() => session.register("com.no"), /register\(procedure, handler, \{options\}\)/],
      [() => session.register("com.no", f, {invok: "last"}), /no option invok.*invoke/],
      [() => session.publish("com.no", [], {idempotent: true}), /no option idempotent.*acknowledge/],
      [() => session.publish("com.no", [], {}, {acknowledge: true}), /publish\(topic, args, \{options\}\)/],
      [() => session.call("com.no", [], {text: "clover"}), /no option text.*kwargs/],
      [() => session.call("com.no", [], f), /call\(procedure, args, \{options\}\)/],
      [() => untypedConnect(url, "chat"), /connect\(urls, \{options\}\).*realm/],
      [() => untypedConnect({url}), /connect\(urls, \{options\}\) has no option url/],
      [() => untypedConnect({realm: "chat"}, url), /connect\(urls, \{options\}\)/],
      [() => untypedConnect(url, {max_retries: 3}), /no option max_retries/],
      [() => untypedConnect(url, {silenceTimeout: "10s"}), /silenceTimeout is 10s.*milliseconds/],
      [() => untypedConnect(url, {serializer: "cbor"}), /cbor.*msgpack or json/],
      [() => connect("127.0.0.1:8080"), /127\.0\.0\.1:8080.*ws:\/\/HOST:PORT\/ws/],
      [() => connect([url, "localhost:8080/ws"]), /localhost:8080.*ws:\/\/HOST:PORT\/ws/],
    ])) {
      await assert.rejects(async () => mistake(), {name: "TypeError", message}, `${mistake}`);
    }

    c.cut(c.nodes[0]); // a mistake leaves nothing behind that the next line would say
    await until(() => session.status.from, "the next line");
    await session.call("com.any");
    assert.deepEqual(c.nodes[0].heard.filter((m) => m[3] === "com.no"), []);
    await session.close();
  },

  async "each option of the types is taken, and so are those in WAMP's spelling"(c) {
    const session = await connect(c.urls, {serializer: "json"});
    const types = readFileSync(new URL("../../kleeblatt.d.ts", import.meta.url), "utf8");
    const all = (name) => {
      const [body] = types.match(new RegExp(`interface ${name}[ <].*?\\{.*?\n\\}`, "s"));
      return Object.fromEntries([...body.matchAll(/^  (\w+)\?:/gm)].map(([, key]) => [key, undefined]));
    };

    await (await connect(c.urls, {...all("Options"), serializer: "json"})).close();
    await session.call("com.any", [], all("CallOptions"));
    await session.subscribe("com.any", () => {}, all("SubscribeOptions"));
    await session.subscribe("com.any", () => {}, null);
    // @ts-expect-error the declarations leave out the router's other options
    await session.register("com.any", () => {}, {...all("RegisterOptions"), forwardTimeout: true});
    await session.publish("com.any", [], {...all("PublishOptions"), eligible: [], eligibleAuthid: [], eligibleAuthrole: []});

    // @ts-expect-error the declarations leave out the router's other options
    await session.publish("com.any", [], {once: false, exclude_me: false, x_trace: 1, pptScheme: "x_own"});
    assert.deepEqual(c.nodes[0].heard.at(-1)[2], {acknowledge: true, exclude_me: false, x_trace: 1, ppt_scheme: "x_own"});
    await session.close();
  },

  async "a procedure that the next node refuses is asked for quietly, and with a warning if that lasts"(c) {
    const session = await connect(c.urls, {serializer: "json"});
    await session.register("com.mine", () => 0);
    const refused = async (i, times) => {
      c.nodes[i].intercept = (s, m) => m[0] === 64 && times-- > 0 && s.refuse(m, "wamp.error.procedure_already_exists");
      c.cut(c.nodes[i - 1], true);
      await until(() => times < 0, "the registration");
      return warnings;
    };

    assert.deepEqual(await refused(1, 2), []);
    assert.match((await refused(2, 5)).join("\n"), /^still trying to register com\.mine.*procedure_already_exists$/);
    await session.close();
  },

  async "nothing is sent to a socket that is closed, of which browsers complain"(c) {
    const {send} = WebSocket.prototype;
    const states = new Set();
    WebSocket.prototype.send = function (data) {
      states.add(this.readyState);
      send.call(this, data);
    };

    try {
      const session = await connect(c.urls, {serializer: "json"});
      await new Promise((done) => c.nodes[1].server.close(done));
      c.cut(c.nodes[0], true);
      await until(() => session.url === c.urls[2], "the third node");
      await session.close();
    } finally {
      WebSocket.prototype.send = send;
    }

    assert.deepEqual([...states], [WebSocket.OPEN]);
  },

  async "a loop that is too slow ends with an error"(c) {
    const session = await connect(c.urls, {serializer: "json"});
    const events = session.subscribe("com.flood");
    await events.ready;

    const [s] = c.nodes[0].sessions;
    for (let i = 0; i < 140_000; i++) s.send(36, idOf("com.flood"), i + 1, {}, []);
    assert.equal((await events.ended).uri, "wamp.error.unavailable");

    let n = 0;
    await assert.rejects(async () => {
      for await (const _ of events) n++;
    }, /com\.flood: the loop/);
    assert.equal(n, 131_073);
    await session.close();
  },
};

for (const [title, body] of Object.entries(tests)) await test(title, body);
