"""The latest acknowledged publications. A session repeats them if its next node may lack them."""

from collections import deque
from collections.abc import Sequence
from typing import Generic, Protocol, TypeVar

MAX_COUNT = 16384
MAX_BYTES = 4 << 20
# Subscribers recognize a duplicate for longer than this.
MAX_AGE_SECONDS = 180


class Entry(Protocol):
    number: int
    size: int
    # By `time.time`, which also advances while the machine sleeps.
    acknowledged_at: float


T = TypeVar("T", bound=Entry)


class Acknowledged(Generic[T]):
    __slots__ = ("_bytes", "_entries")

    def __init__(self) -> None:
        self._entries: deque[T] = deque()
        self._bytes = 0

    def add(self, entry: T) -> None:
        entries = self._entries
        entries.append(entry)
        self._bytes += entry.size

        oldest_allowed = entry.acknowledged_at - MAX_AGE_SECONDS
        while entries and (
            len(entries) > MAX_COUNT or self._bytes > MAX_BYTES or entries[0].acknowledged_at < oldest_allowed
        ):
            self._bytes -= entries.popleft().size

    def has_any(self, now: float) -> bool:
        """Forgets the entries that are too old, and reports whether any remains."""
        while self._entries and self._entries[0].acknowledged_at < now - MAX_AGE_SECONDS:
            self._bytes -= self._entries.popleft().size
        return bool(self._entries)

    def clear(self) -> None:
        self._entries.clear()
        self._bytes = 0

    def take_unconfirmed(self, unconfirmed: Sequence[Sequence[int]], asked_at: float) -> list[T]:
        """Removes and returns the entries from the first one that only an unreachable node may have.

        Each pair has the last number that such a node has accepted, and the milliseconds before `asked_at` for which
        it may have been cut off.
        """
        numbers = [
            entry.number
            for last, ms in unconfirmed
            for entry in self._entries
            if entry.number <= last and asked_at - entry.acknowledged_at <= ms / 1000
        ]
        if not numbers:
            return []

        first = min(numbers)
        taken = sorted((entry for entry in self._entries if entry.number >= first), key=lambda entry: entry.number)
        self._entries = deque(entry for entry in self._entries if entry.number < first)
        self._bytes -= sum(entry.size for entry in taken)
        return taken
