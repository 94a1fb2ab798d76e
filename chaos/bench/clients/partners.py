"""The other end of each operation.

A partner speaks its server's wire protocol, and writes each window at once, so that all clients meet the same bursts.
"""

import base64
import contextlib
import http.client
import itertools
import json
import math
import os
import select
import socket
import threading
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from typing import Any, Generic, Protocol, TypeVar

import msgpack

from workload import HOST, PAYLOADS, Row

Message = TypeVar("Message")

TIMEOUT_SECONDS = 60

# A subscriber writes one byte to this pipe after each window, so that no more than a window is in flight.
RECEIPTS_OUT, RECEIPTS_IN = os.pipe()


class Partner(Protocol):
    def feed(self, topics: list[str], row: Row, count: int) -> None:
        """Publishes events to the topics in turn."""

    def call(self, procedure: str, row: Row, count: int) -> None:
        """Calls a procedure that returns its argument."""


def to_json(value: Any) -> bytes:
    return json.dumps(value, separators=(",", ":")).encode()


def topics_per_window(topics: list[str], window: int) -> Iterator[list[str]]:
    """Yields the topics of each window's events, until every topic has had one."""
    turns = itertools.cycle(topics)
    for _ in range(math.ceil(len(topics) / window)):
        yield list(itertools.islice(turns, window))


def send_windows(send: Callable[[bytes], None], windows: list[bytes], count: int) -> None:
    for window in itertools.islice(itertools.cycle(windows), count):
        send(window)

        readable, _, _ = select.select([RECEIPTS_OUT], [], [], TIMEOUT_SECONDS)
        if not readable:
            raise TimeoutError("the subscriber has missed an event")
        os.read(RECEIPTS_OUT, 1)


class SocketPartner(ABC, Generic[Message]):
    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection((HOST, port))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = bytearray()

    @abstractmethod
    def parse(self, start: int, messages: list[Message]) -> int:
        """Appends the message at this offset of the input. Returns its end, or 0 if it is incomplete."""

    @abstractmethod
    def encode(self, payload: str) -> bytes: ...

    @abstractmethod
    def publication(self, topic: str, body: bytes) -> bytes: ...

    @abstractmethod
    def request(self, number: int, procedure: str, body: bytes) -> bytes: ...

    @abstractmethod
    def is_result(self, message: Message, payload: str) -> bool: ...

    @abstractmethod
    def register_echo(self) -> None: ...

    @abstractmethod
    def echo(self, invocation: Message) -> bytes: ...

    def read(self) -> list[Message]:
        """Returns at least one message."""
        messages: list[Message] = []
        while not messages:
            data = self.socket.recv(1 << 20)
            if not data:
                raise ConnectionError("the server has closed the connection")
            self.input += data

            start = 0
            while end := self.parse(start, messages):
                start = end
            del self.input[:start]
        return messages

    def feed(self, topics: list[str], row: Row, count: int) -> None:
        body = self.encode(row.payload)
        windows = [
            b"".join(self.publication(topic, body) for topic in window)
            for window in topics_per_window(topics, row.window)
        ]
        send_windows(self.socket.sendall, windows, count // row.window)

    def call(self, procedure: str, row: Row, count: int) -> None:
        body = self.encode(row.payload)
        requests = b"".join(self.request(number + 1, procedure, body) for number in range(row.window))
        self.socket.settimeout(TIMEOUT_SECONDS)

        results: list[Message] = []
        for _ in range(count // row.window):
            self.socket.sendall(requests)
            results = []
            while len(results) < row.window:
                results += self.read()

        if not self.is_result(results[-1], row.payload):
            raise ValueError(f"{procedure} has returned a wrong result")

    def serve_echo(self) -> None:
        """Serves the procedure "echo" in a thread, until the server stops."""

        def serve() -> None:
            with contextlib.suppress(OSError):
                while True:
                    self.socket.sendall(b"".join(map(self.echo, self.read())))

        self.register_echo()
        threading.Thread(target=serve, daemon=True).start()


class Wamp(SocketPartner[bytearray]):
    """Uses RawSocket with MessagePack."""

    HELLO, PUBLISH, CALL, REGISTER, INVOCATION, YIELD = 1, 16, 48, 64, 68, 70

    def __init__(self, port: int) -> None:
        super().__init__(port)
        self.socket.sendall(b"\x7f\xf2\0\0")
        self.socket.recv(4)

        roles: dict[str, Any] = {"publisher": {}, "caller": {}, "callee": {}}
        self.socket.sendall(self.frame([self.HELLO, "realm1", {"roles": roles}]))
        self.read()

    def frame(self, head: list[Any], arguments: bytes = b"") -> bytes:
        # The first byte of a short list holds its length.
        data: bytes = msgpack.packb(head)
        message = bytes([data[0] + bool(arguments)]) + data[1:] + arguments
        return len(message).to_bytes(4) + message

    def parse(self, start: int, messages: list[bytearray]) -> int:
        end = start + 4 + int.from_bytes(self.input[start + 1 : start + 4])
        if end > len(self.input):
            return 0
        messages.append(self.input[start + 4 : end])
        return end

    def encode(self, payload: str) -> bytes:
        return bytes(msgpack.packb([PAYLOADS[payload]]))

    def publication(self, topic: str, body: bytes) -> bytes:
        return self.frame([self.PUBLISH, 1, {}, topic], body)

    def request(self, number: int, procedure: str, body: bytes) -> bytes:
        return self.frame([self.CALL, number, {}, procedure], body)

    def is_result(self, message: bytearray, payload: str) -> bool:
        return bool(msgpack.unpackb(message)[3] == [PAYLOADS[payload]])

    def register_echo(self) -> None:
        self.socket.sendall(self.frame([self.REGISTER, 1, {}, "echo"]))
        self.read()

    def echo(self, invocation: bytearray) -> bytes:
        if invocation[1] != self.INVOCATION:
            raise ConnectionError("the node has ended the session")

        head = msgpack.Unpacker()
        head.feed(invocation[:200])
        head.read_array_header()
        _, number, _, _ = (head.unpack() for _ in range(4))
        return self.frame([self.YIELD, number, {}], bytes(invocation[head.tell() :]))


class Nats(SocketPartner[tuple[str, bytes]]):
    """A message is a reply subject and a body."""

    def __init__(self, port: int) -> None:
        super().__init__(port)
        self.socket.sendall(b'CONNECT {"verbose":false}\r\nSUB results.* 1\r\n')

    def create_stream(self) -> None:
        config = {"name": "keep", "subjects": ["keep:t.>"], "storage": "memory", "max_bytes": 64 << 20}
        self.socket.sendall(self.request(0, "$JS.API.STREAM.CREATE.keep", to_json(config)))

        _, response = self.read()[0]
        if "error" in json.loads(response):
            raise ValueError(f"JetStream has refused the stream: {response!r}")

    def parse(self, start: int, messages: list[tuple[str, bytes]]) -> int:
        line_end = self.input.find(b"\r\n", start)
        if line_end < 0:
            return 0

        words = self.input[start:line_end].split()
        body_start = line_end + 2
        if words[0] == b"PING":
            self.socket.sendall(b"PONG\r\n")
        if words[0] != b"MSG":
            return body_start

        body_end = body_start + int(words[-1])
        if body_end + 2 > len(self.input):
            return 0
        messages.append((words[3].decode(), bytes(self.input[body_start:body_end])))
        return body_end + 2

    def encode(self, payload: str) -> bytes:
        value = PAYLOADS[payload]
        return value if isinstance(value, bytes) else to_json(value)

    def publication(self, topic: str, body: bytes) -> bytes:
        return b"PUB %b %d\r\n%b\r\n" % (topic.encode(), len(body), body)

    def request(self, number: int, procedure: str, body: bytes) -> bytes:
        return self.publication(f"{procedure} results.{number}", body)

    def is_result(self, message: tuple[str, bytes], payload: str) -> bool:
        value = PAYLOADS[payload]
        return bool(value == (message[1] if isinstance(value, bytes) else json.loads(message[1])))

    def register_echo(self) -> None:
        self.socket.sendall(b"UNSUB 1\r\nSUB echo 2\r\n")

    def echo(self, invocation: tuple[str, bytes]) -> bytes:
        return self.publication(*invocation)


class Centrifugo:
    """Uses the HTTP API."""

    def __init__(self, port: int) -> None:
        self.api = http.client.HTTPConnection(HOST, port, timeout=TIMEOUT_SECONDS)

    def feed(self, topics: list[str], row: Row, count: int) -> None:
        value = PAYLOADS[row.payload]
        data = {"b64data": base64.b64encode(value).decode()} if isinstance(value, bytes) else {"data": value}
        windows = [
            to_json({"commands": [{"publish": {"channel": topic, **data}} for topic in window]})
            for window in topics_per_window(topics, row.window)
        ]

        with contextlib.closing(self.api):
            send_windows(self.post, windows, count // row.window)

    def post(self, batch: bytes) -> None:
        self.api.request("POST", "/api/batch", batch)
        response = self.api.getresponse().read()
        if b"error" in response:
            raise ValueError(f"Centrifugo has refused a publication: {response[:200]!r}")

    def call(self, procedure: str, row: Row, count: int) -> None:
        raise TypeError("Centrifugo has no calls between clients")
