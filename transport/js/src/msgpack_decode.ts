// The MessagePack decoder. Decoding is synchronous, so all sessions share its state.

import {narrowInteger, type Received} from "./codec.ts";
import type {Dict, Message} from "./protocol.ts";
import {textClass} from "./runtime.ts";

let decoder: TextDecoder | undefined;
let input: Uint8Array;
let inputView: DataView;
let position = 0;

/** Skips n bytes, and returns their offset. */
function advance(n: number): number {
  position += n;
  return position - n;
}

/** Reads an unsigned integer of 1, 2 or 4 bytes, for a width of 0, 1 or 2. */
function readUint(width: number): number {
  const offset = advance(1 << width);
  if (width === 0) return input[offset];
  return width === 1 ? inputView.getUint16(offset) : inputView.getUint32(offset);
}

function readUint64(): number | bigint {
  const offset = advance(8);
  const high = inputView.getUint32(offset);
  if (high < 2 ** 21) return high * 2 ** 32 + inputView.getUint32(offset + 4);
  return narrowInteger(inputView.getBigUint64(offset));
}

function readBytes(n: number): Uint8Array {
  const offset = advance(n);
  return input.slice(offset, position);
}

/** Returns the data of an extension, without its type. */
function readExtension(n: number): Uint8Array {
  advance(1);
  return readBytes(n);
}

/** One reusable array of character codes for each length of a short string. */
const charCodeArrays = Array.from({length: 65}, (_, n) => Array<number>(n).fill(0));

/** For a short ASCII string, one call of fromCharCode is faster than TextDecoder or concatenation. */
function decodeString(start: number, n: number): string {
  const bytes = input;
  if (n < charCodeArrays.length && start + n <= bytes.length) {
    const codes = charCodeArrays[n];
    let bits = 0;
    for (let i = 0; i < n; i++) {
      const code = bytes[start + i];
      codes[i] = code;
      bits |= code;
    }
    if (bits < 128) return String.fromCharCode.apply(null, codes);
  }

  decoder ??= new (textClass("TextDecoder"))("utf-8", {ignoreBOM: true});
  return decoder.decode(bytes.subarray(start, start + n));
}

// A cache of recent short strings, by hash. Keys and short values repeat, and a string that has already been a property
// name is much faster to use as one.
const cachedStrings = Array<string>(1024).fill("");
// Eight words for each cached string: its length with the bytes after its last whole word, and then its whole words.
const cachedWords = new Int32Array(8 * 1024);
const maxCachedKeyBytes = 31;
const maxCachedValueBytes = 15;

function readString(n: number, maxCachedBytes: number): string {
  const view = inputView;
  const start = advance(n);
  const wordsEnd = start + (n & ~3);
  if (n > maxCachedBytes || wordsEnd + 4 > input.length) return decodeString(start, n);

  const tailMask = (1 << (8 * (n & 3))) - 1;
  const tail = (view.getInt32(wordsEnd, true) & tailMask) | (n << 24);
  let hash = tail;
  for (let i = start; i < wordsEnd; i += 4) hash = Math.imul(hash, 31) ^ view.getInt32(i, true);
  const slot = Math.imul(hash, 0x9e3779b1) >>> 22;

  const words = cachedWords;
  let difference = words[8 * slot] ^ tail;
  for (let i = start, k = 8 * slot + 1; i < wordsEnd; i += 4, k++) difference |= words[k] ^ view.getInt32(i, true);
  if (difference) {
    words[8 * slot] = tail;
    for (let i = start, k = 8 * slot + 1; i < wordsEnd; i += 4, k++) words[k] = view.getInt32(i, true);
    cachedStrings[slot] = decodeString(start, n);
  }
  return cachedStrings[slot];
}

function readArray(count: number): unknown[] {
  const array = [];
  for (let i = 0; i < count; i++) array.push(readValue());
  return array;
}

function readMap(count: number): Dict {
  const map: Dict = {};
  for (let i = 0; i < count; i++) {
    const isShortString = input[position] >> 5 === 5;
    const key = isShortString ? readString(input[position++] & 31, maxCachedKeyBytes) : `${readValue()}`;
    const value = readValue();
    // An assignment to __proto__ would set the prototype.
    if (key === "__proto__") {
      Object.defineProperty(map, key, {value, enumerable: true, writable: true, configurable: true});
    } else {
      map[key] = value;
    }
  }
  return map;
}

function readValue(): unknown {
  if (position >= input.length) throw new RangeError("unexpected end of data");
  const code = input[position++];
  if (code < 0x80) return code;
  if (code < 0x90) return readMap(code & 15);
  if (code < 0xa0) return readArray(code & 15);
  if (code < 0xc0) return readString(code & 31, maxCachedValueBytes);
  if (code >= 0xe0) return code - 256;
  if (code === 0xc0) return null;
  if (code < 0xc4) return code === 0xc3;
  if (code < 0xc7) return readBytes(readUint(code - 0xc4));
  if (code < 0xca) return readExtension(readUint(code - 0xc7));
  if (code === 0xca) return inputView.getFloat32(advance(4));
  if (code === 0xcb) return inputView.getFloat64(advance(8));
  if (code < 0xcf) return readUint(code - 0xcc);
  if (code === 0xcf) return readUint64();
  if (code === 0xd0) return inputView.getInt8(advance(1));
  if (code === 0xd1) return inputView.getInt16(advance(2));
  if (code === 0xd2) return inputView.getInt32(advance(4));
  if (code === 0xd3) return narrowInteger(inputView.getBigInt64(advance(8)));
  if (code < 0xd9) return readExtension(1 << (code - 0xd4));
  if (code < 0xdc) return readString(readUint(code - 0xd9), maxCachedValueBytes);
  return code < 0xde ? readArray(readUint(code - 0xdb)) : readMap(readUint(code - 0xdd));
}

function setInput(data: ArrayBuffer | Uint8Array): void {
  input = ArrayBuffer.isView(data) ? data : new Uint8Array(data);
  inputView = new DataView(input.buffer, input.byteOffset, input.length);
  position = 0;
}

export function decodeMsgpack(data: ArrayBuffer | Uint8Array): any {
  setInput(data);
  return readValue();
}

/** Decodes the messages of a batch. It throws if one does not match its length prefix. */
export function decodeBatch(batch: ArrayBuffer): Received[] {
  setInput(batch);
  const messages = [];
  while (position < input.length) {
    const bytes = readUint(2);
    const end = position + bytes;
    messages.push({message: readValue() as Message, bytes});
    if (position !== end || end > input.length) throw new RangeError("unexpected end of data");
  }
  return messages;
}
