"""Runs the operations of an outbox's store in a thread, and lets concurrent writes share one fsync."""

import asyncio
import functools
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any, TypeVar

from ._outbox_file import FileChanged
from ._outbox_view import Change, StoreView, translate_errors
from ._tasks import reject, resolve, wait_any
from .errors import StorageError
from .outbox_store import OutboxStore

T = TypeVar("T")

# The seconds between attempts to write the outcomes that the store has refused.
CATCH_UP_INTERVAL = 1.0


class Disk:
    """Operations take effect in the order in which they are requested, also if their caller is canceled."""

    def __init__(self, store: OutboxStore) -> None:
        self.store = StoreView(store)
        # Set once the store cannot recover.
        self.fatal_error: StorageError | None = None
        self._loop = asyncio.get_running_loop()
        self._thread = ThreadPoolExecutor(1, "kleeblatt-outbox")
        # Each write has the future that reports it as durable.
        self._writes: list[tuple[Change, asyncio.Future[None]]] = []
        self._syncs = 0
        self._catch_up: asyncio.TimerHandle | None = None
        self._closed = False

    def run(self, operation: Callable[..., T], *args: Any) -> "asyncio.Future[T]":
        self._submit_writes()
        return self._loop.run_in_executor(self._thread, translate_errors, operation, *args)

    def write(self, change: Change) -> "asyncio.Future[None]":
        """An outcome takes effect even if its future fails."""
        durable: asyncio.Future[None] = self._loop.create_future()
        self._writes.append((change, durable))
        if len(self._writes) == 1 and not self._syncs:
            self._loop.call_soon(self._submit_writes)
        return durable

    def _submit_writes(self, even_none: bool = False) -> None:
        if not self._writes and not even_none:
            return
        writes = self._writes
        self._writes = []
        self._syncs += 1
        done = self._loop.run_in_executor(self._thread, self.store.apply, [change for change, _ in writes])
        done.add_done_callback(functools.partial(self._report, [durable for _, durable in writes]))

    def _report(self, futures: "list[asyncio.Future[None]]", done: "asyncio.Future[list[StorageError | None]]") -> None:
        self._syncs -= 1
        for durable, error in zip(futures, done.result(), strict=True):
            if error is None:
                resolve(durable)
            else:
                reject(durable, error)
            if isinstance(error, FileChanged):
                self.fatal_error = error
        self._submit_writes()
        if self.store.unwritten and self._catch_up is None and not self._closed and self.fatal_error is None:
            self._catch_up = self._loop.call_later(CATCH_UP_INTERVAL, self._on_catch_up_timer)

    def _on_catch_up_timer(self) -> None:
        self._catch_up = None
        self._submit_writes(even_none=True)

    async def close(self) -> None:
        self._closed = True
        if self._catch_up is not None:
            self._catch_up.cancel()
        closed = self.run(self.store.close)
        self._thread.shutdown(wait=False)
        await wait_any(closed)
        closed.result()
