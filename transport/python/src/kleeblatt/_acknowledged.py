"""The latest acknowledged publications. A session repeats them if its next node may lack them."""

import struct
import time
from collections import deque
from collections.abc import Iterable, Sequence
from typing import Any, NamedTuple

from ._codec import Codec

MAX_COUNT = 16384
MAX_BYTES = 4 << 20
# Subscribers recognize a duplicate for longer than this.
MAX_AGE_SECONDS = 180

# The number, and the times of the first sending and of the acknowledgement. They are by `time.time`, which also
# advances while the machine sleeps.
_HEADER = struct.Struct("Qdd")
_HEADER_BYTES = _HEADER.size


class Entry(NamedTuple):
    number: int
    first_sent_at: float
    topic: str
    options: dict[str, Any]
    body: bytes


class Acknowledged:
    """Packs each entry into one bytes object, because several long-lived objects per entry slow the allocator down."""

    __slots__ = ("_bytes", "_codec", "_forgotten", "_options", "_records", "_topics")

    def __init__(self, codec: Codec) -> None:
        self._codec = codec
        self._records: deque[bytes] = deque()
        self._topics: deque[str] = deque()
        # They are encoded, because a list of recipients takes several times as much memory otherwise.
        self._options: deque[bytes] = deque()
        self._bytes = 0
        # The header of the entry that was dropped last.
        self._forgotten = _HEADER.pack(0, 0, 0)

    @property
    def topics(self) -> Iterable[str]:
        return self._topics

    @property
    def last_forgotten(self) -> tuple[int, float]:
        """The number of the entry that was dropped last, and the time of its acknowledgement."""
        number, _, acknowledged_at = _HEADER.unpack(self._forgotten)
        return number, acknowledged_at

    def add(self, number: int, first_sent_at: float, topic: str, options: dict[str, Any], body: bytes) -> None:
        record = _HEADER.pack(number, first_sent_at, time.time()) + body
        encoded_options = self._codec.encode([options]) if options else b""
        self._records.append(record)
        self._topics.append(topic)
        self._options.append(encoded_options)
        self._bytes += len(record) + len(topic) + len(encoded_options)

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

    def add_unrepeatable(self) -> None:
        """Records the acknowledgement of a publication that cannot be repeated."""
        # A repeat of an earlier one could overwrite it.
        self.clear()
        self._forgotten = _HEADER.pack(self.last_forgotten[0], 0, time.time())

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
        record = self._records.popleft()
        self._bytes -= len(record) + len(self._topics.popleft()) + len(self._options.popleft())
        self._forgotten = record[:_HEADER_BYTES]

    def _take_newest(self) -> Entry:
        record = self._records.pop()
        topic = self._topics.pop()
        encoded_options = self._options.pop()
        self._bytes -= len(record) + len(topic) + len(encoded_options)

        number, first_sent_at, _ = _HEADER.unpack_from(record)
        options = self._codec.decode(encoded_options)[0] if encoded_options else {}
        return Entry(number, first_sent_at, topic, options, record[_HEADER_BYTES:])
