import {IdTable} from "./idtable.ts";
import {type Payload, payloadBytes} from "./payload.ts";

/** Approximates the message around an item, so that tiny items cannot fill the memory. */
const itemOverheadBytes = 16;

export function itemBytes(item: Payload): number {
  return payloadBytes(item) + itemOverheadBytes;
}

/** The items of a run: all that no reader has confirmed, and the last `limit` bytes of the confirmed ones. */
export class RunBuffer {
  /** The number of the oldest item that is still stored. */
  first = 0;
  /** The number of items produced. */
  count = 0;
  /** The number of the first unconfirmed item. */
  confirmed = 0;

  #limit: number;
  #items = new IdTable<Payload>();
  #confirmedBytes = 0;
  #unconfirmedBytes = 0;

  constructor(limit: number) {
    this.#limit = limit;
  }

  get isFull(): boolean {
    return this.#unconfirmedBytes >= this.#limit;
  }

  get bytes(): number {
    return this.#confirmedBytes + this.#unconfirmedBytes;
  }

  get(number: number): Payload {
    return this.#items.get(number)!;
  }

  push(item: Payload): void {
    this.#items.set(this.count, item);
    this.count++;
    this.#unconfirmedBytes += itemBytes(item);
  }

  /** Records that a reader has all items before this number. */
  confirm(number: number): void {
    for (; this.confirmed < number; this.confirmed++) {
      const bytes = itemBytes(this.get(this.confirmed));
      this.#unconfirmedBytes -= bytes;
      this.#confirmedBytes += bytes;
    }

    for (; this.first < this.confirmed; this.first++) {
      const remaining = this.#confirmedBytes - itemBytes(this.get(this.first));
      if (remaining < this.#limit) break;
      this.#confirmedBytes = remaining;
      this.#items.take(this.first);
    }
  }

  /** Removes the unconfirmed items from this number on. */
  truncate(number: number): void {
    while (this.count > Math.max(number, this.confirmed)) {
      this.count--;
      this.#unconfirmedBytes -= itemBytes(this.get(this.count));
      this.#items.take(this.count);
    }
  }
}
