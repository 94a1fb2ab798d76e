"""Real kleeblatt nodes for an application's tests.

    with Cluster(nodes=3, config="kleeblatt.yaml") as cluster:
        ...  # connect to cluster.urls
        cluster.nodes[0].kill()

The command `kleeblatt testcluster` runs the nodes. It ends them when this process exits, even after `kill -9`.
"""

import contextlib
import importlib
import json
import os
import shutil
import subprocess
import threading
from collections.abc import Mapping, Sequence
from typing import Any, Self

__all__ = ["Cluster", "ClusterError", "Node", "find_binary"]


class ClusterError(RuntimeError):
    """The nodes could not be started or controlled."""


def find_binary() -> str:
    """Returns the server's path: from KLEEBLATT_BINARY, the package kleeblatt-server, or PATH."""
    if path := os.environ.get("KLEEBLATT_BINARY"):
        return path
    with contextlib.suppress(ModuleNotFoundError):
        return str(importlib.import_module("kleeblatt_server").find_binary())
    if path := shutil.which("kleeblatt"):
        return path
    raise ClusterError("cannot find the server: install the package kleeblatt-server, or set KLEEBLATT_BINARY")


class _Supervisor:
    """The process of `kleeblatt testcluster`."""

    def __init__(self, command: list[str], env: Mapping[str, str], log: bool) -> None:
        self._lock = threading.Lock()
        try:
            self._process = subprocess.Popen(
                command,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=None if log else subprocess.DEVNULL,
                env={**os.environ, **env},
            )
        except OSError as e:
            raise ClusterError(f"cannot run the server {command[0]}: {e.strerror}") from e

    def receive(self) -> Any:
        assert self._process.stdout
        try:
            line = self._process.stdout.readline()
        except BaseException:
            self.close()  # after an interruption, the next request would get this response
            raise
        if not line:
            raise ClusterError("kleeblatt testcluster has exited: log=True shows its output")
        response = json.loads(line)
        if "error" in response:
            raise ClusterError(response["error"])
        return response

    def request(self, action: str, nodes: Sequence["Node"]) -> None:
        with self._lock:
            if self._process.poll() is not None:
                raise ClusterError("the cluster is closed")
            self._send({"action": action, "nodes": [node.name for node in nodes]})
            self.receive()

    def close(self) -> None:
        assert self._process.stdin
        assert self._process.stdout
        self._send({"action": "close"})
        with contextlib.suppress(OSError):
            self._process.stdin.close()
        self._process.wait()
        self._process.stdout.close()

    def _send(self, request: object) -> None:
        assert self._process.stdin
        with contextlib.suppress(OSError, ValueError):  # the process has exited, which receive reports
            self._process.stdin.write(json.dumps(request).encode() + b"\n")
            self._process.stdin.flush()


class Node:
    """One node of a Cluster. It keeps its addresses and its data directory across restarts.

    The methods block, so call them with `await asyncio.to_thread(node.drain)` in an async test.
    """

    def __init__(self, supervisor: _Supervisor, addresses: Mapping[str, Any]) -> None:
        self._supervisor = supervisor
        self.name: str = addresses["name"]
        self.url: str = addresses["url"]
        """The WebSocket URL of the first listener."""
        self.listeners: dict[str, str] = addresses["listeners"]
        """The URLs of the listeners that the configuration names."""
        self.admin_url: str = addresses["admin_url"]

    def __repr__(self) -> str:
        return f"<Node {self.name} {self.url}>"

    def kill(self) -> None:
        """Kills the node as `kill -9` does, and waits for its exit."""
        self._supervisor.request("kill", [self])

    def drain(self) -> None:
        """Shuts the node down gracefully, and waits for its exit."""
        self._supervisor.request("drain", [self])

    def restart(self) -> None:
        """Drains the node if it is running, starts it, and waits until it is ready."""
        self._supervisor.request("restart", [self])


class Cluster:
    """Starts nodes on free ports of 127.0.0.1, and waits until they are ready.

    The nodes run in the directory of `config`, with their own names, addresses and temporary data directories. `args`
    has further options of `kleeblatt serve`, and `env` further environment variables. With `log`, the nodes log to
    standard error. `binary` defaults to `find_binary()`.
    """

    def __init__(
        self,
        nodes: int = 1,
        *,
        config: str | os.PathLike[str] | None = None,
        args: Sequence[str] = (),
        env: Mapping[str, str] | None = None,
        log: bool = False,
        binary: str | os.PathLike[str] | None = None,
    ) -> None:
        command = [os.fspath(binary or find_binary()), "testcluster", f"--nodes={nodes:d}"]
        if config is not None:
            command.append(f"--config={os.fspath(config)}")
        self._supervisor = _Supervisor([*command, "--", *args], env or {}, log)
        try:
            self.nodes = tuple(Node(self._supervisor, addresses) for addresses in self._supervisor.receive()["nodes"])
        except BaseException:
            self.close()
            raise

    @property
    def url(self) -> str:
        """The URL of the first node."""
        return self.nodes[0].url

    @property
    def urls(self) -> list[str]:
        """The URLs of all nodes, for `kleeblatt.connect`."""
        return [node.url for node in self.nodes]

    def kill(self) -> None:
        """Kills all nodes at once."""
        self._supervisor.request("kill", self.nodes)

    def drain(self) -> None:
        """Drains all nodes at once."""
        self._supervisor.request("drain", self.nodes)

    def restart(self) -> None:
        """Restarts all nodes at once. For a rolling restart, restart one node after the other."""
        self._supervisor.request("restart", self.nodes)

    def close(self) -> None:
        """Kills the nodes, and removes their data."""
        self._supervisor.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
