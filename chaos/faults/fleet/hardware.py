"""The parts of a simulated device that can fail: its line and its disk."""

import asyncio
import contextlib
import enum
import functools
import threading
import time
from collections.abc import AsyncGenerator, Callable, Iterator, Sequence
from pathlib import Path

from kleeblatt import StorageError
from kleeblatt.outbox_store import Owner, SqliteStore, StoredRecord, Usage


class LineState(enum.Enum):
    UP = enum.auto()
    REFUSING = enum.auto()
    """New connections are reset."""
    DEAF = enum.auto()
    """Requests reach the node, and its responses are lost."""
    SILENT = enum.auto()
    """Everything is lost, and neither end is notified."""


# The delay of a slow line in each direction, in seconds.
SLOW_LINE_DELAY = 0.15
SEGMENT_BYTES = 1448


class Line:
    """A TCP proxy on loopback between one device and each node. `rate` makes it a slow line, in bytes per second."""

    def __init__(self, rate: int | None) -> None:
        self._rate = rate
        self.state = LineState.UP
        self.urls: list[str] = []
        self._servers: list[asyncio.Server] = []
        self._relays: set[asyncio.Task[object]] = set()

    async def open(self, ports: list[int]) -> None:
        for port in ports:
            server = await asyncio.start_server(functools.partial(self._accept, port), "127.0.0.1", 0)
            self._servers.append(server)
            self.urls.append(f"ws://127.0.0.1:{server.sockets[0].getsockname()[1]}/ws")

    async def reset(self) -> None:
        """Ends all connections."""
        for relay in self._relays:
            relay.cancel()
        await asyncio.gather(*self._relays, return_exceptions=True)

    async def close(self) -> None:
        for server in self._servers:
            server.close()
        await self.reset()

    def _accept(self, port: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        relay = asyncio.create_task(self._relay(port, reader, writer))
        self._relays.add(relay)
        relay.add_done_callback(self._relays.discard)
        relay.add_done_callback(lambda _: writer.transport.abort())

    async def _relay(self, port: int, from_device: asyncio.StreamReader, to_device: asyncio.StreamWriter) -> None:
        if self.state is LineState.REFUSING:
            return
        try:
            from_node, to_node = await asyncio.open_connection("127.0.0.1", port)
        except OSError:
            return
        try:
            await asyncio.gather(
                self._copy(from_device, to_node, lost_in={LineState.SILENT}),
                self._copy(from_node, to_device, lost_in={LineState.SILENT, LineState.DEAF}),
            )
        finally:
            to_node.transport.abort()

    async def _copy(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, lost_in: set[LineState]) -> None:
        with contextlib.suppress(OSError):
            async with contextlib.aclosing(self._arrivals(reader)) as arrivals:
                async for data in arrivals:
                    if self.state in lost_in:
                        break
                    writer.write(data)
                    await writer.drain()
        if self.state in lost_in:
            # TCP delivers nothing after a hole, not even the end of the connection.
            await asyncio.Future()
        writer.close()

    async def _arrivals(self, reader: asyncio.StreamReader) -> AsyncGenerator[bytes]:
        """Yields the data of one direction when it reaches the other end."""
        if self._rate is None:
            while data := await reader.read(1 << 16):
                yield data
            return
        in_flight: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue()
        sending = asyncio.create_task(_send_slowly(reader, self._rate, in_flight))
        try:
            while True:
                arrival, data = await in_flight.get()
                await asyncio.sleep(arrival - time.monotonic())
                if not data:
                    return
                yield data
        finally:
            sending.cancel()


async def _send_slowly(reader: asyncio.StreamReader, rate: int, in_flight: asyncio.Queue[tuple[float, bytes]]) -> None:
    """Reads at `rate`, and queues each segment with its time of arrival. An empty segment marks the end."""
    with contextlib.suppress(OSError):
        while data := await reader.read(SEGMENT_BYTES):
            await asyncio.sleep(len(data) / rate)
            in_flight.put_nowait((time.monotonic() + SLOW_LINE_DELAY, data))
    in_flight.put_nowait((time.monotonic() + SLOW_LINE_DELAY, b""))


class Moment(enum.Enum):
    BEFORE_SYNC = enum.auto()
    AFTER_SYNC = enum.auto()


class Disk:
    """The shipped SqliteStore during one boot. A power failure discards its unsynced writes, and ends all access."""

    def __init__(self, path: Path, syncs: bool, on_failure: Callable[[], None]) -> None:
        self.powered = True
        self.fail_at: Moment | None = None
        self.dropped_writes = 0
        self._store = SqliteStore(path)
        self._syncs = syncs
        self._on_failure = on_failure
        self._unsynced_writes = 0
        self._lock = threading.RLock()

    def fail(self) -> None:
        """Cuts the power. Any thread may call it."""
        with self._lock:
            if self.powered:
                self.powered = False
                self.dropped_writes = self._unsynced_writes
                self._on_failure()

    @contextlib.contextmanager
    def _access(self) -> Iterator[SqliteStore]:
        with self._lock:
            if not self.powered:
                raise StorageError("the power has failed")
            yield self._store

    def open(self, owner: Owner) -> Usage:
        with self._access() as store:
            return store.open(owner)

    def put(self, records: Sequence[StoredRecord]) -> None:
        with self._access() as store:
            store.put(records)
            self._unsynced_writes += len(records)

    def delete(self, numbers: Sequence[int]) -> None:
        with self._access() as store:
            store.delete(numbers)
            self._unsynced_writes += len(numbers)

    def sync(self) -> None:
        if self.fail_at is Moment.BEFORE_SYNC:
            self.fail()
        with self._access() as store:
            if self._syncs:
                store.sync()
                self._unsynced_writes = 0
            if self.fail_at is Moment.AFTER_SYNC:
                self.fail()

    def read(self, after: int, limit: int, rejected: bool) -> list[StoredRecord]:
        with self._access() as store:
            return store.read(after, limit, rejected)

    def find(self, key: bytes) -> StoredRecord | None:
        with self._access() as store:
            return store.find(key)

    def close(self) -> None:
        # SqliteStore commits only in sync, so closing it rolls the unsynced writes back.
        self._store.close()
