// AssemblyScript support library for kleeblatt plugins. Copy this file next to your source.
//
// A plugin re-exports kb_abi and kb_buffer from this file, and implements kb_init and kb_message.

/** The type of a message. */
export enum Kind {
  Publish = 1,
  Call = 2,
  Testament = 3,
}

/** Verdicts that kb_message can return. A dropped message is discarded without notifying the client. */
export const PASS: u64 = 0;
export const DROP: u64 = 2 << 32;

/** Rejects the message. The client receives the error URI and the text. */
export function refuse(error: string, text: string): u64 {
  return answer(1, error + " " + text);
}

/** For kb_init: rejects the settings. The router reports the text and does not load the plugin. */
export function wrong(text: string): u64 {
  return answer(1, text);
}

/** Forwards the message with a new MessagePack payload: a list of arguments, optionally followed by a map of keyword arguments. */
export function replace(payload: ArrayBuffer): u64 {
  memory.copy(kb_buffer(payload.byteLength), changetype<usize>(payload), payload.byteLength);
  return (3 << 32) | <u64>payload.byteLength;
}

/** Forwards the message with argument i replaced by a string, number or boolean. */
export function replaceArg<T>(i: i32, value: T): u64 {
  assert(i >= 0 && i < message.args.length, "argument index out of range");
  return put(Value.behind(message.args.start, i), pack<T>(value));
}

/** Like replaceArg, but replaces a keyword argument. */
export function replaceKwarg<T>(key: Value, value: T): u64 {
  const at = message.kwargs.find(key);
  assert(at != 0, "keyword argument is missing");
  return put(at, pack<T>(value));
}

function put(at: usize, value: ArrayBuffer): u64 {
  const old = text(5);
  const end = Value.behind(at);
  const payload = new ArrayBuffer(<i32>(at - old.start) + value.byteLength + <i32>(old.end - end));
  const start = changetype<usize>(payload);
  memory.copy(start, old.start, at - old.start);
  memory.copy(start + at - old.start, changetype<usize>(value), value.byteLength);
  memory.copy(start + at - old.start + value.byteLength, end, old.end - end);
  return replace(payload);
}

/** Encodes a string, number or boolean as MessagePack. */
export function pack<T>(value: T): ArrayBuffer {
  if (isString<T>()) {
    const utf8 = String.UTF8.encode(<string>value);
    const all = new ArrayBuffer(5 + utf8.byteLength);
    store<u8>(changetype<usize>(all), 0xdb);
    store<u32>(changetype<usize>(all), bswap<u32>(utf8.byteLength), 1);
    memory.copy(changetype<usize>(all) + 5, changetype<usize>(utf8), utf8.byteLength);
    return all;
  }
  if (isBoolean<T>()) {
    const all = new ArrayBuffer(1);
    store<u8>(changetype<usize>(all), value ? 0xc3 : 0xc2);
    return all;
  }
  const all = new ArrayBuffer(9);
  store<u8>(changetype<usize>(all), isFloat<T>() ? 0xcb : 0xd3);
  store<u64>(changetype<usize>(all), bswap<u64>(isFloat<T>() ? reinterpret<u64>(<f64>value) : <u64>value), 1);
  return all;
}

/** A message as the client sent it, returned by read(). */
@unmanaged
export class Message {
  get kind(): Kind {
    return load<u32>(buffer);
  }
  get session(): u64 {
    return load<u64>(buffer, 8);
  }
  get realm(): Value {
    return text(0);
  }
  get authid(): Value {
    return text(1);
  }
  get role(): Value {
    return text(2);
  }
  get uri(): Value {
    return text(3);
  }
  /** A map. */
  get options(): Value {
    return Value.at(text(4).start);
  }
  /** The positional arguments: a list, or bytes if the client has encrypted them. */
  get args(): Value {
    const payload = text(5);
    return payload.length == 0 ? Value.none : Value.at(payload.start);
  }
  /** The keyword arguments: a map. */
  get kwargs(): Value {
    const payload = text(5);
    const second = payload.length == 0 ? payload.end : Value.behind(payload.start);
    return second == payload.end ? Value.none : Value.at(second);
  }
}

const message = new Message();

/** Returns the message to evaluate and invalidates all values of the previous one. Call it only in kb_message. */
export function read(): Message {
  if (kept == 0) {
    kept = next;
    keptEnd = end;
  }
  next = kept;
  end = keptEnd;
  return message;
}

export enum Type {
  None, // also for null
  Bool,
  Int,
  Float,
  Text,
  Bytes,
  List,
  Map,
}

/** A MessagePack value or UTF-8 string, read in place. Only toString makes a copy. */
@unmanaged
export class Value {
  type: Type;
  /** The value of an Int, or 1 for true. */
  int: i64;
  /** The address of the string, the bytes, the items, or the keys and values. */
  start: usize;
  /** The length of the string or bytes, or the number of items or keys. */
  length: i32;

  static readonly none: Value = new Value();

  /** Creates a string value for comparisons. Create it once, in kb_init. */
  static text(s: string): Value {
    const copy = String.UTF8.encode(s);
    return make(Type.Text, 0, __pin(changetype<usize>(copy)), copy.byteLength);
  }

  /** The address just past the string or bytes. */
  get end(): usize {
    return this.start + this.length;
  }

  /** The number of characters in a string. Counts all but the continuation bytes (10xxxxxx), eight at a time. */
  get letters(): i32 {
    const end = this.end;
    let n = this.length;
    let at = this.start;
    for (; at + 8 <= end; at += 8) {
      const eight = load<u64>(at);
      n -= <i32>popcnt<u64>((eight >> 7) & ~(eight >> 6) & 0x0101010101010101);
    }
    for (; at < end; at++) if ((load<u8>(at) & 0xc0) == 0x80) n--;
    return n;
  }

  startsWith(other: Value): bool {
    return this.length >= other.length && same(this.start, other.start, other.length);
  }

  toString(): string {
    return String.UTF8.decodeUnsafe(this.start, this.length);
  }

  get isNumber(): bool {
    return this.type == Type.Int || this.type == Type.Float;
  }

  /** The value of an Int or Float. */
  get float(): f64 {
    return this.type == Type.Float ? reinterpret<f64>(this.int) : <f64>this.int;
  }

  /** Returns an item of a list, or Value.none. */
  item(i: i32): Value {
    if (this.type != Type.List || i < 0 || i >= this.length) return Value.none;
    return Value.at(Value.behind(this.start, i));
  }

  /** Returns the value for a key of a map, or Value.none. */
  get(key: Value): Value {
    const at = this.find(key);
    return at == 0 ? Value.none : Value.at(at);
  }

  /** Returns the address of the value for a key of a map, or 0. */
  find(key: Value): usize {
    let at = this.start;
    for (let i = 0; this.type == Type.Map && i < this.length; i++) {
      const value = Value.behind(at);
      if (Value.at(at).equals(key)) return value;
      at = Value.behind(value);
    }
    return 0;
  }

  /** Returns the key at index i of a map. */
  key(i: i32): Value {
    return Value.at(Value.behind(this.start, 2 * i));
  }

  equals(other: Value): bool {
    if (this.isNumber && other.isNumber) {
      return this.type == other.type ? this.int == other.int : this.float == other.float;
    }
    if (this.type != other.type || this.length != other.length) return false;
    switch (this.type) {
      case Type.Text:
      case Type.Bytes:
        return same(this.start, other.start, this.length);
      case Type.List:
        for (let i = 0; i < this.length; i++) if (!this.item(i).equals(other.item(i))) return false;
        return true;
      case Type.Map:
        for (let i = 0; i < this.length; i++) if (!this.get(this.key(i)).equals(other.get(this.key(i)))) return false;
        return true;
    }
    return this.int == other.int;
  }

  /** Returns the value at an address. The router has checked that it is complete. */
  static at(at: usize): Value {
    const kind = load<u8>(at++);
    if (kind < 0x80) return make(Type.Int, kind, 0, 0);
    if (kind < 0x90) return make(Type.Map, 0, at, kind & 15);
    if (kind < 0xa0) return make(Type.List, 0, at, kind & 15);
    if (kind < 0xc0) return make(Type.Text, 0, at, kind & 31);
    if (kind >= 0xe0) return make(Type.Int, <i8>kind, 0, 0);
    const size = sizeOf(kind);
    const n = number(at, size);
    at += size;
    if (kind >= 0xdc) return make(kind >= 0xde ? Type.Map : Type.List, 0, at, <i32>n);
    if (kind >= 0xd9) return make(Type.Text, 0, at, <i32>n);
    const shift = 64 - 8 * <i64>size;
    if (kind >= 0xd0) return make(Type.Int, (n << shift) >> shift, 0, 0);
    // Integers above the largest i64 are rare. Reading them as Float preserves their magnitude.
    if (kind == 0xcf && n < 0) return make(Type.Float, reinterpret<i64>(<f64>(<u64>n)), 0, 0);
    if (kind >= 0xcc) return make(Type.Int, n, 0, 0);
    if (kind == 0xcb) return make(Type.Float, n, 0, 0);
    if (kind == 0xca) return make(Type.Float, reinterpret<i64>(<f64>reinterpret<f32>(<u32>n)), 0, 0);
    if (kind >= 0xc4) return make(Type.Bytes, 0, at, <i32>n);
    return kind >= 0xc2 ? make(Type.Bool, kind & 1, 0, 0) : Value.none;
  }

  /** Returns the address just past the given number of consecutive values. */
  static behind(at: usize, count: i32 = 1): usize {
    while (count > 0) {
      const kind = load<u8>(at);
      const size = <u32>load<u16>(sizes + 2 * <usize>kind);
      at += size & 255;
      count += <i32>(size >> 8) - 1;
      if (size == 0) {
        const width = sizeOf(kind);
        const n = <i32>number(at + 1, width);
        at += 1 + width;
        if (kind == 0xdc || kind == 0xdd) count += n;
        else if (kind >= 0xde) count += 2 * n;
        else at += n;
      }
    }
    return at;
  }
}

// Indexed by a value's first byte: its size in bytes, plus 256 for each nested value. 0 if a length follows.
const sizes = memory.data(512);
for (let kind = 0; kind < 256; kind++) {
  let size = 1 + sizeOf(<u8>kind);
  if (kind >= 0x80 && kind < 0x90) size += 512 * (kind & 15);
  else if (kind >= 0x90 && kind < 0xa0) size += 256 * (kind & 15);
  else if (kind >= 0xa0 && kind < 0xc0) size += kind & 31;
  else if ((kind >= 0xc4 && kind <= 0xc6) || (kind >= 0xd9 && kind <= 0xdf)) size = 0;
  store<u16>(sizes + 2 * kind, <u16>size);
}

/** Compares eight bytes at a time, because memory.compare compares single bytes. */
function same(a: usize, b: usize, length: i32): bool {
  for (; length >= 8; length -= 8, a += 8, b += 8) if (load<u64>(a) != load<u64>(b)) return false;
  for (; length > 0; length--, a++, b++) if (load<u8>(a) != load<u8>(b)) return false;
  return true;
}

// Values are reused for the next message to avoid garbage collection; those created in kb_init are kept. They are stored in blocks of 256.
// Each block ends with the address of the next one, or 0.
const block = 256 * offsetof<Value>();
let end: usize = memory.data(8);
let next = end;
let kept: usize = 0;
let keptEnd: usize = 0;

function moreValues(): void {
  next = load<usize>(end);
  if (next == 0) {
    next = heap.alloc(block + 8);
    store<usize>(end, next);
    store<usize>(next + block, 0);
  }
  end = next + block;
}

function make(type: Type, int: i64, start: usize, length: i32): Value {
  if (next == end) moreValues();
  const v = changetype<Value>(next);
  next += offsetof<Value>();
  v.type = type;
  v.int = int;
  v.start = start;
  v.length = length;
  return v;
}

/** Returns the size of the number or length that follows a value's first byte. */
function sizeOf(kind: u8): i32 {
  if (kind < 0xc4 || kind >= 0xe0) return 0;
  if (kind >= 0xdc) return 2 << (kind & 1);
  if (kind >= 0xd9) return 1 << (kind - 0xd9);
  return kind == 0xca || kind == 0xcb ? 4 << (kind & 1) : 1 << (kind & 3);
}

function number(at: usize, size: i32): i64 {
  if (size == 1) return load<u8>(at);
  if (size == 2) return bswap<u16>(load<u16>(at));
  if (size == 4) return bswap<u32>(load<u32>(at));
  return size == 8 ? bswap<i64>(load<i64>(at)) : 0;
}

@external("kb", "log")
declare function kbLog(at: usize, length: i32): void;
@external("kb", "count")
declare function kbCount(at: usize, length: i32, n: i64): void;

/** Returns the time of the message, in Unix milliseconds. */
@external("kb", "now")
export declare function now(): i64;

/** Writes a line to the router's log. */
export function log(line: string): void {
  const b = String.UTF8.encode(line);
  kbLog(changetype<usize>(b), b.byteLength);
}

/** Adds to a custom counter in the router's metrics. A plugin can have up to 32 counters. */
export function count(name: Value, n: i64 = 1): void {
  kbCount(name.start, name.length, n);
}

// The rest of this file implements the ABI.

let buffer: usize = 0;
let size: i32 = 0;

function text(n: i32): Value {
  return make(Type.Text, 0, load<u32>(buffer + 8 * n, 16), load<u32>(buffer + 8 * n, 20));
}

function answer(verdict: u64, line: string): u64 {
  const b = String.UTF8.encode(line);
  memory.copy(kb_buffer(b.byteLength), changetype<usize>(b), b.byteLength);
  return (verdict << 32) | <u64>b.byteLength;
}

/** Returns the settings, a map that may be empty. Its values stay valid. Call it only in kb_init. */
export function settings(length: i32): Value {
  const copy = heap.alloc(length);
  memory.copy(copy, buffer, length);
  return Value.at(copy);
}

export function kb_abi(): i32 {
  return 1;
}

/** Returns the buffer for messages and verdicts. It is reallocated when it has to grow. */
export function kb_buffer(wanted: i32): usize {
  if (wanted > size) {
    if (buffer) heap.free(buffer);
    buffer = heap.alloc(wanted);
    size = wanted;
  }
  return buffer;
}

/** The abort handler, which the compiler calls on a fatal error: --use abort=kb/abort */
export function abort(reason: string | null, file: string | null, line: u32, column: u32): void {
  log((reason ? reason : "aborted") + ", in line " + line.toString() + " of " + (file ? file : "?"));
  unreachable();
}
