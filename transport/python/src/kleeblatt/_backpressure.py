"""Stops reading while a slow handler has a full queue, so that the node slows the sender down."""

import asyncio
import time
from collections.abc import Callable
from typing import Protocol

# A handler that takes nothing for this long may be waiting for a response, so it no longer delays the reading.
STUCK_SECONDS = 9.0
# The queues are polled, because handlers also take their entries in other threads.
POLL_SECONDS = 0.02


class Consumer(Protocol):
    """A queue from which the application takes entries."""

    # When it has last taken one, on the clock of `time.monotonic`.
    taken_at: float

    def needs_pause(self) -> bool: ...


def _is_advancing(consumer: Consumer) -> bool:
    return time.monotonic() - consumer.taken_at < STUCK_SECONDS


class Backpressure:
    """Pauses the connections of a session for its slow consumers."""

    def __init__(self) -> None:
        # Pauses or resumes the connections. None disables backpressure.
        self.set_paused: Callable[[bool], None] | None = None
        self._slow: set[Consumer] = set()

    def wait_for(self, consumer: Consumer) -> bool:
        """Pauses for a full queue, which then takes the messages that have been read. Returns False if it is stuck."""
        if self.set_paused is None or not _is_advancing(consumer):
            return False

        if not self._slow:
            asyncio.get_running_loop().call_later(POLL_SECONDS, self._poll)
        self._slow.add(consumer)
        self.set_paused(True)
        return True

    def _poll(self) -> None:
        self._slow = {consumer for consumer in self._slow if _is_advancing(consumer) and consumer.needs_pause()}
        if self._slow:
            asyncio.get_running_loop().call_later(POLL_SECONDS, self._poll)
        elif self.set_paused is not None:
            self.set_paused(False)
