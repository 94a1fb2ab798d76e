import {ignore} from "./async.ts";
import type {Connection} from "./connection.ts";
import {withDeadline} from "./deadline.ts";
import {notResponding} from "./liveness.ts";
import {post} from "./polling.ts";

/** A WebSocket that has not opened within this time may be blocked. */
const hangTime = 2000;
/** The same in a planned move of a client that is polling, because the old node grants only seconds. */
const hangTimeInMove = 300;
/** A node that takes longer to respond may be overloaded, and polling would add to its load. */
const probeTimeout = 3000;
/** A WebSocket that has worked is rarely blocked later, so this many of its failures cause no probe. */
const excusedFailures = 2;

/** Opens a connection, passes it to `watch`, and performs the handshake. */
export type Join = (polls: boolean, watch: (connection: Connection) => unknown) => Promise<Connection>;

/**
 * Chooses between WebSocket and long polling, which costs the nodes several times the CPU. A client
 * polls only after this sequence: its WebSocket has failed, the node has responded to a probe, and
 * WebSocket has failed again. An outage that ends between these steps causes no fallback. Probes
 * run in the background, so they delay no failover.
 */
export class Fallback {
  #closing: AbortSignal;
  /** The latest connection that has reached a node used long polling. */
  #polls = false;
  /** The attempts that have reached no node since then. */
  #failures = 0;
  #excusedFailures = 0;
  #probes = new Map<string, Promise<unknown>>();
  /** The URLs that have responded to a probe, with the time that each took. */
  #offers = new Map<string, number>();

  constructor(closing: AbortSignal) {
    this.#closing = closing;
  }

  hasOffer(url: string): boolean {
    return this.#offers.has(url);
  }

  /** Waits for the probes in flight, and reports whether any has succeeded. */
  async awaitOffer(): Promise<boolean> {
    while (this.#probes.size && !this.#offers.size) await Promise.race(this.#probes.values());
    return this.#offers.size > 0;
  }

  /** Makes one attempt at a URL, which always begins with WebSocket. */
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

      // The time grows while polling fails too, because only a slow WebSocket may be left.
      const pollingHangTime = (isMove ? hangTimeInMove : hangTime) + 100 * this.#failures;
      await opened.timers.sleep(wasPolling ? pollingHangTime : hangTime + 2 * (probeTime ?? 0));
      // An open WebSocket usually waits for a slow login, unless this network is known to block it.
      if (opened.wasReached || opened.closeReason || (opened.socket.readyState && !wasPolling)) return;

      if (mayPoll) opened.close(notResponding);
      else probe();
    };

    // Before a fallback, WebSocket gets two tries, because a load balancer may choose a dead node for one.
    for (let webSockets = mayPoll && !wasPolling ? 2 : 1; ; webSockets--) {
      try {
        connection = undefined as Connection | undefined;
        return await join(!webSockets, watch);
      } catch (e) {
        if (!connection || connection.wasReached) throw e;
        if (!mayPoll || !webSockets) {
          this.#failures++;
          probe();
          throw e;
        }
        if (connection.closeReason === notResponding) webSockets = 1;
      } finally {
        if (connection?.wasReached) this.#recordReached(connection.polls);
      }
    }
  }

  /** A refused login also shows that its transport works. */
  #recordReached(polls: boolean): void {
    this.#polls = polls;
    this.#failures = 0;
    this.#excusedFailures = excusedFailures;
    this.#offers = new Map(); // the probes in flight write to the old one
  }

  #probe(url: string): void {
    if (this.#probes.has(url)) return;

    const offers = this.#offers;
    const since = performance.now();
    const probe = withDeadline({timeout: probeTimeout, signal: this.#closing}, async (signal) => {
      const request = async () => (await post(url, "probe", {signal})).json();
      // The first connect may have no later attempt, so one error of a proxy must not decide it.
      const offer = await (this.#failures > 1 ? request() : request().catch(request).catch(request));
      if (offer.numbered) offers.set(url, performance.now() - since);
    });
    const ended = probe.catch(ignore).then(() => this.#probes.delete(url));
    this.#probes.set(url, ended);
  }
}
