// The MessagePack encoder. Encoding is synchronous, so all sessions share one buffer.

import {asBytes, type Bytes, utf8} from "./bytes.ts";
import {Encoded, type Slab} from "./codec.ts";
import {checkContent, isBoxed, refuseLoss} from "./content.ts";

const initialBufferBytes = 4096;
const maxIdleBufferBytes = 2 << 20;
const slabBytes = 16 << 10;

let output = new Uint8Array(initialBufferBytes);
let outputView = new DataView(output.buffer);
let outputLength = 0;
const commonSlab: Slab = {length: 0};

function replaceBuffer(size: number): void {
  const used = output.subarray(0, outputLength);
  output = new Uint8Array(size);
  output.set(used);
  outputView = new DataView(output.buffer);
}

/** Appends n bytes, and returns their offset. It may replace the buffer, so call it before you use `output`. */
function reserve(n: number): number {
  const offset = outputLength;
  if (offset + n > output.length) replaceBuffer(2 * offset + n + initialBufferBytes);
  outputLength += n;
  return offset;
}

/** Writes a type code, followed by an integer of 0, 1, 2 or 4 bytes. */
function writeHeader(code: number, size = 0, n = 0): void {
  const offset = reserve(1 + size);
  output[offset] = code;
  if (size === 1) output[offset + 1] = n;
  else if (size === 2) outputView.setUint16(offset + 1, n);
  else if (size === 4) outputView.setUint32(offset + 1, n);
}

/** Writes n in the shortest of three formats with consecutive codes, which have 1, 2 and 4 bytes. */
function writeSized(firstCode: number, n: number): void {
  if (n < 256) writeHeader(firstCode, 1, n);
  else if (n < 65536) writeHeader(firstCode + 1, 2, n);
  else writeHeader(firstCode + 2, 4, n);
}

function writeContainerHeader(fixCode: number, code16: number, count: number): void {
  if (count < 16) writeHeader(fixCode | count);
  else if (count < 65536) writeHeader(code16, 2, count);
  else writeHeader(code16 + 1, 4, count);
}

function writeStringHeader(size: number): void {
  if (size < 32) writeHeader(0xa0 | size);
  else writeSized(0xd9, size);
}

function writeRaw(bytes: Uint8Array): void {
  const offset = reserve(bytes.length);
  output.set(bytes, offset);
}

/** Writes a string of fewer than 256 characters without TextEncoder. Returns false if it is not ASCII. */
function writeShortAscii(text: string): boolean {
  const {length} = text;
  const start = outputLength;
  writeStringHeader(length);

  const offset = reserve(length);
  const bytes = output;
  let bits = 0;
  for (let i = 0; i < length; i++) {
    const code = text.charCodeAt(i);
    bytes[offset + i] = code;
    bits |= code;
  }

  if (bits >= 128) outputLength = start;
  return bits < 128;
}

function writeString(text: string): void {
  if (text.length < 256 && writeShortAscii(text)) return;

  const bytes = utf8(text);
  writeStringHeader(bytes.length);
  writeRaw(bytes);
}

function writeNumber(n: number): void {
  if (!Number.isSafeInteger(n)) {
    writeHeader(0xcb);
    const offset = reserve(8);
    outputView.setFloat64(offset, n);
  } else if (n >= -32 && n < 128) {
    writeHeader(n & 0xff);
  } else if (n >= 0 && n < 2 ** 32) {
    writeSized(0xcc, n);
  } else {
    writeHeader(n < 0 ? 0xd3 : 0xcf, 4, Math.floor(n / 2 ** 32));
    const offset = reserve(4);
    outputView.setUint32(offset, n);
  }
}

function writeBigInt(n: bigint): void {
  if (n < -(2n ** 63n) || n >= 2n ** 64n) {
    throw new RangeError(`${n} is too large for MessagePack: send it as a string`);
  }
  writeHeader(n < 0 ? 0xd3 : 0xcf);
  const offset = reserve(8);
  outputView.setBigInt64(offset, n);
}

function writeArray(array: unknown[]): void {
  // A getter could change the length.
  const {length} = array;
  writeContainerHeader(0x90, 0xdc, length);
  for (let i = 0; i < length; i++) writeValue(array[i]);
}

/** Reads each property only once, so it writes the header last. */
function writeProperties(object: any): void {
  const start = reserve(1);
  let count = 0;
  for (const key in object) {
    if (!Object.prototype.hasOwnProperty.call(object, key)) continue;
    const value = object[key];
    if (value === undefined || typeof value === "function") continue;
    writeString(key);
    writeValue(value);
    count++;
  }

  const extraBytes = count < 16 ? 0 : count < 65536 ? 2 : 4;
  const end = reserve(extraBytes);
  if (extraBytes) output.copyWithin(start + 1 + extraBytes, start + 1, end);
  outputLength = start;
  writeContainerHeader(0x80, 0xde, count);
  outputLength = end + extraBytes;
}

function writeObject(object: any): void {
  if (object instanceof Encoded) return writeRaw(object.data as Bytes);

  const bytes = object.constructor !== Object && asBytes(object);
  if (bytes) {
    writeSized(0xc4, bytes.length);
    writeRaw(bytes);
  } else if (typeof object.toJSON === "function") {
    writeValue(object.toJSON());
  } else if (isBoxed(object)) {
    writeValue(object.valueOf());
  } else {
    checkContent(object);
    writeProperties(object);
  }
}

function writeValue(value: unknown): void {
  if (typeof value === "string") writeString(value);
  else if (typeof value === "number") writeNumber(value);
  else if (typeof value === "boolean") writeHeader(value ? 0xc3 : 0xc2);
  else if (typeof value === "bigint") writeBigInt(value);
  else if (value === null || value === undefined) writeHeader(0xc0);
  else if (Array.isArray(value)) writeArray(value);
  else if (typeof value === "object") writeObject(value);
  else refuseLoss(typeof value);
}

/** Copies the end of the output. A full slab is never reused, because a WebSocket library may read its data later. */
function copyToSlab(slab: Slab, start: number): Bytes {
  const size = outputLength - start;
  if (!slab.buffer || slab.length + size > slabBytes) {
    slab.buffer = new Uint8Array(slabBytes);
    slab.length = 0;
  }

  slab.buffer.set(output.subarray(start, outputLength), slab.length);
  slab.length += size;
  return slab.buffer.subarray(slab.length - size, slab.length);
}

export function encodeMsgpack(value: unknown, mayShare?: boolean | Slab, hasPrefix?: boolean): Bytes {
  // The buffer is not empty if a getter or toJSON has made a request of its own.
  const start = reserve(hasPrefix ? 4 : 0);

  try {
    writeValue(value);
    if (hasPrefix) outputView.setUint32(start, outputLength - start - 4);
    if (!mayShare || outputLength - start >= slabBytes / 8) return output.slice(start, outputLength);
    return copyToSlab(mayShare === true ? commonSlab : mayShare, start);
  } finally {
    outputLength = start;
    if (!start && output.length > maxIdleBufferBytes) replaceBuffer(initialBufferBytes);
  }
}
