"""Relays events and rechecks from a database to kleeblatt. Copy this file unchanged.

A change writes them to a table in its own transaction, so a crash cannot lose them. Any number of workers can relay the
table. It needs PostgreSQL or SQLite 3.35, and the tables of `metadata`.
"""

import asyncio
import logging
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from typing import Any

import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncEngine, AsyncSession
from sqlalchemy.orm import Session

import kleeblatt

log = logging.getLogger("relay")
metadata = sa.MetaData()
versions = sa.Table(
    "relay_versions",
    metadata,
    sa.Column("topic", sa.Text, primary_key=True),
    sa.Column("version", sa.BigInteger, nullable=False),
)
pending = sa.Table(
    "relay_pending",
    metadata,
    sa.Column("id", sa.BigInteger().with_variant(sa.Integer, "sqlite"), primary_key=True),
    sa.Column("topic", sa.Text, nullable=False),
    sa.Column("version", sa.BigInteger, nullable=False),
    sa.Column("args", sa.JSON),
    sa.Column("recheck", sa.Text, index=True),  # an authid, or NULL if the row is an event
    sa.Column("due", sa.Double, nullable=False, default=0, index=True),  # the time of the next attempt
    sa.Column("delay", sa.Double, nullable=False, server_default="0"),  # seconds from the last attempt to the next
    sqlite_autoincrement=True,  # a slow worker must not delete a new row that has reused an id
)
NEXT_VERSION = sa.text(
    "INSERT INTO relay_versions VALUES (:topic, 1)"
    " ON CONFLICT (topic) DO UPDATE SET version = relay_versions.version + 1 RETURNING version"
)
BEGIN_SNAPSHOT = {"postgresql": "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ", "sqlite": "BEGIN"}
BATCH_ROWS = 100
TIMEOUT = 30  # seconds for one attempt; a recheck can take 20
MAX_DELAY = 30  # seconds between two attempts of a row
UNSENDABLE = {"wamp.error.payload_size_exceeded", "wamp.error.invalid_argument", "wamp.error.protocol_violation"}
Check = Callable[[AsyncSession, str, str, str], Awaitable[bool]]


@dataclass
class Change:
    db: AsyncSession
    args: list[Any] | None = None  # the event's arguments, as JSON values. Without them, pages load the state
    recheck: list[str] = field(default_factory=list)  # the users who lose a right to the topic


def upgrade_tables(db: Session) -> None:
    """Adds the column that the tables of kleeblatt 0.5 lack."""
    if all(column["name"] != "delay" for column in sa.inspect(db.connection()).get_columns(pending.name)):
        db.execute(sa.text("ALTER TABLE relay_pending ADD COLUMN delay DOUBLE PRECISION NOT NULL DEFAULT 0"))


class Relay:
    query_timeout: float = 10  # seconds for the relay's own queries, and for the authorizer
    transaction_timeout: float = 30  # seconds for a change or a snapshot

    def __init__(self, engine: AsyncEngine, session: kleeblatt.Session, poll: float = 1, retry: float = 2) -> None:
        """Polls every `poll` seconds for the rows of crashed workers. A row's backoff starts at `retry` seconds."""
        self.engine = engine
        self.session = session
        self.poll = poll
        self.retry = retry
        self._wakers: list[asyncio.Event] = []
        self._is_upgraded = False
        self._upgrading = asyncio.Lock()

    @asynccontextmanager
    async def _database(self, seconds: float) -> AsyncIterator[AsyncSession]:
        """Yields a session with a time limit, because a failover of the database can leave its connections silent."""
        db = AsyncSession(self.engine, expire_on_commit=False)
        # The outer limit ends the rollback that follows the inner one.
        async with db, asyncio.timeout(1.5 * seconds), asyncio.timeout(seconds):
            try:
                yield db
            finally:
                db.expunge_all()  # keeps loaded objects readable
                await db.rollback()  # unlike the one in close(), it can be canceled

    @asynccontextmanager
    async def change(self, topic: str) -> AsyncIterator[Change]:
        """Runs a transaction that causes one event. The topic's counter makes other changes of the topic wait."""
        async with self._database(self.transaction_timeout) as db, db.begin():
            row = {"topic": topic, "version": await db.scalar(NEXT_VERSION, {"topic": topic})}
            change = Change(db)
            yield change
            await db.execute(pending.insert().values(**row, args=change.args))
            for authid in change.recheck:
                await db.execute(pending.insert().values(**row, recheck=authid))
        for waker in self._wakers:
            waker.set()

    @asynccontextmanager
    async def snapshot(self, topic: str) -> AsyncIterator[tuple[AsyncSession, int]]:
        """Yields a database session and the topic's version. All queries see the state at that version."""
        async with self._database(self.transaction_timeout) as db:
            await db.execute(sa.text(BEGIN_SNAPSHOT[self.engine.dialect.name]))
            yield db, await db.scalar(sa.select(versions.c.version).where(versions.c.topic == topic)) or 0

    def authorizer(self, check: Check) -> Check:
        """Registers `check(db, authid, action, uri)` as the procedure app.authorize. Patterns are denied."""

        @self.session.procedure("app.authorize", invoke="roundrobin")
        async def authorize(user: dict[str, Any], uri: str, action: str, options: dict[str, Any]) -> dict[str, bool]:
            try:
                async with self._database(self.query_timeout) as db:
                    allow = options.get("match", "exact") == "exact" and await check(db, user["authid"], action, uri)
            except Exception as error:
                log.exception("cannot authorize %r", uri)
                raise kleeblatt.WampError("wamp.error.unavailable") from error  # another URI would be a denial
            return {"allow": allow, "cache": allow, "disclose": True}

        return check

    @asynccontextmanager
    async def lifespan(self, app: object) -> AsyncIterator[None]:
        """Opens the session and relays while an ASGI application runs. Its streams then get 60 s to finish."""
        async with self.session, self.running():
            yield
            await self.session.drain(timeout=60)

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Relays in the background. Rechecks have their own task, so a slow one delays no event."""
        kinds = [pending.c.recheck.is_(None), pending.c.recheck.is_not(None)]
        tasks = [asyncio.create_task(self._run(kind)) for kind in kinds]
        try:
            yield
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)

    async def _run(self, kind: sa.ColumnElement[bool]) -> None:
        waker = asyncio.Event()
        self._wakers.append(waker)
        while True:
            waker.clear()
            try:
                if await self._relay_batch(kind) == BATCH_ROWS:
                    continue
            except Exception:
                log.exception("the database has failed; retrying")
            with suppress(TimeoutError):
                async with asyncio.timeout(self.poll):  # in Python 3.11, wait_for can lose a cancellation
                    await waker.wait()

    async def _upgrade_once(self) -> None:
        async with self._upgrading:
            if not self._is_upgraded:
                async with self._database(self.query_timeout) as db, db.begin():
                    await db.run_sync(upgrade_tables)
                self._is_upgraded = True

    async def _relay_batch(self, kind: sa.ColumnElement[bool]) -> int:
        await self._upgrade_once()
        # There is no cursor, because a row with a lower id can commit later. Moving `due` keeps other workers off the
        # rows. If two relay the same row anyway, pages ignore the second event.
        now = time.time()
        due = sa.select(pending.c.id).where(kind, pending.c.due <= now).order_by(pending.c.due, pending.c.id)
        claim = pending.update().where(pending.c.id.in_(due.limit(BATCH_ROWS).with_for_update(skip_locked=True)))
        doubled = 2 * pending.c.delay
        delay = sa.case((doubled == 0, float(self.retry)), (doubled < MAX_DELAY, doubled), else_=MAX_DELAY)
        claim = claim.values(due=now + delay, delay=delay)
        async with self._database(self.query_timeout) as db, db.begin():
            rows = sorted(await db.execute(claim.returning(pending)), key=lambda r: r.id)
            rechecking = set(await db.scalars(sa.select(pending.c.topic).where(pending.c.recheck.is_not(None))))
        results = await asyncio.gather(*(self._send(row, empty=row.topic in rechecking) for row in rows))
        if done := [row.id for row, is_done in zip(rows, results, strict=True) if is_done]:
            async with self._database(self.query_timeout) as db, db.begin():
                await db.execute(pending.delete().where(pending.c.id.in_(done)))
        return len(rows)

    async def _send(self, row: sa.Row[Any], empty: bool) -> bool:
        """Reports whether the row is done. An empty event tells a removed user nothing, and makes pages load."""
        try:
            if row.recheck is not None:
                result = await self.session.call("kleeblatt.user.recheck", row.recheck, timeout=TIMEOUT)
                if result["unconfirmed"]:
                    log.warning("%s has not rechecked %r; retrying", result["unconfirmed"], row.recheck)
                return not result["unconfirmed"]
            args, kwargs = ([], {}) if empty or row.args is None else (row.args, {"version": row.version})
            await self.session.publish(row.topic, *args, kwargs=kwargs, exclude_me=False, timeout=TIMEOUT)
            return True
        except Exception as error:
            if not empty and (isinstance(error, TypeError | ValueError) or getattr(error, "uri", "") in UNSENDABLE):
                log.warning("version %d of %s goes out without its arguments: %s", row.version, row.topic, error)
                return await self._send(row, empty=True)
            log.warning("cannot relay version %d of %s; retrying: %r", row.version, row.topic, error)
            return False
