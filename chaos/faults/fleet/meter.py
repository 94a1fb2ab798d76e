"""A simulated device: the shipped client and outbox, on a line and a disk that fail."""

import argparse
import asyncio
import contextlib
import random
import time
from collections import Counter
from pathlib import Path

from hardware import Disk, Line, LineState, Moment

import kleeblatt

LINE_FAULTS = {"line reset": LineState.REFUSING, "line deaf": LineState.DEAF, "line silent": LineState.SILENT}
POWER_FAULTS = {
    "power while offline": None,
    "power before a sync": Moment.BEFORE_SYNC,
    "power after a sync": Moment.AFTER_SYNC,
    "power at any time": None,
}
FAULTS = [*POWER_FAULTS, *LINE_FAULTS]
# In bytes per second: 40 kbit/s, 512 kbit/s, and loopback as it is.
LINE_RATES = [5_000, 64_000, None]
# The share of the readings that the backend can never store. Their time is negative.
POISONED_SHARE = 0.01
# The share of the readings that occupy the slowest line for one and a half intervals.
LARGE_SHARE = 0.1


class Meter:
    """Its readings carry the serial numbers 1, 2, 3 and so on as their kwh, so the checker does not rely on keys."""

    def __init__(self, home: Path, options: argparse.Namespace, faults: Counter[str]) -> None:
        self.name = home.name
        self.attempted = 0
        # The readings whose `send` has returned while the device had power.
        self.accepted: set[int] = set()
        self.poisoned: set[int] = set()
        self.dropped_writes = 0
        self._home = home
        self._options = options
        self._faults = faults
        self._random = random.Random(f"{options.seed} {self.name}")
        self._sensor_random = random.Random(f"{options.seed} {self.name} sensor")
        self._line = Line(self._random.choice(LINE_RATES))
        self._loop = asyncio.get_running_loop()
        self._has_accepted = asyncio.Event()
        self._has_failed = asyncio.Event()

    async def run(self, ports: list[int], first_fault: str, end: float) -> None:
        """Measures and suffers faults until the loop's time `end`. The outbox stays open afterwards."""
        await self._line.open(self._random.sample(ports, len(ports)))
        await asyncio.sleep(self._random.uniform(0, self._options.interval))
        await self._boot()
        await asyncio.sleep(self._random.uniform(0, self._options.uptime))
        fault = first_fault
        while True:
            outage = self._random.uniform(0, 2 * self._options.outage)
            await (self._lose_line if fault in LINE_FAULTS else self._lose_power)(fault, outage)
            self._faults[fault] += 1
            await asyncio.sleep(min(self._random.expovariate(1 / self._options.uptime), end - self._loop.time()))
            if self._loop.time() >= end:
                break
            fault = self._random.choice(FAULTS)
        await self._stop_measuring()

    async def failing_poisoned(self) -> set[int]:
        """Returns the poisoned readings that the outbox lists as failing."""
        return {int(record.value["kwh"]) for record in await self.outbox.failing()} & self.poisoned

    async def close(self) -> None:
        await self._session.close()
        await self._line.close()

    async def _boot(self) -> None:
        self._has_failed.clear()
        self._disk = Disk(self._home / "outbox.db", not self._options.no_sync, self._on_power_failure)
        auth = kleeblatt.Cryptosign((self._home / "key").read_text(), authid=self.name)
        self._session = kleeblatt.Session(self._line.urls, auth=auth, background=True)
        self._session._settings.timings.max_backoff = self._options.max_backoff
        await self._session.open()
        self.outbox = await self._session.outbox(self._disk, "fleet.ingest", user=self.name)
        self._measuring = asyncio.create_task(self._measure())

    async def _measure(self) -> None:
        while True:
            self.attempted += 1
            try:
                await self.outbox.send(self._take_reading())
            except kleeblatt.StorageError:
                if self._disk.powered:
                    raise
            if not self._disk.powered:
                return
            self.accepted.add(self.attempted)
            self._has_accepted.set()
            await asyncio.sleep(self._sensor_random.uniform(0, 2 * self._options.interval))

    def _take_reading(self) -> dict[str, object]:
        reading: dict[str, object] = {"time": time.time(), "kwh": float(self.attempted)}
        if self._sensor_random.random() < POISONED_SHARE:
            self.poisoned.add(self.attempted)
            reading["time"] = -1.0
        if self._sensor_random.random() < LARGE_SHARE:
            reading["waveform"] = bytes(int(1.5 * self._options.interval * min(filter(None, LINE_RATES))))
        return reading

    async def _stop_measuring(self) -> None:
        self._measuring.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await self._measuring

    async def _lose_line(self, fault: str, outage: float) -> None:
        self._line.state = LINE_FAULTS[fault]
        if self._line.state is LineState.REFUSING:
            await self._line.reset()
        await asyncio.sleep(outage)
        await self._line.reset()
        self._line.state = LineState.UP

    async def _lose_power(self, fault: str, outage: float) -> None:
        if fault == "power while offline":
            self._line.state = LineState.SILENT
            self._has_accepted.clear()
            await self._has_accepted.wait()
        self._disk.fail_at = POWER_FAULTS[fault]
        if self._disk.fail_at is None:
            await asyncio.to_thread(self._disk.fail)
        await self._has_failed.wait()
        self.dropped_writes += self._disk.dropped_writes

        # The abandoned client reaches neither its disk nor a node, so closing it only releases its memory and files.
        await self._stop_measuring()
        await asyncio.gather(self._session.close(), asyncio.sleep(outage))
        await self._line.reset()
        self._line.state = LineState.UP
        await self._boot()

    def _on_power_failure(self) -> None:
        """Runs in the thread that cuts the power, so the line stops at the same moment as the disk."""
        self._line.state = LineState.SILENT
        self._loop.call_soon_threadsafe(self._has_failed.set)
