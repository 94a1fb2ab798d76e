"""One client of the benchmark. It executes commands from standard input, and reports its CPU time after each."""

import asyncio
import json
import sys
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "src"))

PAYLOAD = "x" * 128


class Counter:
    def __init__(self):
        self.count = 0
        self.goal = 0
        self.reached = asyncio.Event()

    def add(self, *_):
        self.count += 1
        if self.count == self.goal:
            self.reached.set()

    async def add_async(self, _):
        self.add()

    async def take(self, goal):
        self.goal = goal
        if self.count < goal:
            await self.reached.wait()
        self.reached.clear()
        self.count = 0
        self.goal = 0


async def open_kleeblatt(url, name, events):
    """Like the other two, it returns the functions call(procedure) and publish(topic, wait)."""
    import kleeblatt

    async def echo(value):
        return value

    session = await kleeblatt.connect(url)
    await session.subscribe(f"events.{name}", events.add_async, keep=False)
    await session.register(f"echo.{name}", echo)

    # The other libraries neither replay nor retry.
    def publish(uri, wait):
        return session.publish(uri, PAYLOAD, acknowledge=wait, once=False)

    return lambda uri: session.call(uri, PAYLOAD), publish


async def open_autobahn(url, name, events):
    from autobahn.asyncio.wamp import ApplicationRunner, ApplicationSession
    from autobahn.wamp.serializer import MsgPackSerializer

    joined = asyncio.Future()

    class Client(ApplicationSession):
        def onJoin(self, _):
            joined.set_result(self)

    await ApplicationRunner(url, "realm1", serializers=[MsgPackSerializer()]).run(Client, start_loop=False)
    session = await joined
    # Plain functions are its cheapest handlers.
    await session.subscribe(events.add, f"events.{name}")
    await session.register(lambda value: value, f"echo.{name}")
    return lambda uri: session.call(uri, PAYLOAD), None


async def open_nats(url, name, events):
    import nats

    async def echo(message):
        await message.respond(message.data)

    async def publish(subject, wait):
        await connection.publish(subject, data)
        if wait:
            await connection.flush()

    data = PAYLOAD.encode()
    connection = await nats.connect(url)
    await connection.subscribe(f"events.{name}", cb=events.add_async)
    await connection.subscribe(f"echo.{name}", cb=echo)
    await connection.flush()
    return lambda subject: connection.request(subject, data, timeout=30), publish


async def main(library, url, name):
    events = Counter()
    call, publish = await globals()[f"open_{library}"](url, name, events)

    async def call_repeatedly(procedure, count):
        for _ in range(count):
            await call(procedure)

    commands = asyncio.StreamReader()
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(commands), sys.stdin)
    async for line in commands:
        match json.loads(line):
            case ["publish", receiver, count, in_flight]:
                for number in range(1, count + 1):
                    await publish(f"events.{receiver}", number % in_flight == 0)
            case ["receive", count]:
                await events.take(count)
            case ["call", callee, count, in_flight]:
                await asyncio.gather(*(call_repeatedly(f"echo.{callee}", count // in_flight) for _ in range(in_flight)))
        print(time.process_time(), flush=True)


asyncio.run(main(*sys.argv[1:]))
