"""Seeded property tests: no argument and no incoming message can hang a request or crash the client."""

import asyncio
import contextlib
import inspect
import itertools
import random

import pytest

import kleeblatt
from kleeblatt._codec import Json, MessagePack
from kleeblatt._parameters import ConnectOptions, PublishOptions, RegisterOptions

CYCLE = []
CYCLE.append(CYCLE)
DEEP = []
for _ in range(600):
    DEEP = [DEEP]

SCALARS = [
    *(None, True, False, 0, 1, -1, 7, 2**53, 2**53 + 1, 2**64, -(2**70), 0.5, 1000 / 60, float("inf"), float("nan")),
    *("", " ", "a..b", "exact", "prefix", "roundrobin", "wamp.session.count", "\ud800", "\0x", "x" * 9000, b"\xff"),
    *(object(), int, print, CYCLE, DEEP, itertools.count(), kleeblatt.Result(1), kleeblatt.Resumable()),
]
KEYS = ["x_barrier", "x_custom", "x_once", "x_run", "x_key", "timeout", "progress", "ppt_scheme", "enc_algo", "runmode"]
KEYS += ["forward_timeout", "x_retain_required", "mode", "topic", "reason", "", 1, None]


def arbitrary(rng, depth=0):
    kind = rng.random()
    if kind < 0.65 or depth > 2:
        return rng.choice(SCALARS)
    if kind < 0.8:
        return [arbitrary(rng, depth + 1) for _ in range(rng.randrange(3))]
    return {rng.choice(KEYS): arbitrary(rng, depth + 1) for _ in range(rng.randrange(3))}


def keywords(method, more=()):
    parameters = inspect.signature(method).parameters.values()
    return [*(p.name for p in parameters if p.kind is p.KEYWORD_ONLY), *more, "mistyped"]


async def settle(method, *args, **kwargs):
    """Calls a method, and closes what it returns. Only the documented exceptions may escape from it."""
    with contextlib.suppress(TypeError, ValueError, kleeblatt.WampError):
        result = method(*args, **kwargs)
        if inspect.isawaitable(result):
            result = await result
        if isinstance(result, kleeblatt.Run):
            result.detach()
        elif hasattr(result, "__aexit__"):
            await result.__aexit__(None, None, None)


async def echo(*args, **kwargs):
    return kleeblatt.Result(*args, **kwargs)


@pytest.mark.parametrize("seed", range(4))
async def test_every_request_settles_and_the_connection_survives(url, uri, seed, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    rng = random.Random(seed)
    statuses = []

    async with kleeblatt.connect(url, serializer=("msgpack", "json")[seed % 2], on_status=statuses.append) as session:
        session._settings.timings.give_up = 0
        await session.register(uri, echo, resumable=True)
        room = await session.presence(uri)
        box = await session.outbox("outbox.db", uri, anonymous=True)

        methods = [
            (session.call, [uri, 1], keywords(session.call)),
            (session.stream, [uri, 1], keywords(session.stream)),
            (session.attach, [f"{uri} {'0' * 32} {'0' * 32}"], keywords(session.attach)),
            (session.publish, [uri, 1], keywords(session.publish, PublishOptions.__annotations__)),
            (session.subscribe, [uri, echo], keywords(session.subscribe)),
            (session.register, [uri + ".other", echo], keywords(session.register, RegisterOptions.__annotations__)),
            (session.procedure, [uri + ".other"], keywords(session.register, RegisterOptions.__annotations__)),
            (session.presence, [uri + ".other", echo], keywords(session.presence)),
            (session.outbox, ["other.db", uri], keywords(session.outbox)),
            (kleeblatt.Session, [url], keywords(kleeblatt.Session, ConnectOptions.__annotations__)),
            (room.update, [{}], []),
            (box.send, [1], []),
            (box.retry, ["00"], []),
            (box.remove, ["00"], []),
            (box.rejected, [1], []),
            (box.failing, [1], []),
        ]

        for _ in range(1500):
            method, valid, names = rng.choice(methods)
            args = [arbitrary(rng) if rng.random() < 0.3 or not names else value for value in valid]
            kwargs = {name: arbitrary(rng) for name in rng.sample(names, min(rng.randrange(3), len(names)))}
            if method is kleeblatt.Session:
                with contextlib.suppress(TypeError, ValueError):
                    method(*args, **kwargs)
            else:
                await settle(method, *args, **kwargs)

        assert await session.call(uri, "still works") == "still works"
    assert [status.state for status in statuses] == ["connected", "closed"], statuses


@pytest.mark.parametrize("codec", [MessagePack(), Json()], ids=["msgpack", "json"])
def test_decoders_raise_only_what_the_connection_handles(codec):
    rng = random.Random(1)
    valid = codec.encode([36, 1, 2, {"topic": "a.b"}, [b"\x00", {"k": [1.5, None, "\0A"]}], {"n": -1}])

    for _ in range(5000):
        data = bytearray(valid)
        for _ in range(rng.randrange(1, 4)):
            data[rng.randrange(len(data))] = rng.randrange(256)
        try:
            codec.decode(bytes(data))
        except (ValueError, TypeError, RecursionError):
            assert isinstance(codec.decode_head(bytes(data)), list)


async def test_malformed_steps_get_an_error(url, uri):
    rng = random.Random(1)
    async with kleeblatt.connect(url) as session:
        first = session.id
        await session.register(uri, echo, resumable=True)
        _, name, run_id = (await session.stream(uri)).handle.split()

        for _ in range(300):
            step = [rng.choice(["read", "cancel"]), run_id, 0, 1000][: rng.choice([2, 4])]
            step[rng.randrange(len(step))] = arbitrary(rng)
            await settle(session.call, f"kleeblatt.run.{uri}.{name}", *step)

        await asyncio.wait_for(session.call(uri), 30)
        assert session.id == first
