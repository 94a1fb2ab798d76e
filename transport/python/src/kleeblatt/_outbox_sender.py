"""Delivers the records of an outbox, and keeps track of their state."""

import asyncio
import copy
import dataclasses
import functools
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from . import _requests, errors
from ._client import Client
from ._codec import MessagePack
from ._connection import CALL, Connection, Request
from ._flow import MIN_WINDOW_BYTES
from ._outbox_disk import Disk
from ._outbox_pacer import MAX_IN_FLIGHT, Lane, Pacer
from ._outbox_view import Change
from ._tasks import CallbackQueue, logger, resolve, wait_all, wait_any
from ._values import error_of
from .errors import StorageError, UserChanged, WampError
from .outbox_store import Owner, StoredRecord

# The characters that are stored of the message of a failure.
MAX_FAILURE_TEXT = 1000


@dataclass(slots=True)
class Failure:
    """The history of a pending record that has failed."""

    error: WampError
    attempts: int
    """Since the outbox was opened."""
    timeout: float


class Sender:
    def __init__(
        self, client: Client, disk: Disk, owner: Owner, ordered: bool, on_error: Callable[[WampError], Any] | None
    ) -> None:
        self.codec = MessagePack()
        self.pending = 0
        self.rejected = 0
        self.payload_bytes = 0
        # By record number.
        self.failures: dict[int, Failure] = {}
        # The latest problem, until a delivery succeeds.
        self.error: WampError | None = None

        self._client = client
        self._loop = client.tasks.loop
        self._disk = disk
        self._owner = owner
        self._pacer = Pacer(client.settings.timings, ordered)
        self._ordered = ordered
        self._on_error = on_error
        self._callbacks = CallbackQueue(client.tasks, f"on_error of the outbox for {owner.procedure}")
        # Records that have not been tried yet, in order. The store has further ones after `_cursor` if `_unread`.
        self._fresh: deque[StoredRecord] = deque()
        self._cursor = 0
        self._unread = True
        # Counts the removals and retries by the application, each of which outdates what was read before.
        self._edits = 0
        # The records that wait for a response or for the disk, and those of them that wait for a response.
        self._busy: dict[int, asyncio.Future[None]] = {}
        self._in_flight: dict[int, Lane] = {}
        # The sizes of the records in flight whose task has not sent them yet.
        self._unsent: dict[int, int] = {}
        self._waits_for_unsent = False
        self._refused_connection: Connection | None = None
        self._changed: asyncio.Future[None] = self._loop.create_future()
        self._task: asyncio.Task[None] | None = None

    def start(self, stored_failures: dict[int, bytes]) -> None:
        for number, error in stored_failures.items():
            self.failures[number] = Failure(self.decode_error(error), 0, self._client.settings.timings.record)
            if not self._ordered:
                self._pacer.schedule(number, 0, self._loop.time())
        self._task = self._client.tasks.spawn(self._run())

    def decode_error(self, stored: bytes) -> WampError:
        try:
            return error_of(*self.codec.decode(stored))
        except (TypeError, ValueError):
            return StorageError("the record's error is damaged")

    async def stop(self) -> None:
        self._notify()
        tasks = [*self._busy.values(), *([self._task] if self._task else [])]
        for task in tasks:
            task.cancel()
        await wait_all(tasks)

    def _notify(self) -> None:
        resolve(self._changed)
        self._changed = self._loop.create_future()

    async def wait_for_change(self) -> None:
        await wait_any(self._changed)

    def on_stored(self, record: StoredRecord | None) -> None:
        """Takes note of a new record, or with None of a write that has failed."""
        if record is not None:
            self._count(record, 1)
            self._unread = True
        self._notify()

    # Choosing records

    async def _run(self) -> None:
        while self._client.requests.error is None:
            changed = self._changed
            now = self._loop.time()
            try:
                if self.pending and await self._send_next():
                    continue
            except WampError as error:
                self._report(error)
                self._pacer.pause(self._loop.time())
                await asyncio.sleep(self._pacer.paused_until - self._loop.time())
                continue
            wake_at = self._pacer.next_change(now)
            await asyncio.wait([changed], timeout=None if wake_at is None else wake_at - self._loop.time())

    async def _send_next(self) -> bool:
        """Starts a delivery. Returns False if there is nothing to do until the state changes."""
        now = self._loop.time()
        if not self._pacer.may_start(self._pacer.first, now) and not self._pacer.may_start(self._pacer.retry, now):
            return False
        connection = self._client.requests.available(self._may_send)
        if connection is None:
            connection, _ = await self._client.requests.run(lambda _: None, self._may_send)
        # Records that start together share their writes to the socket and to the disk.
        window = connection.send_window
        self._waits_for_unsent = sum(self._unsent.values()) >= max(window.limit - window.backlog, MIN_WINDOW_BYTES)
        if self._waits_for_unsent:
            return False
        await connection.wait_for_send_window()
        edits = self._edits
        record = await self._choose()
        if record is None:
            return False
        lane = self._pacer.retry if record.number in self.failures else self._pacer.first
        if not self._pacer.may_start(lane, self._loop.time()):
            return False
        if connection.current and edits == self._edits and record.number not in self._busy:
            if self._fresh and self._fresh[0] is record:
                self._fresh.popleft()
            if lane is self._pacer.retry:
                self._pacer.unschedule(record.number)
            lane.in_flight += 1
            self._in_flight[record.number] = lane
            self._unsent[record.number] = len(record.payload)
            self._busy[record.number] = self._client.tasks.spawn(self._deliver(connection, record, lane))
            self._busy[record.number].add_done_callback(functools.partial(self._release, record.number))
        return True

    def _may_send(self, connection: Connection) -> bool:
        anonymous = connection.details.get("authmethod", "anonymous") == "anonymous"
        authid = connection.details.get("authid")
        if anonymous if self._owner.user is None else authid == self._owner.user:
            return self._client.may_call(connection)
        if connection is not self._refused_connection:
            self._refused_connection = connection
            user = "anonymous sessions" if self._owner.user is None else repr(self._owner.user)
            self._report(UserChanged(f"the outbox belongs to {user}, but the session is {authid!r}: nothing is sent"))
        return False

    async def _choose(self) -> StoredRecord | None:
        """Returns the oldest record that has not failed, or else a failed one that is due."""
        if self._ordered:
            return None if self._busy else next(iter(await self._disk.run(self._disk.store.read, 0, 1, False)), None)
        while not self._fresh and self._unread:
            await self._read_fresh()
        if self._fresh:
            return self._fresh[0]
        number = self._pacer.next_due(self._loop.time())
        if number is None or not self._pacer.may_start(self._pacer.retry, self._loop.time()):
            return None
        records = await self._disk.run(self._disk.store.read, number - 1, 1, False)
        return records[0] if records and records[0].number == number else None

    async def _read_fresh(self) -> None:
        edits = self._edits
        # These may be settled during the read, and must not be taken for new ones afterwards.
        busy = set(self._busy)
        self._unread = False
        try:
            records = await self._disk.run(self._disk.store.read, self._cursor, MAX_IN_FLIGHT, False)
        except StorageError:
            self._unread = True
            raise
        if edits != self._edits or len(records) == MAX_IN_FLIGHT:
            self._unread = True
        if edits == self._edits and records:
            self._cursor = records[-1].number
            self._fresh.extend(r for r in records if r.number not in busy and r.number not in self.failures)

    # Delivering

    async def _deliver(self, connection: Connection, record: StoredRecord, lane: Lane) -> None:
        try:
            rejection = await self._call(connection, record)
        except WampError as error:
            if self._client.requests.error is not None:
                return
            change = self._on_failure(record.number, lane, error)
        else:
            self._pacer.on_success(lane)
            if rejection is None:
                if not self._disk.store.unwritten:
                    self.error = None
                change = Change(record.number, is_outcome=True)
            else:
                self._report(rejection)
                reason = self.codec.encode([rejection.uri, rejection.args, rejection.kwargs])
                change = Change(record.number, dataclasses.replace(record, error=reason), is_outcome=True)
        self._land(record.number)
        self._notify()
        try:
            if change is not None:
                await self._write(record, change)
        except StorageError as error:
            if not isinstance(self.error, StorageError):
                self._report(error)

    def _on_failure(self, number: int, lane: Lane, error: WampError) -> Change | None:
        """Returns the change that makes the store remember a record's first failure."""
        self._report(error)
        self._pacer.on_failure(lane, self._loop.time())
        is_first = number not in self.failures
        failure = self.failures.setdefault(number, Failure(error, 0, self._client.settings.timings.record))
        # The copy has no traceback, which would keep the record in memory.
        failure.error = copy.copy(error)
        failure.attempts += 1
        if isinstance(error, errors.Timeout):
            failure.timeout *= 2
        if not is_first:
            return None
        texts = [
            text[:MAX_FAILURE_TEXT].encode(errors="replace").decode() for text in error.args[:1] if type(text) is str
        ]
        return Change(number, failure=self.codec.encode([error.uri, texts, {}]), is_outcome=True)

    def _land(self, number: int) -> None:
        """Ends a record's time in flight."""
        self._unsent.pop(number, None)
        lane = self._in_flight.pop(number, None)
        if lane is not None:
            lane.in_flight -= 1

    def _release(self, number: int, _: object = None) -> None:
        del self._busy[number]
        self._land(number)
        if number in self.failures and not self._ordered:
            self._pacer.schedule(number, self.failures[number].attempts, self._loop.time())
        self._notify()

    async def _call(self, connection: Connection, record: StoredRecord) -> WampError | None:
        """Returns None after a result, or the error that rejects the record. Raises any other error."""
        if record.damaged:
            return StorageError(f"the record {record.key.hex()} is damaged, so it is not sent")
        procedure = self._owner.procedure
        try:
            if isinstance(connection.codec, MessagePack):
                body = b"".join(connection.codec.join([procedure], b"\x91" + record.payload))
            else:
                body = connection.codec.encode([procedure, self.codec.decode(record.payload)])
        except (TypeError, ValueError) as error:
            raise WampError(errors.INVALID_ARGUMENT, f"JSON cannot represent the record: {error}") from error
        failure = self.failures.get(record.number)
        timeout = self._client.settings.timings.record if failure is None else failure.timeout
        request = Request(self._loop.create_future(), CALL, [{"x_key": record.key.hex()}], body, procedure)
        try:
            async with connection.turns:
                if self._waits_for_unsent:
                    self._waits_for_unsent = False
                    self._notify()
                del self._unsent[record.number]
                await _requests.BulkCall(connection, request, timeout).run()
        except WampError as error:
            if error.uri in (errors.REJECTED, errors.PAYLOAD_SIZE_EXCEEDED):
                return error
            raise
        return None

    def _report(self, error: WampError) -> None:
        if self._client.requests.error is not None:
            return
        if self.error is None or self.error.uri != error.uri:
            logger.warning("the outbox for %s cannot deliver a record: %s", self._owner.procedure, error)
        self.error = error
        self._callbacks.put(self._on_error, error)

    # Changing records

    async def _write(self, record: StoredRecord, change: Change) -> None:
        """Changes a record. The counts follow the store, even if the caller is canceled."""
        durable = self._disk.write(change)
        durable.add_done_callback(functools.partial(self._on_written, record, change))
        await wait_any(durable)
        durable.result()

    def _on_written(self, record: StoredRecord, change: Change, durable: "asyncio.Future[None]") -> None:
        if (durable.exception() is not None and not change.is_outcome) or change.failure:
            return
        self.failures.pop(record.number, None)
        self._pacer.unschedule(record.number)
        self._count(record, -1)
        if change.record is not None:
            self._count(change.record, 1)
        self._notify()

    def _count(self, record: StoredRecord, change: int) -> None:
        self.payload_bytes += change * len(record.payload)
        if record.error is None:
            self.pending += change
        else:
            self.rejected += change

    async def edit(self, key: bytes, remove: bool) -> bool:
        """Removes a record, or makes it due again. Returns False if there is no such record. Call one at a time."""
        found = await self._disk.run(self._disk.store.find, key)
        if found is None:
            return False
        try:
            while found.number in self._busy:
                if found.number in self._in_flight:
                    self._busy[found.number].cancel()
                await self.wait_for_change()
            return await self._edit_idle(found.number, key, remove)
        except BaseException:
            # The record may be neither queued nor failing now, so the store is read again from its start.
            self._edits += 1
            self._fresh.clear()
            self._cursor = 0
            self._unread = True
            self._notify()
            raise

    async def _edit_idle(self, number: int, key: bytes, remove: bool) -> bool:
        self._busy[number] = self._loop.create_future()
        self._pacer.unschedule(number)
        self._edits += 1
        self._fresh = deque(record for record in self._fresh if record.number != number)
        try:
            record = await self._disk.run(self._disk.store.find, key)
            if record is None:
                return False
            replacement = None if remove else dataclasses.replace(record, error=None)
            await self._write(record, Change(number, replacement))
            if replacement is not None:
                self._make_due(replacement)
            return True
        finally:
            self._edits += 1
            self._release(number)

    def _make_due(self, record: StoredRecord) -> None:
        self._pacer.paused_until = 0
        if record.number <= self._cursor:
            self._cursor = min([record.number, *(fresh.number for fresh in self._fresh)]) - 1
            self._fresh.clear()
        self._unread = True
