import {minRunBytes} from "./runpool.ts";

const maxCallerBytes = 64 << 20;
const maxTotalBytes = 256 << 20;

/**
 * Accounts for the ended runs that no reader has fetched. They are never evicted, so their caller's
 * new runs are refused instead.
 */
export class UnreadEnds<Run extends {caller: string | undefined}> {
  #sizes = new Map<Run, number>();
  #bytesByCaller = new Map<string | undefined, number>();
  /** Counts at most maxCallerBytes of each caller, so that one caller cannot reach the limit of all. */
  #totalBytes = 0;

  refusesCaller(caller: string | undefined): boolean {
    return (this.#bytesByCaller.get(caller) ?? 0) > maxCallerBytes || this.#totalBytes > maxTotalBytes;
  }

  add(run: Run, bytes: number): void {
    this.delete(run);
    const size = Math.max(bytes, minRunBytes);
    this.#sizes.set(run, size);
    this.#charge(run, size);
  }

  /** Returns whether the run was unread. */
  delete(run: Run): boolean {
    this.#charge(run, -(this.#sizes.get(run) ?? 0));
    return this.#sizes.delete(run);
  }

  #charge({caller}: Run, change: number): void {
    const before = this.#bytesByCaller.get(caller) ?? 0;
    const after = before + change;
    this.#totalBytes += Math.min(after, maxCallerBytes) - Math.min(before, maxCallerBytes);
    if (after) this.#bytesByCaller.set(caller, after);
    else this.#bytesByCaller.delete(caller);
  }
}
