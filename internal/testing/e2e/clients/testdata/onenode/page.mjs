// usage: node page.mjs URL
// The JavaScript page of TestClientsRestartOfOnlyNode. It exits if a request fails.
import {setTimeout as sleep} from "node:timers/promises";
import {connect} from "kleeblatt";
import {sync} from "kleeblatt/sync";

const session = await connect(process.argv[2]);
const ongap = ({reason}) => console.log("gap", reason);
await session.subscribe("app.room.red", ({args}) => console.log("room", ...args), {last: 50, ongap});
await session.subscribe("app.feed.", ({args}) => console.log("feed", ...args), {match: "prefix"});

const load = async () => ({state: await session.call("app.version")});
sync(session, "app.board", {load, refresh: 2000}).subscribe(({state}) => console.log("version", state));

async function publish() {
  for (let n = 0; ; n++) {
    await session.publish("app.room.red", ["js", n], {excludeMe: false});
    await sleep(20);
  }
}

async function call() {
  for (let n = 0; ; n++) console.log("result", await session.call("app.echo", [n], {idempotent: true}));
}

async function read() {
  for await (const n of session.stream("app.count")) console.log("item", n);
}

await Promise.all([publish(), call(), read()]);
