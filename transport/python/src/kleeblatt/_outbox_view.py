"""Shows a store as if it had taken the outcome of every delivery, so that a full disk does not stop them."""

import itertools
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, TypeVar

from .errors import StorageError
from .outbox_store import FailureStore, OutboxStore, Owner, StoredRecord, Usage

T = TypeVar("T")

_PAGE_RECORDS = 32


@dataclass(frozen=True, slots=True)
class Change:
    number: int
    record: StoredRecord | None = None
    """The new content. Without this and `failure`, the record is deleted."""
    failure: bytes | None = None
    is_outcome: bool = False
    """The outcome of a delivery. If the store refuses it, it stays in memory and is written later."""


def translate_errors(operation: Callable[..., T], *args: Any) -> T:
    try:
        return operation(*args)
    except StorageError:
        raise
    except Exception as error:
        raise StorageError(f"the outbox's store failed: {error!r}") from error


class StoreView:
    """Only the thread of the store calls its methods."""

    def __init__(self, store: OutboxStore) -> None:
        self.unwritten: dict[int, Change] = {}
        self._store = store
        self._failure_store = store if isinstance(store, FailureStore) else None
        # No record up to this number is pending, so reads need not pass the rejected and delivered ones again.
        self._floor = 0

    def open(self, owner: Owner) -> tuple[Usage, dict[int, bytes]]:
        usage = self._store.open(owner)
        return usage, self._failure_store.read_failures() if self._failure_store else {}

    def apply(self, changes: Sequence[Change]) -> list[StorageError | None]:
        self._catch_up()
        if not changes:
            return []
        # On a full disk, the other changes must not prevent the deletions that would make room.
        deletions = [change for change in changes if change.record is None and change.failure is None]
        error = self._write(changes)
        deletion_error = self._write(deletions) if error and 0 < len(deletions) < len(changes) else error
        errors = []
        for change in changes:
            errors.append(deletion_error if change.record is None and change.failure is None else error)
            if errors[-1] and change.is_outcome:
                self.unwritten[change.number] = change
        return errors

    def _write(self, changes: Sequence[Change]) -> StorageError | None:
        records = [change.record for change in changes if change.record is not None]
        failures = {change.number: change.failure for change in changes if change.failure is not None}

        def write() -> None:
            self._store.put(records)
            if failures and self._failure_store:
                self._failure_store.put_failures(failures)
            self._store.delete([change.number for change in changes if not (change.record or change.failure)])
            self._store.sync()

        try:
            translate_errors(write)
        except StorageError as error:
            return error
        for change in changes:
            self.unwritten.pop(change.number, None)
        self._floor = min([self._floor, *(record.number - 1 for record in records if record.error is None)])
        return None

    def _catch_up(self) -> None:
        """Writes the unwritten outcomes. It starts with one, because a small transaction needs the least space."""
        count = 1
        while self.unwritten:
            changes = list(itertools.islice(self.unwritten.values(), count))
            if self._write(changes) is None:
                count *= 2
            elif count > 1:
                count = 1
            else:
                # Another one comes first next time.
                self.unwritten[changes[0].number] = self.unwritten.pop(changes[0].number)
                return

    def _current(self, record: StoredRecord) -> StoredRecord | None:
        change = self.unwritten.get(record.number)
        return record if change is None or change.failure else change.record

    def _pending(self, after: int, page: int) -> Iterator[StoredRecord]:
        while records := self._store.read(after, page, False):
            for record in records:
                if self._current(record) is record:
                    yield record
            if len(records) < page:
                return
            after = records[-1].number
            page = max(page, _PAGE_RECORDS)

    def read(self, after: int, limit: int, rejected: bool) -> list[StoredRecord]:
        if rejected:
            changes = self.unwritten.values()
            records = [change.record for change in changes if change.record and change.number > after]
            return sorted(records + self._store.read(after, limit, True), key=lambda record: record.number)[:limit]
        records = list(itertools.islice(self._pending(max(after, self._floor), limit), limit))
        if records and after <= self._floor:
            self._floor = records[0].number - 1
        return records

    def find(self, key: bytes) -> StoredRecord | None:
        record = self._store.find(key)
        return record and self._current(record)

    def close(self) -> None:
        self._catch_up()
        self._store.close()
