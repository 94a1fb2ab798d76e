"""The numbers of requests and connections of kleeblatt.server, and the outcomes of lists of events."""

import contextlib
import copy
import http.server
import json
import os
import pickle
import socket
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest.mock import Mock

import pytest

from kleeblatt.server import Backend, BridgeError, PublishAllError
from kleeblatt.testing import Cluster

CONTINUE = b"HTTP/1.1 100 Continue\r\n\r\n"
HINTS = b"HTTP/1.1 103 Early Hints\r\nLink: </a.css>; rel=preload\r\n\r\n"


class Handler(http.server.BaseHTTPRequestHandler):
    """A bridge that returns an event's first argument as its id. The server's `faults` apply to its next requests."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle_expect_100(self):
        return True

    def do_POST(self):
        fault = self.server.faults.pop(0) if self.server.faults else None
        self.close_connection = fault in ("close before", "close without response", "close after", "ignore expect")
        if fault == "close before":
            return
        if self.headers["Expect"] and fault != "ignore expect":
            self.wfile.write(self.server.before_body)

        body = self.rfile.read(int(self.headers["Content-Length"]))
        if body:
            self.wfile.write(self.server.after_body)
        if len(body) > self.server.limit:
            self.respond(413, "")
        elif body:
            request = json.loads(body)
            self.server.requests.append(request)
            if isinstance(fault, list):
                self.respond(200, fault)
            elif isinstance(request, dict) and fault != "close without response":
                self.respond(200, {"id": request["args"][0]})
            elif fault != "close without response":
                self.respond(200, [{"id": event["args"][0]} for event in request])

    def respond(self, status, reply):
        body = json.dumps(reply).encode()
        self.send_response_only(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


@pytest.fixture
def bridge():
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.faults = []
        server.requests = []
        server.limit = 1 << 20
        server.before_body = CONTINUE
        server.after_body = b""
        thread = threading.Thread(target=server.serve_forever, args=[0.01])
        thread.start()
        yield server
        server.shutdown()
        thread.join()


@pytest.fixture
def live(bridge):
    return Backend(f"http://127.0.0.1:{bridge.server_port}", password="password")


@pytest.fixture
def connects(monkeypatch):
    connect = Mock(side_effect=socket.create_connection)
    monkeypatch.setattr(socket, "create_connection", connect)
    return connect


def events(count, text=""):
    return [{"topic": "app.a", "args": [i, text]} for i in range(count)]


def outcomes(live, publications):
    with pytest.raises(PublishAllError) as caught:
        live.publish_all(publications, timeout=60)
    error = pickle.loads(pickle.dumps(caught.value))
    return error.published, error.not_published, error.in_doubt


def test_node_gets_requests_over_one_connection_and_a_restart_causes_no_failure(connects):
    with Cluster(config=Path(__file__).parents[2] / "js" / "test" / "server.yaml") as cluster:
        live = Backend(cluster.url.replace("ws", "http", 1).removesuffix("/ws"), password="pässword: of the backend")
        too_large_to_retain = {"topic": "app.a", "args": ["x" * 100_000], "options": {"retain": True}}
        connects.reset_mock()

        assert live.publish("app.a", timeout=60)["id"]
        assert len(live.publish_all(events(1001), timeout=60)) == 1001
        assert outcomes(live, [{"topic": "other"}, {"topic": "app.a"}, too_large_to_retain]) == ([1], [0, 2], [])
        assert connects.call_count == 1

        cluster.kill()
        cluster.restart()
        assert live.publish("app.a", timeout=60)["id"]


@pytest.mark.parametrize(
    ("count", "text_length", "lengths"), [(0, 0, []), (2500, 0, [1000, 1000, 500]), (5, 400_000, [2, 2, 1])]
)
def test_list_is_split_by_count_and_bytes(bridge, live, count, text_length, lengths):
    results = live.publish_all(iter(events(count, "x" * text_length)), timeout=60)

    assert [result["id"] for result in results] == list(range(count))
    assert [len(request) for request in bridge.requests] == lengths


def test_below_a_lower_limit_only_an_event_that_is_too_large_by_itself_fails(bridge, live):
    bridge.limit = 1000

    assert outcomes(live, events(50) + events(1, "x" * 1000) + events(2)) == ([*range(50), 51, 52], [50], [])
    assert sum(map(len, bridge.requests)) == 52


@pytest.mark.parametrize(
    ("mistake", "text"),
    [
        ({"topic": "a", "options": {"eligible_authid": None}}, "eligible_authid must be a list"),
        ({"topic": "a", "options": {"eligibleAuthid": []}}, "not a recipient filter"),
        ({"topic": "a", "eligible_authid": []}, "no key 'eligible_authid'"),
        ({"topic": "a", "args": "text"}, "args must be a list"),
        ({"topic": "a", "args": [object()]}, "object"),
        ("a", "must be a dict"),
    ],
)
def test_mistake_in_any_event_sends_nothing(bridge, live, mistake, text):
    with pytest.raises((TypeError, ValueError), match=f"(?s){text}.*publication 1000"):
        live.publish_all([*events(1000), mistake])

    assert bridge.requests == []


@pytest.mark.parametrize("fault", ["close without response", [{"id": 1}]])
def test_failed_request_is_in_doubt_and_the_rest_is_not_sent(bridge, live, fault):
    bridge.faults = [None, fault]

    assert outcomes(live, events(2001)) == (list(range(1000)), [2000], list(range(1000, 2000)))
    assert len(bridge.requests) == 2


def test_error_of_an_event_shows_whether_it_is_in_doubt(bridge, live):
    uris = [
        "wamp.error.unavailable",
        "wamp.error.timeout",
        "wamp.error.network_failure",
        "kleeblatt.error.may_have_run",
    ]
    bridge.faults = [[{"error": uri, "args": []} for uri in uris]]

    assert outcomes(live, events(4)) == ([], [0], [1, 2, 3])


@pytest.mark.parametrize(
    ("faults", "connections"), [(["close after"], 2), ([None, "close before"], 2), ([None, "ignore expect"], 3)]
)
def test_unusable_connection_causes_neither_a_failure_nor_a_duplicate(bridge, live, connects, faults, connections):
    bridge.faults = list(faults)

    for i in range(3):
        live.publish("app.a", i, timeout=60)

    assert [request["args"] for request in bridge.requests] == [[0], [1], [2]]
    assert connects.call_count == connections


@pytest.mark.parametrize(
    ("before_body", "after_body"),
    [
        (CONTINUE * 2, b""),
        (CONTINUE, CONTINUE),
        (HINTS + CONTINUE + HINTS, HINTS + CONTINUE + HINTS),
        (b"HTTP/1.1 100\r\n\r\n", b""),
        (CONTINUE + b"HTTP/1.1 100 Continue\r\nVia: " + b"x" * 5000 + b"\r\n\r\n", b""),
    ],
    ids=["twice", "second after the body", "other statuses", "no reason", "several reads"],
)
def test_interim_responses_cost_no_connection(bridge, live, connects, before_body, after_body):
    bridge.before_body = before_body
    bridge.after_body = after_body

    assert [live.publish("app.a", i, timeout=60)["id"] for i in range(3)] == [0, 1, 2]
    assert connects.call_count == 1


def test_request_that_has_arrived_on_a_kept_connection_is_not_repeated(bridge, live):
    bridge.faults = [None, "close without response"]
    live.publish("app.a", 1)

    with pytest.raises(BridgeError, match="outcome is unknown"):
        live.publish("app.a", 2)
    assert len(bridge.requests) == 2


def test_threads_get_their_own_responses(live, connects):
    with ThreadPoolExecutor(4) as pool:
        ids = list(pool.map(lambda i: live.publish("app.a", i, timeout=60)["id"], range(100)))

    assert ids == list(range(100))
    assert connects.call_count <= 4


@pytest.mark.skipif(sys.platform == "win32", reason="needs fork")
@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_forked_process_and_copy_open_their_own_connections(live, connects):
    live.publish("app.a", 1)

    child = os.fork()
    if not child:
        with contextlib.suppress(BaseException):
            live.publish("app.a", 2, timeout=60)
        os._exit(connects.call_count)

    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 2
    assert live.publish("app.a", 3)["id"] == 3
    assert connects.call_count == 1

    copy.deepcopy(live).publish("app.a", 4)
    assert connects.call_count == 2
