"""The client's logger."""

import contextlib
import contextvars
import logging
import queue
import threading
from collections.abc import Iterator

MAX_QUEUED_RECORDS = 16384

logger = logging.getLogger("kleeblatt")


class _Relay:
    """Passes records to the application's logging handlers in a thread of its own."""

    def __init__(self) -> None:
        # None tells the thread to end.
        self._records: queue.SimpleQueue[tuple[contextvars.Context, logging.LogRecord] | None] = queue.SimpleQueue()
        self._thread: threading.Thread | None = None
        self._dropped = 0

    def put(self, record: logging.LogRecord) -> None:
        if self._thread is None:
            thread = threading.Thread(target=self._serve, name="kleeblatt-log", daemon=True)
            thread.start()
            self._thread = thread
        if self._records.qsize() >= MAX_QUEUED_RECORDS:
            self._dropped += 1
            return
        self._report_dropped()
        self._records.put((contextvars.copy_context(), record))

    def _report_dropped(self) -> None:
        if self._dropped:
            text = f"dropped {self._dropped} log records, because a logging handler is too slow"
            record = logger.makeRecord(logger.name, logging.WARNING, __file__, 0, text, (), None)
            self._records.put((contextvars.Context(), record))
            self._dropped = 0

    def _serve(self) -> None:
        while entry := self._records.get():
            context, record = entry
            # There is no caller to raise it to, and logging it would reach the same handler.
            with contextlib.suppress(Exception):
                context.run(logger.handle, record)
            del entry, context, record

    def close(self) -> None:
        """Gives the handlers a second to finish. The thread that closes the session may hold the lock of one."""
        if self._thread is not None:
            self._report_dropped()
            self._records.put(None)
            self._thread.join(1)


class _Current(threading.local):
    relay: _Relay | None = None


_current = _Current()


@contextlib.contextmanager
def relayed_logging() -> Iterator[None]:
    """Keeps the current thread from running or waiting for logging handlers, which may in turn be waiting for it."""
    relay = _Relay()
    _current.relay = relay
    try:
        yield
    finally:
        _current.relay = None
        relay.close()


def _handle_here(record: logging.LogRecord) -> bool:
    if _current.relay is None:
        return True
    try:
        _current.relay.put(record)
    except RuntimeError:  # no thread can start, as during the interpreter's shutdown
        return True
    return False


logger.addFilter(_handle_here)
