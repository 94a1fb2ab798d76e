"""Resolves host names and opens TCP connections, directly or through an HTTP proxy."""

import asyncio
import contextlib
import itertools
import os
import socket
import threading
import weakref
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any, NamedTuple, TypeAlias
from urllib.parse import urlsplit

from ._proxy import Proxy
from ._tasks import Tasks, reject, resolve

# A resolver waits 5 s for each name server that is down, and may do so for several search domains.
LOOKUP_TIMEOUT = 30
# The head start of each address over the next one, as in RFC 8305.
ATTEMPT_DELAY = 0.25

Connector: TypeAlias = Callable[[], Awaitable[socket.socket]]


class Address(NamedTuple):
    family: int
    sockaddr: Any


@dataclass(slots=True)
class Route:
    """The way to one URL."""

    url: str
    proxy: Proxy | None
    # The addresses of the node or the proxy. `connect` leaves only those in the list that it has not used up.
    addresses: "asyncio.Future[list[Address]]"
    # The address to which `connect` has connected last.
    connected: Address | None = None


class Network:
    """Opens the sockets of one session, and can release them without its event loop."""

    def __init__(self, tasks: Tasks) -> None:
        self._tasks = tasks
        self._loop = tasks.loop
        # Each socket with its inode number.
        self._sockets: weakref.WeakKeyDictionary[socket.socket, int] = weakref.WeakKeyDictionary()

    def find_route(self, url: str, proxy: Proxy | None, avoided: Address | None) -> Route:
        """Starts to resolve the host of the proxy, or else that of the URL. The avoided address comes last."""
        host, port = _host_and_port(url) if proxy is None else (proxy.host, proxy.port)
        addresses: asyncio.Future[list[Address]] = self._loop.create_future()

        def look_up() -> None:
            with contextlib.suppress(RuntimeError):  # the loop has closed
                try:
                    self._loop.call_soon_threadsafe(resolve, addresses, _start_after(avoided, _look_up(host, port)))
                except (OSError, UnicodeError) as error:
                    self._loop.call_soon_threadsafe(reject, addresses, error)

        # A lookup cannot be interrupted. In an executor it would delay the end of the loop or of the program.
        try:
            if _is_numeric(host):
                addresses.set_result(_look_up(host, port))
            else:
                threading.Thread(target=look_up, name="kleeblatt-resolver", daemon=True).start()
        except (OSError, RuntimeError) as error:
            # No thread can start at exit, when a blocking session may still be finishing its publications.
            if threading.main_thread().is_alive():
                reject(addresses, error)
            else:
                look_up()
        return Route(url, proxy, addresses)

    async def connect(self, route: Route) -> socket.socket:
        """Returns a socket that leads to the node. The route must have addresses."""
        try:
            sock, route.connected = await self._connect_first(route.addresses.result())
        except OSError as error:
            if route.proxy is None:
                raise
            raise OSError(f"{route.proxy} is unreachable: {error}") from error
        try:
            if route.proxy is not None:
                await route.proxy.open_tunnel(sock, *_host_and_port(route.url))
        except BaseException:
            sock.close()
            raise
        return sock

    async def _connect_first(self, addresses: list[Address]) -> tuple[socket.socket, Address]:
        """Returns the first connection that succeeds. Only the addresses that are worth another attempt remain."""
        untried = addresses.copy()
        addresses.clear()
        attempts: dict[asyncio.Task[socket.socket | OSError], Address] = {}
        failures: list[str] = []
        try:
            while untried or attempts:
                if untried:
                    address = untried.pop(0)
                    attempts[self._tasks.spawn(self._connect(address))] = address
                delay = ATTEMPT_DELAY if untried else None
                done, _ = await asyncio.wait(attempts, timeout=delay, return_when=asyncio.FIRST_COMPLETED)
                for attempt in [attempt for attempt in attempts if attempt in done]:
                    address = attempts.pop(attempt)
                    outcome = attempt.result()
                    if isinstance(outcome, socket.socket):
                        addresses += [*untried, *attempts.values()]
                        return outcome, address
                    failures.append(str(outcome))
            raise OSError(", ".join(failures))
        finally:
            for attempt in attempts:
                attempt.cancel()
                attempt.add_done_callback(_close_result)

    async def _connect(self, address: Address) -> socket.socket | OSError:
        try:
            with contextlib.ExitStack() as on_failure:
                sock = on_failure.enter_context(socket.socket(address.family, socket.SOCK_STREAM, socket.IPPROTO_TCP))
                self._sockets[sock] = _inode(sock)
                sock.setblocking(False)
                await self._loop.sock_connect(sock, address.sockaddr)
                on_failure.pop_all()
        except OSError as error:
            return error
        return sock

    def _open_sockets(self) -> list[socket.socket]:
        # A forked process may have closed a descriptor, and reused its number.
        return [sock for sock, inode in list(self._sockets.items()) if _inode(sock) == inode]

    def shut_down(self) -> None:
        """Ends all connections."""
        for sock in self._open_sockets():
            with contextlib.suppress(OSError):
                sock.shutdown(socket.SHUT_RDWR)

    def disown(self) -> None:
        """Lets go of the parent's connections in a forked process, without sending anything on them."""
        sockets = self._open_sockets()
        null = os.open(os.devnull, os.O_RDWR)
        for sock in sockets:
            os.dup2(null, sock.fileno(), inheritable=False)
        os.close(null)


def _host_and_port(url: str) -> tuple[str, int]:
    parts = urlsplit(url)
    return parts.hostname or "", parts.port or (443 if parts.scheme == "wss" else 80)


def _is_numeric(host: str) -> bool:
    try:
        socket.inet_pton(socket.AF_INET6 if ":" in host else socket.AF_INET, host)
    except (OSError, ValueError):
        return False
    return True


def _look_up(host: str, port: int) -> list[Address]:
    """Returns the addresses in the resolver's order, but alternates between IPv6 and IPv4, because one may be down."""
    families: dict[int, list[Address]] = {}
    for family, _, _, _, sockaddr in dict.fromkeys(socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)):
        families.setdefault(family, []).append(Address(family, sockaddr))
    return [address for group in itertools.zip_longest(*families.values()) for address in group if address]


def _start_after(avoided: Address | None, addresses: list[Address]) -> list[Address]:
    first = addresses.index(avoided) + 1 if avoided in addresses else 0
    return addresses[first:] + addresses[:first]


def _inode(sock: socket.socket) -> int:
    """Returns -1 if the socket is closed, and on Windows, where it has no inode."""
    try:
        return os.fstat(sock.fileno()).st_ino
    except OSError:
        return -1


def _close_result(attempt: "asyncio.Task[socket.socket | OSError]") -> None:
    if not attempt.cancelled() and attempt.exception() is None and isinstance(sock := attempt.result(), socket.socket):
        sock.close()
