// A subscriber that measures its own CPU time: node subscriber.mjs kleeblatt|autobahn URL REALM TOPIC BATCH BATCHES
//
// It writes the line "next" whenever it is ready for a batch of events. At the end it writes its CPU time per event in
// microseconds, without the first fifth of the batches. It fails if an event is lost, duplicated or reordered.
const [library, url, realm, topic] = process.argv.slice(2);
const [batch, batches] = process.argv.slice(6).map(Number);
const total = batch * batches;
const warmup = batch * Math.ceil(batches / 5);

let received = 0;
let began = process.cpuUsage();

/** @param {{id: string}[]} args */
const onEvent = ([{id}]) => {
  if (Number(id.slice("seq:".length)) !== received) {
    console.error(`an event was lost, duplicated or reordered: expected number ${received}, but received ${id}`);
    process.exit(1);
  }
  if (++received === warmup) began = process.cpuUsage();
  if (received === total) {
    const {user, system} = process.cpuUsage(began);
    process.stdout.write(`${(user + system) / (total - warmup)}\n`, () => process.exit(0));
  } else if (received % batch === 0) {
    console.log("next");
  }
};

/** @param {string} reason */
const onLost = (reason) => {
  console.error(`the connection was lost: ${reason}`);
  process.exit(1);
};

if (library === "kleeblatt") {
  const {connect} = await import("./kleeblatt.mjs");
  const session = await connect(url, {realm, onstatus: (/** @type {any} */ {state, text}) => state === "lost" && onLost(text)});
  await session.subscribe(topic, (/** @type {any} */ {args}) => onEvent(args), {keep: false});
} else {
  const {default: autobahn} = await import("autobahn");
  const connection = new autobahn.Connection({url, realm, max_retries: 0});
  connection.onclose = onLost;
  /** @type {any} */
  const session = await new Promise((resolve) => {
    connection.onopen = resolve;
    connection.open();
  });
  await session.subscribe(topic, onEvent);
}
console.log("next");
