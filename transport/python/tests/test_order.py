"""The order of events across the subscriptions of a session."""

import asyncio
import contextvars
import random

import kleeblatt
from kleeblatt._listener import Listener
from kleeblatt._tasks import Tasks

EVENTS = 300


async def publish_burst(session, topics):
    """Publishes numbered events to random topics, so that the subscriber reads many of them at once."""
    choose = random.Random(1).choice
    await asyncio.gather(*(session.publish(choose(topics), n, exclude_me=False) for n in range(EVENTS)))


async def test_handlers_and_loops_get_events_in_order_of_arrival(url, uri):
    received = []
    done = asyncio.Event()

    async def handle(event):
        received.append(event.args[0])
        if len(received) == EVENTS:
            done.set()

    async def iterate(subscription):
        async for event in subscription:
            await handle(event)

    async with kleeblatt.connect(url) as session:
        await session.subscribe(f"{uri}.a", handle)
        await session.subscribe(f"{uri}.b", handle)
        loop = asyncio.create_task(iterate(await session.subscribe(f"{uri}.c")))

        await publish_burst(session, [f"{uri}.a", f"{uri}.b", f"{uri}.c"])
        await done.wait()
        loop.cancel()

    assert received == list(range(EVENTS))


async def test_first_events_keep_their_order_when_the_subscriptions_end_at_once():
    received = []
    done = asyncio.Event()

    async def handle(event):
        received.append(event.args[0])
        if len(received) == 4:
            done.set()

    tasks = Tasks()
    options = {"match": "exact", "keep": True, "last": 0, "newest": 0, "get_retained": False, "on_gap": None}
    listeners = [Listener(tasks, topic, **options) for topic in ("a", "b")]
    for listener in listeners:
        listener.started = True
        listener.set_handler(handle)

    # The session closes before the handlers' tasks have had their first turn.
    for n in range(4):
        listener = listeners[n % 2]
        listener.deliver(kleeblatt.Event((n,), {}, listener.topic, n + 1, {}))
    for listener in listeners:
        listener.end()
    await done.wait()

    assert received == [0, 1, 2, 3]


async def test_busy_subscription_does_not_delay_others(url, uri):
    release = asyncio.Event()

    async def wait_for_release(_):
        await release.wait()

    async with kleeblatt.connect(url) as session:
        await session.subscribe(f"{uri}.busy", wait_for_release)
        await session.subscribe(f"{uri}.unread")
        other = await session.subscribe(f"{uri}.other")

        await publish_burst(session, [f"{uri}.busy", f"{uri}.unread"])
        await session.publish(f"{uri}.other", "last", exclude_me=False)
        event = await anext(aiter(other))
        release.set()

    assert event.args[0] == "last"


async def test_handler_sees_the_context_of_its_subscribe_call(url, uri):
    tenant = contextvars.ContextVar("tenant")
    seen = asyncio.Queue()

    async def handle(_):
        seen.put_nowait(tenant.get(None))

    async with kleeblatt.connect(url) as session:
        for name in "a", "b":
            tenant.set(name)
            await session.subscribe(f"{uri}.{name}", handle)
        tenant.set("later")

        for name in "b", "a":
            await session.publish(f"{uri}.{name}", exclude_me=False)
            assert await seen.get() == name
