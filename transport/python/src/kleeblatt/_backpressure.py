"""Stops reading while a slow handler has a full queue, so that the node slows the sender down."""

import asyncio
import math
import time
from typing import Protocol

# A handler that takes nothing for this long no longer delays the reading.
STUCK_SECONDS = 9.0
# It may be waiting for a response, which is behind its own events. So the calls in flight fail earlier, because a node
# may disconnect a client that has read nothing for 2 s.
CALL_PATIENCE_SECONDS = 1.0
# How long a handler has to continue after calls have failed.
RELEASE_SECONDS = 1.0
# Its next response is behind the same burst, so each further wait is shorter by this factor.
PATIENCE_DIVISOR = 4
# The queues are polled, because handlers also take their entries in other threads.
POLL_SECONDS = 0.02


class Consumer(Protocol):
    """A queue from which the application takes entries."""

    # When it has last taken one, on the clock of `time.monotonic`.
    taken_at: float

    def needs_pause(self) -> bool: ...


class Reader(Protocol):
    """The session, which reads the connections."""

    def set_paused(self, is_paused: bool) -> None: ...

    def give_up_responses(self) -> bool:
        """Fails the requests that wait for a response, and reports whether there were any."""


def is_advancing(consumer: Consumer) -> bool:
    return time.monotonic() - consumer.taken_at < STUCK_SECONDS


class Backpressure:
    """Pauses the connections of a session for its slow consumers."""

    def __init__(self) -> None:
        # None disables backpressure.
        self.reader: Reader | None = None
        self._slow: set[Consumer] = set()
        # When calls have last failed, and how long they may wait the next time.
        self._released_at = -math.inf
        self._patience = CALL_PATIENCE_SECONDS

    def wait_for(self, consumer: Consumer) -> bool:
        """Pauses for a full queue, which then takes the messages that have been read. Returns False if it is stuck."""
        if self.reader is None or not (consumer in self._slow or is_advancing(consumer)):
            return False

        if not self._slow:
            asyncio.get_running_loop().call_later(POLL_SECONDS, self._poll)
        self._slow.add(consumer)
        self.reader.set_paused(True)
        return True

    def _poll(self) -> None:
        reader = self.reader
        assert reader is not None
        now = time.monotonic()
        self._slow = {consumer for consumer in self._slow if consumer.needs_pause()}

        if now - self._released_at > STUCK_SECONDS:
            self._patience = CALL_PATIENCE_SECONDS
        if any(now - consumer.taken_at >= self._patience for consumer in self._slow) and reader.give_up_responses():
            self._released_at = now
            self._patience /= PATIENCE_DIVISOR

        if now - self._released_at > RELEASE_SECONDS:
            self._slow = {consumer for consumer in self._slow if now - consumer.taken_at < STUCK_SECONDS}

        if self._slow:
            asyncio.get_running_loop().call_later(POLL_SECONDS, self._poll)
        else:
            reader.set_paused(False)
