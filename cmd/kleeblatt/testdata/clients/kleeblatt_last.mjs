// usage: node kleeblatt_last.mjs URL URL URL PID
// Tests the option last on three real nodes. PID is the process of the first one, which is killed.
import assert from "node:assert/strict";
import {connect} from "./kleeblatt/kleeblatt.js";
import {until, upTo} from "./harness.mjs";

const [first, second, third, pid] = process.argv.slice(2);
const realm = "tenant.a";
const room = "app.room.lobby";
const author = await connect([third], {realm});
const reader = await connect([first, second], {realm});

await assert.rejects(reader.subscribe("app.other", () => {}, {last: 5}), {uri: "kleeblatt.error.no_history"});
console.log("ok - a topic without a history is refused");

let published = 0;
const publish = () => author.publish(room, [published++], {once: true, discloseMe: true});
while (published < 8) await publish();

const listen = async (options) => {
  const events = [];
  await reader.subscribe(room, (event) => events.push(event), options);
  return events;
};
const numbers = (events) => events.map(({args}) => args[0]);

await reader.presence(room, () => {});
const live = await listen({});
const early = await listen({last: 3, keep: true});
assert.deepEqual(numbers(early), [5, 6, 7]);
assert(early.every(({details}) => details.past && Date.parse(details.timestamp) && details.publisher_authid));
assert.deepEqual(live, []);
console.log("ok - only the new handler gets the past, also in a member of the room");

// More handlers join while events flow, and the node dies under the last of them.
let stop = false;
const publishing = (async () => {
  while (!stop) await publish();
})();
const all = [early];
for (let i = 0; i < 5; i++) all.push(await listen({last: 5, keep: true}));
const interrupted = listen({last: 5, keep: true});
process.kill(Number(pid), "SIGKILL");
all.push(await interrupted);
stop = true;
await publishing;
await publish();
for (const events of all) {
  await until(() => events.at(-1)?.args[0] === published - 1, "the last event arrives");
  assert.deepEqual(numbers(events), upTo(published).slice(-events.length));
  assert(events.length >= 3);
}
assert.equal(early.filter(({details}) => details.past).length, 3);
console.log("ok - past and live events join without a gap or duplicate, across a crash");
await Promise.all([author.close(), reader.close()]);
