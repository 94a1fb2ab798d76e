// The errors of requests to the HTTP bridge.

import type {Dict} from "../protocol.ts";

export const timedOut = "wamp.error.timeout";
export const networkFailure = "wamp.error.network_failure";
export const unavailable = "wamp.error.unavailable";
export const cutOff = "kleeblatt.error.cut_off";

export class BridgeError extends Error {
  // The bundler renames classes, and consoles show their names.
  static override name = "BridgeError";
  override name = "BridgeError";
  uri: string;
  status: number | undefined;
  args: any[];
  kwargs: Dict;

  constructor(uri: string, text: string, details: {status?: number; args?: any[]; kwargs?: Dict; cause?: unknown}) {
    super(`${uri}: ${text}`, details);
    this.uri = uri;
    this.status = details.status;
    this.args = details.args ?? [];
    this.kwargs = details.kwargs ?? {};
  }
}

/** Returns the error in a reply of the bridge, if it is one. */
export function errorOf(subject: string, status: number, reply?: Dict): BridgeError | undefined {
  if (typeof reply?.error !== "string" || !Array.isArray(reply.args)) return undefined;
  const reason = typeof reply.args[0] === "string" ? reply.args[0] : `status ${status}`;
  return new BridgeError(reply.error, `${subject} failed: ${reason}`, {status, args: reply.args, kwargs: reply.kwargs});
}
