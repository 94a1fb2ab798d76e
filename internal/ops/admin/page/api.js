// Requests to the node. The token stays in this module's memory: the page never puts it in a URL, a cookie or the browser's storage.

const retryDelay = 1000;
/** A connection that is silent for this long is replaced, because a partition does not close it. */
const timeout = 5000;

let token = "";
/** Dispatches "change" when the token is set or forgotten. */
export const auth = new EventTarget();
/** Whether the node has rejected the last token. */
export let rejected = false;

export function hasToken() {
  return token !== "";
}

/**
 * @param {string} value "" forgets the token
 * @param {boolean} wasRejected
 */
export function setToken(value, wasRejected = false) {
  const sendable = /^[ -~]*$/.test(value); // fetch throws on other characters in a header
  token = sendable ? value : "";
  rejected = wasRejected || !sendable;
  auth.dispatchEvent(new Event("change"));
}

/**
 * Sends a request. If the node or a proxy refuses it, the error has the reason.
 * @param {string} path
 * @param {RequestInit} options
 */
export async function request(path, options) {
  const sent = token;
  // The URL is relative and Authorization stays free, because a proxy may add a path prefix and a login of its own.
  const response = await fetch("." + path, {...options, headers: sent ? {"Kleeblatt-Token": sent} : {}});
  if (isFromProxy(response)) {
    const problem = response.status >= 500 ? "the node is not responding" : "the request did not reach the node";
    throw new Error(`${problem} (status ${response.status} from a proxy)`);
  }
  if (response.status === 401 && sent && sent === token) setToken("", true);
  if (!response.ok) throw new Error((await response.text()).trim());
  return response;
}

/**
 * Recognizes a proxy's own page. The node's errors are plain text, and never have the statuses of a gateway.
 * @param {Response} response
 */
function isFromProxy({ok, status, headers}) {
  const type = headers.get("Content-Type") ?? "";
  return ok ? type.startsWith("text/html") : status === 502 || status === 504 || !type.startsWith("text/plain");
}

/**
 * Fetches JSON.
 * @param {string} path
 * @param {Record<string, string>} query empty values are omitted
 */
export async function get(path, query = {}) {
  const search = new URLSearchParams(Object.entries(query).filter(([, value]) => value));
  return (await request(`${path}?${search}`, {signal: AbortSignal.timeout(timeout)})).json();
}

/**
 * Describes why a request failed.
 * @param {unknown} err
 */
export function reason(err) {
  return err instanceof Error && err.name === "Error" ? err.message : "the node is not responding";
}

/**
 * Receives server-sent events, and reconnects for as long as the page is open. It uses fetch because an EventSource
 * cannot send the token.
 * @param {string} path
 * @param {() => boolean} allowed false while the page must stay disconnected
 * @param {(name: string, data: any) => void} onEvent
 * @param {(reason: string) => void} onClose
 * @param {AbortSignal} [signal] ends the subscription
 */
export async function subscribe(path, allowed, onEvent, onClose, signal = new AbortController().signal) {
  while (!signal.aborted) {
    while (!allowed()) await new Promise((done) => setTimeout(done, 100));
    const stop = new AbortController();
    let timer = 0;
    const resetTimer = () => {
      clearTimeout(timer);
      timer = setTimeout(() => stop.abort(), timeout);
    };
    resetTimer();
    let why = "the connection was closed";
    try {
      const {body} = await request(path, {signal: AbortSignal.any([stop.signal, signal])});
      if (body) await readEvents(body, (name, data) => {
        resetTimer();
        if (!allowed()) stop.abort();
        else onEvent(name, data);
      });
    } catch (err) {
      why = reason(err);
    }
    clearTimeout(timer);
    if (stop.signal.aborted || signal.aborted || !allowed()) continue;
    onClose(why);
    await new Promise((done) => setTimeout(done, retryDelay));
  }
}

/**
 * @param {ReadableStream<Uint8Array>} body
 * @param {(name: string, data: any) => void} onEvent
 */
async function readEvents(body, onEvent) {
  const reader = body.getReader();
  const decoder = new TextDecoder();
  let rest = "";
  for (;;) {
    const {value, done} = await reader.read();
    if (done) return;
    const events = (rest + decoder.decode(value, {stream: true})).split("\n\n");
    rest = events.pop() || "";
    for (const event of events) {
      const [name, data] = event.split("\ndata: ");
      onEvent(name.replace("event: ", ""), JSON.parse(data));
    }
  }
}
