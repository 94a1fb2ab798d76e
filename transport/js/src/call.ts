import {callApplication, type Signal} from "./async.ts";
import type {Connection} from "./connection.ts";
import {withDeadline} from "./deadline.ts";
import {detailsKey} from "./details.ts";
import {ConnectionLost, uriOf} from "./errors.ts";
import type {Host} from "./host.ts";
import {toWireOptions} from "./options.ts";
import {encodePayload, payloadBytes, resultValue} from "./payload.ts";
import {calleeLostErrors, type Dict, type Message, noSuchProcedure, timedOut, Type, unavailable} from "./protocol.ts";

const maxRetries = 8;
const maxDrainBackoff = 1000;
/** How much later than this client a callee is expected back after an outage. */
const calleeReturnTime = 5000;

export interface CallHooks {
  /** A further condition on the connection. */
  isReady?: () => boolean;
  /** Called when a connection is ready for the CALL, which `request` sends. */
  send?: (connection: Connection, message: Message, request: () => Promise<unknown>) => Promise<unknown>;
}

function isRetryable(error: unknown, followsOutage: boolean): boolean {
  if (error instanceof ConnectionLost || calleeLostErrors.includes(uriOf(error))) return true;
  // A lost callee needs a moment to register again.
  return followsOutage && uriOf(error) === noSuchProcedure;
}

function isDrainRefusal(error: unknown): boolean {
  return uriOf(error) === unavailable && (error as {[detailsKey]?: Dict})[detailsKey]?.x_cause === "shutting_down";
}

/** Calls a procedure for the application, and retries an idempotent call. */
export function call(
  host: Host,
  procedure: string,
  args: unknown,
  parsedOptions: Dict,
  hooks: CallHooks,
): Promise<any> {
  const {requests, codec, timers, timing} = host;
  const {kwargs, timeout, idempotent, onprogress, signal, ...options} = parsedOptions;
  const wireOptions = toWireOptions(codec, options);
  wireOptions.receive_progress = !!onprogress;
  const payload = encodePayload(codec, args, kwargs, true);
  const message = [Type.Call, 0, wireOptions, procedure, ...payload];

  const bytes = payloadBytes(payload);
  const {login} = requests;
  const detail = () => `: the message ${sentOn ? "may have been" : "was not"} sent`;

  /** The connection of the latest attempt, and whether the call waits for its search. */
  let sentOn: Connection | undefined;
  let awaitsSearch = false;

  function isReady(connection: Connection): boolean {
    if (awaitsSearch ? sentOn!.isInFirstRound : connection.awaitsEarlierCalls) return false;
    // A signal aborts its calls one by one, and the later ones must not take the places of the earlier ones.
    return connection.hasFreeCall && !signal?.aborted && (hooks.isReady?.() ?? true);
  }

  function send(connection: Connection, attempt: number, deadline?: Signal): Promise<any> {
    sentOn = connection;
    let first = true;
    return connection.callProcedure(message, {
      signal: deadline,
      // The second reason is that of AbortSignal.timeout.
      hasTimedOut: () => uriOf(deadline!.reason) === timedOut || deadline!.reason?.name === "TimeoutError",
      onresponse: (result) => resultValue(result[3], result[4]),
      onprogress(result) {
        const retry = attempt > 1 ? [{attempt, first}] : [];
        first = false;
        callApplication<unknown[]>(onprogress, resultValue(result[3], result[4]), ...retry);
      },
    });
  }

  async function sendAndRetry(deadline?: Signal): Promise<any> {
    const awaitsReconnect = requests.connection?.current === false;
    const followsOutage = awaitsReconnect || performance.now() - requests.reconnectedAt < calleeReturnTime;
    let retries = 0;

    for (let attempt = 1; ; attempt++) {
      try {
        const run = (connection: Connection) => {
          const request = () => send(connection, attempt, deadline);
          return hooks.send ? hooks.send(connection, message, request) : request();
        };
        return await requests.run(run, {isReady, signal: deadline, bytes, login});
      } catch (e) {
        awaitsSearch = !!sentOn?.mayRetryAfterSearch(e);
        if (awaitsSearch) {
          attempt--; // no callee has seen it
          continue;
        }
        if (!idempotent || deadline?.aborted) throw e;

        // A drain ends by itself, however long it takes, so its refusals do not use up the retries.
        if (isDrainRefusal(e)) {
          await timers.sleep(timing.backoff(attempt - 1, maxDrainBackoff));
          continue;
        }

        if (retries >= maxRetries || !isRetryable(e, followsOutage || attempt > 1)) throw e;
        await timers.sleep(timing.backoff(retries, 10_000));
        retries++;
      }
    }
  }

  return timeout || signal ? withDeadline({name: procedure, timeout, signal, detail}, sendAndRetry) : sendAndRetry();
}
