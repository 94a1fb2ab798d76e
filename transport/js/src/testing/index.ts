// The entry point kleeblatt/testing. The command kleeblatt testcluster runs the nodes, and ends
// them when its input is closed.

import type * as api from "../../kleeblatt-testing.js";
import {builtin} from "../runtime.ts";

interface Addresses {
  name: string;
  url: string;
  listeners: Record<string, string>;
  admin_url: string;
}

function nodeModule(name: string): any {
  const module = builtin(`node:${name}`);
  if (!module) throw new Error("kleeblatt/testing needs Node.js 22.3 or later");
  return module;
}

// Test runners replace the global process, and tests set variables in that one.
declare const process: {env: Record<string, string | undefined>; platform: string; arch: string; cwd(): string};

export const findBinary: typeof api.findBinary = () => {
  if (process.env.KLEEBLATT_BINARY) return process.env.KLEEBLATT_BINARY;
  const {join} = nodeModule("path");
  const {resolve} = nodeModule("module").createRequire(join(process.cwd(), "index.js"));
  try {
    const manifest = resolve(`kleeblatt-server-${process.platform}-${process.arch}/package.json`);
    return join(manifest, "..", process.platform === "win32" ? "kleeblatt.exe" : "kleeblatt");
  } catch {
    return "kleeblatt";
  }
};

/** The process of kleeblatt testcluster. It keeps this process alive only while a response is awaited. */
class Supervisor {
  #child: any;
  #lines: AsyncIterator<string>;
  #exited: Promise<void>;
  #failure = "kleeblatt testcluster has exited: log: true shows its output";
  #waiters = 0;
  /** The latest request. They are sent one at a time, so that the supervisor always notices the end of its input. */
  #latest: Promise<unknown> = Promise.resolve();

  constructor(binary: string, args: string[], {env, log}: api.ClusterOptions) {
    const stdio = ["pipe", "pipe", log ? "inherit" : "ignore"];
    const child = nodeModule("child_process").spawn(binary, args, {
      stdio,
      env: {...process.env, ...env},
      windowsHide: true,
    });
    child.on("error", ({code}: {code: string}) => {
      const remedy = "install the package kleeblatt-server, or set KLEEBLATT_BINARY";
      this.#failure = `cannot run the server ${binary} (${code}): ${remedy}`;
    });
    // A write fails if the process has exited, which receive reports.
    child.stdin.on("error", () => {});

    this.#child = child;
    this.#exited = new Promise((resolve) => child.on("close", () => resolve()));
    this.#lines = nodeModule("readline").createInterface({input: child.stdout})[Symbol.asyncIterator]();
  }

  async receive(): Promise<{nodes: Addresses[]}> {
    const {done, value} = await this.#wait(this.#lines.next());
    if (done) {
      await this.#wait(this.#exited);
      throw new Error(this.#failure);
    }
    const response = JSON.parse(value);
    if (response.error) throw new Error(response.error);
    return response;
  }

  request(action: string, nodes: string[]): Promise<void> {
    const done = this.#latest.then(async () => {
      this.#child.stdin.write(`${JSON.stringify({action, nodes})}\n`);
      await this.receive();
    });
    this.#latest = done.catch(() => {});
    return done;
  }

  close(): Promise<void> {
    this.#failure = "the cluster is closed";
    this.#child.stdin.end();
    return this.#wait(this.#exited);
  }

  async #wait<T>(promise: Promise<T>): Promise<T> {
    const handles = [this.#child, this.#child.stdin, this.#child.stdout];
    this.#waiters++;
    // In Bun, a pipe may lack these methods.
    for (const handle of handles) handle.ref?.();
    try {
      return await promise;
    } finally {
      this.#waiters--;
      if (!this.#waiters) for (const handle of handles) handle.unref?.();
    }
  }
}

function controls(supervisor: Supervisor, nodes: Addresses[]): api.Controls {
  const action = (name: string) => () => {
    const nodeNames = nodes.map((node) => node.name);
    return supervisor.request(name, nodeNames);
  };
  return {kill: action("kill"), drain: action("drain"), restart: action("restart")};
}

export const startCluster: typeof api.startCluster = async (options = {}) => {
  const {nodes: count = 1, config, args = [], binary = findBinary()} = options;
  const flags = [`--nodes=${count}`];
  if (config) {
    flags.push(`--config=${typeof config === "string" ? config : nodeModule("url").fileURLToPath(config.href)}`);
  }

  const supervisor = new Supervisor(binary, ["testcluster", ...flags, "--", ...args], options);
  const close = () => supervisor.close();
  const {nodes} = await supervisor.receive().catch(async (e) => {
    await close();
    throw e;
  });

  return {
    ...controls(supervisor, nodes),
    nodes: nodes.map((node) => ({
      ...controls(supervisor, [node]),
      name: node.name,
      url: node.url,
      listeners: node.listeners,
      adminUrl: node.admin_url,
    })),
    url: nodes[0].url,
    urls: nodes.map((node) => node.url),
    close,
    [(Symbol as {asyncDispose?: symbol}).asyncDispose ?? Symbol.for("Symbol.asyncDispose")]: close,
  };
};
