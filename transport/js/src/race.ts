import {deferred, onAbort, Timers} from "./async.ts";
import type {Connection} from "./connection.ts";

/** What a connection attempt knows about the race in which it takes part. */
export interface Race {
  /** Aborts when the race is decided. */
  signal: AbortSignal;
  /** Starts the attempt's head start. */
  onDialing(): void;
  /** In a search, the number of nodes that the winner's node has to exceed. */
  reachAbove?: number;
  /** In a search, it provides the ticket once the node of this connection has sent CHALLENGE. */
  takeToken?(connection: Connection): Promise<string>;
}

/**
 * Returns the first connection that an attempt opens, or undefined if all fail. Each attempt starts
 * when the previous one has failed or has used up its head start. An exception ends the race, and so does `stop`.
 */
export async function raceConnections<T>(
  targets: T[],
  headStart: number,
  attempt: (target: T, race: Race) => Promise<Connection | undefined>,
  stop?: AbortSignal,
): Promise<Connection | undefined> {
  const controller = new AbortController();
  const {signal} = controller;
  const timers = new Timers();
  const outcome = deferred<Connection | undefined>();

  const run = async (target: T, onDialing: () => void) => {
    try {
      const connection = await attempt(target, {signal, onDialing});
      if (!connection) return;
      if (signal.aborted) connection.close("closed by the client");
      outcome.resolve(connection);
    } catch (e) {
      outcome.reject(e);
    }
    controller.abort();
    timers.stop();
  };

  const runAll = async () => {
    const attempts = [];
    for (const target of targets) {
      if (signal.aborted) break;
      const overdue = deferred();
      const ended = run(target, () => timers.sleep(headStart).then(overdue.resolve));
      attempts.push(ended);
      await Promise.race([ended, overdue.promise]);
    }

    await Promise.all(attempts);
    timers.stop();
    outcome.resolve(undefined);
  };

  const removeListener = onAbort(stop, () => controller.abort());
  runAll().then(removeListener);
  return outcome.promise;
}
