"""The servers and the workers. They use only loopback, and end with the benchmark."""

import contextlib
import json
import select
import socket
import subprocess
import time
from pathlib import Path
from typing import Any

from partners import RECEIPTS_IN, RECEIPTS_OUT, TIMEOUT_SECONDS
from workload import HOST, Row


def free_ports(*names: str) -> dict[str, int]:
    with contextlib.ExitStack() as listeners:
        return {name: listeners.enter_context(socket.create_server((HOST, 0))).getsockname()[1] for name in names}


class Servers:
    """Runs servers until `stack` closes. Their files are in `directory`."""

    def __init__(self, stack: contextlib.ExitStack, directory: Path) -> None:
        self.ports = free_ports("kleeblatt", "nats", "natsws", "centrifugo", "socketio")
        self._stack = stack
        self._directory = directory

    def start_kleeblatt(self, program: str) -> None:
        config = {
            "listen": [f"ws://{HOST}:{self.ports['kleeblatt']}/ws"],
            "gossip": "off",
            "admin": "off",
            "workers": 1,
            "limits": {"rate": 0, "ping": 0},
        }
        self._start("kleeblatt", [program, "serve", "--config"], config)

    def start_nats(self, program: str) -> None:
        config = {
            "listen": f"{HOST}:{self.ports['nats']}",
            "max_payload": 4 << 20,
            "ping_interval": "1h",
            "websocket": {"listen": f"{HOST}:{self.ports['natsws']}", "no_tls": True},
            "jetstream": {"store_dir": str(self._directory)},
        }
        self._start("nats", [program, "--config"], config)

    def start_centrifugo(self, program: str) -> None:
        kept = {"name": "keep", "history_size": 100, "history_ttl": "60s", "force_recovery": True}
        config = {
            "usage_stats": {"disabled": True},
            "http_server": {"address": HOST, "port": self.ports["centrifugo"]},
            "http_api": {"insecure": True},
            "websocket": {"write_timeout": "30s", "message_size_limit": 4 << 20},
            "client": {
                "insecure": True,
                "channel_limit": 20000,
                "queue_max_size": 64 << 20,
                "ping_interval": "3600s",
                "pong_timeout": "600s",
            },
            "channel": {"namespaces": [{"name": "plain"}, kept]},
        }
        self._start("centrifugo", [program, "--config"], config)

    def _start(self, name: str, command: list[str], config: dict[str, Any]) -> None:
        """Appends the path of the configuration to the command, and waits until the server listens."""
        file = self._directory / f"{name}.json"
        file.write_text(json.dumps(config))
        log = self._directory / f"{name}.log"
        with log.open("w") as output:
            server = self._stack.enter_context(subprocess.Popen([*command, file], stdout=output, stderr=output))
        self._stack.callback(server.kill)

        deadline = time.monotonic() + TIMEOUT_SECONDS
        while server.poll() is None and time.monotonic() < deadline:
            with contextlib.suppress(ConnectionRefusedError), socket.create_connection((HOST, self.ports[name])):
                return
            time.sleep(0.05)
        raise ChildProcessError(f"{name} has not started:\n{log.read_text()}")


class Worker:
    """A process that reads one line of JSON for each command, and prints a line when it has carried that out."""

    def __init__(self, stack: contextlib.ExitStack, name: str, command: list[str]) -> None:
        self._name = name
        self._process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, pass_fds=[RECEIPTS_IN, RECEIPTS_OUT]
        )
        stack.enter_context(self._process)
        stack.callback(self._process.kill)

    def cpu_seconds(self) -> float:
        # This is Linux's id of the clock that counts the CPU time of all threads of a process.
        return time.clock_gettime(~self._process.pid << 3 | 2)

    def run(self, action: str, row: Row, name: str = "", count: int = 0) -> None:
        command = {"action": action, "name": name, "count": count}
        command |= {"window": row.window, "payload": row.payload, "keep": row.keep}
        print(json.dumps(command), file=self._process.stdin, flush=True)

        output = self._process.stdout
        assert output is not None
        readable, _, _ = select.select([output], [], [], TIMEOUT_SECONDS)
        if not readable or output.readline() != "done\n":
            raise ChildProcessError(f"{self._name} has failed at {action!r} in the row {row.name!r}")


class SocketIO(Worker):
    """The server of socket.io, which is also the partner of its client."""

    def feed(self, topics: list[str], row: Row, count: int) -> None:
        self.run("feed", row, " ".join(topics), count)

    def call(self, procedure: str, row: Row, count: int) -> None:
        self.run("call", row, procedure, count)
