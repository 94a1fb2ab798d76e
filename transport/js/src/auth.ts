// The client's side of each authentication method.

import {type Bytes, fromBase64, fromHex, randomBytes, toBase64, toHex, utf8} from "./bytes.ts";
import {WampError} from "./errors.ts";
import type {Dict} from "./protocol.ts";

/** One login attempt with one method. */
export interface Authenticator {
  /** The authextra of HELLO. */
  extra?: Dict;
  /** Returns the signature and the extra of AUTHENTICATE. */
  respond(challenge: Dict): Promise<[string, Dict]>;
  /** Checks the authextra of WELCOME. */
  verify?(extra: Dict | undefined): void;
}

const maxIterations = 1e7;
/** The PKCS #8 encoding of an Ed25519 private key, up to the key itself. */
const ed25519KeyPrefix = "302e020100300506032b657004220420";

export function failLogin(reason: string): never {
  throw new WampError("wamp.error.authentication_failed", reason);
}

function subtle(): SubtleCrypto {
  return (
    crypto.subtle ??
    failLogin("Web Crypto is unavailable: use https, localhost, a ticket or a polyfill for crypto.subtle")
  );
}

async function hmac(secret: Bytes, message: string): Promise<Bytes> {
  const key = await subtle().importKey("raw", secret, {name: "HMAC", hash: "SHA-256"}, false, ["sign"]);
  return new Uint8Array(await subtle().sign("HMAC", key, utf8(message)));
}

async function pbkdf2(password: string, salt: Bytes, iterations: number, length: number): Promise<Bytes> {
  if (iterations > maxIterations) failLogin(`the router requires too many PBKDF2 iterations: ${iterations}`);
  const key = await subtle().importKey("raw", utf8(password), "PBKDF2", false, ["deriveBits"]);
  const bits = await subtle().deriveBits({name: "PBKDF2", hash: "SHA-256", salt, iterations}, key, 8 * length);
  return new Uint8Array(bits);
}

export function ticket(secret: string): Authenticator {
  return {
    async respond() {
      if (typeof secret !== "string") failLogin("the ticket must be a string");
      return [secret, {}];
    },
  };
}

function wampcra(secret: string): Authenticator {
  return {
    async respond({salt, iterations = 1000, keylen = 32, challenge}) {
      const key = salt ? toBase64(await pbkdf2(secret, utf8(salt), iterations, keylen)) : secret;
      return [toBase64(await hmac(utf8(key), challenge)), {}];
    },
  };
}

function scram(password: string, authid: string): Authenticator {
  const clientNonce = toBase64(randomBytes());
  let serverSignature = "";
  return {
    extra: {nonce: clientNonce},
    async respond({kdf, nonce, salt, iterations}) {
      if (kdf !== "pbkdf2") failLogin(`${kdf} is not supported: set the kdf of ${authid} to pbkdf2`);
      if (!nonce.startsWith(clientNonce)) failLogin("the router sent the wrong nonce");

      const name = authid.replace(/=/g, "=3D").replace(/,/g, "=2C");
      const authMessage = `n=${name},r=${clientNonce},r=${nonce},s=${salt},i=${iterations},c=biws,r=${nonce}`;

      const saltedPassword = await pbkdf2(password, fromBase64(salt), iterations, 32);
      const clientKey = await hmac(saltedPassword, "Client Key");
      const storedKey = new Uint8Array(await subtle().digest("SHA-256", clientKey));
      const clientSignature = await hmac(storedKey, authMessage);

      serverSignature = toBase64(await hmac(await hmac(saltedPassword, "Server Key"), authMessage));
      return [toBase64(clientKey.map((byte, i) => byte ^ clientSignature[i])), {nonce}];
    },
    verify(extra) {
      if (extra?.verifier !== serverSignature) {
        failLogin("the router did not prove that it knows the password: check the URL");
      }
    },
  };
}

async function cryptosign(secret: string): Promise<Authenticator> {
  if (!/^[\da-f]{64}$/i.test(secret)) failLogin("the cryptosign key must have 64 hexadecimal digits");

  const key = await subtle()
    .importKey("pkcs8", fromHex(ed25519KeyPrefix + secret), "Ed25519", true, ["sign"])
    .catch(() => failLogin("cryptosign requires Ed25519: update the browser, or use scram"));
  const {x: publicKey = ""} = await subtle().exportKey("jwk", key);

  return {
    extra: {pubkey: toHex(fromBase64(publicKey.replace(/-/g, "+").replace(/_/g, "/")))},
    async respond({challenge}) {
      const signature = new Uint8Array(await subtle().sign("Ed25519", key, fromHex(challenge)));
      return [toHex(signature) + challenge, {}];
    },
  };
}

type AuthMethod = (secret: string, authid: string) => Authenticator | Promise<Authenticator>;
const methods = new Map<string, AuthMethod>(Object.entries({ticket, wampcra, "wamp-scram": scram, cryptosign}));

/** Returns the WAMP name and the implementation of the method for a key of the `auth` option. */
export function findAuthMethod(key: string): [string, AuthMethod] {
  const name = key === "scram" ? "wamp-scram" : key;
  return [name, methods.get(name) ?? failLogin(`unknown auth method ${key}: use ticket, wampcra, scram or cryptosign`)];
}
