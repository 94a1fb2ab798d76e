// usage: node backend.mjs URL PASSWORD
// The HTTP backend of TestClientsRestartOfOnlyNode. It exits if a publication fails.
import {setTimeout as sleep} from "node:timers/promises";
import {createBackend} from "kleeblatt/server";

const backend = createBackend({url: process.argv[2], password: process.argv[3]});
for (let n = 0; ; n++) {
  await backend.publish(`app.feed.${n}`, ["http", n], {timeout: 60_000});
  await sleep(10);
}
