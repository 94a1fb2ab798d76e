"""What flush, drain and close do beyond the client suite: exceptions, loops, and the end of the program."""

import asyncio
import subprocess
import sys
from pathlib import Path

import pytest

import kleeblatt
from kleeblatt import blocking

REFUSED = "not a topic"


async def test_leaving_the_block_raises_a_refusal(url):
    with pytest.raises(kleeblatt.WampError, match="invalid_uri"):
        async with kleeblatt.connect(url) as session:
            await session.publish(REFUSED, acknowledge=False)


async def test_closing_does_not_replace_an_exception(url):
    async def in_block():
        async with kleeblatt.connect(url) as session:
            await session.publish(REFUSED, acknowledge=False)
            raise KeyError

    async def in_finally():
        session = await kleeblatt.connect(url)
        try:
            await session.publish(REFUSED, acknowledge=False)
            raise KeyError
        finally:
            await session.close()

    for program in in_block, in_finally:
        with pytest.raises(KeyError):
            await program()


def test_close_raises_in_a_loop_that_runs_in_an_except_block(url):
    async def main():
        session = await kleeblatt.connect(url)
        await session.publish(REFUSED, acknowledge=False)
        await session.close()

    try:
        asyncio.get_running_loop()
    except RuntimeError:
        with pytest.raises(kleeblatt.WampError, match="invalid_uri"):
            asyncio.run(main())


@pytest.mark.parametrize("ending", ["flush", "close"])
async def test_tasks_that_have_not_started_are_finished(url, uri, ending):
    async with kleeblatt.connect(url) as session:
        tasks = [asyncio.create_task(session.publish(uri, n)) for n in range(3)]
        await getattr(session, ending)()

        assert all(await asyncio.gather(*tasks))


async def queue_events(session, uri):
    events = await session.subscribe(uri)
    for n in range(3):
        await session.publish(uri, n, exclude_me=False)
    await session.call("kleeblatt.session.flush", kwargs={"incoming": True})
    return events


async def test_close_discards_the_events_that_a_loop_has_not_taken(url, uri):
    session = await kleeblatt.connect(url)
    handled = []

    async for event in await queue_events(session, uri):
        handled.append(event.args[0])
        await session.close()

    assert handled == [0]


async def test_drain_waits_for_a_loop(url, uri):
    handled = []

    async def handle(events):
        async for event in events:
            await session.call("wamp.session.count")
            handled.append(event.args[0])

    async with kleeblatt.connect(url) as session:
        loop = asyncio.create_task(handle(await queue_events(session, uri)))
        await session.drain()

        assert handled == [0, 1, 2]
        await loop


def test_blocking_session_reports_a_refusal_once(url):
    session = blocking.connect(url)
    for ending in session.flush, session.drain, session.close:
        session.publish(REFUSED, acknowledge=False)

        with pytest.raises(kleeblatt.WampError, match="invalid_uri"):
            ending()
        ending()


def test_blocking_session_does_not_replace_an_exception(url):
    def program():
        with blocking.connect(url) as session:
            session.publish(REFUSED, acknowledge=False)
            raise KeyError

    with pytest.raises(KeyError):
        program()


# Its connection is lost with a publication that has not left, and it ends while it reconnects.
LOSE_CONNECTION = """
import asyncio, sys, kleeblatt.blocking
async def lose_connection(session):
    connection = session._client.requests.connection
    connection.socket.flush = lambda: None
    await session.publish(sys.argv[2], "last", acknowledge=False)
    connection.close("cut")
    await asyncio.sleep(0)
"""
ASYNCIO_SCRIPT = """
async def main():
    await lose_connection(await kleeblatt.connect(sys.argv[1]))
asyncio.run(main())
"""
BLOCKING_SCRIPT = """
session = kleeblatt.blocking.connect(sys.argv[1])
inner, loop = session._open()
asyncio.run_coroutine_threadsafe(lose_connection(inner), loop).result()
"""


@pytest.mark.parametrize("script", [ASYNCIO_SCRIPT, BLOCKING_SCRIPT], ids=["asyncio", "blocking"])
async def test_end_of_the_program_finishes_the_publications(url, uri, script):
    source = Path(kleeblatt.__file__).parents[1]
    async with kleeblatt.connect(url) as session, session.subscribe(uri) as events:
        command = [sys.executable, "-c", LOSE_CONNECTION + script, url.replace("127.0.0.1", "localhost"), uri]
        await asyncio.to_thread(subprocess.run, command, cwd=source, check=True)

        assert (await anext(events)).args == ["last"]
