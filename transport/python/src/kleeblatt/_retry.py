"""Repeats a request while its connection is current."""

import asyncio
from collections.abc import Callable
from typing import Any, Protocol

from ._tasks import Timers, logger, reject, resolve
from .errors import SessionAborted, WampError


class Owner(Protocol):
    """The connection on which the attempts are made."""

    current: bool
    loop: asyncio.AbstractEventLoop
    timers: Timers


class Retry:
    """The state of `Connection.retry`. Closures would form a reference cycle for each of thousands of subscriptions."""

    __slots__ = ("_attempt", "_backoff", "_connection", "_failures", "_retryable", "_warning", "outcome")

    def __init__(
        self,
        connection: Owner,
        attempt: "Callable[[], asyncio.Future[Any] | None]",
        retryable: Callable[[WampError], bool],
        backoff: Callable[[int, float], float],
        warning: str,
    ) -> None:
        self.outcome: asyncio.Future[Any] = connection.loop.create_future()
        self._connection = connection
        self._attempt = attempt
        self._retryable = retryable
        self._backoff = backoff
        self._warning = warning
        self._failures = 0

    def start(self, _: object = None) -> None:
        future = self._attempt() if self._connection.current and not self.outcome.done() else None
        if future is None:
            resolve(self.outcome)
        else:
            future.add_done_callback(self._finish)

    def _finish(self, future: "asyncio.Future[Any]") -> None:
        error = future.exception()
        is_current = self._connection.current
        if not isinstance(error, WampError):
            resolve(self.outcome, future.result())
        elif isinstance(error, SessionAborted) or (is_current and not self._retryable(error)):
            reject(self.outcome, error)
        elif not is_current:
            resolve(self.outcome)
        else:
            self._failures += 1
            if self._failures == 5:
                logger.warning("%s: %s", self._warning, error.uri)
            self._connection.timers.sleep(self._backoff(self._failures, 3)).add_done_callback(self.start)
