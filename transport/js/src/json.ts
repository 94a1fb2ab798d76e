// WAMP's JSON, in which binary data is a NUL followed by base64.
//
// Not all supported browsers have JSON.rawJSON or pass a number's source text to the reviver. Large integers and
// Encoded values therefore pass through JSON.stringify and JSON.parse as strings that start with a secret marker.

import {asBytes, fromBase64, randomToken, toBase64} from "./bytes.ts";
import {type Codec, Encoded, narrowInteger} from "./codec.ts";
import {checkContent, refuseLoss} from "./content.ts";

let marker = "";
let placeholderPattern: RegExp;

function initMarker(): void {
  if (marker) return;
  marker = randomToken();
  placeholderPattern = new RegExp(`"${marker}(\\d+)"`, "g");
}

function encode(root: unknown): string {
  initMarker();
  const fragments: string[] = [];
  const placeholder = (fragment: string) => marker + (fragments.push(fragment) - 1);

  function replacer(this: any, key: string, value: unknown) {
    // `value` is the result of toJSON, which Node.js defines for Buffer.
    const bytes = asBytes(this[key]);
    if (bytes) return "\0" + toBase64(bytes);
    if (value instanceof Encoded) return placeholder(value.data as string);
    if (typeof value === "symbol" || (typeof value === "function" && Array.isArray(this))) refuseLoss(typeof value);
    if (value && typeof value === "object" && !Array.isArray(value)) checkContent(value);
    return typeof value === "bigint" ? placeholder(`${value}`) : value;
  }

  const text = JSON.stringify(root, replacer) ?? "null";
  return fragments.length ? text.replace(placeholderPattern, (_, index) => fragments[index]) : text;
}

function quoteLargeIntegers(text: string): string {
  let inString = false;
  return text.replace(/\\.|"|-?\d[\d.eE+-]{15,}/g, (token) => {
    if (token === '"') inString = !inString;
    return !inString && /^-?\d+$/.test(token) ? `"${marker}${token}"` : token;
  });
}

function reviver(_: string, value: unknown): unknown {
  if (typeof value !== "string") return value;
  if (value.startsWith(marker)) return narrowInteger(BigInt(value.slice(marker.length)));
  if (value[0] !== "\0") return value;
  try {
    return fromBase64(value.slice(1));
  } catch {
    return value; // text that starts with NUL
  }
}

function decode(text: string): any {
  // A reviver is slow, and few messages have binary data or large integers.
  if (!/\\u0000|9\d{15}|\d{17}/.test(text)) return JSON.parse(text);
  initMarker();
  const hasLargeIntegers = /\d{16}/.test(text);
  return JSON.parse(hasLargeIntegers ? quoteLargeIntegers(text) : text, reviver);
}

function containerType([first]: Iterable<unknown>) {
  if (first === "[") return "array";
  return first === "{" ? "object" : undefined;
}

export const json: Codec = {protocol: "wamp.2.json", encode, decode, containerType};
