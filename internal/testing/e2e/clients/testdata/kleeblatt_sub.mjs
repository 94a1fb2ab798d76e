// usage: node kleeblatt_sub.mjs MODULE TOPIC URL…
// Subscribes with keep, using the given version of kleeblatt.js, and prints the events and gaps until it is killed.
const [module, topic, ...urls] = process.argv.slice(2);
const {connect} = await import(module);
const session = await connect(urls, {
  onstatus: ({complete, text}) => console.log(complete === false ? `events may be missing: ${text}` : text),
});
await session.subscribe(topic, ({args}) => console.log("order", args[0]), {keep: true});
console.log("subscribed");
