//go:build unix

package browser

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"kleeblatt/internal/testing/e2e"
)

// modulePage imports both modules from a node, and records the durability of every IndexedDB
// transaction that writes.
const modulePage = `<!doctype html><title>modules</title><script type="module">
import {connect} from "http://NODE/kleeblatt.js";
import {openOutbox} from "http://NODE/kleeblatt-outbox.js";

const durabilities = new Set();
const {transaction} = IDBDatabase.prototype;
IDBDatabase.prototype.transaction = function (...args) {
  const started = transaction.apply(this, args);
  if (started.mode === "readwrite") durabilities.add(started.durability);
  return started;
};

// A tab waits a third of recordTimeout for a silent sender. By default, a slow machine must not cause a takeover.
async function start(path, recordTimeout = 600000) {
  window.session = await connect("ws://NODE/" + path, {background: true, [Symbol.for("kleeblatt.timing")]: {recordTimeout}});
  window.changes = 0;
  window.box = await openOutbox(session, "plant.ingest", {anonymous: true, onchange: () => changes++});
}
Object.assign(window, {connect, openOutbox, durabilities, start, url: "ws://NODE/ws"});
</script>`

// tab is one page of a browser. All tabs of a test have the same origin.
type tab struct {
	b       *browser
	session string
}

func openModulePage(t *testing.T) tab {
	t.Helper()
	c := e2e.StartCluster(t, 1)
	b := showPage(t, strings.ReplaceAll(modulePage, "NODE", c.Nodes[0].Client))
	b.await("window.start")
	return tab{b, b.session}
}

func (tb tab) duplicate() tab {
	tb.b.t.Helper()
	tb.b.open(tb.run("return location.href"))
	tb.b.await("window.start")
	return tab{tb.b, tb.b.session}
}

// run executes the body of an async function, and returns its result as text.
func (tb tab) run(body string) string {
	tb.b.t.Helper()
	tb.b.session = tb.session
	tb.b.eval("window.outcome = undefined")
	tb.b.eval(`(async () => {` + body +
		`})().then((value) => ({value}), (error) => ({error})).then((o) => { window.outcome = o; })`)
	tb.b.await("window.outcome")
	if failure := tb.b.eval(`outcome.error ?? ""`); failure != "" {
		tb.b.t.Fatalf("the script %s failed in the tab: %s", body, failure)
	}
	return tb.b.eval("outcome.value")
}

func (tb tab) expect(body, want string) {
	tb.b.t.Helper()
	if got := tb.run(body); got != want {
		tb.b.t.Errorf("%s: got %q, want %q", body, got, want)
	}
}

func (tb tab) await(expression string) {
	tb.b.t.Helper()
	tb.b.session = tb.session
	tb.b.await(expression)
}

func (tb tab) reload() {
	tb.b.t.Helper()
	tb.run("window.isStale = true")
	tb.b.call("Page.reload", nil, nil)
	tb.await("!window.isStale && window.start")
}

// TestOutboxInBrowser checks that records survive a reload, that one tab sends them, and that
// another one takes over.
func TestOutboxInBrowser(t *testing.T) {
	t.Parallel()
	first := openModulePage(t)
	first.run(`await start("unreachable"); for (const n of [1, 2, "bad"]) await box.send(n)`)
	first.expect(`return [...durabilities]`, "strict")

	callee := first.duplicate()
	callee.run(`
		window.calls = [];
		const {WampError} = await import(url.replace("ws", "http").replace("/ws", "/kleeblatt.js"));
		await (await connect(url)).register("plant.ingest", ({args, key, details}) => {
			if (args[0] === "bad") throw new WampError("kleeblatt.error.rejected", "not a number");
			calls.push({value: args[0], key, caller: details.caller});
		}, {discloseCaller: true});`)

	first.reload()
	first.run(`await start("ws"); await box.flush()`)
	second := first.duplicate()
	second.run(`await start("ws"); await session.call("wamp.session.count")`)
	second.run(`await Promise.all([3, 4, 5].map((n) => box.send(n))); await box.flush()`)
	callee.expect(`return calls.map(({value, caller}) => value + "@" + (caller === `+first.run("return session.id")+
		`))`,
		"1@true,2@true,3@true,4@true,5@true")

	first.reload()
	second.run(`await box.send(6); await box.flush()`)
	callee.expect(`return [calls.length, new Set(calls.map(({key}) => key)).size, calls[5].caller]`,
		"6,6,"+second.run("return session.id"))

	first.run(`await start("unreachable")`)
	second.expect(
		`const [{key, value, error}] = await box.rejected(); await box.remove(key); return [value, error.uri]`,
		"bad,kleeblatt.error.rejected")
	first.await("changes > 0")
	first.expect(`const {pending, rejected, bytes} = await box.status(); return [pending, rejected, bytes]`, "0,0,0")

	// The sender's database is deleted. Then a holder that never responds takes its lock, as if the
	// tab had frozen.
	second.run(`
		const [{name}] = await indexedDB.databases();
		await new Promise((resolve) => { indexedDB.deleteDatabase(name).onsuccess = resolve; });
		await box.send("reopened");
		await box.flush();
		await new Promise((resolve) => navigator.locks.request(name, {steal: true}, () => new Promise(() => resolve())).catch(() => {}));
		await box.close();
		await start("ws", 600);
		await box.send("taken over");
		await box.flush()`)
	callee.expect(`return [...new Set(calls.slice(6).map(({value}) => value))]`, "reopened,taken over")

	// A later version of the client upgrades the database while these tabs have it open.
	callee.run(
		`const [{name}] = await indexedDB.databases(); await new Promise((resolve) => { indexedDB.open(name, 2).onsuccess = resolve; })`,
	)
	first.expect(`return box.send(7).catch((e) => e.name)`, "StorageError")
	first.expect(`return start("unreachable").catch((e) => e.code)`, "version")
}

// TestOutboxOfReleasesInBrowser fills IndexedDB with the client of a release, and delivers the
// records with this one.
func TestOutboxOfReleasesInBrowser(t *testing.T) { e2e.EachReleaseSince(t, "0.4", deliversIndexedDBOf) }

func deliversIndexedDBOf(t *testing.T, old e2e.Release) {
	page := openModulePage(t)
	oldModules := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		module, err := e2e.Execute("", "git", "show", old.Commit+":transport/js"+r.URL.Path)
		if err != nil {
			t.Errorf("cannot read the client of %s from the git history: %v", old.Version, err)
		}
		w.Header().Set("Content-Type", "text/javascript; charset=utf-8")
		w.Header().Set("Access-Control-Allow-Origin", "*")
		w.Write([]byte(module))
	}))
	defer oldModules.Close()
	const describe = `const describe = (key, value) => JSON.stringify([key, value], (_, v) => typeof v === "bigint" ? v + "n" : v);`
	page.run(describe + `
		const old = {...await import("` + oldModules.URL + `/kleeblatt.js"), ...await import("` + oldModules.URL +
		`/kleeblatt-outbox.js")};
		const session = await old.connect(url);
		const box = await old.openOutbox(session, "plant.ingest", {anonymous: true, ordered: true});
		await session.register("plant.ingest", ({args}) => { throw new old.WampError(args[0] === "bad" ? "kleeblatt.error.rejected" : "plant.down"); });
		sessionStorage.rejected = describe(await box.send("bad"), "bad");
		const pending = [];
		for (const value of ["failing", {kwh: 1.5, phases: [1, -2]}, "Zähler ☘", null, 7, 7, 2n ** 60n, new Uint8Array([0, 255]), "x".repeat(100000)]) {
			pending.push(describe(await box.send(value), value));
		}
		sessionStorage.pending = pending.join();
		while (!(await box.failing()).length) await new Promise((resolve) => setTimeout(resolve, 10));
		await box.close();
		await session.close()`)
	page.reload()
	page.expect(describe+`
		const session = await connect(url);
		const received = [];
		await session.register("plant.ingest", ({key, args}) => { received.push(describe(key, args[0])); });
		const box = await openOutbox(session, "plant.ingest", {anonymous: true, ordered: true});
		await box.flush();
		const rejected = (await box.rejected()).map(({key, value}) => describe(key, value));
		return [received.length, received.join() === sessionStorage.pending, rejected.join() === sessionStorage.rejected]`, "9,true,true")
}

// TestOutboxWithoutWritesInBrowser checks that records are delivered once each while every write
// fails, and that status does not count.
func TestOutboxWithoutWritesInBrowser(t *testing.T) {
	t.Parallel()
	page := openModulePage(t)
	page.run(`await start("unreachable"); window.sent = 0`)
	// Each record waits for the disk, so one timeout for all of them would be too short.
	for range 10 {
		page.run(`await Promise.all(Array.from({length: 10}, () => box.send(sent++)))`)
	}
	page.run(`
		await box.status();
		IDBIndex.prototype.count = undefined;
		await box.send(100)`)
	page.expect(`return (await box.status()).pending`, "101")
	page.reload()
	page.run(`
		window.calls = [];
		await (await connect(url)).register("plant.ingest", ({args}) => calls.push(args[0]));
		IDBObjectStore.prototype.delete = () => { throw new DOMException("no space", "QuotaExceededError"); };
		await start("ws");
		await box.flush()`)
	page.expect(
		`const {pending, error} = await box.status(); return [calls.length, new Set(calls).size, pending, error.uri]`,
		"101,101,0,kleeblatt.error.outbox_full")
}

// TestOutboxOpensThroughFrameInBrowser imitates WebKit after the end of its network process, when
// only a new frame can open a database. .ci/platforms tests WebKit itself.
func TestOutboxOpensThroughFrameInBrowser(t *testing.T) {
	t.Parallel()
	page := openModulePage(t)
	page.run(`
		indexedDB.open = () => { throw new DOMException("Connection to Indexed Database server lost", "UnknownError"); };
		await start("unreachable");
		await box.send(1)`)
	page.expect(`return [(await box.status()).pending, frames.length]`, "1,1")

	// An application may remove elements that it does not know, also during a transaction.
	page.run(`
		const status = box.status().catch(() => {});
		document.querySelector("iframe").remove();
		await status;
		await box.send(2)`)
	page.expect(`return [(await box.status()).pending, frames.length]`, "2,1")
}

// TestOutboxQuotaInBrowser checks that send fails when the browser's storage is full, and stores
// nothing.
func TestOutboxQuotaInBrowser(t *testing.T) {
	t.Parallel()
	page := openModulePage(t)
	page.b.call("Storage.overrideQuotaForOrigin",
		map[string]any{"origin": page.run("return location.origin"), "quotaSize": 1 << 20}, nil)
	page.run(`await start("unreachable"); await box.send("small")`)
	page.expect(`
		const large = Array.from({length: 64}, () => crypto.getRandomValues(new Uint8Array(65536)));
		return box.send(large).catch((e) => e.uri)`, "kleeblatt.error.outbox_full")
	page.expect(`const {pending, bytes} = await box.status(); return [pending, bytes]`, "1,70")
}

// TestStreamInBrowser checks that a reloaded page reads its run from the start, and can cancel it.
func TestStreamInBrowser(t *testing.T) {
	t.Parallel()
	page := openModulePage(t)
	callee := page.duplicate()
	callee.run(`
		window.starts = 0;
		await (await connect(url)).register("ai.answer", async function* ({signal}) {
			starts++;
			try {
				yield* [0, 1, 2];
				await new Promise((resolve) => signal.addEventListener("abort", resolve));
			} finally {
				window.hasStopped = true;
			}
		}, {resumable: true});`)
	const readThree = `const items = []; for await (const item of run) if (items.push(item) === 3) break; return items`
	page.expect(`window.run = (await connect(url)).stream("ai.answer"); sessionStorage.run = await run.handle;`+
		readThree, "0,1,2")
	page.reload()
	page.expect(`window.run = (await connect(url)).attach(sessionStorage.run);`+readThree, "0,1,2")
	page.expect(`await run.cancel(); return run.result.catch((e) => e.uri)`, "wamp.error.canceled")
	callee.await("window.hasStopped && starts === 1")
}
