"""Sync in virtual time, and its Python API. The client suite has the rules that all clients share."""

import asyncio
import contextlib
import itertools
import logging
import math
import queue
import random
import selectors
from types import SimpleNamespace

import pytest

import kleeblatt
from kleeblatt import Event, Gap, Snapshot, SyncView, blocking
from kleeblatt._settings import Timings
from kleeblatt._tasks import Tasks

REFRESH = 300
TIMEOUT = 30
SPACING = 0.25


class VirtualTime(selectors.SelectSelector):
    """A selector that advances a clock instead of waiting."""

    now = 0.0

    def select(self, timeout=None):
        assert timeout is not None, "nothing is scheduled"
        self.now += timeout
        return []


def run_in_virtual_time(coroutine):
    clock = VirtualTime()
    loop = asyncio.SelectorEventLoop(clock)
    loop.time = lambda: clock.now
    with asyncio.Runner(loop_factory=lambda: loop) as runner:
        runner.run(coroutine)


def append(state, event):
    return [*state, event.args[0]]


async def start(load, on_change=None, apply=append):
    """Returns a sync on a client without a connection, and the listener to which a test delivers events."""
    subscribed = asyncio.get_running_loop().create_future()

    async def add(listener, _):
        listener.started = True
        subscribed.set_result(listener)

    client = SimpleNamespace(
        tasks=Tasks(),
        settings=SimpleNamespace(timings=Timings()),
        status=kleeblatt.Status("connected", ""),
        topics=SimpleNamespace(add=add, remove=lambda listener: listener.end()),
        requests=SimpleNamespace(check_open=lambda: None),
        dial_error=None,
        watchers=set(),
        finalizers=set(),
        add_handler=lambda _: None,
    )

    synced = await kleeblatt.Synced(client, "topic", load, on_change, apply, {})._open()
    return synced, await subscribed


def event_of(version, value=0):
    return Event([value], {"version": version}, "topic", 1, {})


async def check_convergence(rng):
    """Runs a minute of writes and faults, and checks that the state then equals the database."""
    loop = asyncio.get_running_loop()
    apply = rng.choice([append, append, append, None])
    loss_rate = rng.choice([0, 0, 0.1, 0.6])
    bad_load_rate = rng.choice([0, 0, 0.3, 0.7])
    max_delay = rng.choice([0, 2.5, 8])
    loses_last = rng.choice([True, False, False])
    faults_end = 60

    database = []
    pauses = []
    states = []
    idle_since = -math.inf

    async def load():
        nonlocal idle_since
        pauses.append(loop.time() - idle_since)
        idle_since = math.inf

        is_bad = loop.time() < faults_end and rng.random() < bad_load_rate
        half = TIMEOUT if is_bad else 0.1
        try:
            await asyncio.sleep(rng.uniform(0, half))
            snapshot = Snapshot(list(database), len(database))
            await asyncio.sleep(rng.uniform(0, half))
        except asyncio.CancelledError:
            return Snapshot(["aborted"], 10**6)
        finally:
            idle_since = loop.time()

        if is_bad and rng.random() < 0.5:
            raise OSError("the backend is down")
        return snapshot

    async def on_change(view):
        states.append(view.state or [])

    synced, listener = await start(load, on_change, apply)
    is_last = False
    while not is_last:
        await asyncio.sleep(rng.uniform(0, rng.choice([0.05, 6])))
        is_last = loop.time() >= faults_end
        database.append(rng.random())
        is_lost = loses_last if is_last else rng.random() < loss_rate
        for _ in range(0 if is_lost else rng.choice([1, 2])):
            loop.call_later(rng.uniform(0, max_delay), listener.deliver, event_of(len(database), database[-1]))

    # A bad load may still have to time out, and its retry to wait.
    await asyncio.sleep(max_delay + 6 + (TIMEOUT + 10 if bad_load_rate else 0))
    if apply and not loss_rate and not bad_load_rate and max_delay < 3:
        assert len(pauses) == 1, "a load had no reason"

    if loses_last:
        await asyncio.sleep(REFRESH)
    assert synced.current == SyncView("live", database)
    assert [state for state in states if state != database[: len(state)]] == []
    assert min(pauses) >= SPACING
    await synced.close()


def test_state_ends_equal_to_the_database(caplog):
    caplog.set_level(logging.ERROR, "kleeblatt")
    for seed in range(200):
        print("seed", seed)
        random.seed(seed)
        run_in_virtual_time(check_convergence(random.Random(seed)))
    random.seed()


@pytest.mark.parametrize("reason", ["unreachable", "no_start"])
def test_loads_back_off_after_a_suspect_gap(reason):
    starts = []

    async def load():
        starts.append(asyncio.get_running_loop().time())
        return Snapshot([], 0)

    async def run():
        _, listener = await start(load)
        listener.report(Gap(reason, ()))
        await asyncio.sleep(3600)

    run_in_virtual_time(run())

    assert len(starts) > 12
    first, second, *others = (later - earlier for earlier, later in itertools.pairwise(starts[1:]))
    assert starts[1] - starts[0] <= 31
    assert 45 <= first <= 60.001
    assert 60.001 < second <= 180.001
    assert all(REFRESH / 2 < interval <= REFRESH + 0.001 for interval in others)


def test_full_buffer_causes_a_load():
    snapshots = [Snapshot(["second"], 2000), Snapshot(["first"], 0)]

    async def load():
        return snapshots.pop()

    async def run():
        synced, listener = await start(load)
        await asyncio.sleep(1)

        for version in range(2, 1027):
            listener.deliver(event_of(version))
        await asyncio.sleep(1.5)

        assert synced.current == SyncView("live", ["second"])

    run_in_virtual_time(run())


async def test_iteration_shows_changes_in_place_and_the_end(url, uri):
    def apply(state, event):
        state.append(event.args[0])
        return state

    async with kleeblatt.connect(url) as session, session.sync(uri, lambda: Snapshot([], 0), apply=apply) as synced:
        async for view in synced:
            if view.state == []:
                await session.publish(uri, 7, kwargs={"version": 1}, exclude_me=False)
            elif view.state == [7]:
                await session.close()

        assert view == SyncView("ended")


async def test_mistakes_are_reported(url, uri):
    async def wrong():
        return {"state": 1}

    async with kleeblatt.connect(url) as session:
        with pytest.raises(TypeError, match="has no option refesh"):
            session.sync(uri, wrong, refesh=1)
        with pytest.raises(TypeError, match="not async def"):
            session.sync(uri, wrong, apply=wrong)

        for load, message in ((wrong, "must return a kleeblatt.Snapshot"), (lambda: Snapshot(1), "must be an int")):
            async with session.sync(uri, load, apply=append) as synced, contextlib.aclosing(aiter(synced)) as views:
                while (view := await anext(views)).error is None:
                    pass

                assert view.status == "loading"
                assert message in str(view.error)


def test_blocking_sync(url, uri):
    views = queue.Queue()
    states = iter(range(100))
    with blocking.connect(url) as session:
        session.sync(uri, lambda: Snapshot(next(states)), views.put, spacing=0.01)
        while views.get(timeout=60).state != 0:
            pass

        session.publish(uri, volatile=True, exclude_me=False)
        assert views.get(timeout=60) == SyncView("live", 1)

    assert views.get(timeout=60) == SyncView("ended")


async def test_node_that_keeps_dropping_the_session_is_the_error(url, uri):
    async with (
        kleeblatt.connect(url) as session,
        session.sync(uri, lambda: Snapshot(1), refresh=0.1) as synced,
        contextlib.aclosing(aiter(synced)) as views,
    ):
        while (view := await anext(views)).error is None:
            if view.status == "live":
                session._client.requests.connection.close("a fault")

        assert "keeps dropping the connection (a fault)" in str(view.error)
        while await anext(views) != SyncView("live", 1):
            pass
