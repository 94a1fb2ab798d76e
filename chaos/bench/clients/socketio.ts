// The server of socket.io, which is also the partner of its client. usage: socketio.ts SETTINGS

import {once} from "node:events";
import {read} from "node:fs";
import {createServer} from "node:http";
import {promisify} from "node:util";
import {Server, type Socket} from "socket.io";
import {checkValue, executeCommands, host, payloads, settings} from "./commands.ts";

const http = createServer();
const io = new Server(http, {maxHttpBufferSize: 4e6, pingTimeout: 600_000});
const callees = new Map<string, Socket>();

io.on("connection", (socket) => {
  socket.on("join", (room, done) => done(socket.join(room)));
  socket.on("publish", (_topic, _value, done) => done?.());
  socket.on("echo", (value, done) => done(value));
  socket.on("register", (name, done) => {
    callees.set(name, socket);
    done();
  });
});
await once(http.listen(settings.ports.socketio, host), "listening");

await executeCommands({
  ready() {},

  async feed({name, payload, count, window}) {
    const topics = name.split(" ");
    for (let sent = 1; sent <= count; sent++) {
      const topic = topics[sent % topics.length];
      io.to(topic).emit(topic, payloads[payload]);
      if (sent % window === 0) await promisify(read)(settings.receiptsOut, Buffer.alloc(1), 0, 1, null);
    }
  },

  async call(command) {
    const {name, payload, count, window} = command;
    const call = () => callees.get(name)!.emitWithAck(name, payloads[payload]);

    let results: unknown[] = [];
    for (let sent = 0; sent < count; sent += window) results = await Promise.all(Array.from({length: window}, call));
    checkValue(results[0], command);
  },
});
