// WAMP message types, error URIs and the limits that several modules share.

/** A WAMP message: its type, followed by the elements that the type defines. */
export type Message = any[];
export type Dict = Record<string, any>;
export type MessageHandler = (message: Message) => unknown;

export const enum Type {
  Hello = 1,
  Welcome = 2,
  Abort = 3,
  Challenge = 4,
  Authenticate = 5,
  Goodbye = 6,
  Error = 8,
  Publish = 16,
  Subscribe = 32,
  Subscribed = 33,
  Unsubscribe = 34,
  Event = 36,
  Call = 48,
  Cancel = 49,
  Result = 50,
  Register = 64,
  Unregister = 66,
  Invocation = 68,
  Interrupt = 69,
  Yield = 70,
}

/** Reports whether a request subscribes, registers or does the reverse. A ping is an UNSUBSCRIBE for the id 1 or 2. */
export function changesTables([type, , id]: Message): boolean {
  return type === Type.Unsubscribe ? id > 2 : type !== Type.Publish && type !== Type.Call;
}

export const canceled = "wamp.error.canceled";
export const featureNotSupported = "wamp.error.feature_not_supported";
export const invalidArgument = "wamp.error.invalid_argument";
export const mayHaveRun = "kleeblatt.error.may_have_run";
export const networkFailure = "wamp.error.network_failure";
export const noSuchProcedure = "wamp.error.no_such_procedure";
export const payloadSizeExceeded = "wamp.error.payload_size_exceeded";
export const runFailed = "kleeblatt.error.run_failed";
export const timedOut = "wamp.error.timeout";
export const unavailable = "wamp.error.unavailable";

/** Reports whether a callee serves the procedure, and not the router. */
export function hasCallee(procedure: string): boolean {
  return !/^(wamp|kleeblatt)\.(?!run\.)/.test(procedure);
}

export const drainTopic = "kleeblatt.node.on_drain";

/** The router's errors for a call whose callee, or the callee's node, was lost. */
export const calleeLostErrors = [canceled, networkFailure];
/** Errors after which the same request may succeed later. */
export const transientErrors = [canceled, networkFailure, unavailable, timedOut, "wamp.error.authorization_failed"];

/** Returns the URI at which one registration of a resumable procedure serves its runs. */
export function privateProcedure(procedure: string, name: string): string {
  return `kleeblatt.run.${procedure}.${name}`;
}

/** A paced read with a window above twice this size is confirmed each time that this many bytes have arrived. */
export const confirmBytes = 256 << 10;
/** Requests that wait for a response, and requests that wait for a connection. */
export const maxRequests = 16384;
/** Events that are held back or remembered during a drain, and events received since the last position. */
export const maxEvents = 65536;
/** Bytes in the socket's send buffer, of unacknowledged `once` publications, of waiting requests and of held events. */
export const maxBufferedBytes = 16 << 20;
/** The largest message that a node can be configured to accept. */
export const maxMessageBytes = 16 << 20;
