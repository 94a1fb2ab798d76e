"""The fleet test: devices on slow lines lose line and power while nodes and backends are killed. At the end, every
accepted reading must be in the database exactly once, or still in its outbox if the backend always fails on it.
docs/internals/testing.md describes it.
"""

import argparse
import asyncio
import contextlib
import filecmp
import logging
import math
import os
import random
import resource
import shutil
import signal
import socket
import sqlite3
import subprocess
import sys
import tempfile
from collections import Counter
from pathlib import Path

from meter import FAULTS, Meter

import kleeblatt

EXAMPLE = Path(__file__).resolve().parents[3] / "docs/examples/fleet"
NODES = 3
PORTS_PER_NODE = 3
# The example's own device.py, which runs as a process beside the simulated devices.
REAL_DEVICE = "real-meter"
# How long the test waits without any progress before it fails, in seconds.
PATIENCE = 180


class Process:
    def __init__(self, name: str, command: list[str | Path], home: Path) -> None:
        self.name = name
        self._command = command
        self._home = home
        self.start()

    def start(self) -> None:
        with (self._home / f"{self.name}.log").open("ab") as log:
            self._child = subprocess.Popen(self._command, cwd=self._home, stdout=log, stderr=log)

    def check(self) -> None:
        if self._child.poll() is not None:
            log = (self._home / f"{self.name}.log").read_text()
            raise RuntimeError(f"{self.name} has exited by itself:\n{log[-2000:]}")

    def kill(self) -> None:
        self._child.kill()
        self._child.wait()


def free_ports(count: int) -> list[int]:
    """Returns ports below the ephemeral range, so that no connection takes one while its node is down."""
    ports = []
    for port in random.sample(range(2000, 5000), 100):
        with socket.socket() as probe, contextlib.suppress(OSError):
            probe.bind(("127.0.0.1", port))
            ports.append(port)
    return ports[:count]


async def reaches_backend(url: str) -> bool:
    try:
        async with kleeblatt.connect(url) as viewer:
            await viewer.call("fleet.summary")
    except kleeblatt.WampError:
        return False
    return True


class Fleet:
    def __init__(self, options: argparse.Namespace, home: Path, cleanup: contextlib.ExitStack) -> None:
        self._options = options
        self._home = home
        self._cleanup = cleanup
        self._faults: Counter[str] = Counter()
        self._meters = [Meter(home / f"meter-{n}", options, self._faults) for n in range(1, options.devices + 1)]
        self._ports = options.ports[:NODES]
        self._urls = [f"ws://127.0.0.1:{port}/ws" for port in self._ports]

        os.environ["FLEET_NODES"] = " ".join(self._urls)
        # The nodes create their sockets here, where they cannot meet those of other nodes with the same names.
        os.environ.update(TMPDIR=str(home), XDG_RUNTIME_DIR="")
        names = [REAL_DEVICE, *(meter.name for meter in self._meters)]
        subprocess.run([sys.executable, EXAMPLE / "provision.py", *names], cwd=home, check=True)
        self._nodes = [self._start_node(n) for n in range(NODES)]
        self._backends = [self._start(f"backend-{n}", sys.executable, EXAMPLE / "backend.py") for n in (1, 2)]
        self._real_device = self._start(REAL_DEVICE, sys.executable, EXAMPLE / "device.py", REAL_DEVICE)

    def _start(self, name: str, *command: str | Path) -> Process:
        process = Process(name, list(command), self._home)
        self._cleanup.callback(process.kill)
        return process

    def _start_node(self, n: int) -> Process:
        addresses = [f"127.0.0.1:{port}" for port in self._options.ports]
        seeds = addresses[NODES : 2 * NODES]
        flags = [f"--name=n{n + 1}", f"--listen={self._urls[n]}", f"--gossip={seeds[n]}", "--admin=off"]
        flags += [f"--link={addresses[2 * NODES + n]}", "--config=node.yaml", *(f"--join={seed}" for seed in seeds)]
        return self._start(f"n{n + 1}", self._options.kleeblatt, "serve", *flags)

    async def run(self) -> bool:
        await self._wait_for_backend()
        self._fail_poisoned_readings()
        await self._configure(firmware="1.1")
        end = asyncio.get_running_loop().time() + self._options.seconds
        async with asyncio.timeout(self._options.seconds + PATIENCE), asyncio.TaskGroup() as tasks:
            tasks.create_task(self._kill_repeatedly("node", self._nodes, end))
            tasks.create_task(self._kill_repeatedly("backend", self._backends, end))
            for n, meter in enumerate(self._meters):
                tasks.create_task(meter.run(self._ports, FAULTS[n % len(FAULTS)], end))
        await self._wait_for_backend()
        await self._configure(firmware="1.2")
        settled = await self._settle()
        kept = {(meter.name, serial) for meter in self._meters for serial in await meter.failing_poisoned()}
        await asyncio.gather(*(meter.close() for meter in self._meters))
        return self._check(kept) and settled

    def _open_database(self) -> contextlib.closing[sqlite3.Connection]:
        return contextlib.closing(sqlite3.connect(self._home / "backend/readings.db", timeout=PATIENCE))

    def _fail_poisoned_readings(self) -> None:
        """Makes the backend's handler raise an unexpected exception for every poisoned reading."""
        with self._open_database() as db:
            db.execute("""CREATE TRIGGER poison BEFORE INSERT ON readings WHEN NEW.time < 0
                          BEGIN SELECT RAISE(ABORT, 'poisoned reading'); END""")

    def _check_processes(self) -> None:
        for process in (*self._nodes, *self._backends, self._real_device):
            process.check()

    async def _wait_for_backend(self) -> None:
        """Waits until each node routes calls to a backend."""
        async with asyncio.timeout(PATIENCE):
            for url in self._urls:
                while not await reaches_backend(url):
                    self._check_processes()
                    await asyncio.sleep(0.2)

    async def _configure(self, firmware: str) -> None:
        command = [sys.executable, str(EXAMPLE / "configure.py"), "--firmware", firmware, REAL_DEVICE]
        await asyncio.to_thread(subprocess.run, command, cwd=self._home, check=True, timeout=PATIENCE)

    async def _kill_repeatedly(self, kind: str, processes: list[Process], end: float) -> None:
        """Kills one of the processes at a time, or sometimes all of them, with SIGKILL."""
        rng = random.Random(f"{self._options.seed} {kind}")
        while True:
            pause = rng.uniform(0.5, 1.5) * self._options.uptime
            if asyncio.get_running_loop().time() + pause > end and self._faults[f"{kind} killed"]:
                return
            await asyncio.sleep(pause)
            victims = processes if rng.random() < 0.2 else [rng.choice(processes)]
            for process in victims:
                process.check()
                process.kill()
                self._faults[f"{kind} killed"] += 1
            await asyncio.sleep(rng.uniform(0, 2 * self._options.outage))
            for process in victims:
                process.start()

    async def _settle(self) -> bool:
        """Waits until only poisoned readings are left and the real device has its firmware, while there is progress."""
        loop = asyncio.get_running_loop()
        last_state = None
        deadline = math.inf
        while loop.time() < deadline:
            self._check_processes()
            backlogs = await asyncio.gather(*(meter.outbox.backlog() for meter in self._meters))
            pending = sum(backlog.pending for backlog in backlogs)
            pending -= sum([len(await meter.failing_poisoned()) for meter in self._meters])
            updated = self._has_firmware("1.2")
            if not pending and updated:
                return True
            if (pending, updated) != last_state:
                last_state = (pending, updated)
                deadline = loop.time() + PATIENCE
            await asyncio.sleep(0.5)
        print(f"no progress for {PATIENCE} s: {pending} readings are pending; firmware installed: {updated}")
        return False

    def _has_firmware(self, version: str) -> bool:
        installed = self._home / REAL_DEVICE / "firmware.bin"
        return installed.exists() and filecmp.cmp(installed, self._home / f"backend/firmware-{version}.bin", False)

    def _check(self, kept: set[tuple[str, int]]) -> bool:
        """`kept` has the poisoned readings that are still in their outboxes."""
        with self._open_database() as db:
            all_rows = db.execute("SELECT device, kwh, repeats FROM readings").fetchall()
        rows = [row for row in all_rows if row[0] != REAL_DEVICE]
        stored = Counter((device, int(kwh)) for device, kwh, _ in rows)
        accepted = {(meter.name, serial) for meter in self._meters for serial in meter.accepted}
        attempted = {(meter.name, serial) for meter in self._meters for serial in range(1, meter.attempted + 1)}
        violations = {
            "missing": accepted - stored.keys() - kept,
            "duplicated": {reading for reading, count in stored.items() if count > 1},
            "never sent": stored.keys() - attempted,
        }
        counts = {
            **dict(sorted(self._faults.items())),
            "unsynced writes dropped": sum(meter.dropped_writes for meter in self._meters),
            "accepted": len(accepted),
            "stored": len(rows),
            "always failing, kept": len(kept),
            "stored, send interrupted": len(stored.keys() & (attempted - accepted)),
            "repeats": sum(repeats for _, _, repeats in rows),
            **{name: len(readings) for name, readings in violations.items()},
        }
        logs = [(self._home / f"{name}.log").read_text() for name in ("devices", "backend-1", "backend-2", REAL_DEVICE)]
        crashes = sum(log.count("a task of the client failed") for log in logs)
        counts["crashed client tasks"] = crashes
        for name, count in counts.items():
            print(f"{name:25}{count:8}")
        for name, readings in violations.items():
            if readings:
                print(f"first {name}: {sorted(readings)[:5]}")
        if len(rows) == len(all_rows):
            print(f"{REAL_DEVICE} has stored no reading")
        return bool(accepted) and len(rows) < len(all_rows) and not crashes and not any(violations.values())


async def main(options: argparse.Namespace, home: Path) -> bool:
    task = asyncio.current_task()
    assert task is not None
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, task.cancel)
    with contextlib.ExitStack() as cleanup:
        return await Fleet(options, home, cleanup).run()


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    add = parser.add_argument
    add("--kleeblatt", type=os.path.abspath, default="bin/kleeblatt", help="the node's program")
    add("--devices", type=int, default=200, help="the number of simulated devices")
    add("--seconds", type=float, default=600, help="how long faults continue")
    add("--seed", type=int, default=1, help="chooses the faults and their times")
    add("--interval", type=float, default=4, help="mean seconds between the readings of a device")
    add("--uptime", type=float, default=30, help="mean seconds between the faults of a device, and between kills")
    add("--outage", type=float, default=6, help="mean seconds that a fault lasts")
    add("--max-backoff", type=float, default=math.inf, help="limits the devices' pauses between retries")
    add("--no-sync", action="store_true", help="never sync the outboxes, so the test must fail")
    add("--ports", type=int, nargs=NODES * PORTS_PER_NODE, metavar="PORT", help="loopback ports for the nodes")
    options = parser.parse_args()
    options.ports = options.ports or free_ports(NODES * PORTS_PER_NODE)
    return options


if __name__ == "__main__":
    options = parse_options()
    # A device takes three listeners, three sockets and two files.
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, 100 + 16 * options.devices), hard))
    home = Path(tempfile.mkdtemp(prefix="kleeblatt-fleet-"))
    logging.basicConfig(filename=home / "devices.log", format="%(asctime)s %(levelname)s %(message)s")
    print(f"{options.devices} devices for {options.seconds:g} s with the seed {options.seed}, in {home}", flush=True)
    if not asyncio.run(main(options, home)):
        sys.exit(f"FAIL: the logs and databases are in {home}")
    shutil.rmtree(home)
    print("PASS: every accepted reading is in the database exactly once, or always fails and is still in its outbox")
