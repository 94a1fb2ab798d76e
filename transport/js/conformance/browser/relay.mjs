// The process that the client suite takes for the adapter. It connects its input and output to a port of run.mjs.
import net from "node:net";

const socket = net.connect({host: "127.0.0.1", port: Number(process.argv[2]), noDelay: true});
process.stdin.pipe(socket).pipe(process.stdout);
socket.on("close", () => process.exit());
