"""The storage of an outbox: the interface, and its implementation on SQLite."""

import contextlib
import os
import sqlite3
import struct
import zlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol, runtime_checkable

from ._outbox_file import FileChanged, FileGuard
from .errors import StorageError

FORMAT_VERSION = 1
# "KLOB", which marks the file as an outbox.
APPLICATION_ID = 0x4B4C4F42


@dataclass(frozen=True, slots=True)
class Owner:
    """The realm, procedure and user that an outbox serves."""

    realm: str
    procedure: str
    user: str | None
    """None for anonymous sessions."""


@dataclass(frozen=True, slots=True)
class StoredRecord:
    number: int
    """Orders the records. It is higher than that of every record in the store at the time of `put`."""
    key: bytes
    created: float
    """Seconds since 1970."""
    payload: bytes
    error: bytes | None = None
    """Why the record was rejected, or None if it is pending."""
    damaged: bool = False
    """Set by a store that finds the record changed since `put`."""


@dataclass(frozen=True, slots=True)
class Usage:
    pending: int
    rejected: int
    payload_bytes: int
    last_number: int


class OutboxStore(Protocol):
    """An outbox calls these methods one at a time, from one thread of its own. They raise `StorageError`.

    Reads see all earlier writes. A write must survive a power failure only once `sync` has returned. If a method
    raises, the store discards all writes since the last `sync`.
    """

    def open(self, owner: Owner) -> Usage:
        """Locks the store against other outboxes. A new store records the owner, and any other must match it."""

    def put(self, records: Sequence[StoredRecord]) -> None:
        """Adds records, or replaces those with the same numbers."""

    def delete(self, numbers: Sequence[int]) -> None: ...

    def sync(self) -> None: ...

    def read(self, after: int, limit: int, rejected: bool) -> list[StoredRecord]:
        """Returns the first pending or rejected records whose numbers are above `after`, in order."""

    def find(self, key: bytes) -> StoredRecord | None: ...

    def close(self) -> None: ...


@runtime_checkable
class FailureStore(Protocol):
    """An `OutboxStore` that also has these methods remembers which records have failed when it is opened again."""

    def put_failures(self, errors: Mapping[int, bytes]) -> None:
        """Notes the errors of pending records by their numbers. `put` and `delete` remove a record's note."""

    def read_failures(self) -> dict[int, bytes]: ...


_SCHEMA = (
    "CREATE TABLE owner (realm TEXT NOT NULL, procedure TEXT NOT NULL, user TEXT)",
    """CREATE TABLE records (number INTEGER PRIMARY KEY, key BLOB NOT NULL UNIQUE, created REAL NOT NULL,
                             checksum INTEGER NOT NULL, error BLOB, payload BLOB NOT NULL)""",
    "CREATE INDEX rejected ON records (number) WHERE error IS NOT NULL",
    f"PRAGMA application_id = {APPLICATION_ID}",
    f"PRAGMA user_version = {FORMAT_VERSION}",
)
# The first failure adds these. With triggers, the table also stays correct under versions that do not know it.
_FAILURES_SCHEMA = (
    "CREATE TABLE IF NOT EXISTS failures (number INTEGER PRIMARY KEY, error BLOB NOT NULL)",
    """CREATE TRIGGER IF NOT EXISTS on_delete AFTER DELETE ON records
       BEGIN DELETE FROM failures WHERE number = old.number; END""",
    """CREATE TRIGGER IF NOT EXISTS on_insert AFTER INSERT ON records
       BEGIN DELETE FROM failures WHERE number = new.number; END""",
)
# Commits write a random stamp to these one-page tables in turn. So the file differs from every earlier copy in one of
# the two pages, and if a copy is restored during a commit, the page that the commit leaves alone shows it.
_STAMPS_SCHEMA = "BEGIN; CREATE TABLE stamp0 (stamp BLOB); CREATE TABLE stamp1 (stamp BLOB); COMMIT"
_SELECT = "SELECT number, key, created, payload, error, checksum FROM records"
_REMEDIES = {
    "SQLITE_BUSY": "another process or outbox has it open",
    "SQLITE_FULL": "free some space on its disk",
    "SQLITE_CORRUPT": "the file is damaged. Move it aside, and rescue its records with .recover in the sqlite3 shell",
    "SQLITE_NOTADB": "the file is damaged or is not an outbox. Move it aside, or choose another path",
}


def _checksum(key: bytes, created: float, payload: bytes) -> int:
    return zlib.crc32(payload, zlib.crc32(key + struct.pack(">d", created)))


class SqliteStore:
    """One SQLite file, and its rollback journal.

    It does not use a write-ahead log, because SQLite silently drops the transactions that follow a damaged part of
    one. The journal stays allocated, so records can usually be deleted even when the disk is full.
    """

    def __init__(self, path: str | os.PathLike[str]) -> None:
        self._path = os.path.abspath(path)
        self._db: sqlite3.Connection | None = None
        self._guard: FileGuard | None = None
        self._changed: FileChanged | None = None
        self._page_bytes = 0
        # The pages of the stamp tables, the table whose turn it is, and what the pages must contain after the commit.
        self._stamp_pages: list[int] = []
        self._turn = 0
        self._expected: dict[int, bytes] = {}

    @contextlib.contextmanager
    def _database(self) -> Iterator[sqlite3.Connection]:
        if self._changed is not None:
            raise FileChanged(*self._changed.args)
        try:
            if self._db is None:
                self._guard = self._guard or FileGuard(self._path)
                self._db = sqlite3.connect(self._path, timeout=0)
            yield self._db
        except FileChanged as error:
            self._changed = error
            raise
        except (sqlite3.Error, OSError) as error:
            if self._db is not None:
                with contextlib.suppress(sqlite3.Error):
                    self._db.rollback()
            name = "_".join(getattr(error, "sqlite_errorname", "").split("_")[:2])
            if isinstance(error, BlockingIOError):
                name = "SQLITE_BUSY"
            remedy = _REMEDIES.get(name, "check its directory, its permissions and its disk")
            raise StorageError(f"cannot use the outbox {self._path} ({error}): {remedy}") from error

    @contextlib.contextmanager
    def _transaction(self) -> Iterator[sqlite3.Connection]:
        """Begins a transaction, or continues the current one."""
        with self._database() as db:
            assert self._guard is not None
            try:
                if not db.in_transaction:
                    self._begin(db, self._guard.check_and_forget())
                yield db
            except sqlite3.Error:
                with contextlib.suppress(sqlite3.Error):
                    db.rollback()
                    self._remember_content(db)
                raise

    def _begin(self, db: sqlite3.Connection, pages: dict[int, bytes]) -> None:
        if not self._stamp_pages:
            self._find_stamps(db)
        self._expected = {page: pages.get(page, b"") for page in self._stamp_pages}
        db.execute("BEGIN")
        if self._stamp_pages:
            stamp = self._expected[self._stamp_pages[self._turn]] = os.urandom(8)
            db.execute(f"REPLACE INTO stamp{self._turn} (rowid, stamp) VALUES (1, ?)", (stamp,))

    def _find_stamps(self, db: sqlite3.Connection) -> None:
        """Adds the stamp tables to a file that lacks them, unless the disk is full."""
        query = "SELECT rootpage FROM sqlite_master WHERE name IN ('stamp0', 'stamp1') ORDER BY name"
        if db.execute(query).fetchone() is None:
            try:
                db.executescript(_STAMPS_SCHEMA)
            except sqlite3.OperationalError:
                db.rollback()
        self._stamp_pages = [page for (page,) in db.execute(query)]

    def _remember_content(self, db: sqlite3.Connection, expected: dict[int, bytes] | None = None) -> None:
        assert self._guard is not None
        # After a failed rollback, this read restores the file or fails.
        db.execute("PRAGMA user_version").fetchall()
        self._guard.remember([1, *self._stamp_pages], self._page_bytes)
        for page, content in (expected or {}).items():
            self._guard.expect(page, content)

    def open(self, owner: Owner) -> Usage:
        with self._database() as db:
            for setting in ("locking_mode = EXCLUSIVE", "synchronous = EXTRA", "fullfsync = ON"):
                db.execute(f"PRAGMA {setting}")
            db.execute("BEGIN EXCLUSIVE")
            if db.execute("SELECT count(*) FROM sqlite_master").fetchone()[0] == 0:
                for statement in _SCHEMA:
                    db.execute(statement)
                db.execute("INSERT INTO owner VALUES (?, ?, ?)", (owner.realm, owner.procedure, owner.user))
            self._verify(db, owner)
            db.commit()
            db.execute("PRAGMA journal_mode = PERSIST")
            self._page_bytes = db.execute("PRAGMA page_size").fetchone()[0]
            self._find_stamps(db)
            self._remember_content(db)
            totals = "count(*) - count(error), count(error), total(length(payload)), coalesce(max(number), 0)"
            return Usage(*map(int, db.execute(f"SELECT {totals} FROM records").fetchone()))

    def _verify(self, db: sqlite3.Connection, owner: Owner) -> None:
        if db.execute("PRAGMA application_id").fetchone()[0] != APPLICATION_ID:
            raise StorageError(f"{self._path} is another application's database: choose another path for the outbox")
        version = db.execute("PRAGMA user_version").fetchone()[0]
        if version != FORMAT_VERSION:
            raise StorageError(f"the outbox {self._path} has the format {version}: upgrade the package kleeblatt")
        verdict = db.execute("PRAGMA integrity_check(1)").fetchone()[0]
        row = db.execute("SELECT realm, procedure, user FROM owner").fetchone()
        if verdict != "ok" or row is None:
            raise StorageError(f"cannot use the outbox {self._path} ({verdict}): {_REMEDIES['SQLITE_CORRUPT']}")
        if Owner(*row) != owner:
            raise StorageError(f"the outbox {self._path} belongs to {Owner(*row)}, not {owner}: choose another path")

    def put(self, records: Sequence[StoredRecord]) -> None:
        # A damaged record keeps a wrong checksum, so that it can never be sent.
        rows = [
            (
                r.number,
                r.key,
                r.created,
                -1 if r.damaged else _checksum(r.key, r.created, r.payload),
                r.error,
                r.payload,
            )
            for r in records
        ]
        if not rows:
            return
        with self._database():
            assert self._guard is not None
            self._guard.check_path()
        with self._transaction() as db:
            db.executemany("INSERT OR REPLACE INTO records VALUES (?, ?, ?, ?, ?, ?)", rows)

    def put_failures(self, errors: Mapping[int, bytes]) -> None:
        with self._transaction() as db:
            for statement in _FAILURES_SCHEMA:
                db.execute(statement)
            db.executemany("INSERT OR REPLACE INTO failures VALUES (?, ?)", errors.items())

    def read_failures(self) -> dict[int, bytes]:
        with self._database() as db:
            if db.execute("SELECT 1 FROM sqlite_master WHERE name = 'failures'").fetchone() is None:
                return {}
            pending = "records USING (number) WHERE records.error IS NULL"
            return dict(db.execute(f"SELECT number, failures.error FROM failures JOIN {pending} ORDER BY number"))

    def delete(self, numbers: Sequence[int]) -> None:
        if numbers:
            with self._transaction() as db:
                db.executemany("DELETE FROM records WHERE number = ?", [(number,) for number in numbers])

    def sync(self) -> None:
        if self._db is not None and self._db.in_transaction:
            with self._transaction() as db:
                db.commit()
                self._turn = 1 - self._turn
                self._remember_content(db, self._expected)

    def read(self, after: int, limit: int, rejected: bool) -> list[StoredRecord]:
        condition = "error IS NOT NULL" if rejected else "error IS NULL"
        return self._select(f"WHERE number > ? AND {condition} ORDER BY number LIMIT ?", after, limit)

    def find(self, key: bytes) -> StoredRecord | None:
        return next(iter(self._select("WHERE key = ?", key)), None)

    def _select(self, clause: str, *parameters: object) -> list[StoredRecord]:
        with self._database() as db:
            rows = db.execute(f"{_SELECT} {clause}", parameters).fetchall()
        records = []
        for number, key, created, payload, error, checksum in rows:
            if not (isinstance(key, bytes) and isinstance(created, float) and isinstance(payload, bytes)):
                raise StorageError(f"record {number} of the outbox {self._path}: {_REMEDIES['SQLITE_CORRUPT']}")
            damaged = checksum != _checksum(key, created, payload)
            records.append(StoredRecord(number, key, created, payload, error, damaged))
        return records

    def close(self) -> None:
        self._changed = None
        try:
            if self._db is not None:
                with self._database() as db:
                    db.close()
        finally:
            self._db = None
            if self._guard is not None:
                self._guard.close()
                self._guard = None
