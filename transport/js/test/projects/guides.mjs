// Helpers for the tests that follow a guide in docs/start.
import {readFileSync} from "node:fs";
import {join} from "node:path";
import {startCluster} from "../../kleeblatt-testing.js";

/** Returns the code blocks of a guide. @param {string} page @param {string} language a regular expression */
export function codeBlocks(page, language) {
  const text = readFileSync(new URL(`../../../../docs/start/${page}`, import.meta.url), "utf8");
  return Array.from(text.matchAll(new RegExp(`^\`\`\`${language}\n(.*?)^\`\`\``, "gms")), ([, code]) => code);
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
