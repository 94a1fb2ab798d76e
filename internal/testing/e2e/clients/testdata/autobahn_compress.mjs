// usage: node autobahn_compress.mjs URL
//
// autobahn-js sends itself events in the realms "on" and "context". Node's own WebSocket only inflates, so most cases use ws.
import assert from "node:assert/strict";
import {randomBytes} from "node:crypto";
import autobahn from "autobahn";
import WS from "ws";

const builtIn = globalThis.WebSocket;
let socket, closed;

/** Returns a WebSocket class that offers these parameters, and sends fragments with pings between them if asked to. */
function using(parameters, fragments) {
  return class extends WS {
    constructor(url, protocols) {
      super(url, protocols, {perMessageDeflate: {threshold: 0, ...parameters}});
    }
    send(data) {
      if (!fragments) return super.send(data);
      const bytes = Buffer.from(data), binary = typeof data !== "string";
      super.send(bytes.subarray(0, bytes.length >> 1), {binary, fin: false});
      this.ping();
      super.send(bytes.subarray(bytes.length >> 1), {binary, fin: true});
    }
  };
}

function open(realm, Base, serializer) {
  globalThis.WebSocket = class extends Base {
    constructor(...args) {
      super(...args);
      socket = this;
      closed = new Promise((resolve) => this.addEventListener("close", (e) => resolve(e.code)));
    }
  };
  return new Promise((resolve, reject) => {
    const connection = new autobahn.Connection({url: process.argv[2], realm, max_retries: 0, serializers: [serializer]});
    connection.onopen = (session) => resolve(session);
    connection.onclose = (reason) => {
      reject(new Error(reason));
      return true;
    };
    connection.open();
  });
}

const {JSONSerializer, MsgpackSerializer, CBORSerializer} = autobahn.serializer;
const cases = [
  ["the built-in WebSocket", builtIn, JSONSerializer],
  ["ws", using({}), MsgpackSerializer],
  ["fragments", using({}, true), JSONSerializer],
  ["small windows", using({serverMaxWindowBits: 9, clientMaxWindowBits: 9}), CBORSerializer],
  ["no context", using({serverNoContextTakeover: true, clientNoContextTakeover: true}), JSONSerializer],
];
const readings = Array.from({length: 20}, (_, i) => `the temperature in hall 3 is ${i} °C`);
const block = randomBytes(1500).toString("hex"); // repeats outside of a small window
const texts = [...readings, "grüße 🍀 ".repeat(200), block, block, block.repeat(12), "x".repeat(200_000), ...readings];

console.warn = () => {};
for (const realm of ["on", "context"]) {
  for (const [name, Base, Serializer] of cases) {
    try {
      const session = await open(realm, Base, new Serializer());
      assert.match(socket.extensions, /^permessage-deflate/);
      let deliver;
      await session.subscribe("t", (args) => deliver(args[0]));
      const publish = (text) => Promise.race([closed, new Promise((resolve) => {
        deliver = resolve;
        session.publish("t", [text], {}, {exclude_me: false});
      })]);
      for (const text of texts) assert((await publish(text)) === text, `lost ${text.slice(0, 40)}`);
      assert.equal(await publish("x".repeat(600_000)), 1009);
      console.log(`ok - ${realm}, ${name}`);
    } catch (e) {
      process.exitCode = 1;
      console.log(`not ok - ${realm}, ${name}: ${e.message}`);
      socket.close();
    }
  }
}
