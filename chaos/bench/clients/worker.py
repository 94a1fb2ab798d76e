"""One Python library. usage: worker.py SETTINGS LIBRARY

measure.py describes the actions. Handlers get decoded values, and are of each library's cheapest kind.
"""

import asyncio
import itertools
import json
import logging
import os
import sys
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any, TypeAlias

import centrifuge
import nats
from autobahn.asyncio.wamp import ApplicationRunner, ApplicationSession
from autobahn.wamp.serializer import MsgPackSerializer
from autobahn.wamp.types import PublishOptions
from nats.aio.msg import Msg

import kleeblatt
from workload import HOST, PAYLOADS

SETTINGS = json.loads(sys.argv[1])
TIMEOUT_SECONDS = 60

Request: TypeAlias = Callable[[str, Any], Awaitable[Any]]


async def unsupported(*_: Any) -> None:
    raise TypeError("the library does not support this operation")


@dataclass
class Connection:
    subscribe: Callable[[str, bool], Awaitable[Any]]
    acknowledged: Request
    close: Callable[[], Awaitable[Any]]
    publish: Request = unsupported
    # Publishes a number of events, and returns when all are acknowledged.
    loop: Callable[[str, Any, int], Awaitable[None]] = unsupported
    # Set if the library has a cheaper round trip than an acknowledged publication.
    flush: Callable[[], Awaitable[Any]] | None = None
    call: Request = unsupported
    register: Callable[[str], Awaitable[Any]] = unsupported


class Inbox:
    """Counts events, and writes a receipt after each window."""

    def __init__(self) -> None:
        self.expect(1)

    def expect(self, window: int) -> None:
        self.window = window
        self.count = 0
        self.last: Any = None

    def take(self, value: Any) -> None:
        self.last = value
        self.count += 1
        if self.count % self.window == 0:
            os.write(SETTINGS["receiptsIn"], b"0")


inbox = Inbox()


def address(server: str) -> str:
    return f"{HOST}:{SETTINGS['ports'][server]}"


async def open_kleeblatt(for_bytes: bool) -> Connection:
    session = await kleeblatt.connect(f"ws://{address('kleeblatt')}/ws")

    async def on_event(event: kleeblatt.Event) -> None:
        inbox.take(event.args[0])

    async def echo(value: Any) -> Any:
        return value

    async def loop(topic: str, value: Any, count: int) -> None:
        for remaining in reversed(range(count)):
            await session.publish(topic, value, acknowledge=remaining == 0)

    return Connection(
        subscribe=lambda topic, keep: session.subscribe(topic, on_event, keep=keep),
        publish=lambda topic, value: session.publish(topic, value, acknowledge=False, once=False),
        loop=loop,
        acknowledged=session.publish,
        call=session.call,
        register=lambda name: session.register(name, echo),
        close=session.close,
    )


async def open_nats(for_bytes: bool) -> Connection:
    client = await nats.connect(f"nats://{address('nats')}", connect_timeout=TIMEOUT_SECONDS)
    jetstream = client.jetstream(timeout=TIMEOUT_SECONDS)
    encode: Callable[[Any], bytes] = bytes if for_bytes else lambda value: json.dumps(value).encode()
    decode: Callable[[bytes], Any] = bytes if for_bytes else json.loads

    async def on_event(message: Msg) -> None:
        inbox.take(decode(message.data))

    async def subscribe(topic: str, keep: bool) -> None:
        if keep:
            await jetstream.subscribe(topic, cb=on_event, ordered_consumer=True)
        else:
            await client.subscribe(topic, cb=on_event)

    async def call(name: str, value: Any) -> Any:
        return decode((await client.request(name, encode(value), timeout=TIMEOUT_SECONDS)).data)

    async def echo(message: Msg) -> None:
        await message.respond(encode(decode(message.data)))

    message_numbers = itertools.count()

    def unique_id(topic: str) -> dict[str, str]:
        return {"Nats-Msg-Id": f"{topic}{next(message_numbers)}"}

    async def loop(topic: str, value: Any, count: int) -> None:
        for _ in range(count):
            await jetstream.publish_async(topic, encode(value), headers=unique_id(topic))
        await jetstream.publish_async_completed()

    return Connection(
        subscribe=subscribe,
        publish=lambda topic, value: client.publish(topic, encode(value)),
        loop=loop,
        flush=lambda: client.flush(TIMEOUT_SECONDS),
        acknowledged=lambda topic, value: jetstream.publish(topic, encode(value), headers=unique_id(topic)),
        call=call,
        register=lambda name: client.subscribe(name, cb=echo),
        close=client.close,
    )


class CentrifugeEvents(centrifuge.SubscriptionEventHandler):
    async def on_publication(self, ctx: centrifuge.PublicationContext) -> None:
        inbox.take(ctx.pub.data)


async def open_centrifuge(for_bytes: bool) -> Connection:
    url = f"ws://{address('centrifugo')}/connection/websocket"
    client = centrifuge.Client(url, use_protobuf=for_bytes, timeout=TIMEOUT_SECONDS, max_server_ping_delay=600)
    await client.connect()
    await client.ready()

    async def subscribe(topic: str, _keep: bool) -> None:
        subscription = client.new_subscription(topic, CentrifugeEvents())
        await subscription.subscribe()
        await subscription.ready()

    return Connection(subscribe=subscribe, acknowledged=client.publish, close=client.disconnect)


async def open_autobahn(for_bytes: bool) -> Connection:
    # It warns about every session that the program closes.
    logging.disable(logging.WARNING)

    joined: asyncio.Future[Any] = asyncio.Future()

    def create_session(config: Any) -> Any:
        session = ApplicationSession(config)
        session.on("join", lambda *_: joined.set_result(session))
        return session

    runner = ApplicationRunner(f"ws://{address('kleeblatt')}/ws", "realm1", serializers=[MsgPackSerializer()])
    await runner.run(create_session, start_loop=False)
    session = await joined
    acknowledge = PublishOptions(acknowledge=True)

    async def publish(topic: str, value: Any) -> None:
        session.publish(topic, value)

    return Connection(
        subscribe=lambda topic, _keep: session.subscribe(inbox.take, topic),
        publish=publish,
        acknowledged=lambda topic, value: session.publish(topic, value, options=acknowledge),
        call=session.call,
        register=lambda name: session.register(lambda value: value, name),
        close=session.leave,
    )


LIBRARIES = {"kleeblatt": open_kleeblatt, "nats": open_nats, "centrifuge": open_centrifuge, "autobahn": open_autobahn}


@dataclass
class Command:
    action: str
    name: str
    count: int
    window: int
    payload: str
    keep: bool


async def subscribe_all(connection: Connection, command: Command) -> None:
    topics = (f"{command.name}.{number}" for number in range(command.count))
    await asyncio.gather(*(connection.subscribe(topic, command.keep) for topic in topics))
    if connection.flush is not None:
        await connection.flush()


async def publish_in_loop(connection: Connection, command: Command) -> None:
    """Ends each window with a round trip."""
    value = PAYLOADS[command.payload]
    for _ in range(command.count // command.window):
        for _ in range(command.window - 1):
            await connection.publish(command.name, value)

        if connection.flush is None:
            await connection.acknowledged(command.name, value)
        else:
            await connection.publish(command.name, value)
            await connection.flush()


async def request_concurrently(request: Request, command: Command) -> Any:
    """Returns one of the results."""
    value = PAYLOADS[command.payload]

    async def repeat() -> Any:
        for _ in range(command.count // command.window):
            result = await request(command.name, value)
        return result

    results = await asyncio.gather(*(repeat() for _ in range(command.window)))
    return results[0]


class Worker:
    def __init__(self, library: str) -> None:
        self._open = LIBRARIES[library]
        # One connection is for objects, and one for bytes.
        self._connections: dict[bool, Connection] = {}
        self._spare: Connection

    async def execute(self, command: Command) -> None:
        for_bytes = command.payload == "bytes"
        if for_bytes not in self._connections:
            self._connections[for_bytes] = await self._open(for_bytes)
        connection = self._connections[for_bytes]

        match command.action:
            case "listen":
                await subscribe_all(connection, command)
            case "register":
                await connection.register(command.name)
                if connection.flush is not None:
                    await connection.flush()
            case "expect":
                inbox.expect(command.window)
            case "check":
                assert inbox.count == command.count
                assert inbox.last == PAYLOADS[command.payload]
            case "open":
                self._spare = await self._open(for_bytes)
            case "subscribe":
                await subscribe_all(self._spare, command)
            case "close":
                await self._spare.close()
            case "publish":
                await publish_in_loop(connection, command)
            case "loop":
                for _ in range(command.count // command.window):
                    await connection.loop(command.name, PAYLOADS[command.payload], command.window)
            case "acknowledged":
                await request_concurrently(connection.acknowledged, command)
            case "call":
                result = await request_concurrently(connection.call, command)
                assert result == PAYLOADS[command.payload]
            case _:
                raise ValueError(f"unknown action {command.action!r}")


async def main() -> None:
    worker = Worker(sys.argv[2])
    lines = asyncio.StreamReader()
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)

    async for line in lines:
        await worker.execute(Command(**json.loads(line)))
        print("done", flush=True)


if __name__ == "__main__":
    asyncio.run(main())
