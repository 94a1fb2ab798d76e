/**
 * A map with whole numbers as keys, for entries with a short life. V8 links the former tables of a Map to their
 * successors, so with constant turnover, one old table keeps many deleted entries alive until a full collection.
 */
export class IdTable<T extends object> {
  size = 0;
  #entries: Record<number, T> = Object.create(null);

  get(id: number): T | undefined {
    return this.#entries[id];
  }

  set(id: number, entry: T): void {
    if (!this.#entries[id]) this.size++;
    this.#entries[id] = entry;
  }

  /** Removes an entry, and returns it. */
  take(id: number): T | undefined {
    const entry = this.#entries[id];
    if (entry && delete this.#entries[id]) this.size--;
    return entry;
  }

  /** Returns a copy. Entries whose ids were increasing are in that order. */
  values(): T[] {
    return Object.values(this.#entries);
  }
}
