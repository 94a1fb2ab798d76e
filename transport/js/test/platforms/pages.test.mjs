// The life cycle of a page, in the browser that KLEEBLATT_BROWSER names. .ci/platforms runs these tests.
import assert from "node:assert/strict";
import {once} from "node:events";
import {globSync, readFileSync} from "node:fs";
import http from "node:http";
import {text} from "node:stream/consumers";
import {test} from "node:test";
import {launch} from "../../conformance/browser/launch.mjs";
import {startCluster} from "../../kleeblatt-testing.js";
import {binary} from "../environment.mjs";
import {open, Proxy, uniqueUri, until} from "../helpers.mjs";
import {bridgeUrl} from "../http.mjs";

/** @typedef {import("node:test").TestContext} TestContext */

const browserName = process.env.KLEEBLATT_BROWSER ?? "chromium";
const node = await startCluster({binary, config: new URL("../polling.yaml", import.meta.url)});

/** A page calls `report` with its results. `step(name)` resolves when the test has allowed that step. */
const prelude = `
  import {connect} from "/kleeblatt.js";
  import {openOutbox} from "/kleeblatt-outbox.js";

  const pause = () => new Promise((resolve) => setTimeout(resolve, 50));
  async function step(name) {
    while (!(await fetch("/step/" + name, {cache: "no-store"}).catch(() => ({}))).ok) await pause();
  }
  const report = (result) => fetch("/report", {method: "POST", body: result});
  addEventListener("error", ({message}) => report("uncaught " + message));
  addEventListener("unhandledrejection", ({reason}) => report("uncaught " + reason));`;

/**
 * Serves a page with this script, and opens it. The page /away returns to it with the Back button.
 * @param {TestContext} t
 * @param {string} script
 */
async function openPage(t, script, policy = "") {
  /** @type {string[]} */
  const reports = [];
  const allowed = new Set();
  const pageWith = (/** @type {string} */ path) => `<!doctype html><h1>Test</h1><script type="module" src="${path}"></script>`;

  /** @type {Record<string, string>} */
  const files = {"/": pageWith("/page.js"), "/page.js": prelude + script, "/away": pageWith("/away.js")};
  files["/away.js"] = `onload = () => setTimeout(() => history.back(), 500);`;
  for (const name of ["kleeblatt.js", "kleeblatt-outbox.js"]) files[`/${name}`] = readFileSync(new URL(`../../${name}`, import.meta.url), "utf8");

  const site = http.createServer(async (request, response) => {
    const {url: path = ""} = request;
    if (path === "/report") reports.push(await text(request));

    const headers = {"Content-Type": path.endsWith(".js") ? "text/javascript" : "text/html", "Content-Security-Policy": policy};
    response.writeHead(path in files || allowed.has(path) ? 200 : 404, headers).end(files[path]);
  });
  await once(site.listen(0, "127.0.0.1"), "listening");

  const browser = launch(browserName, `http://127.0.0.1:${/** @type {import("node:net").AddressInfo} */ (site.address()).port}/`);
  t.after(() => {
    browser.stop();
    site.close().closeAllConnections();
  });

  return {
    pid: browser.pid,
    allow: (/** @type {string} */ step) => allowed.add(`/step/${step}`),
    async nextReport() {
      await until(() => reports.length, "the page has reported nothing");
      return reports.shift();
    },
  };
}

/** Returns the policy of a page that may reach the node over these schemes. @param {string[]} schemes */
function policyFor(...schemes) {
  const origins = schemes.map((scheme) => bridgeUrl(node).replace("http", scheme));
  return `default-src 'none'; script-src 'self'; connect-src 'self' ${origins.join(" ")}`;
}

/** Returns the descendants of a process. @param {number} pid @returns {number[]} */
function descendantsOf(pid) {
  const children = globSync(`/proc/${pid}/task/*/children`).flatMap((path) => readFileSync(path, "utf8").match(/\d+/g) ?? []);
  return children.map(Number).flatMap((child) => [child, ...descendantsOf(child)]);
}

/** Kills the network process of a WebKit that the test has started. @param {number} browser its process id */
function killNetworkProcess(browser) {
  const pid = descendantsOf(browser).find((child) => readFileSync(`/proc/${child}/cmdline`, "utf8").includes("WebKitNetworkProcess"));
  assert(pid, "the browser has no network process");
  process.kill(pid, "SIGKILL");
}

for (const [transport, policy] of [["websocket", policyFor("http", "ws")], ["longpoll", policyFor("http")]]) {
  test(`after the Back button, the requests of a page on ${transport} wait for a new connection`, async (t) => {
    const topic = uniqueUri();
    /** @type {string[]} */
    const published = [];
    await (await open(t, {url: node.url})).subscribe(topic, ({args}) => published.push(args[0]));

    const page = await openPage(t, `
      if (sessionStorage.wasLoaded) throw new Error("the browser has not cached the page");
      sessionStorage.wasLoaded = true;
      const session = await connect("${node.url}");

      let wasLeft = false;
      const calls = [];
      const types = [];
      function refresh({type}) {
        if (!wasLeft || (type === "visibilitychange" && document.hidden)) return;
        types.push(type);
        session.publish("${topic}", [type]);
        calls.push(session.call("wamp.session.count"));
        if (type === "pageshow") Promise.all(calls).then(() => report(types.join()));
      }
      addEventListener("pagehide", () => (wasLeft = true));
      for (const type of ["resume", "visibilitychange", "focus", "pageshow"]) addEventListener(type, refresh, true);

      await report(session.status.transport);
      await step("leave");
      // A navigation during the load would replace the page's entry in the history.
      while (document.readyState !== "complete") await pause();
      await pause();
      location.href = "/away";`, policy);
    assert.equal(await page.nextReport(), transport);

    page.allow("leave");
    const types = `${await page.nextReport()}`.split(",");

    assert(types.includes("pageshow"), `the page has reported ${types}, want the events of its return`);
    await until(() => published.length >= types.length);
    assert.deepEqual(published.slice(0, types.length), types);
  });
}

const onlyWebKit = {skip: browserName !== "webkit" && "needs WebKit"};

test("if a policy forbids all connections, the error names connect-src", onlyWebKit, async (t) => {
  const page = await openPage(t, `await connect("${node.url}").catch((e) => report(e.message));`, policyFor());

  assert.match(`${await page.nextReport()}`, /^wamp\.error\.network_failure: .*connect-src/);
});

test("outboxes deliver their backlog and new records each time that the network process has ended", onlyWebKit, async (t) => {
  const proxy = await Proxy.start(t);
  const procedures = [uniqueUri(), uniqueUri()];
  const received = new Set();
  const backend = await open(t);
  for (const [i, uri] of procedures.entries()) await backend.register(uri, ({args: [{name, bytes}]}) => void received.add(`${i} ${name} ${bytes}`));

  proxy.down();
  const page = await openPage(t, `
    const session = await connect("${proxy.url}", {background: true});
    const boxes = await Promise.all(${JSON.stringify(procedures)}.map((uri) => openOutbox(session, uri, {anonymous: true})));
    for (const name of ["first", "second", "third"]) {
      await step(name);
      // An application may remove elements that it does not know, also during a transaction.
      const status = boxes[0].status().catch(() => {});
      if (name === "third") document.querySelector("iframe").remove();
      await status;

      await Promise.all(boxes.map((box) => box.send({name, bytes: Uint8Array.of(1, 2)})));
      await report(name + " is stored with frames: " + frames.length);
    }`, `default-src 'none'; script-src 'self'; connect-src 'self' ${new URL(proxy.url).origin}`);

  for (const [name, frames] of [["first", 0], ["second", 1], ["third", 1]]) {
    proxy.down();
    page.allow(`${name}`);
    assert.equal(await page.nextReport(), `${name} is stored with frames: ${frames}`);

    killNetworkProcess(page.pid);
    proxy.up = true;
    await until(() => received.has(`0 ${name} 1,2`) && received.has(`1 ${name} 1,2`), `the ${name} records do not arrive`);
  }
});
