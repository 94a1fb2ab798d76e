"""Resumable calls with Python's generators and tasks. The client suite covers faults."""

import asyncio
import contextlib
import gc
import random
import sqlite3
import threading

import pytest

import kleeblatt
from kleeblatt import _budget, _runs, errors
from kleeblatt._budget import Budget


async def count_async(n):
    for i in range(n):
        yield i
    yield kleeblatt.Return(kleeblatt.current_call().procedure)


def count_plain(n):
    yield from range(n)
    return kleeblatt.current_call().procedure


@pytest.mark.parametrize("handler", [count_async, count_plain])
async def test_generator_serves_streams_and_ordinary_calls(url, uri, handler):
    async with kleeblatt.connect(url) as service, kleeblatt.connect(url, serializer="json") as caller:
        await service.register(uri, handler, resumable=True)

        run = await caller.stream(uri, 100)
        assert [item async for item in run] == list(range(100))
        assert await run.result() == uri

        assert [item async for item in caller.attach(run.handle, start=98)] == [98, 99]

        progress = []
        assert await caller.call(uri, 3, on_progress=progress.append) == uri
        assert [p.value for p in progress] == [0, 1, 2]


async def test_download_passes_through_a_small_buffer(url, uri):
    async def chunks():
        for i in range(200):
            yield bytes([i]) * 30_000

    async with kleeblatt.connect(url) as session:
        await session.register(uri, chunks, resumable=kleeblatt.Resumable(buffer=100_000))
        assert [chunk[-1] async for chunk in session.stream(uri)] == list(range(200))


async def test_cancel_closes_a_plain_generator(url, uri):
    closed = threading.Event()

    def endless():
        try:
            while True:
                yield bytes(50_000)
        finally:
            closed.set()

    async with kleeblatt.connect(url) as session:
        await session.register(uri, endless, resumable=True)
        run = await session.stream(uri)
        await anext(run)

        await run.cancel()

        with pytest.raises(kleeblatt.WampError) as raised:
            await run.result()
        assert raised.value.uri == errors.CANCELED
        assert await asyncio.to_thread(closed.wait, 60)


async def test_dropped_run_is_not_kept_alive(url, uri):
    expired = asyncio.Event()

    async def wait():
        try:
            yield "started"
            await asyncio.Future()
        finally:
            expired.set()

    async with kleeblatt.connect(url) as session:
        session._settings.timings.min_keep_for = 0
        session._settings.timings.read = 0.02
        await session.register(uri, wait, resumable=kleeblatt.Resumable(keep_for=0.5))
        assert await anext(await session.stream(uri)) == "started"

        gc.collect()
        await expired.wait()


async def test_detached_run_does_not_look_complete(url, uri):
    async with kleeblatt.connect(url) as session:
        await session.register(uri, count_async, resumable=True)

        async with session.stream(uri, 3) as run:
            assert await anext(run) == 0
            await session.attach(run.handle).result()

        with pytest.raises(kleeblatt.WampError, match="detached"):
            await run.result()

        assert [item async for item in session.attach(run.handle, start=run.position)] == [1, 2]


async def test_closing_the_session_ends_its_readers(url, uri):
    async with kleeblatt.connect(url) as service:
        await service.register(uri, asyncio.Event().wait, resumable=True)

        async with kleeblatt.connect(url) as caller:
            run = await caller.stream(uri)

        with pytest.raises(kleeblatt.SessionClosed):
            await run.result()


async def test_memory_limit_forgets_the_oldest_ended_run(url, uri, monkeypatch):
    monkeypatch.setattr(_runs, "MAX_IDLE_BYTES", 3 * _runs.MIN_RUN_BYTES)
    async with kleeblatt.connect(url) as session:
        await session.register(uri, count_async, resumable=True)

        runs = []
        for _ in range(4):
            runs.append(await session.stream(uri, 1))
            await runs[-1].result()

        assert await session.attach(runs[1].handle).result() == uri
        with pytest.raises(kleeblatt.WampError, match=errors.RUN_LOST):
            await session.attach(runs[0].handle).result()


def test_budget_agrees_with_a_linear_scan():
    rng = random.Random(1)
    budget = Budget()
    entries = {}

    for entry in range(1, 3000):
        if rng.random() < 0.5 or not entries:
            entries[entry] = (str(rng.randrange(8)), rng.randrange(1, 9))
            budget.add(entries[entry][0], entry, entries[entry][1])
        else:
            gone = rng.choice(list(entries))
            budget.discard(entries.pop(gone)[0], gone)

        held = {caller: sum(size for c, size in entries.values() if c == caller) for caller, _ in entries.values()}
        richest = [caller for caller in held if held[caller] == max(held.values())]
        oldest = [min(e for e in entries if entries[e][0] == caller) for caller in richest]
        assert budget.victim() in (oldest or [None])
        assert budget.total == sum(held.values())


async def test_plain_generator_can_read_a_cursor_that_is_bound_to_its_thread(url, uri):
    both_started = threading.Barrier(2, timeout=20)

    def rows():
        with contextlib.closing(sqlite3.connect(":memory:")) as db:
            both_started.wait()
            for number in range(50):
                yield db.execute("SELECT ?", [number]).fetchone()[0]

    async with kleeblatt.connect(url) as session:

        async def read():
            return [row async for row in session.stream(uri)]

        await session.register(uri, rows, resumable=True)
        assert await asyncio.gather(read(), read()) == [list(range(50))] * 2


async def test_drain_with_a_timeout_aborts_the_remaining_runs(url, uri):
    async def endless():
        yield "started"
        await asyncio.Future()

    async with kleeblatt.connect(url) as session:
        await session.register(uri, endless, resumable=True)
        run = await session.stream(uri)
        await anext(run)

        await session.drain(timeout=0.001)
        with pytest.raises(kleeblatt.WampError, match=errors.RUN_LOST):
            await run.result()


async def test_realm_that_never_discloses_callers_has_streams(url, uri):
    async with kleeblatt.connect(url, realm="undisclosed") as session:
        with pytest.raises(kleeblatt.WampError, match="disclose_me"):
            await session.register(uri, count_async, resumable=True, disclose_caller=True)

        await session.register(uri, count_async, resumable=True)
        assert [item async for item in session.stream(uri, 2)] == [0, 1]


async def test_runs_outlive_a_takeover_and_the_drain_waits_for_them(url, uri):
    finish = asyncio.Event()

    async def answer():
        yield "started"
        await finish.wait()
        yield "finished"

    async with kleeblatt.connect(url) as old, kleeblatt.connect(url) as new:
        registration = await old.register(uri, answer, resumable=True, force_reregister=True)
        run = await new.stream(uri)
        await anext(run)

        await new.register(uri, answer, resumable=True, force_reregister=True)
        with pytest.raises(kleeblatt.WampError):
            await registration.wait_ended()

        asyncio.get_running_loop().call_later(0.02, finish.set)
        await old.drain()
        await old.close()
        assert [item async for item in run] == ["finished"]


async def test_unread_ends_refuse_only_their_caller_and_evict_nothing(url, uri, monkeypatch):
    monkeypatch.setattr(_runs, "MAX_IDLE_BYTES", 100_000)
    monkeypatch.setattr(_budget, "MAX_UNREAD_CALLER_BYTES", 100_000)
    monkeypatch.setattr(_budget, "MAX_UNREAD_TOTAL_BYTES", 200_000)

    async def file(parts):
        for _ in range(parts):
            yield bytes(50_000)

    async with kleeblatt.connect(url) as ann, kleeblatt.connect(url) as bob:
        bob._settings.timings.give_up = 0
        await ann.register(uri, file, resumable=True)
        answer = await ann.stream(uri, 1)
        await answer.result()

        async def preview_until_refused():
            while True:
                async with bob.stream(uri, 15) as run:
                    await anext(run)

        with pytest.raises(kleeblatt.WampError, match="not been read"):
            await preview_until_refused()

        await ann.attach(answer.handle).result()
        await (await ann.stream(uri, 1)).result()
