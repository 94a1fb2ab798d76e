"""Tests the relay with a real database and a real node."""

import asyncio
import uuid
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager
from functools import partial
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest
import sqlalchemy as sa

import kleeblatt
from backend.database import boards, open_engine
from backend.relay import Relay, pending
from kleeblatt.testing import Cluster

pytestmark = pytest.mark.anyio

CONFIG = """
users:
  - {authid: backend, role: backend, ticket: secret}
  - {authid: bob, role: user, ticket: secret}
roles:
  backend:
    rules:
      - {uri: app., match: prefix, allow: [publish, subscribe, register]}
      - {uri: app.forbidden, deny: publish}
      - {uri: kleeblatt.user.recheck, allow: call}
    limits: {message: 64KiB}
  user:
    authorizer: {procedure: app.authorize, timeout: 20s}
"""


@pytest.fixture(scope="module")
def anyio_backend() -> str:
    return "asyncio"


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    config = tmp_path_factory.mktemp("relay") / "kleeblatt.yaml"
    config.write_text(CONFIG)
    with Cluster(config=config) as cluster:
        yield cluster.url


@pytest.fixture
async def relay(node: str, database_url: str) -> AsyncIterator[Relay]:
    engine = open_engine(database_url)
    async with kleeblatt.connect(node, auth=kleeblatt.Ticket("backend", "secret")) as session:
        yield Relay(engine, session, poll=0.02, retry=0.05)
    async with engine.begin() as db:
        await db.execute(pending.delete())
    await engine.dispose()


@pytest.fixture
def topic() -> str:
    return f"app.{uuid.uuid4().hex}"


@asynccontextmanager
async def receiving(session: kleeblatt.Session, topic: str) -> AsyncIterator[Callable[[], Awaitable[Any]]]:
    """Yields a function that returns the next event as (version, args). It skips duplicates, as a page does."""
    seen: set[int | None] = set()

    async def receive() -> tuple[int | None, list[Any]]:
        while True:
            event = await asyncio.wait_for(anext(events), 60)
            version = event.kwargs.get("version")
            if version not in seen:
                seen.add(version)
                return version, list(event.args)

    async with session.subscribe(topic) as events:
        yield receive


async def write(relay: Relay, topic: str, *args: Any) -> None:
    async with relay.change(topic) as change:
        change.args = list(args)


async def wait_for_rows(relay: Relay, count: int) -> None:
    async with asyncio.timeout(60):
        while True:
            async with relay.engine.connect() as db:
                if await db.scalar(sa.select(sa.func.count()).select_from(pending)) == count:
                    return
            await asyncio.sleep(0.01)


async def test_several_workers_publish_every_version(relay: Relay, topic: str) -> None:
    other = Relay(relay.engine, relay.session, poll=0.02)
    async with receiving(relay.session, topic) as receive, relay.running(), other.running():
        await asyncio.gather(*(write([relay, other][i % 2], topic, i) for i in range(12)))
        events = dict([await receive() for _ in range(12)])
        await wait_for_rows(relay, 0)
    assert sorted(events) == list(range(1, 13))
    assert sorted(events.values()) == [[i] for i in range(12)]


async def test_relay_stops_right_after_a_change(relay: Relay, topic: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(relay, "_relay_batch", AsyncMock(return_value=0))
    relay.poll = 3600

    async with asyncio.timeout(60), relay.running():
        await write(relay, topic)


async def test_rollback_uses_no_version(relay: Relay, topic: str) -> None:
    async with receiving(relay.session, topic) as receive, relay.running():
        with pytest.raises(KeyError):
            async with relay.change(topic):
                raise KeyError
        await write(relay, topic, "kept")
        assert await receive() == (1, ["kept"])


async def test_late_commit_with_a_lower_id_is_published(relay: Relay, topic: str) -> None:
    async with receiving(relay.session, topic) as receive, relay.running():
        await write(relay, topic, "first")
        assert await receive() == (1, ["first"])
        async with relay.engine.begin() as db:
            await db.execute(pending.insert().values(id=0, topic=topic, version=2, args=["late"]))
        assert await receive() == (2, ["late"])


async def test_refused_events_stay_and_delay_no_other_topic(relay: Relay, topic: str) -> None:
    async with relay.engine.begin() as db:
        await db.execute(pending.insert(), [{"topic": "app.forbidden", "version": i} for i in range(150)])
    async with receiving(relay.session, topic) as receive, relay.running():
        await write(relay, topic, "allowed")
        assert await receive() == (1, ["allowed"])
        await wait_for_rows(relay, 150)


async def test_attempts_of_a_row_slow_down_across_workers(relay: Relay, monkeypatch: pytest.MonkeyPatch) -> None:
    await write(relay, "app.forbidden")
    workers = [Relay(relay.engine, relay.session) for _ in range(3)]
    attempts = []
    for now in range(0, 100, 2):
        monkeypatch.setattr("backend.relay.time", SimpleNamespace(time=partial(float, now)))
        if await workers[now % 3]._relay_batch(sa.true()):
            attempts.append(now)
    assert attempts == [0, 2, 6, 14, 30, 60, 90]


async def test_rows_of_version_0_5_are_relayed(relay: Relay, topic: str) -> None:
    async with relay.engine.begin() as db:
        await db.execute(sa.text("ALTER TABLE relay_pending DROP COLUMN delay"))
    await write(relay, topic, "old")
    async with receiving(relay.session, topic) as receive, relay.running():
        assert await receive() == (1, ["old"])


async def test_silent_database_connections_are_replaced(relay: Relay, topic: str) -> None:
    if relay.engine.dialect.name != "postgresql":
        pytest.skip("needs TEST_DATABASE_URL")
    relay.query_timeout = relay.transaction_timeout = 1
    transports: list[asyncio.Transport] = []
    sa.event.listen(
        relay.engine.sync_engine, "connect", lambda db, _: transports.append(db.driver_connection._transport)
    )

    def fail_over() -> None:
        for transport in transports:
            transport.pause_reading()

    async with asyncio.timeout(60), receiving(relay.session, topic) as receive:
        for transaction in [relay.snapshot, relay.change]:
            with pytest.raises(TimeoutError):
                async with transaction(topic):
                    fail_over()
        await write(relay, topic, "committed")
        fail_over()
        async with relay.running():
            assert await receive() == (1, ["committed"])


@pytest.mark.parametrize("value", ["x" * 100_000, 2**64, "\ud83d"], ids=["size", "integer", "text"])
async def test_event_that_cannot_be_sent_goes_out_empty(relay: Relay, topic: str, value: Any) -> None:
    async with receiving(relay.session, topic) as receive, relay.running():
        await write(relay, topic, value)
        assert await receive() == (None, [])
        await wait_for_rows(relay, 0)


async def test_removed_user_gets_no_content_during_the_recheck(relay: Relay, topic: str, node: str) -> None:
    decision = asyncio.get_running_loop().create_future()
    is_removed = False

    async def authorize(*_: Any) -> bool:
        return await asyncio.shield(decision) if is_removed else True

    await relay.session.register("app.authorize", authorize)
    async with (
        kleeblatt.connect(node, auth=kleeblatt.Ticket("bob", "secret")) as bob,
        receiving(bob, topic) as bob_receives,
        relay.running(),
    ):
        is_removed = True
        async with relay.change(topic) as change:
            change.args = ["secret"]
            change.recheck = ["bob"]
        await write(relay, topic, "another secret")
        assert await bob_receives() == (None, [])
        await wait_for_rows(relay, 1)

        decision.set_result(False)
        with pytest.raises(kleeblatt.WampError, match="not_authorized"):
            await bob_receives()
        await wait_for_rows(relay, 0)
        async with receiving(relay.session, topic) as receive:
            await write(relay, topic, "for members")
            assert await receive() == (3, ["for members"])


async def test_snapshot_ignores_later_changes(relay: Relay, topic: str) -> None:
    title = sa.select(boards.c.title)
    async with relay.snapshot(topic) as (db, version):
        async with relay.change(topic) as change:
            await change.db.execute(boards.update().values(title="Renamed"))
        assert (version, await db.scalar(title)) == (0, "Spring launch")
    async with relay.snapshot(topic) as (db, version):
        assert (version, await db.scalar(title)) == (1, "Renamed")
