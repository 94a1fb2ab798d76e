// One JavaScript library. measure.py describes the actions. usage: worker.ts SETTINGS LIBRARY

import assert from "node:assert";
import {writeSync} from "node:fs";
import {checkValue, executeCommands, payloads, settings, type Command} from "./commands.ts";
import {libraries, useUpWebSocketMasks, type Connection, type Request} from "./libraries.ts";

const open = libraries[process.argv[3]];
const connections = new Map<boolean, Promise<Connection>>();
let spare: Connection;

function connectionFor({payload}: Command): Promise<Connection> {
  const forBytes = payload === "bytes";
  if (!connections.has(forBytes)) connections.set(forBytes, open(forBytes));
  return connections.get(forBytes)!;
}

const receipt = Buffer.of(0);
let inbox: {window: number; count: number; last?: unknown} = {window: 1, count: 0};

/** Counts an event, and writes a receipt after each window. */
function take(value: unknown): void {
  inbox.last = value;
  inbox.count++;
  if (inbox.count % inbox.window === 0) writeSync(settings.receiptsIn, receipt);
}

async function subscribeAll(connection: Connection, {name, keep, count}: Command): Promise<void> {
  await Promise.all(Array.from({length: count}, (_, i) => connection.subscribe(`${name}.${i}`, keep, take)));
  await connection.flush?.();
}

/** Ends each window with a round trip. */
async function publishInLoop(command: Command): Promise<void> {
  const {name, count, window} = command;
  const value = payloads[command.payload];
  const connection = await connectionFor(command);
  const publish = connection.publish!;

  for (let sent = 0; sent < count; sent += window) {
    for (let i = 1; i < window; i++) {
      const pending = publish(name, value);
      if (pending) await pending;
    }

    if (connection.flush) {
      publish(name, value);
      await connection.flush();
    } else {
      await connection.acknowledged(name, value);
    }
  }
}

/** Returns one of the results. */
async function requestConcurrently(request: Request, {name, payload, count, window}: Command): Promise<unknown> {
  let result: unknown;
  async function repeat() {
    for (let sent = 0; sent < count; sent += window) result = await request(name, payloads[payload]);
  }

  await Promise.all(Array.from({length: window}, repeat));
  return result;
}

await useUpWebSocketMasks();
await executeCommands({
  listen: async (command) => subscribeAll(await connectionFor(command), command),
  async register(command) {
    const connection = await connectionFor(command);
    await connection.register!(command.name);
    await connection.flush?.();
  },

  expect({window}) {
    inbox = {window, count: 0, last: undefined};
  },
  check(command) {
    assert.equal(inbox.count, command.count);
    checkValue(inbox.last, command);
  },

  async open() {
    spare = await open(false);
  },
  subscribe: (command) => subscribeAll(spare, command),
  close: () => spare.close(),

  publish: publishInLoop,
  async loop(command) {
    const {name, payload, count, window} = command;
    const connection = await connectionFor(command);
    for (let sent = 0; sent < count; sent += window) await connection.loop!(name, payloads[payload], window);
  },
  acknowledged: async (command) => requestConcurrently((await connectionFor(command)).acknowledged, command),
  async call(command) {
    const connection = await connectionFor(command);
    checkValue(await requestConcurrently(connection.call!, command), command);
  },
});
