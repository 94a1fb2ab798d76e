"""Keeps HTTP connections for later requests.

If a request fails on a connection that was idle, the client cannot tell whether the server had closed it before, or has
handled the request. So a request on such a connection has the header `Expect: 100-continue`, and holds back its body
until the server asks for it. Up to then it has had no effect, and can start again on a new connection.
"""

import contextlib
import functools
import os
import re
import ssl
import time
from collections import deque
from collections.abc import Mapping
from http.client import HTTPConnection, HTTPSConnection
from typing import Any, NamedTuple
from urllib.parse import SplitResult

MAX_IDLE_CONNECTIONS = 16

# All times are in seconds. A firewall can forget an idle connection without closing it.
MAX_IDLE_TIME = 30
MAX_CONTINUE_TIMEOUT = 1
# How long no connection is kept to a server that has not responded to Expect, so that few requests wait for it.
NO_REUSE_TIME = 60

_CONTINUE = re.compile(rb"HTTP/1\.1 100 [^\r\n]*\r\n([^\r\n]+\r\n)*\r\n")

_default_ssl_context = functools.cache(ssl.create_default_context)


class _Idle(NamedTuple):
    connection: HTTPConnection
    process: int
    expires: float


def _send_head(connection: HTTPConnection, path: str, headers: Mapping[str, str]) -> None:
    connection.putrequest("POST", path)
    for name, value in headers.items():
        connection.putheader(name, value)
    connection.endheaders()


class Connections:
    """It has no lock, which a fork could leave locked. The atomic `pop` gives each connection to one thread."""

    def __init__(self) -> None:
        self._idle: dict[tuple[str, str], deque[_Idle]] = {}
        self._no_reuse_until: dict[tuple[str, str], float] = {}

    def __del__(self) -> None:
        for connections in self._idle.values():
            for idle in connections:
                idle.connection.close()

    def __reduce__(self) -> tuple[Any, ...]:
        """A copy starts without connections."""
        return Connections, ()

    def begin_post(self, url: SplitResult, path: str, headers: Mapping[str, str], timeout: float) -> HTTPConnection:
        """Returns a connection that is ready for the body. If it raises an exception, the request has had no effect."""
        deadline = time.monotonic() + timeout
        if connection := self._begin_on_idle(url, path, headers, min(timeout / 2, MAX_CONTINUE_TIMEOUT)):
            return connection

        connection = (
            HTTPSConnection(url.netloc, context=_default_ssl_context())
            if url.scheme == "https"
            else HTTPConnection(url.netloc)
        )
        connection.timeout = max(deadline - time.monotonic(), timeout / 2)
        try:
            _send_head(connection, path, headers)
        except BaseException:
            connection.close()
            raise
        return connection

    def keep(self, url: SplitResult, connection: HTTPConnection) -> None:
        """Takes over a connection whose response has been read."""
        now = time.monotonic()
        origin = url.scheme, url.netloc
        idle = self._idle.setdefault(origin, deque())
        if connection.sock and len(idle) < MAX_IDLE_CONNECTIONS and now >= self._no_reuse_until.get(origin, now):
            idle.append(_Idle(connection, os.getpid(), now + MAX_IDLE_TIME))
        else:
            connection.close()

    def _begin_on_idle(
        self, url: SplitResult, path: str, headers: Mapping[str, str], timeout: float
    ) -> HTTPConnection | None:
        origin = url.scheme, url.netloc
        connection = self._take(origin)
        if not connection:
            return None

        try:
            connection.sock.settimeout(timeout)
            _send_head(connection, path, {**headers, "Expect": "100-continue"})
            if _CONTINUE.fullmatch(connection.sock.recv(4096)):
                return connection
        except OSError as error:
            if isinstance(error, TimeoutError):
                self._no_reuse_until[origin] = time.monotonic() + NO_REUSE_TIME

        connection.close()
        return None

    def _take(self, origin: tuple[str, str]) -> HTTPConnection | None:
        with contextlib.suppress(KeyError, IndexError):
            while True:
                connection, process, expires = self._idle[origin].pop()
                if process == os.getpid() and time.monotonic() < expires:
                    return connection
                # After a fork, this closes only the child's descriptor, and the parent can go on using the connection.
                connection.close()
        return None
