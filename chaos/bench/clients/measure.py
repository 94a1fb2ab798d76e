"""Measures the CPU time per operation of the client libraries and their peers. The script `run` starts this program.

Each library runs in a worker process: worker.ts, worker.py or goworker. A partner plays the other end of each
operation. After a warm-up, the libraries of a language take turns, so that a ratio can be taken within each round.

The workers have these actions:

    listen, register    subscribe to the row's topics, or register a procedure that returns its argument
    expect, check       reset the count of events, and verify that count and the last value
    open, close         open or close the connection that "subscribe" uses
    publish, loop, acknowledged, call, subscribe    perform that operation `count` times
"""

import argparse
import contextlib
import itertools
import json
import os
import re
import signal
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

from partners import RECEIPTS_IN, RECEIPTS_OUT, Centrifugo, Nats, Partner, Wamp
from processes import Servers, SocketIO, Worker
from workload import LIBRARIES, PAYLOADS, ROWS, Row, supports

HERE = Path(__file__).parent

# The operations that JavaScript's compiler needs to optimize a row with this payload.
JIT_OPERATIONS = {"small": 10000, "large": 500, "bytes": 10}

_numbers = itertools.count()


class Client:
    """One library in one language."""

    def __init__(self, worker: Worker, partner: Partner, has_jit: bool) -> None:
        self._worker = worker
        self._partner = partner
        self._has_jit = has_jit
        self._name = ""

    def prepare(self, row: Row, seconds: float) -> int:
        """Sets up a row and warms it up. Returns the number of operations that take about this much CPU time."""
        # The prefix selects Centrifugo's namespace, and JetStream's stream.
        is_stored = row.keep or row.operation in ("loop", "acknowledged")
        self._name = f"{'keep' if is_stored else 'plain'}:t.n{next(_numbers)}"
        if row.operation == "receive":
            self._worker.run("listen", row, self._name, row.topics)
        elif row.operation == "serve":
            self._worker.run("register", row, self._name)

        count = row.window
        remaining_seconds = 2 * seconds
        remaining_operations = min(JIT_OPERATIONS[row.payload], 1000 * row.window) if self._has_jit else 0
        while remaining_seconds > 0 or remaining_operations > 0:
            cost = self.sample(row, count)
            remaining_seconds -= cost * count
            remaining_operations -= count
            if row.operation != "subscribe":
                windows = round(min(seconds / cost, 8 * count) / row.window)
                count = max(windows, 1) * row.window
        return count

    def sample(self, row: Row, count: int) -> float:
        """Returns the CPU seconds per operation."""
        worker = self._worker
        match row.operation:
            case "receive":
                topics = [f"{self._name}.{number}" for number in range(row.topics)]
                worker.run("expect", row)
                seconds = self._time(lambda: self._partner.feed(topics, row, count))
                worker.run("check", row, count=count)
            case "subscribe":
                worker.run("open", row)
                seconds = self._time(lambda: worker.run("subscribe", row, f"{self._name}.{next(_numbers)}", count))
                worker.run("close", row)
            case "serve":
                seconds = self._time(lambda: self._partner.call(self._name, row, count))
            case "call":
                seconds = self._time(lambda: worker.run("call", row, "echo", count))
            case operation:
                seconds = self._time(lambda: worker.run(operation, row, self._name, count))
        return seconds / count

    def _time(self, action: Callable[[], None]) -> float:
        before = self._worker.cpu_seconds()
        action()
        return self._worker.cpu_seconds() - before


def measure_row(clients: dict[str, Client], row: Row, rounds: int, seconds: float) -> dict[str, list[float]]:
    """Returns each library's microseconds per operation, for each round."""
    counts = {library: client.prepare(row, seconds) for library, client in clients.items() if supports(library, row)}
    samples: dict[str, list[float]] = {library: [] for library in counts}

    turns = list(counts)
    for _ in range(rounds):
        for library in turns:
            samples[library].append(round(clients[library].sample(row, counts[library]) * 1e6, 2))
        turns.reverse()
    return samples


def start_partners(stack: contextlib.ExitStack, ports: dict[str, int], settings: str) -> dict[str, Partner]:
    Wamp(ports["kleeblatt"]).serve_echo()
    Nats(ports["nats"]).serve_echo()
    wamp = Wamp(ports["kleeblatt"])
    nats = Nats(ports["nats"])
    nats.create_stream()

    socketio = SocketIO(stack, "the server of socket.io", ["node", str(HERE / "socketio.ts"), settings])
    socketio.run("ready", ROWS[0])

    centrifugo = Centrifugo(ports["centrifugo"])
    return {"kleeblatt": wamp, "autobahn": wamp, "nats": nats, "centrifuge": centrifugo, "socket.io": socketio}


def measure(options: argparse.Namespace, stack: contextlib.ExitStack) -> list[dict[str, Any]]:
    servers = Servers(stack, Path(stack.enter_context(tempfile.TemporaryDirectory())))
    servers.start_kleeblatt(options.kleeblatt)
    servers.start_nats(options.nats_server)
    servers.start_centrifugo(options.centrifugo)

    objects = {"small": PAYLOADS["small"], "large": PAYLOADS["large"]}
    settings = json.dumps({"ports": servers.ports, "receiptsIn": RECEIPTS_IN, "receiptsOut": RECEIPTS_OUT, **objects})
    partners = start_partners(stack, servers.ports, settings)
    programs = {
        "JavaScript": ["node", str(HERE / "worker.ts")],
        "Python": [sys.executable, str(HERE / "worker.py")],
        "Go": [options.go_worker],
    }

    results = []
    for language, libraries in LIBRARIES.items():
        rows = [row for row in ROWS if re.search(options.rows, f"{language}: {row.name}")]
        with contextlib.ExitStack() as workers:
            clients = {}
            for library in libraries:
                worker = Worker(workers, f"{library} in {language}", [*programs[language], settings, library])
                clients[library] = Client(worker, partners[library], has_jit=language == "JavaScript")

            for row in rows:
                samples = measure_row(clients, row, options.rounds, options.ms / 1000)
                results.append({"language": language, "row": row.name, "microseconds": samples})
                medians = (f"{library} {statistics.median(values):.1f}" for library, values in samples.items())
                print(f"{language}: {row.name}: {', '.join(medians)} µs", flush=True)
    return results


def store(path: Path, results: list[dict[str, Any]]) -> None:
    commit = subprocess.check_output(["git", "rev-parse", "--short=12", "HEAD"], text=True).strip()
    model = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    conditions = {"commit": commit, "cpu": model[1] if model else os.uname().machine}

    lines = ",\n".join(map(json.dumps, results))
    path.write_text(f'{{"conditions": {json.dumps(conditions)}, "results": [\n{lines}\n]}}\n')


def main() -> None:
    parser = argparse.ArgumentParser(prog="chaos/bench/clients/run")
    parser.add_argument("--rows", default="", help="a regular expression such as 'Python: call'; stores no results")
    parser.add_argument("--rounds", type=int, default=5, help="the samples of each library in a row (default 5)")
    parser.add_argument("--ms", type=float, default=40, help="the CPU time of a sample (default 40)")
    for path in "--kleeblatt", "--go-worker", "--nats-server", "--centrifugo", "--results":
        parser.add_argument(path, required=True, help=argparse.SUPPRESS)
    options = parser.parse_args()

    # On one CPU, and without preemption at a wake-up, a client's batches depend little on the machine's other work.
    os.sched_setaffinity(0, [max(os.sched_getaffinity(0))])
    os.sched_setscheduler(0, os.SCHED_BATCH, os.sched_param(0))

    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with contextlib.ExitStack() as stack:
        results = measure(options, stack)
    if not options.rows:
        store(Path(options.results), results)


if __name__ == "__main__":
    main()
