"""A queue on the sender's disk, whose records are delivered to a procedure at least once, always with the same key."""

import asyncio
import contextlib
import functools
import os
import time
from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from typing import Any, Self

from . import _checks, errors
from ._client import Client
from ._outbox_disk import Disk
from ._outbox_sender import Sender
from ._outbox_view import Change
from ._tasks import wait_any
from .errors import OutboxFull, SessionClosed, WampError
from .outbox_store import OutboxStore, Owner, SqliteStore, StoredRecord

# What a record counts towards `max_bytes` besides its value: its key, its time and the store's overhead.
RECORD_OVERHEAD_BYTES = 64


@dataclass(frozen=True, slots=True)
class Record:
    """A failing or rejected record."""

    key: str
    value: Any
    """None if the record is damaged."""
    created: float
    """Seconds since 1970."""
    error: WampError
    attempts: int
    """The failed deliveries of a failing record since the outbox was opened."""


@dataclass(frozen=True, slots=True)
class Backlog:
    pending: int
    """The records that wait for delivery, including the failing ones."""
    failing: int
    rejected: int
    size: int
    """The bytes that count towards `max_bytes`."""
    age: float
    """Seconds since the oldest pending record was stored, or 0."""
    error: WampError | None
    """The latest problem, until a delivery succeeds."""


class Outbox:
    """Open one with `Session.outbox`. It closes with its session."""

    def __init__(
        self,
        client: Client,
        store: str | os.PathLike[str] | OutboxStore,
        procedure: str,
        user: str | None,
        anonymous: bool,
        max_bytes: int,
        ordered: bool,
        on_error: Callable[[WampError], Any] | None,
    ) -> None:
        if _checks.flag("anonymous", anonymous) == (user is not None):
            raise ValueError("an outbox needs either user=AUTHID or anonymous=True")
        if isinstance(store, str | os.PathLike):
            store = SqliteStore(store)
        elif not hasattr(store, "sync"):
            raise TypeError(f"store must be a path or an OutboxStore, not {type(store).__name__}")
        _checks.function("on_error", on_error)
        self._client = client
        self._max_bytes = _checks.whole("max_bytes", max_bytes, 1)
        self._owner = Owner(
            client.settings.realm,
            _checks.text("procedure", procedure),
            None if user is None else _checks.text("user", user),
        )
        self._disk = Disk(store)
        self._sender = Sender(client, self._disk, self._owner, _checks.flag("ordered", ordered), on_error)
        self._last_number = 0
        # The records that are being written, and their size.
        self._writing = 0
        self._writing_bytes = 0
        self._editing = asyncio.Lock()
        self._closing: asyncio.Task[None] | None = None

    def __repr__(self) -> str:
        return f"<Outbox for {self._owner.procedure}: {self._sender.pending} pending>"

    async def _open(self) -> Self:
        self._client.requests.check_open()
        self._client.finalizers.add(self.close)
        try:
            usage, failures = await self._disk.run(self._disk.store.open, self._owner)
            self._check_open()
        except BaseException:
            with contextlib.suppress(WampError):
                await self.close()
            raise
        self._last_number = usage.last_number
        self._sender.pending = usage.pending
        self._sender.rejected = usage.rejected
        self._sender.payload_bytes = usage.payload_bytes
        self._sender.start(failures)
        return self

    def _check_open(self) -> None:
        if self._closing is not None:
            raise SessionClosed(errors.CLOSED, f"the outbox for {self._owner.procedure} is closed")

    def _size(self) -> int:
        return self._sender.payload_bytes + RECORD_OVERHEAD_BYTES * (self._sender.pending + self._sender.rejected)

    def send(self, value: Any, /) -> Coroutine[Any, Any, str]:
        """Stores a record, and returns its key once it is on the disk. The callee gets `value` as its one argument.

        Raises:
            OutboxFull: The record would exceed `max_bytes`, and is not stored.
            StorageError: The disk is full or damaged, and the record is not stored.
        """
        return self._store(self._sender.codec.encode([value]))

    async def _store(self, payload: bytes) -> str:
        self._check_open()
        size = len(payload) + RECORD_OVERHEAD_BYTES
        used = self._size() + self._writing_bytes
        if used + size > self._max_bytes:
            raise OutboxFull(
                f"the outbox for {self._owner.procedure} holds {used} of {self._max_bytes} bytes, and cannot take "
                f"{size} more: wait for deliveries, remove rejected records, or raise max_bytes"
            )
        self._last_number += 1
        record = StoredRecord(self._last_number, os.urandom(16), time.time(), payload)
        self._writing += 1
        self._writing_bytes += size
        durable = self._disk.write(Change(record.number, record))
        durable.add_done_callback(functools.partial(self._on_written, record))
        await wait_any(durable)
        durable.result()
        return record.key.hex()

    def _on_written(self, record: StoredRecord, durable: "asyncio.Future[None]") -> None:
        self._writing -= 1
        self._writing_bytes -= len(record.payload) + RECORD_OVERHEAD_BYTES
        self._sender.on_stored(None if durable.exception() else record)

    async def flush(self) -> None:
        """Waits until no record is pending. Rejected records do not count."""
        while self._sender.pending or self._writing:
            self._check_open()
            if self._disk.fatal_error is not None:
                raise errors.StorageError(*self._disk.fatal_error.args)
            await self._sender.wait_for_change()

    async def backlog(self) -> Backlog:
        self._check_open()
        oldest = await self._disk.run(self._disk.store.read, 0, 1, False) if self._sender.pending else []
        age = max(time.time() - oldest[0].created, 0) if oldest else 0
        sender = self._sender
        return Backlog(sender.pending, len(sender.failures), sender.rejected, self._size(), age, sender.error)

    async def failing(self, limit: int = 1000) -> list[Record]:
        """Returns the oldest pending records whose delivery has failed."""
        records = []
        for number, failure in sorted(self._sender.failures.items())[: _checks.whole("limit", limit)]:
            self._check_open()
            for stored in await self._disk.run(self._disk.store.read, number - 1, 1, False):
                if stored.number == number:
                    records.append(self._describe(stored, failure.error, failure.attempts))
        return records

    async def rejected(self, limit: int = 1000) -> list[Record]:
        """Returns the oldest records that are not sent again, because they were rejected, too large or damaged."""
        self._check_open()
        records = []
        for stored in await self._disk.run(self._disk.store.read, 0, _checks.whole("limit", limit), True):
            records.append(self._describe(stored, self._sender.decode_error(stored.error or b""), 0))
        return records

    def _describe(self, stored: StoredRecord, error: WampError, attempts: int) -> Record:
        value = None if stored.damaged else self._sender.codec.decode(stored.payload)[0]
        return Record(stored.key.hex(), value, stored.created, error, attempts)

    async def retry(self, key: str) -> bool:
        """Sends a rejected or failing record again now. Returns False if the outbox has no such record."""
        return await self._edit(key, remove=False)

    async def remove(self, key: str) -> bool:
        """Deletes a record. Returns False if the outbox has no such record."""
        return await self._edit(key, remove=True)

    async def _edit(self, key: str, remove: bool) -> bool:
        binary = bytes.fromhex(_checks.text("key", key))
        async with self._editing:
            self._check_open()
            return await self._sender.edit(binary, remove)

    async def close(self) -> None:
        """Stops sending, and releases the store. The pending records stay in it."""
        if self._closing is None:
            self._closing = self._client.tasks.loop.create_task(self._close())
        await asyncio.shield(self._closing)

    async def _close(self) -> None:
        try:
            async with self._editing:
                await self._sender.stop()
                await self._disk.close()
        finally:
            self._client.finalizers.discard(self.close)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        await self.close()
