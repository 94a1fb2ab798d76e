"""Handlers that fall behind, and deadlines."""

import asyncio

import pytest

import kleeblatt

ROW = bytes(100_000)
ROWS = 40


@pytest.fixture(autouse=True)
def small_queues(monkeypatch):
    monkeypatch.setattr("kleeblatt._listener.MAX_QUEUED_BYTES", 10 * len(ROW))
    monkeypatch.setattr("kleeblatt._tasks.MAX_QUEUED_BYTES", 10 * len(ROW))


async def test_slow_handler_gets_a_batch_above_the_limit(url, uri):
    handled = asyncio.Queue(1)
    async with kleeblatt.connect(url) as session, kleeblatt.connect(url) as job:
        await session.subscribe(uri, handled.put)
        for number in range(ROWS):
            await job.publish(uri, number, ROW, acknowledge=True)

        assert [(await handled.get()).args[0] for _ in range(ROWS)] == list(range(ROWS))


async def test_slow_progress_function_gets_all_results(url, uri):
    all_sent = asyncio.Event()
    results = []

    async def export():
        for _ in range(ROWS):
            yield ROW
            await service.call("wamp.session.count")
        all_sent.set()

    async def on_progress(progress):
        await all_sent.wait()
        results.append(progress)

    async with kleeblatt.connect(url) as session, kleeblatt.connect(url) as service:
        await service.register(uri, export)
        await session.call(uri, on_progress=on_progress)

    assert len(results) == ROWS


async def fill_queue(job, uri):
    for number in range(ROWS):
        await job.publish(uri, number, ROW)


async def test_handler_that_takes_nothing_loses_its_subscription(url, uri, monkeypatch):
    monkeypatch.setattr("kleeblatt._backpressure.STUCK_SECONDS", 0.5)
    async with kleeblatt.connect(url) as session, kleeblatt.connect(url) as job:
        events = await session.subscribe(uri)
        await job.publish(uri)
        await anext(events)
        await fill_queue(job, uri)

        with pytest.raises(kleeblatt.WampError, match="too slow"):
            await events.wait_ended()


async def test_call_behind_a_full_queue_fails_and_the_subscription_stays(url, uri, monkeypatch):
    monkeypatch.setattr("kleeblatt._backpressure.CALL_PATIENCE_SECONDS", 0.1)
    async with kleeblatt.connect(url) as session, kleeblatt.connect(url) as job:
        events = await session.subscribe(uri)
        await job.publish(uri)
        await anext(events)
        await fill_queue(job, uri)

        with pytest.raises(kleeblatt.Timeout, match="full queue"):
            await session.call("wamp.session.count")

        assert [(await anext(events)).args[0] for _ in range(ROWS)] == list(range(ROWS))


@pytest.mark.parametrize("options", [{}, {"acknowledge": False}, {"once": False}])
async def test_handler_publishes_behind_a_full_queue(url, uri, monkeypatch, options):
    # The results exceed the limit before their acknowledgements can be read.
    monkeypatch.setattr("kleeblatt._once.MAX_BUFFERED_BYTES", 3 * len(ROW))
    monkeypatch.setattr("kleeblatt._once.BUSY_BYTES", len(ROW))
    is_full = asyncio.Event()

    async def relay(event):
        await is_full.wait()
        await session.publish(f"{uri}.out", *event.args, **options)

    async with kleeblatt.connect(url) as session, kleeblatt.connect(url) as job:
        await session.subscribe(uri, relay)
        await fill_queue(job, uri)
        results = await job.subscribe(f"{uri}.out")
        is_full.set()

        assert [(await anext(results)).args[0] for _ in range(ROWS)] == list(range(ROWS))


async def test_flush_reports_a_refusal_behind_a_full_queue(url, uri):
    async with kleeblatt.connect(url) as session, kleeblatt.connect(url) as job:
        events = await session.subscribe(uri)
        await job.publish(uri)
        await anext(events)
        await fill_queue(job, uri)

        assert await session.publish("not a topic") is None
        await events.unsubscribe()

        with pytest.raises(kleeblatt.WampError, match="invalid_uri"):
            await session.flush()


async def test_handler_that_stays_far_behind_ends_the_subscription(url, uri, monkeypatch):
    monkeypatch.setattr("kleeblatt._listener.CATCH_UP_SECONDS", 0.1)
    async with kleeblatt.connect(url) as session, kleeblatt.connect(url) as camera:
        frames = await session.subscribe(uri, lambda _: asyncio.sleep(0.3))
        for _ in range(ROWS):
            await camera.publish(uri, ROW, acknowledge=False)

        with pytest.raises(kleeblatt.WampError, match="too slow"):
            await frames.wait_ended()


async def test_timeout_states_whether_the_call_was_sent(url, unreachable, uri):
    async with kleeblatt.connect(url) as session:
        await session.register(uri, asyncio.Event().wait)
        with pytest.raises(kleeblatt.Timeout, match="may have been sent"):
            await session.call(uri, timeout=0.01)

    async with kleeblatt.connect(unreachable, background=True) as session:
        with pytest.raises(kleeblatt.Timeout, match="was not sent"):
            await session.call(uri, timeout=0.01)
