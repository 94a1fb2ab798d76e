// Conversions between bytes and text.

import {textClass} from "./runtime.ts";

export type Bytes = Uint8Array<ArrayBuffer>;

let encoder: TextEncoder | undefined;

export function utf8(text: string): Bytes {
  encoder ??= new (textClass("TextEncoder"))();
  return encoder.encode(text);
}

/**
 * Returns a view of binary data, or undefined for any other value. It also recognizes the buffers
 * of other realms, such as Jest's.
 */
export function asBytes(value: unknown): Uint8Array | undefined {
  if (ArrayBuffer.isView(value)) return new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
  if ((value as ArrayBuffer | undefined)?.[Symbol.toStringTag] === "ArrayBuffer") {
    return new Uint8Array(value as ArrayBuffer);
  }
  return undefined;
}

/** Concatenates the first parts, whose total size is `size`. */
export function concat(parts: Bytes[], size: number): Bytes {
  if (parts[0].length === size) return parts[0];

  const whole = new Uint8Array(size);
  for (let i = 0, start = 0; start < size; start += parts[i++].length) whole.set(parts[i], start);
  return whole;
}

export function toBase64(bytes: Uint8Array): string {
  let text = "";
  // A function call takes a limited number of arguments.
  for (let i = 0; i < bytes.length; i += 8192) {
    text += String.fromCharCode.apply(null, bytes.subarray(i, i + 8192) as any);
  }
  return btoa(text);
}

export function fromBase64(base64: string): Bytes {
  const text = atob(base64);
  const bytes = new Uint8Array(text.length);
  for (let i = 0; i < text.length; i++) bytes[i] = text.charCodeAt(i);
  return bytes;
}

export function toHex(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
}

export function fromHex(text: string): Bytes {
  return Uint8Array.from(text.match(/../g) ?? [], (digits) => parseInt(digits, 16));
}

export function randomBytes(): Bytes {
  return crypto.getRandomValues(new Uint8Array(16));
}

/** Returns 128 random bits in hexadecimal. */
export function randomToken(): string {
  return toHex(randomBytes());
}
