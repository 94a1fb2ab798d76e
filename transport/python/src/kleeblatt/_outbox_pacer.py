"""Decides when an outbox may send, so that failing records neither delay the others nor overwhelm a backend."""

import random
from collections import OrderedDict
from dataclasses import dataclass

from ._settings import Timings

MAX_IN_FLIGHT = 32
# The first attempts that may fail before the pauses apply to first attempts too.
BURST = 32
# The bounds of the limit for the pause after a failure, in seconds.
MIN_PAUSE = 0.1
MAX_PAUSE = 30.0
# A failed record waits for MIN_PAUSE, doubled for each further failure up to this many times.
MAX_DOUBLINGS = 7


@dataclass(slots=True)
class Lane:
    """The calls of one kind: first attempts, or retries."""

    in_flight: int = 0
    window: int = 1


class Pacer:
    def __init__(self, timings: Timings, ordered: bool) -> None:
        self.first = Lane()
        self.retry = Lane()
        self.paused_until = 0.0
        self._timings = timings
        self._ordered = ordered
        self._pause_limit = 0.0
        self._credit = BURST
        # The times at which failed records are due, by number. Each queue has one delay, so it is sorted.
        self._queues: list[OrderedDict[int, float]] = [OrderedDict() for _ in range(MAX_DOUBLINGS + 1)]

    def may_start(self, lane: Lane, now: float) -> bool:
        paused = now < self.paused_until
        in_flight = self.first.in_flight + self.retry.in_flight
        if self._ordered:
            return not paused and not in_flight
        if in_flight >= MAX_IN_FLIGHT or lane.in_flight >= lane.window:
            return False
        if lane is self.first:
            return not paused or lane.in_flight < self._credit
        return not paused and lane.in_flight < MAX_IN_FLIGHT - 1 and (self._credit > 0 or not self.first.in_flight)

    def on_success(self, lane: Lane) -> None:
        lane.window = min(lane.window + 1, MAX_IN_FLIGHT)
        self._credit = min(self._credit + 1, BURST)
        self._pause_limit = 0

    def on_failure(self, lane: Lane, now: float) -> None:
        lane.window = 1
        if lane is self.first:
            self._credit = max(self._credit - 1, 0)
        self.pause(now)

    def pause(self, now: float) -> None:
        """Starts a pause. The failures during a pause do not lengthen it."""
        if now >= self.paused_until:
            self._pause_limit = min(max(2 * self._pause_limit, MIN_PAUSE), MAX_PAUSE, self._timings.max_backoff)
            self.paused_until = now + random.uniform(0, self._pause_limit)

    def schedule(self, number: int, attempts: int, now: float) -> None:
        """Queues a failed record. With no attempts since the outbox was opened, it is due now, but comes last."""
        doublings = min(attempts - 1, MAX_DOUBLINGS) if attempts else MAX_DOUBLINGS
        delay = min(MIN_PAUSE * 2**doublings, self._timings.max_backoff) if attempts else 0
        self._queues[doublings][number] = now + delay

    def unschedule(self, number: int) -> None:
        for queue in self._queues:
            if number in queue:
                del queue[number]

    def _heads(self) -> list[tuple[int, float]]:
        return [next(iter(queue.items())) for queue in self._queues if queue]

    def next_due(self, now: float) -> int | None:
        """Returns the due record with the fewest failures."""
        return next((number for number, due in self._heads() if due <= now), None)

    def next_change(self, now: float) -> float | None:
        """Returns the next time at which the pause ends or a record becomes due."""
        if now < self.paused_until:
            return self.paused_until
        return min((due for _, due in self._heads() if due > now), default=None)
