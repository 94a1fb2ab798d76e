"""Host names and proxies. The resolver is a mock, and every address is on the loopback interface."""

import asyncio
import base64
import contextlib
import socket
import threading

import pytest

import kleeblatt
from kleeblatt import errors


@pytest.fixture
def hosts(monkeypatch):
    """Maps a name to a function that returns the ports of its addresses."""
    table = {}
    real = socket.getaddrinfo

    def getaddrinfo(host, port, *args, **kwargs):
        if host == "127.0.0.1":
            return real(host, port, *args, **kwargs)
        if host not in table:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", ("127.0.0.1", number)) for number in table[host]()]

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
    return table


@contextlib.contextmanager
def switched_off():
    """Yields a port that ignores connection attempts, because its backlog is full."""
    with socket.create_server(("127.0.0.1", 0), backlog=0) as server, socket.create_connection(server.getsockname()):
        yield server.getsockname()[1]


@contextlib.asynccontextmanager
async def serve(handle):
    tasks = []

    async def run(reader, writer):
        tasks.append(asyncio.current_task())
        with contextlib.closing(writer), contextlib.suppress(ConnectionError):
            await handle(reader, writer)

    async with await asyncio.start_server(run, "127.0.0.1", 0) as server:
        yield server.sockets[0].getsockname()[1]
        await asyncio.gather(*tasks)


async def test_address_that_is_switched_off_is_skipped(hosts, port):
    with switched_off() as dead:
        hosts["nodes.localhost"] = lambda: [dead, port]
        async with kleeblatt.connect("ws://nodes.localhost/ws", silence_timeout=None) as session:
            assert session.id


async def test_address_that_fails_the_handshake_is_skipped(hosts, port):
    async def refuse(reader, writer):
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\n\r\n")

    async with serve(refuse) as draining:
        hosts["nodes.localhost"] = lambda: [draining, port]
        async with kleeblatt.connect("ws://nodes.localhost/ws") as session:
            assert session.id


async def test_slow_lookup_lets_other_urls_go_first_and_is_then_awaited(hosts, port):
    second_tried = threading.Event()
    hosts["slow.localhost"] = lambda: [port] if second_tried.wait(30) else []

    async def hang_up(reader, writer):
        second_tried.set()

    async with serve(hang_up) as second:
        session = kleeblatt.Session(["ws://slow.localhost/ws", f"ws://127.0.0.1:{second}/ws"], silence_timeout=None)
        session._settings.timings.lookup = 0.01

        async with session:
            assert session.url == "ws://slow.localhost/ws"


async def test_unknown_name_is_reported(hosts):
    with pytest.raises(kleeblatt.WampError, match=r"ws://nodes.localhost/ws.*cannot resolve") as raised:
        await kleeblatt.connect("ws://nodes.localhost/ws")
    assert raised.value.uri == errors.NETWORK_FAILURE


async def copy(reader, writer):
    with contextlib.closing(writer), contextlib.suppress(ConnectionError):
        while data := await reader.read(65536):
            writer.write(data)


async def test_node_that_lacks_disks_is_left_for_the_next_address(hosts, port, monkeypatch):
    # On a slow machine, the client would also dial the following address.
    monkeypatch.setattr("kleeblatt._network.ATTEMPT_DELAY", 30)
    clients = asyncio.Queue()
    goodbye = b'[6,{},"kleeblatt.close.disks_unavailable"]'

    async def forward(reader, writer):
        clients.put_nowait(writer)
        node_reader, node_writer = await asyncio.open_connection("127.0.0.1", port)
        await asyncio.gather(copy(reader, node_writer), copy(node_reader, writer))

    async with serve(forward) as first, serve(forward) as second, serve(forward) as third:
        hosts["nodes.localhost"] = lambda: [first, second, third]
        async with kleeblatt.connect("ws://nodes.localhost/ws", serializer="json", silence_timeout=None) as session:
            client = await clients.get()

            for expected in (second, third, first):
                await session.call("wamp.session.count")
                client.write(bytes([0x81, len(goodbye)]) + goodbye)
                client = await clients.get()
                assert client.get_extra_info("sockname")[1] == expected
            await session.call("wamp.session.count")


def tunnel_to(port, requests):
    async def handle(reader, writer):
        requests.append((await reader.readuntil(b"\r\n\r\n")).decode())
        node_reader, node_writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(b"HTTP/1.0 200 Connection established\r\n\r\n")
        await asyncio.gather(copy(reader, node_writer), copy(node_reader, writer))

    return handle


async def test_proxy_gets_the_name_and_the_credentials(hosts, port):
    requests = []
    async with serve(tunnel_to(port, requests)) as proxy:
        options = {"proxy": f"http://joe:p%40ss@127.0.0.1:{proxy}"}
        async with kleeblatt.connect("ws://nodes.localhost:8080/ws", **options) as session:
            assert await session.call("wamp.session.count")

    assert requests[0].startswith("CONNECT nodes.localhost:8080 HTTP/1.1\r\n")
    assert f"Proxy-Authorization: Basic {base64.b64encode(b'joe:p@ss').decode()}\r\n" in requests[0]


@pytest.mark.parametrize(("option", "no_proxy", "tunnels"), [(True, "", 1), (True, "127.0.0.1", 0), (None, "", 0)])
async def test_environment_applies_only_on_request(url, port, monkeypatch, option, no_proxy, tunnels):
    requests = []
    async with serve(tunnel_to(port, requests)) as proxy:
        monkeypatch.setenv("http_proxy", f"http://127.0.0.1:{proxy}")
        monkeypatch.setenv("no_proxy", no_proxy or "other.test")

        async with kleeblatt.connect(url, proxy=option):
            assert len(requests) == tunnels


@pytest.mark.parametrize(
    ("response", "text"),
    [
        (b"HTTP/1.1 407 Proxy Authentication Required\r\n\r\n", "407.*user and password"),
        (b"HTTP/1.1 403 Forbidden\r\n\r\n", "403.*allows"),
        (b"SSH-2.0\r\n\r\n", "invalid response"),
        (b"HTTP/1.1 200 OK\r\n" + bytes(1 << 17), "invalid response"),
        (b"", "closed the connection"),
    ],
    ids=["407", "403", "other protocol", "endless", "none"],
)
async def test_refusal_of_a_proxy_is_explained(url, response, text):
    async def refuse(reader, writer):
        await reader.readuntil(b"\r\n\r\n")
        writer.write(response)

    async with serve(refuse) as proxy:
        with pytest.raises(kleeblatt.WampError, match=f"the proxy 127.0.0.1:{proxy} .*{text}") as raised:
            await kleeblatt.connect(url, proxy=f"http://joe:secret@127.0.0.1:{proxy}")

    assert "secret" not in repr(raised.value)


@pytest.mark.parametrize("proxy", ["", "socks5://joe:secret@host", "http://joe:secret/x@host", "http://host:0"])
def test_invalid_proxy_is_refused(url, proxy):
    with pytest.raises(ValueError, match="proxy must be http://") as raised:
        kleeblatt.Session(url, proxy=proxy)
    assert "secret" not in str(raised.value)
