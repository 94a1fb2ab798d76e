import {ignore} from "./async.ts";
import type {Connection} from "./connection.ts";
import {uriOf} from "./errors.ts";
import {type Dict, invalidArgument, maxEvents, type Message, payloadSizeExceeded, Type} from "./protocol.ts";
import type {Topic} from "./topic.ts";

/** The result of kleeblatt.session.resume. It is empty if the router cannot resume. */
export interface ResumeResult {
  replayed?: number;
  pending?: boolean;
}

const maxEarlierSessions = 16;
/** How long the resume of a planned move waits for the old connection's last events. */
const maxFlushWait = 3000;

/**
 * The position from which the router resumes the kept topics. The router replays, orders and
 * de-duplicates their events.
 */
export class Resumer {
  /** The latest position that the router has sent. */
  #position: string | null = null;
  /** The part of the latest position before its dot, which the router does not repeat. */
  #base = "";
  /** The subscription and publication of each kept event since that position. */
  #seen: number[][] = [];
  /** The connection that position and seen follow: the last one to call resume. */
  #tracked?: Connection;
  /** The latest session ids, so that the router does not replay the client's own publications. */
  #sessionIds: number[] = [];
  #ongap: (gap: Dict) => void;

  constructor(ongap: (gap: Dict) => void) {
    this.#ongap = ongap;
  }

  get hasPosition(): boolean {
    return !!this.#position;
  }

  /** Whether a connection that has yet to resume can do so from one that is still open. */
  get isMoving(): boolean {
    return !!this.#position && !!this.#tracked && !this.#tracked.isLost;
  }

  addSession(id: number): void {
    this.#sessionIds = [id, ...this.#sessionIds.slice(0, maxEarlierSessions)];
  }

  /** Records an event of a kept topic. */
  record(connection: Connection, [, subscription, publication, details]: Message): void {
    if (connection !== this.#tracked || details.retained) return;
    this.#seen.push([subscription, publication]);
    if (this.#seen.length > maxEvents) this.#setPosition(null);
  }

  dropPosition(): void {
    this.#setPosition(null);
    this.#tracked = undefined;
  }

  /** Forgets everything that belongs to the previous user. */
  reset(): void {
    this.dropPosition();
    this.#sessionIds = [];
  }

  /**
   * Subscribes to positions, and resumes the kept topics of earlier connections. `subscribed` resolves when those are
   * subscribed; without it both requests are pipelined. Resolves with undefined if the connection is no longer current.
   */
  async resume(
    connection: Connection,
    topics: Topic[],
    subscribed?: Promise<unknown>,
  ): Promise<ResumeResult | undefined> {
    const onposition = ([position, gaps]: any[]) => {
      if (connection !== this.#tracked || connection.isFormer) return;
      this.#setPosition(this.#completePosition(position));
      for (const gap of gaps ?? []) this.#ongap(gap);
    };

    const watching = connection.resumable
      ? connection.watch("kleeblatt.session.on_position", onposition, {x_keep: true})
      : 0;
    const canResume = subscribed ? await subscribed.then(() => watching) : watching;
    // In a planned move, the new node holds the events since SUBSCRIBED, and the old one delivers the earlier ones.
    if (subscribed && canResume && connection.current && this.isMoving) {
      await Promise.race([this.#tracked!.catchUp(), connection.timers.sleep(maxFlushWait)]);
    }
    if (!connection.current) return undefined;

    const call = () => this.#callResume(connection, topics);
    const response = canResume ? connection.retry("still trying to resume the session", call).catch(ignore) : undefined;
    if (connection.resumable) this.#track(connection, topics, response);
    const result = (await response) as ResumeResult | undefined;
    const watchId = await watching;
    if ((result && watchId) || !connection.current) return result;

    // The router cannot resume, or denies it.
    if (connection.resumable) {
      console.warn(`${connection.url} refuses to resume sessions, so keep has no effect: check the role's deny rules`);
    }
    this.dropPosition();
    for (const topic of topics) topic.isInterrupted = true;
    // It withholds kept events while the session watches positions, so the gap lasts until UNSUBSCRIBED.
    if (watchId) await connection.request([Type.Unsubscribe, 0, watchId]).catch(ignore);
    return {};
  }

  /** A text that begins with "." or "~" replaces the previous position from its dot on. */
  #completePosition(text: string): string {
    if (!/^[.~]/.test(text)) this.#base = "";

    const baseLength = Math.max(text.indexOf("."), 0);
    this.#base += text.slice(0, baseLength);
    return this.#base + text.slice(baseLength);
  }

  #setPosition(position: string | null): void {
    this.#position = position;
    this.#seen = [];
  }

  async #callResume(connection: Connection, topics: Topic[]): Promise<ResumeResult> {
    const position = this.#position;
    const ids = [];
    for (const topic of topics) {
      if (!position || topic.subscribed !== connection) topic.isInterrupted = true;
      else if (topic.listeners.size) ids.push(topic.id);
    }

    const args = [position, position ? this.#seen : [], ids];
    try {
      return await connection.call("kleeblatt.session.resume", args, {was: this.#sessionIds.slice(1)});
    } catch (e) {
      if (!position || ![invalidArgument, payloadSizeExceeded].includes(uriOf(e))) throw e;
      this.#position = null;
      if (!connection.current) throw e;
      return this.#callResume(connection, topics);
    }
  }

  /**
   * Ignores the previous connection's positions and kept events from now on. Without a position nothing is replayed, so
   * the topics are handed over like ordinary ones.
   */
  #track(connection: Connection, topics: Topic[], resumed: unknown): void {
    this.#tracked = connection;
    for (const topic of topics) {
      topic.finishHandover();
      if (this.#position || topic.subscribed !== connection) topic.source = connection;
      else if (topic.source !== connection) topic.handover = topic.holdEvents(resumed);
    }
  }
}
