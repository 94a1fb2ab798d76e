// The outbox's API and its SQLite store. The client suite checks the delivery, and TestOutboxInBrowser the IndexedDB store.
import assert from "node:assert/strict";
import {execFile} from "node:child_process";
import {copyFileSync, cpSync, readFileSync, renameSync, rmSync, statSync, writeFileSync} from "node:fs";
import {Server} from "node:net";
import {join} from "node:path";
import {DatabaseSync} from "node:sqlite";
import {test} from "node:test";
import {promisify} from "node:util";
import {openOutbox, StorageError} from "../kleeblatt-outbox.js";
import {WampError} from "../kleeblatt.js";
import {manualExample, open, Proxy, temporaryDir, tokenFor, uniqueUri, until} from "./helpers.mjs";

/** @typedef {import("node:test").TestContext} TestContext */

/** @param {TestContext} t */
function temporaryFile(t) {
  return join(temporaryDir(t), "outbox.db");
}

/** Returns a session that cannot connect until its proxy is up. @param {TestContext} t */
async function offlineSession(t) {
  const proxy = await Proxy.start(t);
  proxy.down();
  return Object.assign(await open(t, {url: proxy.url, background: true}), {proxy});
}

/** Returns a closed outbox file with these records. @param {TestContext} t @param {string} uri @param {unknown[]} values */
async function fileWith(t, uri, values) {
  const file = temporaryFile(t);
  const box = await openOutbox(await offlineSession(t), uri, {anonymous: true, file});
  await Promise.all(values.map((value) => box.send(value)));
  await box.close();
  return file;
}

/** Registers a procedure, and returns the list of the values that it receives. @param {TestContext} t @param {string} uri */
async function receive(t, uri) {
  /** @type {unknown[]} */
  const values = [];
  await (await open(t)).register(uri, ({args}) => values.push(args[0]));
  return values;
}

test("the manual's examples deliver and reject records", async (t) => {
  const file = temporaryFile(t);
  const variables = {
    urls: [],
    privateKey: "",
    connect: (/** @type {unknown} */ _, /** @type {object} */ options) => open(t, {...options, auth: {ticket: tokenFor("meter-17")}}),
    openOutbox: (/** @type {any} */ session, /** @type {string} */ uri, /** @type {any} */ options) => openOutbox(session, uri, {...options, file}),
  };

  const box = await manualExample("outbox.md", 0, variables, "box");
  const key = await box.send({});

  /** @type {unknown[][]} */
  const rows = [];
  await manualExample("outbox.md", 1, {service: await open(t), WampError, insertIfAbsent: (/** @type {unknown[]} */ ...row) => rows.push(row)});
  await box.flush();

  assert.deepEqual(rows.map((row) => row.slice(1)), [["meter-17", {celsius: 21.5}]]);
  const [rejected] = await box.rejected();
  assert.deepEqual([rejected.key, rejected.value, rejected.error.uri], [key, {}, "kleeblatt.error.rejected"]);
  await box.close();
});

test("the manual's background jobs outlast their producer, and absent and failing workers", async (t) => {
  const file = temporaryFile(t);
  const startProducer = async () => {
    const session = await open(t, {auth: {ticket: tokenFor("backend")}});
    const openInTestDirectory = (/** @type {any} */ _, /** @type {string} */ uri, /** @type {any} */ options) => openOutbox(session, uri, {...options, file});
    return manualExample("calls.md#Background jobs", 0, {session, openOutbox: openInTestDirectory}, "jobs");
  };

  // No worker runs yet.
  const first = await startProducer();
  await Promise.all(Array.from({length: 20}, (_, order) => first.send({order})));
  await first.close();

  const invoices = new Map();
  let runs = 0;
  const database = {
    insertInvoiceIfAbsent(/** @type {string} */ key, /** @type {number} */ order) {
      invoices.set(key, order);
      if (++runs === 3) throw new WampError("app.error.lost_after_commit");
    },
  };
  for (let replica = 0; replica < 2; replica++) await manualExample("calls.md#Background jobs", 1, {session: await open(t), database});

  const second = await startProducer();
  await second.flush();
  await second.close();

  assert.deepEqual([...invoices.values()].sort((a, b) => a - b), [...Array(20).keys(), 1042, 1042]);
  assert.equal(runs, invoices.size + 1);
});

test("status, onchange and flush follow the backlog", async (t) => {
  const [session, uri] = [await offlineSession(t), uniqueUri()];
  let changes = 0;
  const box = await openOutbox(session, uri, {anonymous: true, file: temporaryFile(t), maxBytes: 200, onchange: () => changes++});

  const start = Date.now();
  const reading = {n: 1};
  const sends = [box.send(reading), box.send("x".repeat(200)), box.send(2n ** 60n)];
  reading.n = 2;
  await assert.rejects(sends[1], (e) => e instanceof WampError && e.uri === "kleeblatt.error.outbox_full");
  await Promise.all([sends[0], sends[2]]);

  const {oldest, ...totals} = await box.status();
  assert.deepEqual({...totals, changes}, {pending: 2, failing: 0, rejected: 0, bytes: 141, error: undefined, changes: 2});
  assert(Number(oldest) >= start, `the oldest record is from ${Number(oldest)}, before the first send at ${start}`);
  assert(Number(oldest) <= Date.now(), `the oldest record is from ${Number(oldest)}, which is in the future`);
  await assert.rejects(box.flush({signal: AbortSignal.abort()}), {name: "AbortError"});

  const values = await receive(t, uri);
  session.proxy.up = true;
  await box.flush();
  assert.deepEqual(values, [{n: 1}, 2n ** 60n]);
  assert.deepEqual(await box.status(), {pending: 0, failing: 0, rejected: 0, bytes: 0, oldest: undefined, error: undefined});

  await session.close();
  await box.send("for the next session");
  await assert.rejects(box.flush(), {uri: "kleeblatt.error.closed"});
  await box.close();
  await assert.rejects(box.send(1), {uri: "kleeblatt.error.closed"});
});

test("a record that the node refuses as too large is rejected, and the others arrive", async (t) => {
  const uri = uniqueUri();
  const values = await receive(t, uri);
  const file = await fileWith(t, uri, [new Uint8Array(3 << 20), new Uint8Array(17 << 20), "small"]);
  const box = await openOutbox(await open(t), uri, {anonymous: true, file});
  await box.flush();
  assert.deepEqual((await box.rejected()).map(({error}) => error.uri), Array(2).fill("wamp.error.payload_size_exceeded"));
  assert.deepEqual([...new Set(values)], ["small"]);
  await box.close();
});

test("mistakes fail when the outbox is opened", async (t) => {
  const [session, file] = [await offlineSession(t), temporaryFile(t)];
  /** @type {any[]} */
  const mistakes = [undefined, {file}, {file, user: "ann", anonymous: true}, {file, user: 7}, {file, user: "ann", max_bytes: 1}];
  for (const options of mistakes) await assert.rejects(openOutbox(session, "a.b", options), TypeError);
  await assert.rejects(openOutbox(session, "a.b", {user: "ann"}), {code: "unsupported", message: /set the option file/});
  await assert.rejects(openOutbox(session, "a.b", {user: "ann", file: join(file, "missing", "outbox.db")}), {code: "io"});

  const box = await openOutbox(session, "a.b", {user: "ann", file});
  assert.equal(statSync(file).mode & 0o777, 0o600);
  await assert.rejects(openOutbox(session, "a.b", {user: "ann", file}), {code: "locked"});
  await box.close();
  await assert.rejects(openOutbox(session, "a.b", {user: "bob", file}), {code: "mismatch", message: /ann.*bob/});

  for (const [change, code] of [["user_version = 2", "version"], ["application_id = 0", "mismatch"]]) {
    const db = new DatabaseSync(file);
    db.exec(`PRAGMA ${change}`);
    db.close();
    await assert.rejects(openOutbox(session, "a.b", {user: "ann", file}), (e) => e instanceof StorageError && e.code === code);
  }
});

test("a file of format 1 is still readable", async (t) => {
  const file = temporaryFile(t);
  copyFileSync(new URL("outbox-format-1.db", import.meta.url), file);
  const values = await receive(t, "test.format1");

  const box = await openOutbox(await open(t), "test.format1", {anonymous: true, file});
  await box.flush();

  assert.deepEqual(values, [{new: 2n ** 60n}, "failed"]);
  assert.deepEqual((await box.rejected()).map(({value}) => value), ["rejected"]);
  await box.close();
});

// Each release wrote its file, and the JSON file lists its undelivered records. Never rewrite them.
for (const [version, uri] of [["0.4", "test.release04"], ["0.5", "test.release05"]]) {
  test(`an outbox of release ${version} has all its records and keys`, async (t) => {
    const file = temporaryFile(t);
    copyFileSync(new URL(`outbox-release-${version}.db`, import.meta.url), file);
    const want = JSON.parse(readFileSync(new URL(`outbox-release-${version}.json`, import.meta.url), "utf8"));

    /** @type {unknown[]} */
    const received = [];
    await (await open(t)).register(uri, ({key, args}) => received.push({key, value: args[0]}));

    const box = await openOutbox(await open(t), uri, {anonymous: true, ordered: true, file});
    const added = {key: await box.send("new"), value: "new"};
    await box.flush();

    assert.deepEqual(received, [...want.pending, added]);
    const rejected = await box.rejected();
    assert.deepEqual(rejected.map(({key, value}) => ({key, value})), want.rejected);
    assert.match(rejected[0].error.message, /not a reading/);
    await box.close();
  });
}

test("a damaged file is refused, and left as it is", async (t) => {
  const [session, uri] = [await offlineSession(t), uniqueUri()];
  const file = await fileWith(t, uri, Array.from({length: 300}, (_, i) => `record ${i}`));
  const intact = readFileSync(file);
  const zeroed = (/** @type {number} */ page) => Buffer.from(intact).fill(0, 4096 * page, 4096 * (page + 1));
  const pages = Array.from({length: intact.length / 4096}, (_, page) => page);

  for (const damaged of [intact.subarray(0, intact.length - 4096), ...pages.map(zeroed)]) {
    writeFileSync(file, damaged);
    await assert.rejects(openOutbox(session, uri, {anonymous: true, file}), {code: "damaged"});
    assert(readFileSync(file).equals(damaged));
  }
});

test("a record with damaged content is rejected, and never sent", async (t) => {
  const uri = uniqueUri();
  const file = await fileWith(t, uri, ["first", "second"]);
  const bytes = readFileSync(file);
  bytes[bytes.indexOf("first")] ^= 1;
  writeFileSync(file, bytes);

  const values = await receive(t, uri);
  const box = await openOutbox(await open(t), uri, {anonymous: true, file});
  await box.flush({signal: AbortSignal.timeout(30_000)});

  const [{key, value, error}] = await box.rejected();
  assert.deepEqual([value, values], [undefined, ["second"]]);
  assert.match(error.message, /damaged/);

  assert(await box.retry(key));
  await box.flush();
  assert.deepEqual([(await box.status()).rejected, values], [1, ["second"]]);
  assert(await box.remove(key));
  await box.close();
});

for (const change of ["deleted", "replaced"]) {
  test(`when the file is ${change}, send fails and the earlier records are delivered`, async (t) => {
    const [session, file, uri] = [await offlineSession(t), temporaryFile(t), uniqueUri()];
    const box = await openOutbox(session, uri, {anonymous: true, file});
    await box.send("before");

    if (change === "deleted") rmSync(file);
    else renameSync(await fileWith(t, uri, []), file);
    await assert.rejects(box.send("after"), {name: "StorageError", code: "io", message: /deleted or replaced/});

    const values = await receive(t, uri);
    session.proxy.up = true;
    await box.flush();
    assert.deepEqual(values, ["before"]);
    await box.close();
  });
}

test("when the file cannot grow, send fails and every accepted record survives", async (t) => {
  const [file, uri] = [temporaryFile(t), uniqueUri()];
  const proxy = await Proxy.start(t);
  proxy.down();

  const script = `
    import {connect} from "${new URL("../kleeblatt.js", import.meta.url)}";
    import {openOutbox} from "${new URL("../kleeblatt-outbox.js", import.meta.url)}";
    const box = await openOutbox(await connect("${proxy.url}", {background: true}), "${uri}", {anonymous: true, file: process.argv[1]});
    const outcomes = await Promise.allSettled(Array.from({length: 40}, (_, i) => box.send([i, "x".repeat(10_000)])));
    console.log(JSON.stringify(outcomes.map(({reason}) => reason?.message ?? null)));
    process.exit();`;
  const command = ["-c", 'ulimit -f 200 && exec "$@"', "bash", process.execPath, "--input-type=module", "-e", script, file];

  /** @type {(string | null)[]} */
  const errors = JSON.parse((await promisify(execFile)("bash", command)).stdout);
  assert(errors[0] === null, `the first send failed with ${errors[0]}, want it accepted`);
  assert(errors.at(-1)?.includes(file), `the last send ended with ${errors.at(-1)}, want an error that names the file`);

  const values = await receive(t, uri);
  const box = await openOutbox(await open(t), uri, {anonymous: true, file});
  await box.flush();
  assert.deepEqual(values.map((value) => /** @type {unknown[]} */ (value)[0]), errors.flatMap((error, i) => (error ? [] : [i])));
  await box.close();
});

class Account {
  #balance = 7;
  get balance() {
    return this.#balance;
  }
}

test("send refuses values whose content would vanish", async (t) => {
  const [session, uri] = [await open(t), uniqueUri()];
  const box = await openOutbox(session, uri, {anonymous: true, file: temporaryFile(t)});
  const lossy = [
    new Blob(["photo"]), new File(["photo"], "a.jpg"), new Map([[1, 2]]), new Set([1]), Object.assign(new Error("text"), {code: 1}), /a/,
    Promise.resolve(1), new FormData(), new URLSearchParams("a=1"), [1].values(), new SharedArrayBuffer(1), new Account(), Symbol("a"), () => 1,
  ];

  for (const value of lossy) {
    for (const record of [value, {list: [value]}, {toJSON: () => [value]}]) await assert.rejects(box.send(record), /TypeError.*loses its content/);
  }
  assert.equal((await box.status()).pending, 0);

  const values = await receive(t, uri);
  const point = new (class { x = 1; })();
  const kept = [new Date(0), new URL("https://example.com/"), point, Object.create(null), Object(1), Object("a"), {a: undefined, f() {}}, [undefined]];
  await box.send(kept);
  await box.flush();
  await box.close();
  assert.deepEqual(values, [JSON.parse(JSON.stringify(kept))]);
});

test("the lock survives a copy of the directory, and ends with the process", async (t) => {
  const [session, dir] = [await offlineSession(t), temporaryDir(t)];
  const file = join(dir, "outbox.db");
  const script = `
    import {connect} from "${new URL("../kleeblatt.js", import.meta.url)}";
    import {openOutbox} from "${new URL("../kleeblatt-outbox.js", import.meta.url)}";
    const session = await connect("${session.proxy.url}", {background: true});
    await openOutbox(session, "a.b", {anonymous: true, file: process.argv[1]}).catch(({code}) => process.exit(code === "locked" ? 3 : 4));
    process.kill(process.pid, "SIGKILL");`;
  const openInAnotherProcess = () => promisify(execFile)(process.execPath, ["--input-type=module", "-e", script, file]);

  await assert.rejects(openInAnotherProcess(), {signal: "SIGKILL"});

  const box = await openOutbox(session, "a.b", {anonymous: true, file});
  await box.send(1);

  cpSync(dir, temporaryDir(t), {recursive: true});
  await assert.rejects(openInAnotherProcess(), {code: 3});
  await box.close();
});

test("a file opens in a sandbox that throws for the socket of its lock, as Deno does", async (t) => {
  const session = await offlineSession(t);
  t.mock.method(Server.prototype, "listen", () => {
    throw new Error("Requires net access");
  });

  const box = await openOutbox(session, "a.b", {anonymous: true, file: temporaryFile(t)});
  await box.send(1);

  assert.equal((await box.status()).pending, 1);
  await box.close();
});

for (const change of ["an older copy", "a larger file", "its own start", "the same content"]) {
  test(`when the file is overwritten with ${change}, no record is accepted and then lost`, async (t) => {
    const [session, file, uri] = [await offlineSession(t), temporaryFile(t), uniqueUri()];
    const larger = readFileSync(await fileWith(t, uri, [new Uint8Array(50_000)]));
    const box = await openOutbox(session, uri, {anonymous: true, file});

    await box.send("old");
    const older = readFileSync(file);
    await box.send("newer");
    const current = readFileSync(file);

    const content = {"an older copy": older, "a larger file": larger, "its own start": current.subarray(0, -4096)}[change];
    writeFileSync(file, content ?? current);
    if (content) {
      await assert.rejects(box.send("new"), {code: "damaged", message: /overwritten or truncated/});
      await assert.rejects(box.flush(), {code: "damaged"});
    } else {
      await box.send("new");
    }

    await box.close();
    assert(!content || readFileSync(file).equals(content));
  });
}

test("a copy that is restored during a transaction fails it", async (t) => {
  const file = temporaryFile(t);
  const box = await openOutbox(await offlineSession(t), uniqueUri(), {anonymous: true, file});
  const older = readFileSync(file);
  await box.send("first");

  const {exec} = DatabaseSync.prototype;
  t.mock.method(DatabaseSync.prototype, "exec", /** @this {DatabaseSync} @param {string} sql */ function (sql) {
    if (sql === "COMMIT") writeFileSync(file, older);
    exec.call(this, sql);
  });

  await assert.rejects(box.send("second"), {code: "damaged", message: /overwritten or truncated/});
  await box.close();
});

for (const ordered of [false, true]) {
  test(`a full disk stops send, but not the delivery${ordered ? " in order" : ""}`, async (t) => {
    const uri = uniqueUri();
    const numbers = Array.from({length: 150}, (_, i) => i);
    const file = await fileWith(t, uri, numbers);

    /** @type {number[]} */
    const values = [];
    await (await open(t)).register(uri, ({args: [n]}) => {
      const isRepeat = values.includes(n);
      values.push(n);
      if (n === 3 || (n === 5 && !isRepeat)) throw new WampError(n === 3 ? "kleeblatt.error.rejected" : "test.busy");
    });

    const session = await offlineSession(t);
    const box = await openOutbox(session, uri, {anonymous: true, ordered, file});
    const {exec} = DatabaseSync.prototype;
    const fullDisk = t.mock.method(DatabaseSync.prototype, "exec", /** @this {DatabaseSync} @param {string} sql */ function (sql) {
      if (sql.endsWith("COMMIT")) throw Object.assign(new Error("database or disk is full"), {errcode: 13});
      exec.call(this, sql);
    });

    session.proxy.up = true;
    await box.flush();

    assert.deepEqual([...values].sort((a, b) => a - b), [...numbers.slice(0, 6), ...numbers.slice(5)]);
    assert.deepEqual((await box.rejected()).map(({value}) => value), [3]);
    const {pending, rejected, error} = await box.status();
    assert.deepEqual([pending, rejected, /disk .* is full/.test(`${error?.message}`)], [0, 1, true]);
    await assert.rejects(box.send("new"), {uri: "kleeblatt.error.outbox_full"});

    fullDisk.mock.restore();
    await box.close();
    const again = await openOutbox(await offlineSession(t), uri, {anonymous: true, file});
    assert.deepEqual(await again.status(), {pending: 0, failing: 0, rejected: 1, bytes: 65, oldest: undefined, error: undefined});
    await again.close();
  });
}

test("status and onerror report refused calls until one succeeds", async (t) => {
  const uri = uniqueUri();
  /** @type {any[]} */
  const errors = [];
  const box = await openOutbox(await open(t), uri, {anonymous: true, file: temporaryFile(t), onerror: (error) => errors.push(error)});

  await Promise.all([box.send(1), box.send(2)]);
  await until(async () => (await box.status()).failing === 2);
  assert.match(`${(await box.status()).error}`, /cannot deliver/);

  await receive(t, uri);
  await box.flush();
  assert.deepEqual([errors.map((error) => error.uri), (await box.status()).error], [["wamp.error.no_such_procedure"], undefined]);
  await box.close();
});

test("a handler's key is a string or undefined", async (t) => {
  const [session, uri] = [await open(t), uniqueUri()];
  await session.register(uri, ({key}) => typeof key);
  assert.equal(await session.call(uri, [], {x_key: {$ne: null}}), "undefined");
});
