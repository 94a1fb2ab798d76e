"""The memory limits that callers share."""

import heapq
import itertools
from collections import OrderedDict
from collections.abc import Hashable
from typing import Generic, TypeVar

T = TypeVar("T", bound=Hashable)

MAX_UNREAD_CALLER_BYTES = 64 << 20
MAX_UNREAD_TOTAL_BYTES = 256 << 20


class Budget(Generic[T]):
    """Counts the bytes of entries, and finds the oldest entry of the caller that holds the most."""

    def __init__(self) -> None:
        self.total = 0
        self._entries: dict[str, OrderedDict[T, int]] = {}
        self._held: dict[str, int] = {}
        # Entries are (-bytes, sequence, caller). Those with an outdated size are skipped.
        self._heap: list[tuple[int, int, str]] = []
        self._sequence = itertools.count()

    def add(self, caller: str, entry: T, size: int) -> None:
        self._entries.setdefault(caller, OrderedDict())[entry] = size
        self._change(caller, size)

    def discard(self, caller: str, entry: T) -> None:
        if entry in self._entries.get(caller, ()):
            self._change(caller, -self._entries[caller].pop(entry))

    def _change(self, caller: str, size: int) -> None:
        self.total += size
        held = self._held.get(caller, 0) + size
        if self._entries[caller]:
            self._held[caller] = held
            heapq.heappush(self._heap, (-held, next(self._sequence), caller))
        else:
            del self._entries[caller]
            del self._held[caller]
        if len(self._heap) > 2 * len(self._held) + 64:
            self._heap = [(-held, next(self._sequence), caller) for caller, held in self._held.items()]
            heapq.heapify(self._heap)

    def victim(self) -> T | None:
        while self._heap:
            negative_size, _, caller = self._heap[0]
            if self._held.get(caller) == -negative_size:
                return next(iter(self._entries[caller]))
            heapq.heappop(self._heap)
        return None


class UnreadEnds:
    """Counts the ended runs that no reader has fetched. They are never evicted, so new runs are refused instead."""

    def __init__(self) -> None:
        self._held: dict[str, int] = {}
        # Counts at most the limit of each caller, so that one caller cannot reach the limit of all.
        self._total = 0

    def refuses(self, caller: str) -> bool:
        return self._held.get(caller, 0) > MAX_UNREAD_CALLER_BYTES or self._total > MAX_UNREAD_TOTAL_BYTES

    def charge(self, caller: str, change: int) -> None:
        before = self._held.pop(caller, 0)
        after = before + change
        self._total += min(after, MAX_UNREAD_CALLER_BYTES) - min(before, MAX_UNREAD_CALLER_BYTES)
        if after:
            self._held[caller] = after
