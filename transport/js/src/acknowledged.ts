const maxCount = 16384;
const maxBytes = 4 << 20;
/** Subscribers recognize a duplicate for longer than this. */
const maxAge = 180_000;

export interface Acknowledged {
  bytes: number;
  /** By Date.now, which also advances while the device sleeps. */
  acknowledgedAt: number;
}

/** The latest acknowledged publications, in a ring. A session repeats them if its next node may lack them. */
export class AcknowledgedRing<T extends Acknowledged> {
  size = 0;
  #entries: (T | undefined)[] = [];
  #oldest = 0;
  #bytes = 0;

  add(entry: T): void {
    if (this.size === maxCount) this.#takeOldest();
    this.#entries[(this.#oldest + this.size) % maxCount] = entry;
    this.size++;
    this.#bytes += entry.bytes;
    this.prune(entry.acknowledgedAt);
  }

  prune(now: number): void {
    while (this.size && (this.#bytes > maxBytes || now - this.#entries[this.#oldest]!.acknowledgedAt > maxAge)) {
      this.#takeOldest();
    }
  }

  /** Empties the ring, and returns its entries from the oldest on. */
  takeAll(): T[] {
    return Array.from({length: this.size}, () => this.#takeOldest());
  }

  #takeOldest(): T {
    const entry = this.#entries[this.#oldest]!;
    this.#entries[this.#oldest] = undefined;
    this.size--;
    this.#bytes -= entry.bytes;
    this.#oldest = this.size ? (this.#oldest + 1) % maxCount : 0;
    return entry;
  }
}
