"""The latest acknowledged publications. A session repeats them if its next node may lack them."""

import struct
import time
from collections import deque
from collections.abc import Sequence
from typing import Any, NamedTuple

MAX_COUNT = 16384
MAX_BYTES = 4 << 20
# Subscribers recognize a duplicate for longer than this.
MAX_AGE_SECONDS = 180

# The number, and the times of the first sending and of the acknowledgement. They are by `time.time`, which also
# advances while the machine sleeps.
_HEADER = struct.Struct("Qdd")


class Entry(NamedTuple):
    number: int
    first_sent_at: float
    topic: str
    options: dict[str, Any]
    body: bytes


class Acknowledged:
    """Packs each entry into one bytes object, because several long-lived objects per entry slow the allocator down."""

    __slots__ = ("_bytes", "_options", "_records", "_topics")

    def __init__(self) -> None:
        self._records: deque[bytes] = deque()
        self._topics: deque[str] = deque()
        self._options: deque[dict[str, Any] | None] = deque()
        self._bytes = 0

    def add(self, number: int, first_sent_at: float, topic: str, options: dict[str, Any], body: bytes) -> None:
        record = _HEADER.pack(number, first_sent_at, time.time()) + body
        self._records.append(record)
        self._topics.append(topic)
        self._options.append(options or None)
        self._bytes += len(record)

        while self._bytes > MAX_BYTES or len(self._records) > MAX_COUNT:
            self._drop_oldest()

    def has_any(self) -> bool:
        """Forgets the entries that are too old, and reports whether any remains."""
        oldest_allowed = time.time() - MAX_AGE_SECONDS
        while self._records and _HEADER.unpack_from(self._records[0])[2] < oldest_allowed:
            self._drop_oldest()
        return bool(self._records)

    def clear(self) -> None:
        while self._records:
            self._drop_oldest()

    def take_unconfirmed(self, unconfirmed: Sequence[Sequence[int]], asked_at: float) -> list[Entry]:
        """Removes and returns the entries from the first one that only an unreachable node may have.

        Each pair has the last number that such a node has accepted, and the milliseconds before `asked_at` for which
        it may have been cut off.
        """
        for index, (number, _, acknowledged_at) in enumerate(map(_HEADER.unpack_from, self._records)):
            if any(number <= last and asked_at - acknowledged_at <= ms / 1000 for last, ms in unconfirmed):
                newest_first = [self._take_newest() for _ in range(len(self._records) - index)]
                return newest_first[::-1]
        return []

    def _drop_oldest(self) -> None:
        self._bytes -= len(self._records.popleft())
        self._topics.popleft()
        self._options.popleft()

    def _take_newest(self) -> Entry:
        record = self._records.pop()
        self._bytes -= len(record)
        number, first_sent_at, _ = _HEADER.unpack_from(record)
        return Entry(number, first_sent_at, self._topics.pop(), self._options.pop() or {}, record[_HEADER.size :])
