"""Batches of small messages, and fragments of large ones."""

import asyncio
import random

import pytest

import kleeblatt
from kleeblatt import _websocket

NODE_LIMIT = 1 << 20


@pytest.mark.parametrize("compression", [False, True])
@pytest.mark.parametrize("protocol", ["batched", "msgpack", "json"])
async def test_messages_of_mixed_sizes_arrive_whole_and_in_order(url, uri, monkeypatch, protocol, compression):
    if protocol == "msgpack":
        monkeypatch.setattr(_websocket, "BATCHED_PROTOCOL", "unknown.to.the.router")
    options = {"serializer": "json" if protocol == "json" else "msgpack", "compression": compression}

    generator = random.Random(1)
    boundaries = [100, _websocket.BATCH_BYTES, _websocket.FRAGMENT_BYTES, 2 * _websocket.FRAGMENT_BYTES]
    sizes = [generator.choice(boundaries) - generator.randrange(100) for _ in range(60)]
    # In JSON, a fragment can end within a character.
    values = [generator.randbytes(size) if size % 2 else "ä" * (size // 2) for size in sizes]
    received = []

    async def record(value):
        received.append(value)
        return value

    async with kleeblatt.connect(url, **options) as session:
        assert session._client.requests.connection.socket._is_batched == (protocol == "batched")
        await session.register(uri, record)

        results = await asyncio.gather(*(session.call(uri, value) for value in values))

    assert received == values
    assert results == values


async def test_sizes_around_the_limit_never_cost_the_connection(url, uri):
    async with kleeblatt.connect(url) as session:
        session_id = session.id
        size = NODE_LIMIT
        while True:
            try:
                await session.publish(uri, bytes(size), once=False)
                break
            except kleeblatt.WampError as error:
                assert error.uri == kleeblatt.errors.PAYLOAD_SIZE_EXCEEDED  # noqa: PT017
            size -= 1

        assert size > NODE_LIMIT - 100
        assert session.id == session_id


@pytest.mark.parametrize("batch", [b"\0\0", b"\0\0\0\x09\x92\x23\x01", b"\0\0\0\x03\x92\x23\x63\0"])
async def test_incomplete_batch_closes_the_connection(url, batch):
    async with kleeblatt.connect(url) as session:
        connection = session._client.requests.connection
        frame = bytes([0x82, len(batch)]) + batch

        connection.socket.get_buffer(0)[: len(frame)] = frame
        connection.socket.buffer_updated(len(frame))

        assert "invalid batch" in connection.close_reason
