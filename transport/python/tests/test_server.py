"""The tokens and requests of kleeblatt.server, against a real node."""

import asyncio
import pickle
import socket
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock
from urllib.parse import urlsplit

import pytest

import kleeblatt
from kleeblatt.server import Backend, BridgeError
from kleeblatt.testing import Cluster

SECRETS = {"password": "pässword: of the backend\n", "token_secret": "0123456789" * 4}


def http_url(url):
    return url.replace("ws", "http", 1).removesuffix("/ws")


@pytest.fixture(scope="module")
def node():
    with Cluster(config=Path(__file__).parents[2] / "js" / "test" / "server.yaml") as cluster:
        yield cluster.url


@pytest.fixture
def live(node):
    return Backend(http_url(node), **SECRETS)


async def test_user_logs_in_and_gets_events(node, live):
    async with kleeblatt.connect(node, auth=kleeblatt.Token(live.token("jörg", claims={"rooms": ["grün"]}))) as session:
        events = await session.subscribe("app.room.grün")
        live.recheck("jörg")
        live.recheck("jörg", wait=False)

        live.publish("app.room.grün", options={"exclude_authid": ["jörg"]})
        published = live.publish("app.room.grün", "ü", 2**60, b"\1\xff", kwargs={"a": 1})

        event = await anext(aiter(events))
        assert (event.publication, event.args, event.kwargs) == (published["id"], ["ü", 2**60, b"\1\xff"], {"a": 1})


async def test_calls_return_results_and_errors_of_their_realm(node, live):
    async def echo(*args, **kwargs):
        if "fail" in kwargs:
            raise kleeblatt.WampError("app.error.busy", *args, **kwargs)
        return kleeblatt.Result(*args, **kwargs)

    other = Backend(http_url(node), realm="other", **SECRETS)
    async with kleeblatt.connect(node, realm="other", auth=kleeblatt.Token(other.token(7))) as session:
        await session.register("app.user.7", echo)

        assert await asyncio.to_thread(other.call, "app.user.7") is None
        assert await asyncio.to_thread(other.call, "app.user.7", 1, kwargs={"a": 2}) == kleeblatt.Result(1, a=2)

        with pytest.raises(BridgeError, match="try later") as caught:
            await asyncio.to_thread(other.call, "app.user.7", "try later", kwargs={"fail": 1})
        error = pickle.loads(pickle.dumps(caught.value))
        assert (error.uri, error.arguments, error.kwargs) == ("app.error.busy", ["try later"], {"fail": 1})

        with pytest.raises(BridgeError, match="no_such_procedure"):
            live.call("app.user.7")


def test_mistakes_name_their_cause(node, live, url):
    for user in [None, "", True, 1.5, object()]:
        with pytest.raises(TypeError, match="user's id"):
            live.token(user)

    for text, mistake in {
        "claim sub": lambda: live.token("ann", claims={"sub": "root"}),
        "lacks token_secret": lambda: Backend().token("ann"),
        "lacks url": lambda: Backend().publish("app.a"),
        "HTTP URL": lambda: Backend([http_url(node), node], **SECRETS).publish("app.a"),
        "eligible_authid must be a list": lambda: live.publish("app.a", options={"eligible_authid": None}),
        "at most 300 seconds": lambda: live.publish("app.a", timeout=5000),
        "authentication_denied": lambda: Backend(http_url(node), password="wrong").recheck("ann"),
        "status 426 and .*bridge.*, but": lambda: Backend(http_url(url), **SECRETS).publish("app.a"),
        r"function of \(authid, id\)": lambda: live.handler(allow={"app.:id": lambda user, room: True}),
        "not async": lambda: live.handler(authenticate=asyncio.sleep),
    }.items():
        with pytest.raises((TypeError, ValueError, BridgeError), match=text):
            mistake()


def test_request_skips_nodes_that_it_cannot_reach(node, unreachable, monkeypatch):
    def look_up(host, *args, real=socket.getaddrinfo):
        if host != "127.0.0.1":
            raise socket.gaierror("unknown name")
        return real(host, *args)

    lookups = Mock(side_effect=look_up)
    # With a full backlog, a listener ignores connection attempts like a machine that is off.
    with socket.create_server(("127.0.0.1", 0), backlog=0) as full, socket.create_connection(full.getsockname()):
        monkeypatch.setattr(socket, "getaddrinfo", lookups)
        dead = ["http://gone.invalid", http_url(unreachable)]
        if sys.platform == "linux":
            dead.append(f"http://127.0.0.1:{full.getsockname()[1]}")
        backend = Backend([*dead, http_url(node)], **SECRETS)

        assert backend.publish("app.a")["id"]

        lookups.reset_mock()
        backend.recheck("ann")
        assert {call.args[:2] for call in lookups.call_args_list} <= {("127.0.0.1", urlsplit(node).port)}

        with pytest.raises(BridgeError, match=r"unavailable.*was not sent"):
            Backend(dead, **SECRETS).publish("app.a", timeout=0.2)


def test_request_that_may_have_arrived_is_not_repeated(node, serve):
    backend = Backend([serve(lambda *_: None), http_url(node)], **SECRETS)
    with pytest.raises(BridgeError, match="outcome is unknown"):
        backend.publish("app.a")

    assert backend.publish("app.a")["id"]


@pytest.mark.parametrize(
    ("status", "error"),
    [
        (413, r"payload_size_exceeded.*client_max_body_size.*limits\.body"),
        (429, "unavailable.*rate limit"),
        (504, "network_failure.*outcome is unknown"),
    ],
)
def test_status_of_a_proxy_names_its_cause(serve, status, error):
    backend = Backend(serve(lambda *_: (b"<html>", "text/html", status)), **SECRETS)

    with pytest.raises(BridgeError, match=error):
        backend.publish("app.a")


@pytest.mark.skipif(sys.platform != "linux", reason="other systems may discard the response with the connection")
def test_refusal_is_read_although_the_body_could_not_be_sent(live):
    with pytest.raises(BridgeError, match="payload_size_exceeded"):
        live.publish("app.a", "x" * (32 << 20))


@pytest.mark.skipif(sys.platform == "win32", reason="needs fork")
def test_needs_no_package_or_thread_and_survives_a_fork(node):
    program = f"""
import os, threading
from kleeblatt.server import Backend
live = Backend({http_url(node)!r}, **{SECRETS!r})
live.publish("app.a")
child = os.fork()
for _ in range(10):
    live.publish("app.a")
assert threading.active_count() == 1
assert not child or os.waitpid(child, 0)[1] == 0
"""

    subprocess.run([sys.executable, "-S", "-c", program], cwd=Path(kleeblatt.__file__).parents[1], check=True)


async def test_node_logs_in_authorizes_and_calls_through_the_handler_of_the_manual(serve, tmp_path, caplog):
    secret = "whsec_" + "abcd" * 8
    example = {
        "live": Backend(http_secret=secret, realm="realm1"),
        "is_member": lambda user, room: {"red": "ann", "blue": "bob"}[room] == user,
        "find_user_by_key": {"key": "ann"}.get,
    }
    page = (Path(__file__).parents[3] / "docs" / "clients" / "backend-libraries.md").read_text("utf-8")
    section = page.split("## Python")[1]
    exec(section.split("```python")[1].split("```")[0], example)

    url = serve(example["handle"])
    details_url = serve(example["live"].handler(procedures={"app.api.details": lambda call: call.details}))

    config = tmp_path / "kleeblatt.yaml"
    config.write_text(f"""
bridge: realm1
authenticator: {{procedure: app.authenticate, methods: [ticket], roles: [user]}}
roles: {{user: {{rules: [{{uri: app.api., match: prefix, allow: call}}], authorizer: app.authorize}}}}
http_procedures:
  - {{realm: realm1, procedure: app., match: prefix, url: "{url}", secret: {secret}}}
  - {{realm: realm1, procedure: app.api.details, url: "{details_url}", secret: {secret}}}
""")

    with Cluster(config=config) as cluster:
        ann = Backend(http_url(cluster.url), authid="ann", password="key")
        assert ann.call("app.api.greet", "grüß dich") == "grüß dich, ann"
        assert ann.call("app.api.details", options={"x_key": "1"}) == {"x_key": "1"}
        assert ann.publish("app.room.red.live", options={"ttl": 1})["ignored"] == ["options.ttl"]

        for uri, request in {
            "authentication_denied": lambda: Backend(http_url(cluster.url), authid="ann", password="no").call("a"),
            "app.error.invalid": lambda: ann.call("app.api.greet"),
            "no_such_procedure": lambda: ann.call("app.api.missing"),
            "not_authorized": lambda: ann.publish("app.room.red"),
        }.items():
            with pytest.raises(BridgeError, match=uri):
                request()

        async with kleeblatt.connect(cluster.url, auth=kleeblatt.Ticket("ann", "key")) as session:
            await session.subscribe("app.room.red")
            for topic in ["app.room.blue", "app.staff"]:
                with pytest.raises(kleeblatt.WampError, match="not_authorized"):
                    await session.subscribe(topic)
            with pytest.raises(kleeblatt.WampError, match="authorization_failed"):
                await session.publish("app.room.missing.live", acknowledge=True)

            assert "KeyError: 'missing'" in caplog.text
