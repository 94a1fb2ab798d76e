"""The node to which kleeblatt.server sends its requests while some nodes are cut off."""

import contextlib
import http.server
import json
import threading
import time
from types import SimpleNamespace
from urllib.parse import parse_qs, urlsplit

import pytest

from kleeblatt.server import Backend, _bridge


class Handler(http.server.BaseHTTPRequestHandler):
    """A node that records the first argument of each request that it accepts."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_HEAD(self):
        self.server.checks += 1
        if self.server.is_frozen:
            self.rfile.read()  # until the client gives up
        else:
            self.respond(403 if self.declines() else 200, b"")

    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if self.declines():
            self.server.refusals += 1
            self.respond(503, b'{"error": "kleeblatt.error.cut_off", "args": []}')
        else:
            self.server.accepted.append(request["args"][0])
            self.respond(200, b'{"id": 1, "args": [], "kwargs": {}}')

    def declines(self):
        return self.server.is_cut_off and "majority" in parse_qs(urlsplit(self.path).query, keep_blank_values=True)

    def respond(self, status, body):
        self.send_response_only(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


@contextlib.contextmanager
def fake_node():
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.is_cut_off = server.is_frozen = False
        server.checks = server.refusals = 0
        server.accepted = []
        thread = threading.Thread(target=server.serve_forever, args=[0.01])
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()


@pytest.fixture
def nodes():
    with fake_node() as a, fake_node() as b, fake_node() as c:
        yield a, b, c


@pytest.fixture(autouse=True)
def clock(monkeypatch):
    """The library's time passes only when a test changes `now`."""
    clock = SimpleNamespace(now=1000.0)
    monkeypatch.setattr(_bridge, "time", SimpleNamespace(monotonic=lambda: clock.now, sleep=time.sleep))
    monkeypatch.setattr(_bridge, "SEARCH_TIMEOUT", 30)
    return clock


def backend(*nodes):
    return Backend([f"http://127.0.0.1:{node.server_port}" for node in nodes], password="password", realm="realm1")


def test_publications_leave_a_cut_off_node_and_calls_stay(nodes):
    a, b, c = nodes
    live = backend(a, b, c)
    a.is_cut_off = b.is_cut_off = True

    live.publish("app.a", 1, timeout=300)
    live.call("app.a", "call", timeout=300)
    live.publish("app.a", 2, timeout=300)

    assert [node.accepted for node in nodes] == [["call"], [], [1, 2]]
    assert a.refusals == 1


def test_publications_return_to_the_first_url_after_the_partition(nodes, clock):
    a, b, _ = nodes
    live = backend(a, b)
    a.is_cut_off = True

    live.publish("app.a", 1, timeout=300)
    clock.now += 31
    live.publish("app.a", 2, timeout=300)
    a.is_cut_off = False
    clock.now += 31
    live.publish("app.a", 3, timeout=300)

    assert (a.accepted, b.accepted) == ([3], [1, 2])


def test_without_a_better_node_the_cut_off_one_is_used_and_searches_are_rare(nodes, clock, monkeypatch):
    a, b, c = nodes
    live = backend(a, b, c)
    a.is_cut_off = b.is_cut_off = c.is_frozen = True
    monkeypatch.setattr(_bridge, "SEARCH_TIMEOUT", 0.5)

    for i in range(20):
        live.publish("app.a", i, timeout=300)
        clock.now += 0.25

    assert [node.accepted for node in nodes] == [list(range(20)), [], []]
    assert b.checks <= 1
    assert a.refusals == 5


def test_node_that_was_the_last_resort_is_left_in_its_next_partition(nodes, clock):
    a, b, _ = nodes
    live = backend(a, b)
    a.is_cut_off = b.is_cut_off = True
    live.publish("app.a", 1, timeout=300)

    a.is_cut_off = b.is_cut_off = False
    clock.now += 2
    live.publish("app.a", 2, timeout=300)
    a.is_cut_off = True
    live.publish("app.a", 3, timeout=300)

    assert (a.accepted, b.accepted) == ([1, 2], [3])


def test_single_url_is_not_asked_to_decline(nodes):
    a, _, _ = nodes
    a.is_cut_off = True

    backend(a).publish("app.a", 1, timeout=300)

    assert (a.accepted, a.refusals) == ([1], 0)
