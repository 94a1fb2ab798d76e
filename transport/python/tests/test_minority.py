"""Leaving a minority and repeating publications: the limits and races that the client suite does not reach."""

import asyncio
import contextlib
import itertools
import json
import time

import pytest
from websockets.asyncio.server import serve
from websockets.exceptions import ConnectionClosed

import kleeblatt
import kleeblatt.blocking
from kleeblatt import errors

HELLO, WELCOME, GOODBYE, ERROR = 1, 2, 6, 8
PUBLISH, SUBSCRIBE, UNSUBSCRIBE, EVENT = 16, 32, 34, 36
CALL, RESULT, REGISTER, REGISTERED, UNREGISTER, INVOCATION, YIELD = 48, 50, 64, 65, 66, 68, 70
MINORITY_SUBSCRIPTION = 7_436_462_696_720_750
GRANTED_ID = 7

_session_ids = itertools.count(1)


class Node:
    """A scripted node that grants every request, and reaches none of a publisher's earlier nodes."""

    def __init__(self):
        self.url = ""
        self.authid = "ann"
        # The results of its procedures, and the types of the messages to which it does not respond.
        self.results = {"kleeblatt.session.unconfirmed": [[10**9, 10**9]]}
        self.ignored = set()
        self.sockets = []
        self._messages = []

    def heard(self, kind):
        return [message for message in self._messages if message[0] == kind]

    async def send(self, *message):
        await self.sockets[-1].send(json.dumps(message))

    async def handle(self, socket):
        self.sockets.append(socket)
        with contextlib.suppress(ConnectionClosed):
            async for data in socket:
                message = json.loads(data)
                self._messages.append(message)
                if message[0] not in self.ignored and (response := self._respond(*message)):
                    await socket.send(json.dumps(response))

    def _respond(self, kind, request, _options, uri=None, *_):
        if kind == HELLO:
            roles = {"broker": {"features": {"x_resume": True, "x_repeat": True}}}
            return [WELCOME, next(_session_ids), {"roles": roles, "authmethod": "ticket", "authid": self.authid}]
        if kind == CALL and uri in self.results:
            return [RESULT, request, {}, [self.results[uri]]]
        return {
            GOODBYE: [GOODBYE, {}, "wamp.close.goodbye_and_out"],
            CALL: [ERROR, CALL, request, {}, errors.NO_SUCH_PROCEDURE],
            PUBLISH: [PUBLISH + 1, request, request, {"x_receipt": "receipt"}],
            SUBSCRIBE: [SUBSCRIBE + 1, request, GRANTED_ID],
            REGISTER: [REGISTERED, request, GRANTED_ID],
            UNSUBSCRIBE: [UNSUBSCRIBE + 1, request],
            UNREGISTER: [UNREGISTER + 1, request],
        }.get(kind)


@contextlib.asynccontextmanager
async def two_nodes():
    nodes = [Node(), Node()]
    async with contextlib.AsyncExitStack() as stack:
        for node in nodes:
            listener = serve(node.handle, "127.0.0.1", 0, subprotocols=["wamp.2.json"], max_size=None)
            server = await stack.enter_async_context(listener)
            node.url = f"ws://127.0.0.1:{server.sockets[0].getsockname()[1]}/ws"
        yield nodes


@contextlib.asynccontextmanager
async def connected():
    async with two_nodes() as nodes, kleeblatt.connect([node.url for node in nodes], serializer="json") as session:
        yield session, *nodes


async def until(condition):
    while not condition():  # noqa: ASYNC110 (the conditions have no event)
        await asyncio.sleep(0.005)


async def move(session, node):
    """Tells the client that its node is in a minority, and waits until it has left."""
    left = session.id
    await node.send(EVENT, MINORITY_SUBSCRIPTION, 1, {}, [1, 0, "token"])
    await until(lambda: session.id != left)


async def repeats_after_move(session, first, second):
    # A client that has forgotten publications postpones its move.
    session._settings.timings.stay = 0.01
    await move(session, first)
    await session.flush()
    return [message[4][0] for message in second.heard(PUBLISH)]


async def test_the_number_of_repeats_is_limited(monkeypatch):
    monkeypatch.setattr("kleeblatt._acknowledged.MAX_COUNT", 100)
    async with connected() as (session, first, second):
        await asyncio.gather(*(session.publish("com.t", i) for i in range(150)))

        assert await repeats_after_move(session, first, second) == list(range(50, 150))


async def test_nothing_is_repeated_from_before_a_publication_above_4_mib():
    async with connected() as (session, first, second):
        await session.publish("com.t", 0)
        await session.publish("com.t", 1, "x" * (5 << 20))
        await session.publish("com.t", 2, "x" * (3 << 20))
        await session.publish("com.t", 3)

        assert await repeats_after_move(session, first, second) == [2, 3]


async def test_the_time_for_which_a_machine_has_slept_counts_towards_the_age(monkeypatch):
    async with connected() as (session, first, second):
        await session.publish("com.t", 0)
        now = time.time
        monkeypatch.setattr(time, "time", lambda: now() + 181)

        assert await repeats_after_move(session, first, second) == []


async def test_a_registration_that_the_former_node_grants_late_is_served_and_unregistered_there():
    async with connected() as (session, first, _):
        first.ignored.add(REGISTER)
        registering = asyncio.ensure_future(session.register("com.p", lambda: 7))
        await until(lambda: first.heard(REGISTER))
        await move(session, first)
        registration = await registering

        await first.send(REGISTERED, first.heard(REGISTER)[0][1], 99)
        await first.send(INVOCATION, 1, 99, {})
        await until(lambda: first.heard(YIELD))
        await registration.unregister()

        assert first.heard(YIELD)[0][3] == [7]
        assert [message[2] for message in first.heard(UNREGISTER)] == [99]


async def test_a_call_that_has_ended_on_the_former_session_frees_its_place_on_the_new_one():
    may_finish = asyncio.Event()
    async with connected() as (session, first, second):
        await session.register("com.p", may_finish.wait, concurrency=1)
        await move(session, first)
        first.results["com.p"] = None
        await first.send(INVOCATION, 1, GRANTED_ID, {})
        await session.call("com.p")  # its result follows the invocation

        await second.send(INVOCATION, 1, GRANTED_ID, {})
        await until(lambda: second.heard(ERROR))
        assert second.heard(ERROR)[0][4] == errors.UNAVAILABLE

        may_finish.set()
        await until(lambda: first.heard(YIELD))
        await second.send(INVOCATION, 2, GRANTED_ID, {})
        await until(lambda: second.heard(YIELD))


async def test_the_fifth_move_retires_the_oldest_former_session():
    async with connected() as (session, first, second):
        for node in (first, second, first, second, first):
            await move(session, node)
        await first.sockets[0].wait_closed()

        assert len(first.heard(GOODBYE) + second.heard(GOODBYE)) == 1


async def test_no_call_falls_back_to_the_session_of_the_previous_user():
    async with connected() as (session, first, second):
        # The unanswered UNREGISTER keeps the former session open.
        await session.register("com.own", lambda: None)
        first.ignored.add(UNREGISTER)
        first.results["com.p"] = 1
        second.authid = "bob"
        await move(session, first)

        with pytest.raises(kleeblatt.WampError) as raised:
            await session.call("com.p")
        assert raised.value.uri == errors.NO_SUCH_PROCEDURE


async def test_closing_ends_a_search_that_waits_for_a_node():
    async with connected() as (session, first, second):
        second.ignored.add(HELLO)
        await first.send(EVENT, MINORITY_SUBSCRIPTION, 1, {}, [1, 0, "token"])
        await until(lambda: second.heard(HELLO))

        await session.close()
        await second.sockets[0].wait_closed()


async def test_a_blocking_session_moves_repeats_and_falls_back():
    async with two_nodes() as (first, second):
        first.results["com.p"] = 7
        session = await asyncio.to_thread(kleeblatt.blocking.connect, [first.url, second.url], serializer="json")
        try:
            await asyncio.to_thread(session.publish, "com.t", 0)
            await first.send(EVENT, MINORITY_SUBSCRIPTION, 1, {}, [1, 0, "token"])
            await until(lambda: second.heard(PUBLISH))

            assert await asyncio.to_thread(session.call, "com.p") == 7
            assert "x_repeat" in second.heard(PUBLISH)[0][2]
        finally:
            await asyncio.to_thread(session.close)
