import type {Options, Session, Status} from "../kleeblatt.js";
import type {Timers} from "./async.ts";
import type {Codec} from "./codec.ts";
import type {Connection} from "./connection.ts";
import type {WampError} from "./errors.ts";
import type {Obstacles} from "./obstacles.ts";
import type {Message} from "./protocol.ts";
import type {RequestQueue} from "./queue.ts";
import type {Timing} from "./timing.ts";

/** The parts of a session that its features share. */
export interface Host {
  realm: string;
  codec: Codec;
  timing: Timing;
  /** The option of that name. */
  hideErrors?: boolean;
  requests: RequestQueue;
  /** The open connections that the session has left in a minority, from the newest on. */
  formers: Connection[];
  /** They stop when the session closes. */
  timers: Timers;
  /** Aborts when the session closes. */
  closing: AbortSignal;
  /** They get each status before the application does. */
  watchers: Set<(status: Status) => void>;
  obstacles: Obstacles;
  /** Set while a prepared session has not begun to connect. It makes the session begin. */
  start?: () => void;
  /** For the outbox module, which must not have its own copy of WampError. */
  library: {WampError: typeof WampError; msgpack: Codec};
  /** Closes the session without waiting for its publications, and so without another login. It never rejects. */
  leave(): Promise<void>;
  /** Notifies the application that the router has ended a subscription, membership, registration or testament. */
  reportRefusal(error: WampError, subject: {topic?: string; procedure?: string}): void;
  /** Returns the publication id of a PUBLISHED, and notifies the application if a history has skipped the event. */
  readPublished(topic: string, published: Message): number;
}

/** The property of a session through which the outbox and sync modules reach its Host. */
export const hostKey: unique symbol = /* @__PURE__ */ Symbol.for("kleeblatt.host");

export type HostedSession = Session & {readonly [hostKey]: Host};

/** The property of `connect` through which the React module gets a session synchronously. */
export const prepareKey: unique symbol = /* @__PURE__ */ Symbol.for("kleeblatt.prepare");

/**
 * Returns a session that connects after `Host.start`. A login as another user than that of
 * `predecessor` is a change of user.
 */
export type Prepare = (urls: unknown, options: Options, predecessor?: Session) => HostedSession;
