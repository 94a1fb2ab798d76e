"""The pace at which a subscriber with a full queue keeps its subscription."""

from types import SimpleNamespace

import pytest

import kleeblatt
from kleeblatt._listener import Listener
from kleeblatt._tasks import Tasks

FULL_QUEUE = 2000


class Subscriber:
    """A listener with a full queue, on a simulated clock."""

    def __init__(self, monkeypatch):
        self.now = 0.0
        clock = SimpleNamespace(monotonic=lambda: self.now)
        monkeypatch.setattr("kleeblatt._listener.time", clock)
        monkeypatch.setattr("kleeblatt._backpressure.time", clock)
        monkeypatch.setattr("kleeblatt._listener.MAX_QUEUED_EVENTS", FULL_QUEUE)

        tasks = Tasks()
        self.is_paused = False
        self.backpressure = tasks.backpressure
        self.backpressure.reader = self

        self.listener = Listener(
            tasks, "rows", match="exact", keep=False, last=0, newest=0, get_retained=False, on_gap=None
        )
        self.listener.started = True
        self.receive(FULL_QUEUE)

    def set_paused(self, is_paused):
        self.is_paused = is_paused

    def give_up_responses(self):
        return False

    def receive(self, count):
        for _ in range(count):
            self.listener.deliver(kleeblatt.Event([], {}, "rows", 1, {}))

    async def handle(self, count, seconds_each):
        for _ in range(count):
            await self.listener.next()
            self.now += seconds_each
            self.backpressure._poll()


async def test_steady_handler_may_take_minutes_for_a_full_queue(monkeypatch):
    subscriber = Subscriber(monkeypatch)

    for _ in range(30):
        await subscriber.handle(100, seconds_each=0.08)
        subscriber.receive(101)

        assert subscriber.is_paused


async def test_pause_ends_when_the_handler_is_far_behind(monkeypatch):
    subscriber = Subscriber(monkeypatch)
    await subscriber.handle(1, seconds_each=1)
    subscriber.receive(1000)  # one read can hold thousands of small events

    await subscriber.handle(29, seconds_each=1)
    assert subscriber.is_paused

    await subscriber.handle(2, seconds_each=1)
    assert not subscriber.is_paused
    with pytest.raises(kleeblatt.WampError, match="too slow"):
        subscriber.receive(1)
