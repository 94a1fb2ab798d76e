// In Node.js, a WebSocket that is closed waits without a limit until the other side closes it too.
// With a frozen node, its TCP socket would keep the process alive.

import {type Dispatcher, globalDispatcher} from "./addresses.ts";
import {builtin} from "./runtime.ts";

/** How long a node has to complete the closing handshake. */
const closeTimeout = 1000;

export interface TcpSocket {
  destroy(): void;
}

/**
 * Returns a dispatcher that reports the TCP socket of a WebSocket. Only the built-in class of
 * Node.js accepts one, so any other class gets `dispatcher` as it is.
 */
export function watchSocket(
  dispatcher: Dispatcher | undefined,
  onsocket: (socket: TcpSocket) => void,
): Dispatcher | undefined {
  const isBuiltIn = builtin("node:process")?.versions.undici && builtin("node:http").WebSocket === WebSocket;
  const next = dispatcher ?? globalDispatcher();
  if (!isBuiltIn || !next) return dispatcher;

  return {
    dispatch(options, handler: any) {
      const {onUpgrade} = handler;
      handler.onUpgrade &&= function (status: number, headers: unknown, socket: TcpSocket) {
        onsocket(socket);
        return onUpgrade.call(this, status, headers, socket);
      };
      return next.dispatch(options, handler);
    },
  };
}

/** Destroys the socket of a closed WebSocket soon. The timer does not keep the process alive. */
export function destroySoon(socket: TcpSocket): void {
  builtin("node:timers")
    .setTimeout(() => socket.destroy(), closeTimeout)
    .unref();
}
