import type {Encoded} from "./codec.ts";
import {type Payload, payloadBytes} from "./payload.ts";
import type {Dict} from "./protocol.ts";

const maxCount = 16384;
const maxBytes = 4 << 20;
/** Subscribers recognize a duplicate for longer than this. */
const maxAge = 180_000;
/** What an entry, and each of its options, counts besides its content. */
const overheadBytes = 64;
/** The elements that an entry takes in each of the two arrays. */
const width = 5;

/** What a repeat needs of a publication. */
export interface Repeatable {
  topic: string;
  options: Dict;
  payload: Payload;
  serial: number;
  sequenceNumber?: number;
  /** By Date.now, which also advances while the device sleeps. */
  firstSentAt?: number;
}

/** The value of an option is a string, a scalar or Encoded. */
function optionBytes(options: Dict): number {
  let bytes = 0;
  for (const name in options) bytes += overheadBytes + ((options[name]?.data ?? options[name])?.length ?? 0);
  return bytes;
}

/**
 * The latest acknowledged publications, which a session repeats if its next node may lack them. The ring
 * stores their fields in two arrays, because the garbage collector would have to copy an object for each.
 */
export class AcknowledgedRing {
  size = 0;
  /** The number of the entry that the limits have removed last, and the time of its acknowledgement. */
  forgottenNumber = 0;
  forgottenAt = 0;
  #numbers: number[] = [];
  #references: any[] = [];
  /** The index of the oldest entry's first element. */
  #oldest = 0;
  #bytes = 0;

  add({topic, options, payload, serial, sequenceNumber, firstSentAt}: Repeatable, acknowledgedAt: number): void {
    if (this.size === maxCount) this.#forgetOldest();
    const bytesOfOptions = optionBytes(options);
    const bytes = overheadBytes + topic.length + bytesOfOptions + payloadBytes(payload);
    const at = (this.#oldest + this.size * width) % (maxCount * width);
    const numbers = this.#numbers;
    const references = this.#references;

    numbers[at] = acknowledgedAt;
    numbers[at + 1] = bytes;
    numbers[at + 2] = serial;
    numbers[at + 3] = sequenceNumber!;
    numbers[at + 4] = firstSentAt!;
    references[at] = topic;
    references[at + 1] = bytesOfOptions ? options : undefined;
    references[at + 2] = payload[0];
    references[at + 3] = payload[1];

    this.size++;
    this.#bytes += bytes;
    this.prune(acknowledgedAt);
  }

  prune(now: number): void {
    while (this.size && (this.#bytes > maxBytes || now - this.#numbers[this.#oldest] > maxAge)) this.#forgetOldest();
  }

  listTopics(): string[] {
    return this.#references.filter((_, i) => i % width === 0);
  }

  /** Empties the ring, and returns its entries with the times of their acknowledgements, from the oldest on. */
  takeAll(): [Required<Repeatable>, number][] {
    return Array.from({length: this.size}, () => {
      const at = this.#oldest;
      const [acknowledgedAt, , serial, sequenceNumber, firstSentAt] = this.#numbers.slice(at, at + width);
      const [topic, options = {}, ...parts] = this.#references.slice(at, at + width);
      const payload: Encoded[] = parts.filter(Boolean);
      this.#dropOldest();
      return [{topic, options, payload, serial, sequenceNumber, firstSentAt}, acknowledgedAt];
    });
  }

  #forgetOldest(): void {
    this.forgottenAt = this.#numbers[this.#oldest];
    this.forgottenNumber = this.#numbers[this.#oldest + 3];
    this.#dropOldest();
  }

  #dropOldest(): void {
    const at = this.#oldest;
    for (let i = at; i < at + width; i++) this.#references[i] = undefined;
    this.size--;
    this.#bytes -= this.#numbers[at + 1];
    this.#oldest = this.size ? (at + width) % (maxCount * width) : 0;
  }
}
