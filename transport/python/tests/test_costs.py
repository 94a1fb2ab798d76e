"""The tasks, loop iterations, frames and memory that common operations take. No test measures time."""

import asyncio
import gc
import random
import tracemalloc
from types import SimpleNamespace

import pytest

import kleeblatt


def count_calls(monkeypatch, owner, name):
    """Returns a list that gets an entry for each call of a method."""
    calls = []
    method = getattr(owner, name)

    def record(*args, **kwargs):
        calls.append(args)
        return method(*args, **kwargs)

    monkeypatch.setattr(owner, name, record)
    return calls


async def echo(value):
    return value


async def test_subscriptions_without_events_have_no_tasks(url, uri):
    async with kleeblatt.connect(url) as session:
        await session.subscribe(uri, echo)
        tasks = asyncio.all_tasks()

        for number in range(100):
            await session.subscribe(f"{uri}.{number}", echo)

        assert asyncio.all_tasks() <= tasks


async def test_subscribing_leaves_no_reference_cycles(url, uri):
    async with kleeblatt.connect(url) as session:
        gc.collect()
        gc.disable()
        try:
            await asyncio.gather(*(session.subscribe(f"{uri}.{number}", echo) for number in range(200)))
            assert gc.collect() < 200
        finally:
            gc.enable()


@pytest.mark.parametrize(("order", "most_iterations"), [("in turn", 60), ("random", 350)])
async def test_events_of_several_topics_share_loop_iterations(url, uri, monkeypatch, order, most_iterations):
    topics = [f"{uri}.{number}" for number in range(20)]
    burst = topics * 50 if order == "in turn" else random.Random(1).choices(topics, k=1000)
    received = []
    done = asyncio.Event()

    async def handle(event):
        received.append(event.args[0])
        if len(received) == len(burst):
            done.set()

    async with kleeblatt.connect(url) as session:
        subscriptions = {topic: await session.subscribe(topic, handle) for topic in topics}
        iterations = count_calls(monkeypatch, asyncio.get_running_loop(), "_run_once")

        # The events bypass the node, so that all arrive in one iteration.
        for number, topic in enumerate(burst):
            subscriptions[topic]._listener.deliver(kleeblatt.Event([number], {}, topic, number + 1, {}))
        await done.wait()

        assert len(iterations) <= most_iterations
    assert received == list(range(len(burst)))


async def test_concurrent_calls_share_frames(url, uri, monkeypatch):
    async with kleeblatt.connect(url) as callee, kleeblatt.connect(url) as caller:
        await callee.register(uri, echo)
        frames = count_calls(monkeypatch, caller._client.requests.connection.socket, "_send_frame")

        results = await asyncio.gather(*(caller.call(uri, number) for number in range(100)))

        assert results == list(range(100))
        assert len(frames) <= 3


@pytest.mark.parametrize("options", [{"acknowledge": False}, {"acknowledge": False, "once": False}, {"volatile": True}])
async def test_first_publications_of_a_loop_are_written_at_once(url, uri, monkeypatch, options):
    monkeypatch.setattr("kleeblatt._websocket.time", SimpleNamespace(monotonic=lambda: 1.0))
    async with kleeblatt.connect(url) as session:
        await session.publish(uri)
        writes = count_calls(monkeypatch, session._client.requests.connection.socket._transport, "write")

        for count in range(1, 17):
            await session.publish(uri, count, **options)
            assert len(writes) == count

        for count in range(500):
            await session.publish(uri, count, **options)
        assert len(writes) < 250


@pytest.fixture
def traced_memory():
    tracemalloc.start()
    yield
    tracemalloc.stop()


async def test_large_publication_is_not_copied_as_a_whole(url, uri, monkeypatch, traced_memory):
    payload = bytes(1_000_000)
    async with kleeblatt.connect(url) as session:
        await session.publish(uri, payload)
        # The transport would buffer the part that the socket does not take at once.
        monkeypatch.setattr(session._client.requests.connection.socket._transport, "write", len)
        before, _ = tracemalloc.get_traced_memory()
        tracemalloc.reset_peak()

        await session.publish(uri, payload, volatile=True)

        _, peak = tracemalloc.get_traced_memory()
        session._client.requests.connection.close("the test has discarded its output")
        assert peak - before < 1.5 * len(payload), "only the encoded arguments need that much memory"


async def test_session_takes_little_memory(url, traced_memory):
    async with kleeblatt.connect(url):
        before, _ = tracemalloc.get_traced_memory()
        async with kleeblatt.connect(url):
            after, _ = tracemalloc.get_traced_memory()

    assert after - before < 100_000
