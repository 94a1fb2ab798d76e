// Signs users' tokens, and verifies the router's requests as Standard Webhooks specifies. Both use HMAC-SHA256.

import type {BackendOptions, TokenOptions, UserId} from "../../kleeblatt-server.js";
import {type Bytes, concat, fromBase64, randomToken, toBase64, utf8} from "../bytes.ts";
import {json} from "../json.ts";
import {builtin} from "../runtime.ts";
import {authidOf, checkKeys, required} from "./settings.ts";

const maxSkewSeconds = 300;
const maxBodyBytes = 32 << 20;

async function hmac(secret: Bytes, data: Bytes): Promise<Bytes> {
  // In Node.js, Web Crypto passes each operation to another thread.
  const native = builtin("node:crypto")?.createHmac?.("sha256", secret);
  if (native) return new Uint8Array(native.update(data).digest());

  const key = await crypto.subtle.importKey("raw", secret, {name: "HMAC", hash: "SHA-256"}, false, ["sign"]);
  return new Uint8Array(await crypto.subtle.sign("HMAC", key, data));
}

function toBase64Url(bytes: Bytes): string {
  return toBase64(bytes).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
}

export async function signToken(settings: BackendOptions, user: UserId, options: TokenOptions): Promise<string> {
  checkKeys("token", options, ["claims", "expiresIn"]);
  const {claims = {}, expiresIn = 900} = options;
  const {issuer = "app", audience = "kleeblatt", realm} = settings;
  if (!Number.isFinite(expiresIn) || expiresIn <= 0) {
    throw new TypeError("expiresIn must be a positive number of seconds");
  }

  const secret = utf8(required(settings, "tokenSecret"));
  if (secret.length < 32) {
    throw new TypeError("tokenSecret has fewer than 32 bytes: pass the content of secrets/token.secret");
  }

  // With whole seconds, a revocation would also cover the tokens that follow it within the same second.
  const iat = Date.now() / 1000;
  const own = {
    iss: issuer,
    aud: audience,
    sub: authidOf(user),
    iat,
    exp: Math.ceil(iat + expiresIn),
    ...(realm && {realms: [realm]}),
  };
  const conflict = Object.keys(own).find((name) => name in claims);
  if (conflict) throw new TypeError(`token sets the claim ${conflict} itself: remove it from claims`);

  const parts = [
    {alg: "HS256", typ: "JWT"},
    {jti: randomToken(), ...claims, ...own},
  ];
  const signed = parts.map((part) => toBase64Url(utf8(json.encode(part) as string))).join(".");
  return `${signed}.${toBase64Url(await hmac(secret, utf8(signed)))}`;
}

function parseSecret(text: string): Bytes {
  const base64 = /^whsec_([A-Za-z0-9+/]{32,})=*$/.exec(text)?.[1];
  if (!base64) {
    throw new TypeError(
      "httpSecret must be whsec_ and at least 24 bytes in base64: pass the content of secrets/http.secret",
    );
  }
  return fromBase64(base64);
}

function equalInConstantTime(expected: string, actual: string): boolean {
  let difference = expected.length ^ actual.length;
  for (let i = 0; i < expected.length; i++) difference |= expected.charCodeAt(i) ^ actual.charCodeAt(i);
  return difference === 0;
}

/** Returns the prefix followed by the body, or undefined if the body is too large. */
async function readBody(request: Request, prefix: Bytes): Promise<Bytes | undefined> {
  if (request.bodyUsed) {
    throw new TypeError("the request's body has been read already: pass the request before anything parses it");
  }
  if (!request.body) return prefix;

  const reader = request.body.getReader();
  const chunks = [prefix];
  let size = 0;
  while (size <= maxBodyBytes) {
    const {done, value} = await reader.read();
    if (done) return concat(chunks, prefix.length + size);
    chunks.push(value);
    size += value.length;
  }
  await reader.cancel();
  return undefined;
}

/** Returns the body of a request that the router has signed, or else the response that refuses it. */
export async function verifiedBody(settings: BackendOptions, request: Request): Promise<string | Response> {
  const secrets = required(settings, "httpSecret").trim().split(/\s+/).map(parseSecret);
  const [id, timestamp, signatures] = ["id", "timestamp", "signature"].map((name) =>
    request.headers.get(`webhook-${name}`),
  );
  if (!id || !timestamp || !signatures) return new Response("the request is not signed", {status: 401});
  if (!/^\d+$/.test(timestamp) || Math.abs(Date.now() / 1000 - Number(timestamp)) > maxSkewSeconds) {
    return new Response(`the timestamp is more than ${maxSkewSeconds} s off: synchronize the clocks`, {status: 401});
  }

  const prefix = utf8(`${id}.${timestamp}.`);
  const signed = await readBody(request, prefix);
  if (!signed) return new Response(`the body has more than ${maxBodyBytes} bytes`, {status: 413});

  for (const secret of secrets) {
    const expected = `v1,${toBase64(await hmac(secret, signed))}`;
    const isSigned = signatures.split(" ").some((signature) => equalInConstantTime(expected, signature));
    if (isSigned) return new TextDecoder().decode(signed.subarray(prefix.length));
  }
  return new Response("the signature is wrong: give the router and the backend the same secret", {status: 401});
}
