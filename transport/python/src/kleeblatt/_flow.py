"""Flow control for bulk work, which is the streams and outboxes of a session."""

import asyncio
from collections import OrderedDict, deque
from collections.abc import Callable

from ._tasks import resolve

MIN_WINDOW_BYTES = 16 << 10
MAX_WINDOW_BYTES = 4 << 20
# A window holds the bytes that the line transfers in this time.
WINDOW_SECONDS = 3
# A window is at most this multiple of the measured bytes, because a short burst can be faster than the line.
WINDOW_GROWTH = 8
# A paced read with a window above twice this size is confirmed each time that this many bytes have arrived.
CONFIRM_BYTES = 256 << 10
# The lowest speed for which an announced response gets time.
SLOW_BYTES_PER_SECOND = 4 << 10
# Fewer bytes than these, such as those of pings, do not keep a line busy.
IDLE_BYTES = 1 << 10


def next_window(size: int, seconds: float) -> int:
    """Returns the window of a line that has transferred `size` bytes in this time."""
    factor = WINDOW_SECONDS / max(seconds, WINDOW_SECONDS / WINDOW_GROWTH)
    return max(min(int(size * factor), MAX_WINDOW_BYTES), MIN_WINDOW_BYTES)


class SendWindow:
    """Makes bulk work wait while a window of bytes is on its way to the node."""

    def __init__(self) -> None:
        self.limit = MIN_WINDOW_BYTES
        # The bytes that precede the pings in flight.
        self.backlog = 0
        # The time at which the line began to transfer the bytes that no ping has confirmed.
        self.busy_since = 0.0
        # These functions are called in order, and removed, while there is capacity.
        self.waiters: OrderedDict[Callable[[], None], None] = OrderedDict()

    @property
    def has_capacity(self) -> bool:
        return self.backlog < self.limit

    def confirm(self, size: int, backlog: int, since: float, now: float) -> None:
        """Records the response to a ping that followed `size` new bytes, and `backlog` bytes from the time `since`."""
        self.backlog -= size
        if size >= IDLE_BYTES:
            self.busy_since = now
        self.limit = next_window(backlog, now - since)
        while self.waiters and self.has_capacity:
            wake, _ = self.waiters.popitem(last=False)
            wake()


class Turns:
    """Limits the calls of bulk work that are in flight. It leaves a quarter of the node's limit to other calls."""

    def __init__(self, call_limit: int) -> None:
        self._taken = 0
        self._waiters: deque[asyncio.Future[None]] = deque()
        self.set_call_limit(call_limit)

    def set_call_limit(self, call_limit: int) -> None:
        self._limit = max(call_limit * 3 // 4, 1)
        self._grant_free_turns()

    @property
    def has_free(self) -> bool:
        return self._taken < self._limit

    async def __aenter__(self) -> None:
        if self.has_free:
            self._taken += 1
            return
        turn = asyncio.get_running_loop().create_future()
        self._waiters.append(turn)
        try:
            await turn
        except asyncio.CancelledError:
            if not turn.cancelled():
                self._pass_on()
            raise

    async def __aexit__(self, *exc_info: object) -> None:
        self._pass_on()

    def _pass_on(self) -> None:
        self._taken -= 1
        self._grant_free_turns()

    def _grant_free_turns(self) -> None:
        while self._waiters and self.has_free:
            turn = self._waiters.popleft()
            if not turn.done():
                self._taken += 1
                resolve(turn)
