// The npm package as a node serves it, in Jest and in server-side rendering.
import assert from "node:assert/strict";
import {execFile} from "node:child_process";
import {cpSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync} from "node:fs";
import {tmpdir} from "node:os";
import {join} from "node:path";
import {after, before, describe, test} from "node:test";
import {promisify} from "node:util";
import {modules} from "./environment.mjs";
import {url} from "./helpers.mjs";

const tools = ["jest", "jest-environment-jsdom", "react", "react-dom"];

describe("the npm package", () => {
  let project = "";
  const run = (/** @type {string} */ program, /** @type {string[]} */ ...args) => promisify(execFile)(program, args, {cwd: project, env: {...process.env, KLEEBLATT_URL: url}});
  const node = (/** @type {string[]} */ ...args) => run(process.execPath, ...args);

  before(async () => {
    project = mkdtempSync(join(tmpdir(), "kleeblatt-"));
    mkdirSync(join(project, "node_modules/kleeblatt"), {recursive: true});
    for (const name of tools) symlinkSync(join(modules, name), join(project, "node_modules", name));

    const response = await fetch(new URL("kleeblatt.tgz", url.replace("ws", "http")));
    writeFileSync(join(project, "kleeblatt.tgz"), Buffer.from(await response.arrayBuffer()));
    await run("tar", "-xzf", "kleeblatt.tgz", "--strip-components=1", "-C", "node_modules/kleeblatt");

    cpSync(new URL("jest", import.meta.url), project, {recursive: true});
    writeFileSync(join(project, "package.json"), "{}");
  });

  after(() => rmSync(project, {recursive: true}));

  test("works in Jest", async () => {
    const projects = ["node", "jsdom"].map((name) => ({displayName: name, testEnvironment: name, cacheDirectory: join(project, "cache")}));
    const config = JSON.stringify({projects, testTimeout: 60_000});

    const {stderr} = await node("node_modules/jest/bin/jest.js", "--runInBand", "--no-watchman", "--config", config);
    assert.match(stderr, /Tests: +1 skipped, \d+ passed/);
  });

  test("renders a hook on a server, without connecting", async () => {
    const script = `
      globalThis.WebSocket = function () { process.exit(1); };
      const {KleeblattProvider, useLatest} = require("kleeblatt/react");
      const {createElement} = require("react");
      const element = createElement(KleeblattProvider, {urls: "${url}"}, createElement(() => useLatest("a").status));
      console.log(require("react-dom/server").renderToString(element));`;

    assert.equal((await node("-e", script)).stdout, "loading\n");
  });

  test("is one module for require and import", async () => {
    const script = `import("kleeblatt").then(({WampError}) => console.log(WampError === require("kleeblatt").WampError, WampError.name))`;
    assert.equal((await node("-e", script)).stdout, "true WampError\n");
  });
});
