// Helpers for tests that use the npm package in the tools of its users. Each directory here is a small application.
import {execFile, spawn} from "node:child_process";
import {createHash} from "node:crypto";
import {once} from "node:events";
import {cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync} from "node:fs";
import {homedir} from "node:os";
import {delimiter, join} from "node:path";
import {after} from "node:test";
import {onlyLoopback} from "../../conformance/browser/launch.mjs";
import {modules} from "../environment.mjs";
import {open, url} from "../helpers.mjs";

/** @typedef {import("node:test").TestContext} Context */

const cache = join(process.env.XDG_CACHE_HOME || join(homedir(), ".cache"), "kleeblatt-ci");

export {onlyLoopback};

/** Runs a program, and returns its output. @param {string[]} words @param {{cwd: string, env?: NodeJS.ProcessEnv}} options @returns {Promise<string>} */
function execute([program, ...args], options) {
  return new Promise((resolve, reject) => {
    execFile(program, args, {...options, timeout: 900_000}, (error, stdout, stderr) => {
      if (error) reject(new Error(`${error.message}\n${stdout}`));
      else resolve(stdout + stderr);
    });
  });
}

/** Returns a cached directory with the dependencies of an application. @param {string} source */
async function installDependencies(source) {
  const manifests = ["package.json", "package-lock.json"].filter((file) => existsSync(join(source, file)));
  const digest = createHash("sha256").update(manifests.map((file) => readFileSync(join(source, file))).join()).digest("hex");
  const directory = join(cache, `project-${digest.slice(0, 12)}`);
  if (existsSync(join(directory, "installed"))) return directory;

  for (const file of manifests) cpSync(join(source, file), join(directory, file));
  await execute(["npm", "install", "--ignore-scripts", "--prefer-offline", "--no-audit", "--no-fund"], {cwd: directory});
  writeFileSync(join(directory, "installed"), "");
  return directory;
}

/**
 * Copies an application below its dependencies, and unpacks the package that the node serves into it.
 * @param {string} name of the application's directory
 * @param {string[]} borrowed the development dependencies of the client that it also gets
 * @param {string} dependenciesOf the application whose package.json lists its other dependencies
 */
export async function createProject(name, borrowed = [], dependenciesOf = name) {
  const source = join(import.meta.dirname, name);
  const parent = await installDependencies(join(import.meta.dirname, dependenciesOf));
  const directory = mkdtempSync(join(parent, "app-"));
  after(() => rmSync(directory, {recursive: true, maxRetries: 5}));

  cpSync(source, directory, {recursive: true, filter: (path) => !path.endsWith("package-lock.json")});
  mkdirSync(join(directory, "node_modules/kleeblatt"), {recursive: true});
  for (const tool of borrowed) {
    mkdirSync(join(directory, "node_modules", tool, ".."), {recursive: true});
    symlinkSync(join(modules, tool), join(directory, "node_modules", tool));
  }

  const PATH = [join(parent, "node_modules/.bin"), join(modules, ".bin"), process.env.PATH].join(delimiter);
  const options = {cwd: directory, env: {...process.env, PATH, KLEEBLATT_URL: url, NO_COLOR: "1", NEXT_TELEMETRY_DISABLED: "1"}};
  const run = (/** @type {string[]} */ ...words) => execute(words, options);

  const response = await fetch(new URL("kleeblatt.tgz", url.replace("ws", "http")));
  writeFileSync(join(directory, "kleeblatt.tgz"), Buffer.from(await response.arrayBuffer()));
  await run("tar", "-xzf", "kleeblatt.tgz", "--strip-components=1", "-C", "node_modules/kleeblatt");

  /** Starts a program that ends with the test, together with its children. @param {Context} t @param {string[]} words */
  async function start(t, [program, ...args]) {
    const child = spawn(program, args, {...options, detached: true, stdio: ["ignore", "pipe", "pipe"]});
    await once(child, "spawn");

    /** @type {Buffer[]} */
    const chunks = [];
    const output = () => chunks.join("");
    for (const stream of [child.stdout, child.stderr]) stream.on("data", (data) => chunks.push(data));

    const exited = once(child, "exit");
    t.after(async () => {
      if (child.exitCode === null && child.signalCode === null) process.kill(-Number(child.pid), "SIGKILL");
      await exited;
    });

    /** Waits for a promise, unless the program exits first. @template T @param {Promise<T>} promise */
    const wait = (promise) => Promise.race([promise, exited.then(() => Promise.reject(new Error(`${program} has exited:\n${output()}`)))]);
    return {stdout: child.stdout, output, wait};
  }

  /** Starts a web server, and returns the address that it prints. @param {Context} t @param {string[]} words */
  async function serve(t, ...words) {
    const server = await start(t, words);
    for (;;) {
      const address = /http:\/\/127\.0\.0\.1:\d+/.exec(server.output());
      if (address) return address[0];
      await server.wait(once(server.stdout, "data"));
    }
  }

  /** Opens a page in Chromium, and returns the argument of its call of page.report. @param {Context} t @param {string} page */
  async function reportOf(t, page) {
    const report = Promise.withResolvers();
    await (await open(t)).register("page.report", ({args}) => report.resolve(args[0]));

    const flags = ["--headless", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage", "--remote-debugging-port=0"];
    const profile = mkdtempSync(join(directory, "node_modules/.chromium-"));
    const browser = await start(t, ["chromium", ...flags, ...onlyLoopback, `--user-data-dir=${profile}`, page]);
    return browser.wait(report.promise);
  }

  return {directory, run, start, serve, reportOf};
}

/** Registers the procedure that the applications call. @param {Context} t */
export async function startBackend(t) {
  const session = await open(t);
  await session.register("backend.greet", ({args}) => `grüß dich, ${args[0]}`);
  return session;
}
