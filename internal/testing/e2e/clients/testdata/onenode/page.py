"""The Python page of TestClientsRestartOfOnlyNode. It exits if a request fails."""

import asyncio
import itertools
import sys

import kleeblatt


async def publish(session: kleeblatt.Session) -> None:
    for n in itertools.count():
        await session.publish("app.room.red", "python", n, exclude_me=False)
        await asyncio.sleep(0.02)


async def call(session: kleeblatt.Session) -> None:
    for n in itertools.count():
        print("result", await session.call("app.echo", n, idempotent=True))


async def read(session: kleeblatt.Session) -> None:
    async for n in await session.stream("app.count"):
        print("item", n)


async def follow(session: kleeblatt.Session) -> None:
    async def load() -> kleeblatt.Snapshot[int]:
        return kleeblatt.Snapshot(await session.call("app.version"))

    async with session.sync("app.board", load, refresh=2) as board:
        async for view in board:
            print("version", view.state)


async def show_room(event: kleeblatt.Event) -> None:
    print("room", *event.args)


async def show_feed(event: kleeblatt.Event) -> None:
    print("feed", *event.args)


async def show_gap(gap: kleeblatt.Gap) -> None:
    print("gap", gap.reason)


async def main() -> None:
    async with kleeblatt.connect(sys.argv[1]) as session:
        await session.subscribe("app.room.red", show_room, last=50, on_gap=show_gap)
        await session.subscribe("app.feed.", show_feed, match="prefix")
        await asyncio.gather(publish(session), call(session), read(session), follow(session))


asyncio.run(main())
