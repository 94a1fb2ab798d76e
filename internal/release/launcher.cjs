#!/usr/bin/env node
// The command kleeblatt of the server's npm packages. A project may have the packages of several platforms, and its package
// manager links the command to any one of them. So this script looks for the binary of the current platform.
"use strict";

const {spawn} = require("node:child_process");
const {accessSync, constants} = require("node:fs");
const {dirname, join} = require("node:path");

const packageName = `kleeblatt-server-${process.platform}-${process.arch}`;
const isWindows = process.platform === "win32";

/** @param {string} message @returns {never} */
function fail(message) {
  console.error(`kleeblatt: ${message}`);
  process.exit(1);
}

function findPackage() {
  if (require(join(__dirname, "package.json")).name === packageName) return __dirname;
  try {
    return dirname(require.resolve(`${packageName}/package.json`, {paths: [__dirname, process.cwd()]}));
  } catch {
    return fail(`the server for this platform is not installed: add ${packageName}.tgz of the release to the project`);
  }
}

/** Runs the binary as a child process that gets this one's signals, and exits as it does. @param {string} binary @param {string[]} args */
function supervise(binary, args) {
  for (const signal of /** @type {const} */ (["SIGINT", "SIGTERM", "SIGHUP", "SIGQUIT"])) {
    // A terminal sends Ctrl-C to both processes, and a second signal would cut a graceful shutdown short.
    const isShared = isWindows || (signal === "SIGINT" && require("node:tty").isatty(0));
    process.on(signal, () => isShared || child.kill(signal));
  }
  const child = spawn(binary, args, {stdio: "inherit"});
  child.on("error", ({message}) => fail(`cannot run ${binary} (${message}): install ${packageName}.tgz again`));
  child.on("exit", (status, signal) => process.exit(signal ? 128 + require("node:os").constants.signals[signal] : status));
}

function main() {
  const binary = join(findPackage(), isWindows ? "kleeblatt.exe" : "kleeblatt");
  const args = process.argv.slice(2);
  try {
    accessSync(binary, constants.X_OK); // a failure of execve would abort the process
  } catch (e) {
    fail(`cannot run ${binary} (${e}): install ${packageName}.tgz again`);
  }
  // From Node.js 22.15, the binary can replace this process. Even SIGKILL then reaches it.
  if (process.execve && !isWindows) process.execve(binary, [binary, ...args], process.env);
  else supervise(binary, args);
}

main();
