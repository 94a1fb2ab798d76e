"""Threads cannot be canceled, so they count towards `concurrency` until they have ended."""

import asyncio
import threading

import pytest

import kleeblatt
from kleeblatt import errors


class Database:
    """Its handlers block until it has recovered."""

    def __init__(self):
        self.loop = asyncio.get_running_loop()
        self.started = asyncio.Event()
        self.recovered = threading.Event()

    def function(self):
        self.loop.call_soon_threadsafe(self.started.set)
        self.recovered.wait(30)
        return "rows"

    def generator(self):
        yield "header"
        return self.function()

    def cleanup(self):
        try:
            while not self.recovered.is_set():
                self.loop.call_soon_threadsafe(self.started.set)
                yield "row"
        finally:
            self.recovered.wait(30)
        return "rows"


async def abandon_call(session, uri, database):
    call = asyncio.create_task(session.call(uri))
    await database.started.wait()
    call.cancel()
    await asyncio.wait([call])
    await settle(session)


async def settle(session):
    """Returns when the callee has handled the INTERRUPT, and the router any immediate response to it."""
    for _ in range(3):
        await session.call("wamp.session.count")


async def expect_busy_until_recovery(session, uri, database):
    with pytest.raises(kleeblatt.WampError) as refusal:
        await session.call(uri, timeout=10)
    assert refusal.value.uri == errors.UNAVAILABLE

    database.recovered.set()
    outcome = None
    while outcome != "rows":
        [outcome] = await asyncio.gather(session.call(uri), return_exceptions=True)


@pytest.mark.parametrize("resumable", [False, True])
@pytest.mark.parametrize("kind", ["function", "generator", "cleanup"])
async def test_thread_keeps_its_place(url, uri, kind, resumable):
    database = Database()
    async with kleeblatt.connect(url) as session:
        await session.register(uri, getattr(database, kind), concurrency=1, resumable=resumable)
        await abandon_call(session, uri, database)
        await expect_busy_until_recovery(session, uri, database)


async def test_thread_of_a_canceled_run_keeps_its_place(url, uri):
    database = Database()
    async with kleeblatt.connect(url) as session:
        await session.register(uri, database.generator, concurrency=1, resumable=True)

        async with await session.stream(uri) as run:
            await database.started.wait()
            await run.cancel()
        await settle(session)

        await expect_busy_until_recovery(session, uri, database)


async def test_free_on_cancel_admits_another_thread(url, uri):
    database = Database()
    async with kleeblatt.connect(url) as session:
        await session.register(uri, database.function, concurrency=1, free_on_cancel=True)
        await abandon_call(session, uri, database)

        database.started.clear()
        second = asyncio.create_task(session.call(uri))
        await database.started.wait()

        database.recovered.set()
        assert await second == "rows"
