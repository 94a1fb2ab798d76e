// The JavaScript libraries behind one interface.

import {createRequire} from "node:module";
import {jetstream} from "@nats-io/jetstream";
import {wsconnect, type Msg} from "@nats-io/nats-core";
import {Centrifuge} from "centrifuge";
import {io} from "socket.io-client";
import {connect} from "../../../transport/js/kleeblatt.js";
import {host, settings} from "./commands.ts";

// These modules have no types.
const require = createRequire(import.meta.url);
const autobahn = require("autobahn");
const {WebSocket} = require("ws");
const ProtobufCentrifuge: typeof Centrifuge = require("centrifuge/build/protobuf").Centrifuge;

export type Request = (name: string, value: any) => unknown;

/** Handlers get decoded values. An operation is missing if the library does not support it. */
export interface Connection {
  subscribe(topic: string, keep: boolean, take: (value: unknown) => void): unknown;
  acknowledged: Request;
  close(): unknown;
  publish?: Request;
  /** Publishes a number of events, and returns when all are acknowledged. */
  loop?(topic: string, value: any, count: number): Promise<unknown>;
  /** Set if the library has a cheaper round trip than an acknowledged publication. */
  flush?(): Promise<void>;
  call?: Request;
  register?(name: string): unknown;
}

const timeout = 60_000;
const url = (server: string, path = "") => `ws://${host}:${settings.ports[server]}${path}`;

async function openKleeblatt(): Promise<Connection> {
  const session = await connect(url("kleeblatt", "/ws"));

  return {
    subscribe: (topic, keep, take) => session.subscribe(topic, ({args}) => take(args[0]), {keep}),
    publish: (topic, value) => session.publish(topic, [value], {acknowledge: false, once: false}),
    async loop(topic, value, count) {
      for (let i = 1; i <= count; i++) await session.publish(topic, [value], {acknowledge: i === count});
    },
    acknowledged: (topic, value) => session.publish(topic, [value]),
    call: (name, value) => session.call(name, [value]),
    register: (name) => session.register(name, ({args}) => args[0]),
    close: () => session.close(),
  };
}

async function openNats(forBytes: boolean): Promise<Connection> {
  const client = await wsconnect({servers: url("natsws"), timeout});
  const streams = jetstream(client, {timeout});
  const encode = forBytes ? (value: any) => value : JSON.stringify;
  const decode = (message: Pick<Msg, "data" | "json">) => (forBytes ? message.data : message.json());

  let messageNumber = 0;
  const acknowledged: Request = (topic, value) =>
    streams.publish(topic, encode(value), {msgID: topic + messageNumber++});

  async function consume(topic: string, take: (value: unknown) => void) {
    const consumer = await streams.consumers.get("keep", {filter_subjects: [topic]});
    await consumer.consume({max_messages: 4096, callback: (message) => take(decode(message))});
  }

  return {
    subscribe: (topic, keep, take) =>
      keep ? consume(topic, take) : client.subscribe(topic, {callback: (_, message) => take(decode(message))}),
    publish: (topic, value) => client.publish(topic, encode(value)),
    flush: () => client.flush(),
    loop: (topic, value, count) => Promise.all(Array.from({length: count}, () => acknowledged(topic, value))),
    acknowledged,
    call: async (name, value) => decode(await client.request(name, encode(value), {timeout})),
    register: (name) =>
      client.subscribe(name, {callback: (_, message) => void message.respond(encode(decode(message)))}),
    close: () => client.close(),
  };
}

async function openCentrifuge(forBytes: boolean): Promise<Connection> {
  const Client = forBytes ? ProtobufCentrifuge : Centrifuge;
  const options = {websocket: WebSocket, timeout, maxServerPingDelay: 600_000};
  const client = new Client(url("centrifugo", "/connection/websocket"), options);
  client.connect();
  await client.ready();

  return {
    subscribe(topic, _keep, take) {
      const subscription = client.newSubscription(topic).on("publication", ({data}) => take(data));
      subscription.subscribe();
      return subscription.ready();
    },
    acknowledged: (topic, value) => client.publish(topic, value),
    close: () => client.disconnect(),
  };
}

async function openSocketIo(): Promise<Connection> {
  const socket = io(url("socketio"), {transports: ["websocket"], forceNew: true});
  await new Promise<void>((resolve) => socket.once("connect", resolve));

  return {
    subscribe: (topic, _keep, take) => socket.on(topic, take).emitWithAck("join", topic),
    publish: (topic, value) => void socket.emit("publish", topic, value),
    acknowledged: (topic, value) => socket.emitWithAck("publish", topic, value),
    call: (name, value) => socket.emitWithAck(name, value),
    register: (name) => socket.on(name, (value, done) => done(value)).emitWithAck("register", name),
    close: () => socket.close(),
  };
}

async function openAutobahn(forBytes: boolean): Promise<Connection> {
  // It warns about every connection that the program closes.
  autobahn.log.warn = () => {};

  const Serializer = forBytes ? autobahn.serializer.MsgpackSerializer : autobahn.serializer.JSONSerializer;
  const options = {url: url("kleeblatt", "/ws"), realm: "realm1", serializers: [new Serializer()]};
  const connection = new autobahn.Connection({...options, autoping_interval: 0});
  connection.onclose = () => true;
  await new Promise((resolve) => {
    connection.onopen = resolve;
    connection.open();
  });
  const {session} = connection;

  return {
    subscribe: (topic, _keep, take) => session.subscribe(topic, (args: unknown[]) => take(args[0])),
    publish: (topic, value) => session.publish(topic, [value]),
    acknowledged: (topic, value) => session.publish(topic, [value], {}, {acknowledge: true}),
    call: (name, value) => session.call(name, [value]),
    register: (name) => session.register(name, (args: unknown[]) => args[0]),
    close: () => connection.close(),
  };
}

/**
 * After 4,096 frames in a process, the WebSocket of Node.js 22 masks seven times more slowly. This puts every worker
 * into that state, however many frames its library sends in the earlier rows.
 */
export async function useUpWebSocketMasks(): Promise<void> {
  const socket = new globalThis.WebSocket(url("kleeblatt", "/ws"), "wamp.2.json");
  const next = (event: string) => new Promise((resolve) => socket.addEventListener(event, resolve, {once: true}));
  await next("open");
  socket.send(JSON.stringify([1, "realm1", {roles: {publisher: {}}}]));
  await next("message");

  for (let request = 1; request <= 4096; request++) {
    socket.send(JSON.stringify([16, request, {acknowledge: request === 4096}, "warm.up"]));
  }
  await next("message");
  socket.close();
}

/** Each function opens a connection for objects, or one for bytes. */
export const libraries: Record<string, (forBytes: boolean) => Promise<Connection>> = {
  kleeblatt: openKleeblatt,
  nats: openNats,
  centrifuge: openCentrifuge,
  "socket.io": openSocketIo,
  autobahn: openAutobahn,
};
