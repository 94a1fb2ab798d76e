// Protects the file of an open outbox where SQLite does not.
//
// SQLite's own lock is a POSIX lock, which a process loses when it closes any descriptor of the file, for example after copying
// it. Node.js has no flock, so the second lock is an abstract socket on Linux, and a file opened with O_EXLOCK on macOS and the
// BSDs. Both end with the process. On Windows, SQLite's lock already belongs to one handle.

import {builtin} from "./builtin.ts";
import {StorageError} from "./store.ts";

const exclusiveLockFlag = 0x20; // O_EXLOCK
/** Versions of Node.js differ in how they pad a shorter name. */
const socketNameBytes = 107;

/** Returns a function that releases the lock. It must not open the file, because closing it would drop another outbox's lock. */
async function lock(path: string): Promise<() => void> {
  const fs = builtin("node:fs");
  const {platform} = builtin("node:process");
  if (platform === "darwin" || platform.endsWith("bsd")) {
    const {O_CREAT, O_NONBLOCK} = fs.constants;
    const descriptor = fs.openSync(`${fs.realpathSync(path)}-lock`, O_CREAT | O_NONBLOCK | exclusiveLockFlag, 0o600);
    return () => fs.closeSync(descriptor);
  }
  if (platform !== "linux" && platform !== "android") return () => {};
  const {dev, ino} = fs.statSync(path, {bigint: true});
  const server = builtin("node:net").createServer((socket: {destroy(): void}) => socket.destroy());
  await new Promise<void>((resolve, reject) => {
    // A sandbox that forbids sockets leaves SQLite's lock, and the check of the content.
    server.on("error", (error: {code: string}) => (error.code === "EADDRINUSE" ? reject(error) : resolve()));
    server.listen({path: `\0kleeblatt-outbox/${dev}/${ino}/`.padEnd(socketNameBytes, "-"), exclusive: true}, resolve);
  });
  server.unref();
  return () => server.close();
}

interface Content {
  size: number;
  head: Uint8Array;
}

export class FileGuard {
  /** Set once another program has written to the file. */
  error?: StorageError;
  #file: string;
  /** Absolute, because the working directory can change. */
  #path: string;
  #unlock: () => void;
  #descriptor: number;
  #inode: bigint;
  #content?: Content;

  static async open(file: string, path: string): Promise<FileGuard> {
    const fs = builtin("node:fs");
    if (!fs.existsSync(path)) fs.writeFileSync(path, "", {flag: "a", mode: 0o600});
    const unlock = await lock(path);
    try {
      return new FileGuard(file, path, unlock);
    } catch (e) {
      unlock();
      throw e;
    }
  }

  constructor(file: string, path: string, unlock: () => void) {
    const fs = builtin("node:fs");
    this.#file = file;
    this.#path = path;
    this.#unlock = unlock;
    this.#descriptor = fs.openSync(path, "r");
    this.#inode = fs.fstatSync(this.#descriptor, {bigint: true}).ino;
  }

  /** Notes the size and the start of the file after a transaction. Every commit must change that start. */
  remember(headBytes: number, minBytes: number): void {
    this.#content = this.#read(headBytes);
    if (this.#content.size < minBytes) this.#fail();
  }

  /** Checks the file before a transaction. SQLite would mix its cached pages with those of an overwritten file, and damage it. */
  checkAndForget(): void {
    if (this.error) throw this.error;
    const known = this.#content;
    this.#content = undefined;
    if (!known) return;
    const {size, head} = this.#read(known.head.length);
    if (size !== known.size || builtin("node:buffer").Buffer.compare(head, known.head)) this.#fail();
  }

  /** SQLite goes on writing to a deleted file, whose records would be lost when the process ends. */
  checkPath(): void {
    if (builtin("node:fs").statSync(this.#path, {bigint: true, throwIfNoEntry: false})?.ino === this.#inode) return;
    throw new StorageError("io", `${this.#file} was deleted or replaced: flush the outbox, close it and open it again`);
  }

  close(): void {
    builtin("node:fs").closeSync(this.#descriptor);
    this.#unlock();
  }

  #read(headBytes: number): Content {
    const fs = builtin("node:fs");
    const head = builtin("node:buffer").Buffer.alloc(headBytes);
    fs.readSync(this.#descriptor, head, 0, headBytes, 0);
    return {size: fs.fstatSync(this.#descriptor).size, head};
  }

  #fail(): never {
    this.error = new StorageError("damaged", `${this.#file} was overwritten or truncated: close the outbox and open it again`);
    throw this.error;
  }
}
