"""The order in which the subscriptions of a session hand their events to the application."""

import asyncio
import heapq
import itertools
import math


class ArrivalOrder:
    """Lets the tasks that wait for events continue in the order in which those events arrived.

    Only waiting tasks take part. A handler that is still busy with an earlier event delays no other subscription.

    The event loop runs tasks in the order in which they were woken, so many are woken in one iteration. Each of them
    checks `is_first`, and waits again if it was woken too early.
    """

    def __init__(self) -> None:
        self.next_number = itertools.count().__next__
        self._loop = asyncio.get_running_loop()
        # Entries are (number of the event, tie breaker, waiter, number of the subscription's following event).
        self._heap: list[tuple[int, int, asyncio.Future[None], float]] = []
        # The waiters in the heap that have not been removed.
        self._waiters: set[asyncio.Future[None]] = set()
        self._is_wake_scheduled = False

    def is_first(self, number: int) -> bool:
        """Reports whether no task waits for an event that arrived before this one."""
        return not self._heap or number <= self._heap[0][0]

    def add(self, number: int, waiter: "asyncio.Future[None]", following: float = math.inf) -> None:
        """Holds up later events until the waiter is removed, and resolves it when its own event is about to be first.

        `following` is the number of the subscription's next event, if that has arrived.
        """
        self._waiters.add(waiter)
        heapq.heappush(self._heap, (number, self.next_number(), waiter, following))
        if not self._is_wake_scheduled and not self._heap[0][2].done():
            self._schedule_wake()

    def remove(self, waiter: "asyncio.Future[None]") -> None:
        """Lets the next task continue. A task calls it when it has woken up or has been canceled."""
        heap = self._heap
        self._waiters.discard(waiter)
        while heap and heap[0][2] not in self._waiters:
            heapq.heappop(heap)

        if not self._is_wake_scheduled and heap and not heap[0][2].done():
            self._schedule_wake()

    def _schedule_wake(self) -> None:
        self._is_wake_scheduled = True
        self._loop.call_soon(self._wake)

    def _wake(self) -> None:
        """Wakes the first tasks, up to the event for which one of them would have to run again."""
        self._is_wake_scheduled = False
        heap = self._heap
        woken = []
        limit = math.inf
        while heap and heap[0][0] < limit and not heap[0][2].done():
            entry = heapq.heappop(heap)
            entry[2].set_result(None)
            woken.append(entry)
            limit = min(limit, entry[3])

        # They hold up later events until they have run.
        for entry in woken:
            heapq.heappush(heap, entry)
        # The next call runs right behind them, in the same iteration.
        if woken:
            self._schedule_wake()
