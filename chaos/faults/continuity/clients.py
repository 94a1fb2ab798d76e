"""A process of Python clients, the counterpart of goclient.go and clients.mjs.

It reads one line with a JSON list of specs, writes one JSON record per line, and exits when its input ends.
record.go defines both.
"""

import asyncio
import json
import os
import sys
import time
from functools import partial
from typing import Any

import kleeblatt

FLUSH_INTERVAL = 0.01  # seconds
MAX_IN_FLIGHT = 64  # publications of one client


class Application:
    """One publisher or subscriber. A subscriber may also be a callee."""

    def __init__(self, spec: dict[str, Any], unwritten: list[str]) -> None:
        self.spec = spec
        self.unwritten = unwritten
        self.has_connected = False
        self.in_flight = 0

    def record(self, kind: str, **fields: object) -> None:
        record = {"ms": time.time_ns() // 1_000_000, "client": self.spec["client"], "type": kind, **fields}
        self.unwritten.append(json.dumps(record) + "\n")

    async def run(self, tasks: asyncio.TaskGroup) -> None:
        session = await kleeblatt.connect(
            self.spec["urls"], serializer="json" if self.spec["json"] else "msgpack", on_status=self.on_status
        )
        keep = self.spec["keep"]
        for index, pattern in enumerate(self.spec.get("patterns", [])):
            on_event = partial(self.on_event, index)
            on_gap = partial(self.on_gap, index) if keep else None
            await session.subscribe(pattern["uri"], on_event, match=pattern["match"], keep=keep, on_gap=on_gap)
        if "procedure" in self.spec:
            await session.register(self.spec["procedure"], self.echo)
        self.record("ready")
        if "topics" in self.spec:
            await self.publish_forever(session, tasks)
        await session.wait_closed()

    async def on_status(self, status: kleeblatt.Status) -> None:
        complete = status.complete is not False
        # The state "connected" without previous_url reports a gap on the current connection.
        if status.state == "connected" and (not self.has_connected or status.previous_url):
            self.has_connected = True
            self.record("connected", url=status.url, complete=complete, replayed=status.replayed)
        elif status.state == "lost":
            self.record("lost", text=status.text)
        else:
            self.record("status", complete=complete, text=f"{status.state}: {status.text}")

    async def on_event(self, subscription: int, event: kleeblatt.Event) -> None:
        publisher, n = event.args
        session = event.details.get("publisher", 0)
        self.record("event", subscription=subscription, publisher=publisher, n=n, session=session)

    async def on_gap(self, subscription: int, gap: kleeblatt.Gap) -> None:
        self.record("gap", subscription=subscription, reason=gap.reason, node=gap.node, complete=gap.complete)

    async def echo(self, caller: int, n: int) -> int:
        self.record("invoked", publisher=caller, n=n)
        return n

    async def publish_forever(self, session: kleeblatt.Session, tasks: asyncio.TaskGroup) -> None:
        n = 0
        while True:
            await asyncio.sleep(1 / self.spec["rate"])
            if self.in_flight < MAX_IN_FLIGHT:
                self.in_flight += 1
                tasks.create_task(self.publish(session, n))
                n += 1

    async def publish(self, session: kleeblatt.Session, n: int) -> None:
        topics = self.spec["topics"]
        once = self.spec["once"]
        acknowledge = once or n % 2 == 0
        self.record("sent", n=n)
        try:
            await session.publish(
                topics[n % len(topics)], self.spec["client"], n, acknowledge=acknowledge, once=once, disclose_me=True
            )
        except kleeblatt.WampError as error:
            self.record("failed", n=n, text=str(error))
        else:
            if acknowledge:
                self.record("acked", n=n)
        self.in_flight -= 1


async def main() -> None:
    specs = json.loads(sys.stdin.readline())
    # The input becomes readable again only when it ends.
    asyncio.get_running_loop().add_reader(sys.stdin, os._exit, 0)
    unwritten: list[str] = []
    async with asyncio.TaskGroup() as tasks:
        for spec in specs:
            tasks.create_task(Application(spec, unwritten).run(tasks))
        while True:
            await asyncio.sleep(FLUSH_INTERVAL)
            sys.stdout.write("".join(unwritten))
            sys.stdout.flush()
            unwritten.clear()


asyncio.run(main())
