// Helpers for the tests that follow a guide in docs/start.
import assert from "node:assert/strict";
import {cpSync, readFileSync, writeFileSync} from "node:fs";
import {join} from "node:path";
import {startCluster} from "../../kleeblatt-testing.js";

/** @typedef {Awaited<ReturnType<typeof import("./helpers.mjs").createProject>>} Project */

/** Returns the code blocks of a guide. @param {string} page @param {string} language a regular expression */
export function codeBlocks(page, language) {
  const text = readFileSync(new URL(`../../../../docs/start/${page}`, import.meta.url), "utf8");
  return Array.from(text.matchAll(new RegExp(`^ *\`\`\`${language}\n(.*?)^ *\`\`\``, "gms")), ([, code]) => code);
}

/** Returns the first code block that contains a text. @param {string} page @param {string} text */
export function blockWith(page, text) {
  return codeBlocks(page, "\\w+").find((code) => code.includes(text)) ?? assert.fail(`no code in ${page} contains ${text}`);
}

/** Returns the code blocks whose first line is a comment with a path. @param {string} page */
function filesOf(page) {
  return codeBlocks(page, "\\w+").flatMap((code) => {
    const path = /^(?:\/\/|--|#|<!--) (\S+\.\w+)(?: -->)?\n/.exec(code)?.[1];
    return path ? [{path, code}] : [];
  });
}

/** Returns a file of docs/examples. @param {string} path */
export function exampleFile(path) {
  return readFileSync(new URL(`../../../../docs/examples/${path}`, import.meta.url), "utf8");
}

/** Copies an example of docs/examples, and checks that a guide shows its files as they are. @param {string} name @param {string} page @param {Project} project */
export function copyExample(name, page, {directory}) {
  cpSync(new URL(`../../../../docs/examples/${name}`, import.meta.url), directory, {recursive: true});
  for (const {path, code} of filesOf(page)) {
    assert.equal(code, readFileSync(join(directory, path), "utf8"), `${page} does not show ${path} as it is in the example`);
  }
}

/** @param {Project} project @param {string} path @param {string | RegExp} old @param {string} replacement */
export function editFile({directory}, path, old, replacement) {
  const text = readFileSync(join(directory, path), "utf8");
  const edited = text.replace(old, replacement);
  assert.notEqual(edited, text, `${path} lacks ${old}`);
  writeFileSync(join(directory, path), edited);
}

/**
 * Creates a database in the server of .ci/backend-guides. It returns the URL, and functions that run a guide's code with it.
 * @param {Project} project @param {string} name
 */
export async function createDatabase(project, name) {
  assert.equal(process.env.PGUSER, "guide", "this test needs its own database: run .ci/backend-guides");
  await project.run("createdb", name);
  const url = `postgresql:///${name}`;

  /** Adapts commands to the server under test. The project already has its packages. @param {string} commands */
  function bash(commands) {
    const adapted = commands
      .replace(/^npm install .*/gm, "")
      .replace(/^ *(npx )?kleeblatt /gm, '"$KLEEBLATT_BINARY" ')
      .replace(/^python /gm, '"$DJANGO_PYTHON" ');
    return ["env", `DATABASE_URL=${url}`, "bash", "-ec", adapted];
  }

  return {
    url,
    bash,
    shell: (/** @type {string} */ commands) => project.run(...bash(commands)),
    psql: async (/** @type {string} */ statements) => (await project.run("psql", "-XqAt", "-c", statements, url)).trim(),
  };
}

/** Returns a guide's set-up commands for the server under test and the backend at a URL. @param {string} page @param {string} site */
export function setUpScript(page, site) {
  return codeBlocks(page, "sh")[0].replace(/^(npm install .*\n)*(npx )?kleeblatt/, '"$KLEEBLATT_BINARY"').replace(/http:\/\/127\.0\.0\.1:[38]000/, site);
}

/** Starts three nodes with the configuration that the set-up has written. @param {import("node:test").TestContext} t @param {string} directory */
export async function startNodes(t, directory) {
  const cluster = await startCluster({nodes: 3, config: join(directory, "deploy/kleeblatt.yaml")});
  t.after(cluster.close);
  return cluster;
}

/** @param {string} url */
export const responds = (url) => fetch(url, {method: "HEAD"}).then(() => true, () => false);
