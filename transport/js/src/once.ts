import {type Deferred, deferred} from "./async.ts";
import {randomToken} from "./bytes.ts";
import type {Connection} from "./connection.ts";
import {ConnectionLost, messageOf, uriOf, WampError} from "./errors.ts";
import type {Host} from "./host.ts";
import {IdTable} from "./idtable.ts";
import {type Payload, payloadBytes} from "./payload.ts";
import {
  type Dict,
  invalidArgument,
  maxBufferedBytes,
  mayHaveRun,
  type Message,
  payloadSizeExceeded,
  Type,
  unavailable,
} from "./protocol.ts";
import type {Login} from "./queue.ts";

/** What a publication counts towards the limit besides its payload. */
const overheadBytes = 64;
/** Above this many unacknowledged publications or bytes, a publisher waits even with `acknowledge: false`. */
const busyCount = 4096;
const busyBytes = 1 << 20;

/** Logs the failure of a publication that the application may not be waiting for. */
export function logUnpublished(topic: unknown, error: unknown): void {
  console.error("a publication to %s failed: %s", topic, messageOf(error));
}

interface Outgoing {
  topic: string;
  options: Dict;
  payload: Payload;
  /** The option `once`. */
  retries: boolean;
}

interface Publication extends Outgoing {
  /** Its key in the table of unacknowledged publications. */
  serial: number;
  bytes: number;
  login: Login;
  /** Resolves with the publication id. */
  acknowledged: Deferred<number>;
  /** Its number in the stream, once it has been sent with x_once. */
  sequenceNumber?: number;
  /** Resolves when the latest attempt has ended. */
  inFlight?: Promise<void>;
  /** The error of an attempt that got no response. While it is set, the publication waits for a retry. */
  lost?: WampError;
  /** An earlier attempt got no response, so it may have been published even if this one is refused. */
  resent?: boolean;
}

/** The publications that get an acknowledgement. Those with `once` are numbered, so the cluster can drop duplicates. */
export class OnceStream {
  /**
   * Nothing follows the PUBLISH with the receipt until its response, so that it can be repeated if
   * the receipt is refused.
   */
  isBlocked = false;

  #host: Host;
  #name = randomToken();
  #lastSequence = 0;
  /** In the order of publishing. */
  #unacknowledged = new IdTable<Publication>();
  #bytes = 0;
  #lastSerial = 0;
  /** The router's latest receipt. It orders the publications of a new session after those of earlier ones. */
  #receipt = "";
  /** The connection that has been given the receipt. */
  #connection?: Connection;

  constructor(host: Host) {
    this.#host = host;
  }

  get isAllAcknowledged(): boolean {
    return !this.#unacknowledged.size;
  }

  /** Returns a function that reports whether one of the publications so far has yet to be sent or repeated. */
  watchBacklog(): () => boolean {
    const serial = this.#lastSerial;
    return () => {
      const latest = this.#unacknowledged.get(serial);
      return !!latest && (!latest.inFlight || !!latest.lost);
    };
  }

  /** Resolves with the publication id, or without `waits` when the publication is written. */
  async publish(
    {topic, options, payload, retries}: Outgoing,
    waits: boolean,
    isReady: () => boolean,
  ): Promise<number | undefined> {
    const {requests} = this.#host;
    const count = this.#unacknowledged.size;
    const bytes = payloadBytes(payload) + overheadBytes;
    if (count && this.#bytes + bytes > maxBufferedBytes) {
      throw new WampError(
        unavailable,
        `${count} publications (${this.#bytes} bytes) are unacknowledged: await some of them first`,
      );
    }

    const acknowledged = deferred<number>();
    const serial = ++this.#lastSerial;
    const publication = {topic, options, payload, retries, serial, bytes, login: requests.login, acknowledged};
    this.#unacknowledged.set(serial, publication);
    this.#bytes += bytes;

    const send = (connection: Connection) => {
      this.#send(connection, publication);
      return connection;
    };
    const sent = requests.run(send, {isReady, hasOwnLimit: true}).catch((e) => this.#fail(publication, e));
    // The program may end right after this call. Publications that do not await each other still share the write.
    if (!waits) (await sent)?.flush();
    // A failure to send, such as that of a closed session, also rejects without `waits`.
    if (waits || !this.#unacknowledged.get(serial)) return acknowledged.promise;

    const ended = acknowledged.promise.catch((e) => logUnpublished(topic, e));
    if (count >= busyCount || this.#bytes > busyBytes) await ended;
    return undefined;
  }

  /** Repeats the publications whose responses were lost. */
  async retry(connection: Connection): Promise<void> {
    await Promise.all(this.#unacknowledged.values().map((publication) => publication.inFlight));
    for (const publication of this.#unacknowledged.values()) {
      if (!connection.current) return;
      if (!publication.lost) continue;
      if (publication.login.error || !connection.resumable) {
        this.#fail(publication, publication.login.error ?? publication.lost);
        continue;
      }

      publication.resent = true;
      const attempt = this.#send(connection, publication);
      if (this.isBlocked) await attempt;
    }
  }

  /** Starts a new stream, because the name and the receipt belong to another user. */
  reset(): void {
    this.#name = randomToken();
    this.#lastSequence = 0;
    this.#receipt = "";
  }

  /** Fails the publications that wait for a retry. Call it when all connections are closed. */
  async close(): Promise<void> {
    for (const publication of this.#unacknowledged.values()) {
      await publication.inFlight;
      if (publication.lost) this.#fail(publication, publication.lost);
    }
  }

  #send(connection: Connection, publication: Publication): Promise<void> {
    const options: Dict = {acknowledge: true, ...publication.options};
    // Other routers would pass these options on to subscribers.
    const isNumbered = connection.resumable && publication.retries;
    const sendsReceipt = isNumbered && !!this.#receipt && this.#connection !== connection;
    if (isNumbered) {
      publication.sequenceNumber ??= ++this.#lastSequence;
      options.x_once = [this.#name, publication.sequenceNumber];
      this.#connection = connection;
    }

    if (sendsReceipt) {
      options.x_after = this.#receipt;
      this.isBlocked = true;
    }

    publication.lost = undefined;
    publication.inFlight = this.#attempt(connection, publication, options, sendsReceipt);
    return publication.inFlight;
  }

  async #attempt(
    connection: Connection,
    publication: Publication,
    options: Dict,
    sendsReceipt: boolean,
  ): Promise<void> {
    const onresponse = (published: Message) => {
      if (!publication.login.error) this.#receipt = published[3]?.x_receipt ?? this.#receipt;
      return this.#host.readPublished(publication.topic, published);
    };

    try {
      const message = [Type.Publish, 0, options, publication.topic, ...publication.payload];
      const id = await connection.request(message, {onresponse});
      this.#remove(publication);
      publication.acknowledged.resolve(id);
    } catch (e) {
      if (sendsReceipt && uriOf(e) === invalidArgument && !publication.login.error) {
        this.#receipt = "";
        await this.#send(connection, publication);
      } else if (e instanceof ConnectionLost && publication.sequenceNumber) {
        publication.lost = e;
      } else {
        // The node has not read the receipt.
        if (sendsReceipt && uriOf(e) === payloadSizeExceeded) this.#connection = undefined;
        const text = `${publication.topic} may have been published: the retry was refused (${messageOf(e)})`;
        this.#fail(publication, publication.resent ? new ConnectionLost(mayHaveRun, text) : e);
      }
    }

    if (!sendsReceipt) return;
    this.isBlocked = false;
    this.#host.requests.flush();
  }

  #remove(publication: Publication): void {
    if (this.#unacknowledged.take(publication.serial)) this.#bytes -= publication.bytes;
    publication.lost = undefined;
  }

  #fail(publication: Publication, error: unknown): void {
    this.#remove(publication);
    publication.acknowledged.reject(error);
  }
}
