// kleeblatt/testing with real nodes.
import assert from "node:assert/strict";
import {spawn} from "node:child_process";
import {once} from "node:events";
import {readdirSync, writeFileSync} from "node:fs";
import {join} from "node:path";
import {test} from "node:test";
import {fileURLToPath, pathToFileURL} from "node:url";
import {connect} from "../kleeblatt.js";
import {startCluster} from "../kleeblatt-testing.js";
import {temporaryDir, until} from "./helpers.mjs";

test("kills, drains and restarts nodes with the application's configuration", async (t) => {
  const config = join(temporaryDir(t), "kleeblatt.yaml");
  writeFileSync(config, "realms: [shop]\nusers: [{authid: ann, role: backend, ticket: {env: TICKET}}]\n");
  const cluster = await startCluster({nodes: 3, config: pathToFileURL(config), env: {TICKET: "secret"}, args: ["--drain-timeout", "1s"]});
  t.after(cluster.close);
  const ready = () => Promise.all(cluster.nodes.map(({adminUrl}) => fetch(`${adminUrl}/readyz`).then(({ok}) => ok, () => false)));
  const [first, second] = cluster.nodes;

  await Promise.all([first.kill(), second.drain()]);
  assert.deepEqual(await ready(), [false, false, true]);

  await first.restart();
  assert.deepEqual(await ready(), [true, false, true]);

  await cluster.kill();
  assert.deepEqual(await ready(), [false, false, false]);

  await cluster.restart();

  const options = {realm: "shop", auth: {authid: "ann", ticket: "secret"}};
  const sessions = await Promise.all(cluster.urls.map((url) => connect(url, options)));
  await until(async () => (await sessions[0].call("wamp.session.count")) === 3);
  await Promise.all(sessions.map((session) => session.close()));

  await cluster.close();
  await assert.rejects(first.restart(), /the cluster is closed/);
});

test("errors name their cause", async (t) => {
  const config = join(temporaryDir(t), "kleeblatt.yaml");
  writeFileSync(config, "realms: [shop]\nlimitz: {}\n");

  await assert.rejects(startCluster({config}), /kleeblatt\.yaml:2.*limitz/);
  await assert.rejects(startCluster({binary: `${config}.absent`}), /cannot run the server .*ENOENT.*install the package kleeblatt-server/);
});

for (const [ending, code] of [["forgets to close it", ""], ["is killed", "process.kill(process.pid, 'SIGKILL')"]]) {
  test(`a cluster ends with a test that ${ending}`, async (t) => {
    const dir = temporaryDir(t);
    const module = JSON.stringify(fileURLToPath(new URL("../kleeblatt-testing.cjs", import.meta.url)));
    const script = `require(${module}).startCluster().then(() => { process.exitCode = 7; ${code} })`;

    const child = spawn(process.execPath, ["-e", script], {env: {...process.env, TMPDIR: dir}, stdio: "inherit"});
    assert.deepEqual(await once(child, "exit"), code ? [null, "SIGKILL"] : [7, null]);
    // The data directory is removed after the node has exited.
    await until(() => readdirSync(dir).length === 0);
  });
}
