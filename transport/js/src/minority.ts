import type {Connection} from "./connection.ts";
import type {Dialer} from "./dialer.ts";
import type {Host} from "./host.ts";
import type {OnceStream} from "./once.ts";

const maxFormerConnections = 4;
/** How long a former connection serves after the end of the partition, so that all nodes learn the new routes. */
const retireDelay = 2000;
/** How long new calls wait for the errors of a former connection, whose node may no longer respond. */
const formerPatience = 1000;

/**
 * Leaves a node that has lost more nodes than it reaches, if a node that reaches more accepts the client.
 * The old connection stays open until the partition ends, for the callers and callees that cannot move.
 */
export class MinorityWatcher {
  #host: Host;
  #dialer: Dialer;
  #once: OnceStream;
  #onfound: (old: Connection, connection: Connection) => void;
  #search?: AbortController;
  /** The reach with which the search has begun. */
  #searchReach = 0;

  constructor(
    host: Host,
    dialer: Dialer,
    once: OnceStream,
    onfound: (old: Connection, connection: Connection) => void,
  ) {
    this.#host = host;
    this.#dialer = dialer;
    this.#once = once;
    this.#onfound = onfound;
    host.closing.addEventListener("abort", () => this.stopSearch());
  }

  /** Follows the notices of a connection that has become the current one. */
  watch(connection: Connection): void {
    connection.onminority = () => this.#onNotice(connection);
    this.#onNotice(connection);
  }

  stopSearch(): void {
    this.#search?.abort();
    this.#search = undefined;
  }

  async #onNotice(connection: Connection): Promise<void> {
    const notice = connection.minorityNotice;
    const [reach] = notice;

    if (connection.isFormer && !reach) {
      await connection.timers.sleep(retireDelay);
      if (connection.minorityNotice === notice) connection.retire();
    } else if (connection.current) {
      if (reach && !this.#search) this.#once.searchedAt = Date.now();

      // With a lower reach, the nodes that have refused the client may accept it. With a higher one,
      // an attempt in flight may lead to a node that is no better.
      if (reach !== this.#searchReach) this.stopSearch();
      if (reach && !this.#search && !connection.isDraining && !this.#host.closing.aborted) this.#leave(connection);
    }
  }

  async #leave(old: Connection): Promise<void> {
    this.#search = new AbortController();
    this.#searchReach = old.minorityNotice[0];
    const {signal} = this.#search;
    const {formers, requests} = this.#host;

    const endFirstRound = () => {
      old.isInFirstRound = false;
      requests.flush();
    };
    old.isInFirstRound = true;
    signal.addEventListener("abort", endFirstRound);

    let connection = await this.#dialer.searchBetterNode(old, signal, endFirstRound);
    const stay = this.#once.remainingStay;
    if (connection && !signal.aborted && stay > 0) {
      connection.leave(0);
      endFirstRound();
      await old.timers.sleep(stay);
      if (signal.aborted) return;
      connection = await this.#dialer.searchBetterNode(old, signal, endFirstRound);
    }
    if (!connection || signal.aborted) return connection?.leave(0);

    formers.unshift(old);
    old.closed.promise.then(() => formers.splice(formers.indexOf(old), 1));
    formers.filter(({isRetiring}) => !isRetiring)[maxFormerConnections]?.retire();

    old.becomeFormer();
    connection.awaitsEarlierCalls = old.callsInFlight > 0;
    this.#onfound(old, connection);
    if (!connection.awaitsEarlierCalls) return;

    // The second sleep lets the errors that have arrived together with the pong cause their retries.
    await Promise.race([old.ping(), connection.timers.sleep(formerPatience)]);
    await connection.timers.sleep(1);
    connection.awaitsEarlierCalls = false;
    requests.flush();
  }
}
