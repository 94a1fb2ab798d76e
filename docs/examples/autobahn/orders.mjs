import autobahn from "autobahn";

const urls = ["ws://127.0.0.1:8080/ws", "ws://127.0.0.1:8081/ws"];

/** @type {string | null} */
let position = null;
/** @type {number[][]} */
let seen = [];

/** @param {{reason: string, complete: boolean}} gap */
function onGap({reason, complete}) {
  if (!complete) console.log(`events may be missing: ${reason}`);
}

/** @param {autobahn.Session} session */
async function resume(session) {
  await session.subscribe("kleeblatt.session.on_position", ([latest, gaps]) => {
    position = latest;
    seen = [];
    gaps.forEach(onGap);
  });
  const orders = await session.subscribe("com.shop.orders", (args, kwargs, event, subscription) => {
    seen.push([subscription.id, event.publication]);
    console.log("order", args[0]);
  });
  try {
    await session.call("kleeblatt.session.resume", [position, seen, [orders.id]]);
  } catch (e) {
    if (e.error !== "wamp.error.invalid_argument") throw e;
    await session.call("kleeblatt.session.resume", [null, [], [orders.id]]);
    onGap({reason: "not_resumed", complete: false});
  }
  console.log("subscribed");
}

/**
 * Runs one connection, and resolves when it has failed or closed.
 * @param {string} url
 */
function runConnection(url) {
  const connection = new autobahn.Connection({url, realm: "realm1", max_retries: 0});
  return new Promise((closed) => {
    // A machine that is off never responds,
    // and Node.js 22 does not call onclose after a failed attempt.
    const timeout = setTimeout(() => {
      connection.close();
      closed();
    }, 3000);
    connection.onopen = (session) => {
      clearTimeout(timeout);
      resume(session).catch((e) => {
        console.error("cannot resume:", e);
        if (connection.isOpen) connection.close();
      });
    };
    connection.onclose = () => {
      clearTimeout(timeout);
      closed();
    };
    connection.open();
  });
}

// autobahn-js retries only one URL, so this loop does the reconnecting.
for (let attempt = 0; ; attempt++) {
  await runConnection(urls[attempt % urls.length]);
  await new Promise((done) => setTimeout(done, 250 + 500 * Math.random()));
}
