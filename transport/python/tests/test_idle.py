"""How the client checks an idle connection. The tests run its ticks themselves, so none depends on real time."""

import asyncio

import pytest

import kleeblatt
from kleeblatt import _connection


@pytest.fixture
def pings(monkeypatch):
    """Stops the liveness timer, and records the id in each ping."""
    ids = []
    request = _connection.Connection.request

    def record(self, message_type, *head, **options):
        if message_type == _connection.UNSUBSCRIBE:
            ids.append(head[0])
        return request(self, message_type, *head, **options)

    monkeypatch.setattr(_connection.Connection, "request", record)
    monkeypatch.setattr(_connection.Connection, "_schedule_tick", lambda _: None)
    return ids


def receive_heartbeat(connection):
    connection.socket.get_buffer(2)[:2] = b"\x82\x00"
    connection.socket.buffer_updated(2)


def ticks_until(connection, condition, heartbeat_every=1000):
    """No response can arrive between these ticks."""
    for count in range(1, 100):
        if count % heartbeat_every == 0:
            receive_heartbeat(connection)
        connection._check_liveness()
        if condition():
            return count
    return None


@pytest.mark.parametrize("options", [{"serializer": "json"}, {"compression": True}])
async def test_node_sends_heartbeats(url, uri, pings, options):
    async with kleeblatt.connect(url, **options) as session:
        connection = session._client.requests.connection
        heartbeat = asyncio.Event()
        on_message = connection.socket._on_message

        def watch(data):
            on_message(data)
            if not data:
                heartbeat.set()

        connection.socket._on_message = watch
        await connection.ping()
        await heartbeat.wait()
        assert await connection.ping()


async def test_client_with_heartbeats_pings_only_to_renew_them(url, pings):
    async with kleeblatt.connect(url) as session:
        connection = session._client.requests.connection
        await connection.ping()

        assert ticks_until(connection, lambda: len(pings) == 2, heartbeat_every=4) == 24
        assert pings == [2, 2]


async def test_heartbeats_do_not_hide_that_pings_get_no_response(url, pings):
    async with kleeblatt.connect(url) as session:
        connection = session._client.requests.connection
        await connection.ping()

        assert ticks_until(connection, lambda: len(pings) == 2) == 5
        assert ticks_until(connection, lambda: connection.close_reason, heartbeat_every=1) == 4


async def test_other_timeout_asks_for_no_heartbeats(url, pings):
    async with kleeblatt.connect(url, silence_timeout=60) as session:
        connection = session._client.requests.connection
        await connection.ping()

        assert ticks_until(connection, lambda: len(pings) == 2) == 4
        assert pings == [1, 1]
