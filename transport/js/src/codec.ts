import type {Message} from "./protocol.ts";

export type Data = string | Uint8Array<ArrayBuffer>;

/** A decoded message, with the size of its encoding. */
export interface Received {
  message: Message;
  bytes: number;
}

/** A buffer for short encodings, whose allocation would cost more than their encoding. */
export interface Slab {
  buffer?: Uint8Array<ArrayBuffer>;
  length: number;
}

/** A serializer. It accepts the values that JSON.stringify accepts, and also binary data, bigint and Encoded. */
export interface Codec {
  /** The WebSocket subprotocol. */
  protocol: string;
  /**
   * Throws a TypeError for a value whose content would be left out.
   * With mayShare, the result may be a view of a larger buffer, so it should not be stored.
   * Results that are stored for the same time can share a Slab of their own.
   * With hasPrefix, a binary result begins with the length of the rest, like a message in a batch.
   */
  encode(value: unknown, mayShare?: boolean | Slab, hasPrefix?: boolean): Data;
  /** Decodes a message from the socket, or a result of encode. */
  decode(data: any): any;
  /** Returns the type of an encoded container, and undefined for any other value. */
  containerType(data: Data): "array" | "object" | undefined;
}

/**
 * A value that is already encoded. Its codec copies it into a message, so later changes to the
 * original have no effect.
 */
export class Encoded {
  data: Data;

  constructor(codec: Codec, value: unknown, mayShare?: boolean | Slab) {
    this.data = codec.encode(value, mayShare);
  }
}

/** Returns an integer as a number if that is exact. The range includes 2^53, which is the largest WAMP id. */
export function narrowInteger(value: bigint): number | bigint {
  return value >= -(2n ** 53n) && value <= 2n ** 53n ? Number(value) : value;
}
