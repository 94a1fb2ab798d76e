"""The outbox's storage, and its accounting under faults. The client suite covers the delivery rules."""

import asyncio
import contextlib
import json
import os
import random
import shutil
import sqlite3
import subprocess
import sys
from pathlib import Path

import pytest

import kleeblatt
from kleeblatt.outbox_store import Owner, SqliteStore, StoredRecord, Usage


@pytest.fixture
def path(tmp_path):
    return tmp_path / "outbox.db"


async def fill(unreachable, path, procedure, values):
    async with kleeblatt.connect(unreachable, background=True) as session:
        box = await session.outbox(path, procedure, anonymous=True)
        return await asyncio.gather(*map(box.send, values))


async def deliver(url, path, procedure, **options):
    """Returns the keys and values that a callee gets from a stored outbox, and the rejected records."""
    received = []

    async def ingest(value):
        received.append((kleeblatt.current_call().key, value))

    async with kleeblatt.connect(url) as session:
        await session.register(procedure, ingest)
        box = await session.outbox(path, procedure, anonymous=True, **options)
        await box.flush()
        return received, await box.rejected()


async def test_records_stored_offline_arrive_with_their_keys(url, unreachable, uri, path):
    keys = await fill(unreachable, path, uri, range(200))

    assert await deliver(url, path, uri) == (list(zip(keys, range(200), strict=True)), [])
    assert await deliver(url, path, uri) == ([], [])
    assert path.stat().st_mode & 0o077 == 0


async def test_format_1_stays_readable(url, path):
    shutil.copy(Path(__file__).parent / "testdata" / "outbox-format-1.db", path)

    received, rejected = await deliver(url, path, "com.example.ingest")
    assert [value for _, value in received] == [{"kwh": 1.5}, b"\xff"]
    assert [(record.value, record.error.args) for record in rejected] == [("invalid", ("not a reading",))]


@pytest.mark.parametrize("version", ["0.4", "0.5"])
async def test_outbox_of_a_release_has_all_records_and_keys(url, unreachable, path, version):
    """The release wrote the file, and the JSON file lists its undelivered records. Never rewrite them."""
    testdata = Path(__file__).parent / "testdata"
    shutil.copy(testdata / f"outbox-release-{version}.db", path)
    want = json.loads((testdata / f"outbox-release-{version}.json").read_bytes())

    [key] = await fill(unreachable, path, "com.example.ingest", ["new"])
    received, rejected = await deliver(url, path, "com.example.ingest", ordered=True)

    assert received == [*((record["key"], record["value"]) for record in want["pending"]), (key, "new")]
    assert [{"key": record.key, "value": record.value} for record in rejected] == want["rejected"]
    assert rejected[0].error.args == ("not a reading",)


async def test_damaged_record_is_reported_and_never_sent(url, unreachable, uri, path):
    keys = await fill(unreachable, path, uri, ["first", "second"])
    path.write_bytes(path.read_bytes().replace(b"first", b"worst"))

    received, rejected = await deliver(url, path, uri)

    assert received == [(keys[1], "second")]
    assert [(record.key, record.value) for record in rejected] == [(keys[0], None)]
    assert "damaged" in str(rejected[0].error)


def execute(path, statement):
    with contextlib.closing(sqlite3.connect(path)) as db:
        db.execute(statement)
        db.commit()


@pytest.mark.parametrize(
    ("change", "message"),
    [
        (lambda path: path.write_bytes(b"text" * 1000), "damaged"),
        (lambda path: path.write_bytes(path.read_bytes()[:-4096]), "damaged"),
        (lambda path: path.write_bytes(path.read_bytes()[:-4096] + bytes(4096)), "damaged"),
        (lambda path: execute(path, "PRAGMA user_version = 2"), "upgrade"),
        (lambda path: execute(path, "PRAGMA application_id = 0"), "another application"),
        (lambda path: execute(path, "UPDATE owner SET user = 'ann'"), "belongs to .*ann"),
    ],
)
async def test_unusable_file_is_refused_and_left_alone(unreachable, uri, path, change, message):
    await fill(unreachable, path, uri, [bytes(100)] * 200)
    change(path)
    before = path.read_bytes()

    with pytest.raises(kleeblatt.StorageError, match=message):
        await fill(unreachable, path, uri, [1])
    assert path.read_bytes() == before


async def test_second_outbox_on_a_file_is_refused(unreachable, uri, path):
    await fill(unreachable, path, uri, [1])
    async with kleeblatt.connect(unreachable, background=True) as session, session.outbox(path, uri, anonymous=True):
        with pytest.raises(kleeblatt.StorageError, match="has it open"):
            await session.outbox(path, uri, anonymous=True)


class SmallDisk(SqliteStore):
    def open(self, owner):
        usage = super().open(owner)
        self._db.execute("PRAGMA max_page_count = 12")
        return usage


async def test_full_disk_refuses_records_and_keeps_the_accepted_ones(url, unreachable, uri, path):
    keys = []
    async with kleeblatt.connect(unreachable, background=True) as session:
        box = await session.outbox(SmallDisk(path), uri, anonymous=True)

        with pytest.raises(kleeblatt.StorageError, match="free some space"):  # noqa: PT012
            for _ in range(100):
                keys.append(await box.send(bytes(3000)))
        assert len(keys) > 0
        assert (await box.backlog()).pending == len(keys)

    assert [key for key, _ in (await deliver(url, path, uri))[0]] == keys


class UnreliableStore:
    """Keeps its records in memory. Operations fail at random, and opening it drops the unsynced writes."""

    def __init__(self, seed):
        self.rng = random.Random(seed)
        self.failure_rate = 0.03
        self.durable = {}
        self.records = {}

    def maybe_fail(self):
        if self.rng.random() < self.failure_rate:
            self.records = dict(self.durable)
            raise OSError("I/O error")

    def open(self, owner):
        self.records = dict(self.durable)
        records = self.records.values()
        rejected = sum(record.error is not None for record in records)
        size = sum(len(record.payload) for record in records)
        return Usage(len(records) - rejected, rejected, size, max(self.records, default=0))

    def put(self, records):
        self.records.update({record.number: record for record in records})

    def delete(self, numbers):
        for number in numbers:
            self.records.pop(number, None)

    def sync(self):
        self.maybe_fail()
        self.durable = dict(self.records)

    def read(self, after, limit, rejected):
        self.maybe_fail()
        ordered = [record for number, record in sorted(self.records.items()) if number > after]
        return [record for record in ordered if (record.error is not None) == rejected][:limit]

    def find(self, key):
        return next((record for record in self.records.values() if record.key == key), None)

    def close(self):
        pass


@pytest.mark.parametrize("seed", range(6))
async def test_every_accepted_record_is_delivered_or_removed(url, uri, seed):
    rng = random.Random(seed)
    store = UnreliableStore(seed)
    accepted = {}
    removed = set()
    received = {}

    async def ingest(value):
        if store.failure_rate and rng.random() < 0.2:
            raise rng.choice([kleeblatt.Rejected(), kleeblatt.WampError("com.example.busy")])
        received.setdefault(value, set()).add(kleeblatt.current_call().key)

    async def act(box, value):
        with contextlib.suppress(kleeblatt.StorageError):
            key = rng.choice(list(accepted) or ["00"])
            choice = rng.random()
            if choice < 0.7:
                accepted[await box.send(value)] = value
                assert value in received or any(r.payload == bytes([0x91, value]) for r in store.durable.values())
            elif choice < 0.9:
                await box.retry(key)
            elif await box.remove(key):
                removed.add(key)

    async with kleeblatt.connect(url) as session:
        session._settings.timings.max_backoff = 0.002
        await session.register(uri, ingest)

        for first in range(0, 120, 30):
            async with session.outbox(store, uri, anonymous=True, ordered=seed % 3 == 0) as box:
                for start in range(first, first + 30, 5):
                    await asyncio.gather(*(act(box, value) for value in range(start, start + 5)))
                    await session.call("wamp.session.count")
                if first < 90:
                    continue

                store.failure_rate = 0
                await box.flush()
                for record in await box.rejected():
                    assert await box.retry(record.key)
                await box.flush()

                backlog = await box.backlog()
    assert (backlog.pending, backlog.failing, backlog.rejected, backlog.size, store.durable) == (0, 0, 0, 0, {})
    for key, value in accepted.items():
        assert key in removed or received[value] == {key}


@pytest.mark.parametrize("replaced", [False, True])
async def test_deleted_file_takes_no_records_but_delivers_its_own(url, uri, path, replaced):
    received = []
    async with kleeblatt.connect(url) as session:
        box = await session.outbox(path, uri, anonymous=True)
        await box.send("before")

        path.unlink()
        if replaced:
            path.touch()
        with pytest.raises(kleeblatt.StorageError, match="deleted or replaced"):
            await box.send("after")

        await session.register(uri, received.append)
        await box.flush()
    assert received == ["before"]


OPEN_IN_ANOTHER_PROCESS = """
import sys
from kleeblatt.outbox_store import Owner, SqliteStore
SqliteStore(sys.argv[1]).open(Owner("realm1", "a.b", None))
"""


def open_in_another_process(path, afterwards=""):
    environment = {**os.environ, "PYTHONPATH": str(Path(kleeblatt.__file__).parents[1])}
    command = [sys.executable, "-c", OPEN_IN_ANOTHER_PROCESS + afterwards, path]
    return subprocess.run(command, env=environment, capture_output=True, text=True)


def test_lock_survives_a_copy_of_the_directory_and_ends_with_the_process(path, tmp_path_factory):
    assert open_in_another_process(path, "import os; os.kill(os.getpid(), 9)").returncode == -9

    with contextlib.closing(SqliteStore(path)) as store:
        store.open(Owner("realm1", "a.b", None))
        shutil.copytree(path.parent, tmp_path_factory.mktemp("backup"), dirs_exist_ok=True)
        assert "has it open" in open_in_another_process(path).stderr

    assert open_in_another_process(path).stderr == ""


@pytest.mark.parametrize("change", ["older copy", "larger copy", "truncated", "touched"])
async def test_overwritten_file_takes_no_records_and_is_left_alone(unreachable, uri, path, change):
    other = path.with_name("other.db")
    await fill(unreachable, other, uri, [bytes(5000)] * 5)

    async with kleeblatt.connect(unreachable, background=True) as session:
        box = await session.outbox(path, uri, anonymous=True)
        await box.send("old")
        older = path.read_bytes()
        await box.send("newer")

        content = {"older copy": older, "larger copy": other.read_bytes(), "truncated": older[:-4096]}.get(change)
        path.write_bytes(content or path.read_bytes())
        if content is None:
            await box.send("the file has not changed")
            return

        for operation in (lambda: box.send("new"), box.flush):
            with pytest.raises(kleeblatt.StorageError, match="overwritten or truncated"):
                await operation()
    assert path.read_bytes() == content


class FullDisk(SqliteStore):
    full = True

    def sync(self):
        if self.full:
            with self._transaction():
                raise sqlite3.OperationalError("database or disk is full")
        super().sync()


@pytest.mark.parametrize("ordered", [False, True])
async def test_full_disk_does_not_stop_the_delivery(url, unreachable, uri, path, ordered):
    await fill(unreachable, path, uri, range(100))
    received = []

    async def ingest(value):
        received.append(value)
        if value == 3:
            raise kleeblatt.Rejected("three")
        if received.count(5) == 1 and value == 5:
            raise kleeblatt.WampError("com.example.busy")

    store = FullDisk(path)
    async with kleeblatt.connect(url) as session:
        await session.register(uri, ingest)

        box = await session.outbox(store, uri, anonymous=True, ordered=ordered)
        await box.flush()

        assert sorted(received) == sorted([*range(100), 5])
        assert [record.value for record in await box.rejected()] == [3]
        assert isinstance((await box.backlog()).error, kleeblatt.StorageError)
        with pytest.raises(kleeblatt.StorageError):
            await box.send("new")

        store.full = False
    again, rejected = await deliver(url, path, uri)
    assert (again, [record.value for record in rejected]) == ([], [3])


def test_copy_that_is_restored_during_a_transaction_fails_it(path):
    with contextlib.closing(SqliteStore(path)) as store:
        store.open(Owner("realm1", "a.b", None))
        older = path.read_bytes()
        store.put([StoredRecord(1, b"1", 0.0, b"first")])
        store.sync()

        store.put([StoredRecord(2, b"2", 0.0, b"second")])
        path.write_bytes(older)

        with pytest.raises(kleeblatt.StorageError, match="overwritten or truncated"):
            store.sync()
