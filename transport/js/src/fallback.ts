import {ignore} from "./async.ts";
import type {Connection} from "./connection.ts";
import {withDeadline} from "./deadline.ts";
import {notResponding} from "./liveness.ts";
import {post} from "./polling.ts";
import type {Timing} from "./timing.ts";

/** A WebSocket that has not opened within this time may be blocked. */
const hangTime = 2000;
/** The same in a planned move of a client that is polling, because the old node grants only seconds. */
const hangTimeInMove = 300;
/** A node that takes longer to respond may be overloaded, and polling would add to its load. */
const probeTimeout = 3000;
/** A WebSocket that has worked is rarely blocked later, so this many of its failures cause no probe. */
const excusedFailures = 2;
/** After this many WebSockets in a row have been cut during their probation, the client polls. */
export const maxCuts = 3;

/** Opens a connection, passes it to `watch`, and performs the handshake. */
export type Join = (polls: boolean, watch: (connection: Connection) => unknown) => Promise<Connection>;

/**
 * Chooses between WebSocket and long polling, which costs the nodes several times the CPU. A client
 * polls only after this sequence: its WebSocket has failed, the node has responded to a probe, and
 * WebSocket has failed again. An outage that ends between these steps causes no fallback. Probes
 * run in the background, so they delay no failover.
 *
 * Some middleboxes let a WebSocket reach the node, and then cut it. After several such cuts and a
 * probe, the client skips WebSocket. A node in a crash loop looks the same.
 */
export class Fallback {
  #closing: AbortSignal;
  #timing: Timing;
  /** The latest connection that has reached a node used long polling. */
  #polls = false;
  /** The attempts that have reached no node since then. */
  #failures = 0;
  #excusedFailures = 0;
  /** The WebSockets that have been cut during their probation, since one has outlasted it. */
  #cuts = 0;
  #probes = new Map<string, Promise<unknown>>();
  /** The URLs that have responded to a probe, with the time that each took. */
  #offers = new Map<string, number>();

  constructor(closing: AbortSignal, timing: Timing) {
    this.#closing = closing;
    this.#timing = timing;
  }

  get hasSeenCuts(): boolean {
    return this.#cuts > 0;
  }

  hasOffer(url: string): boolean {
    return this.#offers.has(url);
  }

  /** Waits for the probes in flight, and reports whether any has succeeded. */
  async awaitOffer(): Promise<boolean> {
    while (this.#probes.size && !this.#offers.size) await Promise.race(this.#probes.values());
    return this.#offers.size > 0;
  }

  /** Makes one attempt at a URL, which begins with WebSocket unless those keep being cut. */
  async connect(url: string, isMove: boolean, join: Join): Promise<Connection> {
    const probeTime = this.#offers.get(url);
    this.#offers.delete(url);
    const wasPolling = this.#polls;
    const mayPoll = wasPolling || probeTime !== undefined;

    let connection: Connection | undefined;
    let isProbeDue = !mayPoll && this.#failures >= this.#excusedFailures;
    const probe = () => {
      if (isProbeDue) this.#probe(url);
      isProbeDue = false;
    };

    const watch = async (opened: Connection) => {
      connection = opened;
      if (opened.polls) return;

      this.#watchProbation(opened);

      // The time grows while polling fails too, because only a slow WebSocket may be left.
      const pollingHangTime = (isMove ? hangTimeInMove : hangTime) + 100 * this.#failures;
      await opened.timers.sleep(wasPolling ? pollingHangTime : hangTime + 2 * (probeTime ?? 0));
      // An open WebSocket usually waits for a slow login, unless this network is known to block it.
      if (opened.wasReached || opened.closeReason || (opened.socket.readyState && !wasPolling)) return;

      if (mayPoll) opened.close(notResponding);
      else probe();
    };

    // Before a fallback, WebSocket gets two tries, because a load balancer may choose a dead node for one.
    let webSockets = mayPoll && !wasPolling ? 2 : 1;
    if (mayPoll && this.#cuts >= maxCuts) webSockets = 0;

    for (; ; webSockets--) {
      try {
        connection = undefined as Connection | undefined;
        return await join(!webSockets, watch);
      } catch (e) {
        if (!connection || connection.wasReached) throw e;
        if (!mayPoll || !webSockets) {
          this.#failures++;
          // Long polling may have been turned off, so the next attempt must not skip WebSocket.
          if (!webSockets) this.#cuts = Math.min(this.#cuts, maxCuts - 1);
          probe();
          throw e;
        }
        if (connection.closeReason === notResponding) webSockets = 1;
      } finally {
        if (connection?.wasReached) this.#recordReached(connection.polls);
      }
    }
  }

  /** Records that a WebSocket has outlasted its probation. */
  trustWebSocket(): void {
    this.#cuts = 0;
    this.#recordReached(false);
  }

  async #watchProbation(connection: Connection): Promise<void> {
    await Promise.race([connection.opened.promise, connection.closed.promise]);
    await connection.timers.sleep(this.#timing.probation);
    if (!connection.wasReached) return;
    if (!connection.closeReason) return this.trustWebSocket();
    if (!connection.wasCut) return;

    this.#cuts++;
    // A cut login would fail the first connect, which makes further attempts only after a probe.
    if (this.#cuts >= maxCuts || !connection.id) this.#probe(connection.url);
  }

  /** A refused login also shows that its transport works. */
  #recordReached(polls: boolean): void {
    this.#polls = polls;
    this.#failures = 0;
    this.#excusedFailures = excusedFailures;

    // The probes in flight write to the old map. After a cut, a probe may take longer than the next WebSocket.
    if (polls || !this.#cuts) this.#offers = new Map();
  }

  #probe(url: string): void {
    if (this.#probes.has(url)) return;

    const offers = this.#offers;
    const since = performance.now();
    const probe = withDeadline({timeout: probeTimeout, signal: this.#closing}, async ({signal}) => {
      const request = async () => (await post(url, "probe", {signal})).json();
      // The first connect may have no later attempt, so one error of a proxy must not decide it.
      const offer = await (this.#failures > 1 ? request() : request().catch(request).catch(request));
      if (offer.numbered) offers.set(url, performance.now() - since);
    });
    const ended = probe.catch(ignore).then(() => this.#probes.delete(url));
    this.#probes.set(url, ended);
  }
}
