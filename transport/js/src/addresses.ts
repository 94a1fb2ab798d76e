import {builtin} from "./runtime.ts";

/** The part of undici's Dispatcher that the WebSocket of Node.js uses. */
export interface Dispatcher {
  /** The IP address to which it connects. undici does not use this. */
  address?: string;
  dispatch(options: {origin: string; headers: object}, handler: unknown): unknown;
}

interface HostAddress {
  address: string;
  family: number;
}

/** Returns the dispatcher that has the application's settings for proxies and TLS. */
export function globalDispatcher(): Dispatcher | undefined {
  return (globalThis as any)[Symbol.for("undici.globalDispatcher.1")];
}

/**
 * Node.js stays with the first address that accepts a TCP connection, which a frozen node still
 * does. This returns a dispatcher for each further address of the URL's host. Other runtimes do not
 * let a WebSocket choose its address, and get none.
 *
 * The list omits `avoided`, and begins with its successor. If the host does not have that address,
 * its first one is avoided.
 */
export async function otherAddresses(url: string, avoided?: string): Promise<Dispatcher[]> {
  const agent = globalDispatcher();
  if (!agent) return [];

  const {host, hostname} = new URL(url);
  const found: HostAddress[] = await new Promise<HostAddress[]>((resolve) => {
    builtin("node:dns").lookup(hostname, {all: true}, (_: unknown, all = []) => resolve(all));
  }).catch(() => []);

  const avoidedIndex = found.findIndex(({address}) => address === avoided);
  found.push(...found.splice(0, avoidedIndex));
  return found.slice(1).map(({address, family}) => ({
    address,
    dispatch(options, handler) {
      const origin = options.origin.replace(`//${hostname}`, family === 6 ? `//[${address}]` : `//${address}`);
      // The name for the certificate is also taken from the Host header.
      return agent.dispatch({...options, origin, headers: {...options.headers, host}}, handler);
    },
  }));
}
