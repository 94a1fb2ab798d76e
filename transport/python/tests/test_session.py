"""How a session works with asyncio, threads and Python's values. The client suite covers the protocol."""

import asyncio
import contextlib
import dataclasses
import datetime
import enum
import functools
import gc
import pickle
import ssl
import subprocess
import sys
import threading
import time
import uuid
import weakref
from pathlib import Path

import msgpack
import pydantic
import pytest

import kleeblatt
from kleeblatt import _connection, _rooms, errors


async def test_decorated_procedure_is_callable_at_once(url, uri):
    async with await kleeblatt.connect(url) as session:

        @session.procedure(uri, invoke="roundrobin")
        async def add(a, b, *, scale=1):
            return (a + b) * scale

        assert await session.call(uri, 2, 3, kwargs={"scale": 10}) == 50


async def test_session_can_be_declared_first_and_opened_twice(url, uri):
    session = kleeblatt.Session(url)
    session.procedure(uri)(lambda: kleeblatt.Result(1, 2, unit="m"))

    for _ in range(2):
        async with session, kleeblatt.connect(url) as caller:
            assert await caller.call(uri) == kleeblatt.Result(1, 2, unit="m")

        with pytest.raises(kleeblatt.SessionClosed):
            await session.call(uri)


async def test_refused_declaration_fails_the_open(url):
    session = kleeblatt.Session(url)
    session.procedure("wamp.reserved")(print)

    with pytest.raises(kleeblatt.WampError, match="invalid_uri"):
        await session.open()
    assert session.status.state == "closed"


async def test_connect_names_the_unreachable_urls(unreachable, url):
    with pytest.raises(kleeblatt.WampError, match=r"cannot connect.*HTTP 404") as raised:
        await kleeblatt.connect([unreachable, url + "/other"])
    assert raised.value.uri == errors.NETWORK_FAILURE


async def test_canceled_connect_leaves_nothing(unreachable):
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(kleeblatt.connect(unreachable, wait=True), 0.05)


@pytest.mark.parametrize("how", ["cancel", "timeout"])
async def test_cancellation_reaches_the_callee(url, uri, how, monkeypatch):
    started = asyncio.Event()
    canceled = asyncio.Event()

    async def work():
        started.set()
        try:
            await asyncio.Future()
        finally:
            canceled.set()

    async with kleeblatt.connect(url) as service, kleeblatt.connect(url) as caller:
        await service.register(uri, work)
        call = asyncio.create_task(caller.call(uri, timeout=10 if how == "timeout" else float("inf")))
        await started.wait()

        if how == "cancel":
            call.cancel()
        else:
            monkeypatch.setattr(asyncio.get_running_loop(), "time", lambda: time.monotonic() + 10)

        with pytest.raises(asyncio.CancelledError if how == "cancel" else TimeoutError):
            await call
        await canceled.wait()


async def test_plain_handlers_run_in_order_in_a_thread_and_may_call(url, uri):
    release = threading.Event()
    received = []
    done = asyncio.Event()
    loop = asyncio.get_running_loop()
    async with kleeblatt.connect(url) as session:

        def handler(event):
            assert release.wait(60)
            received.append(session.blocking.call(uri, event.args[0]))
            if len(received) == 50:
                loop.call_soon_threadsafe(done.set)

        await session.register(uri, lambda n: (n, kleeblatt.current_call().procedure))
        await session.subscribe(uri, handler)

        for n in range(50):
            await session.publish(uri, n, exclude_me=False)
        assert await session.call(uri, "while the handler blocks")

        release.set()
        await done.wait()
    assert received == [[n, uri] for n in range(50)]


async def test_failing_handler_is_logged_and_gets_the_next_event(url, uri, caplog):
    received = asyncio.Queue()

    async def handler(event):
        received.put_nowait(1 / event.args[0])

    async with kleeblatt.connect(url) as session:
        await session.subscribe(uri, handler)

        await session.publish(uri, 0, exclude_me=False)
        await session.publish(uri, 2, exclude_me=False)

        assert await received.get() == 0.5
    assert "ZeroDivisionError" in caplog.text


@pytest.mark.parametrize("kind", ["async", "plain", "status"])
async def test_handler_can_close_its_session(url, uri, kind):
    async def close(_):
        await session.close()

    session = kleeblatt.Session(url, on_status=close if kind == "status" else None)
    try:
        await session.open()
        await session.subscribe(uri, close if kind == "async" else lambda _: session.blocking.close())
        await session.publish(uri, exclude_me=False)
    except kleeblatt.SessionClosed:
        assert kind == "status"

    await session.wait_closed()
    await asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()}, return_exceptions=True)


@pytest.mark.parametrize("options", [{"eligible_authid": None}, {"eligibleAuthid": ["ann"]}, {"exclude_authids": []}])
async def test_filter_that_the_router_would_ignore_is_refused(url, uri, options):
    async with kleeblatt.connect(url) as session:
        with pytest.raises((TypeError, ValueError), match=next(iter(options))):
            await session.publish(uri, "private", options=options)
        with pytest.raises((TypeError, ValueError), match=next(iter(options))):
            await session.call("wamp.session.add_testament", uri, [], {}, kwargs={"publish_options": options})


@pytest.mark.parametrize("options", [{"retain": True, "acknowledge": False}, {"retain_for": 60, "volatile": True}])
async def test_unacknowledged_event_that_cannot_be_retained_is_logged(url, uri, caplog, options):
    async with kleeblatt.connect(url) as session:
        await session.publish(uri, "small", **options)
        await session.publish(uri, "x" * 30_000, **options)
        with pytest.raises(kleeblatt.WampError, match="payload_size_exceeded"):
            await session.flush()

    [line] = [record.getMessage() for record in caplog.records if record.levelname == "ERROR"]
    assert f"{uri} failed: wamp.error.payload_size_exceeded" in line


async def test_leaving_the_loop_unsubscribes(url, uri):
    async with kleeblatt.connect(url) as session:
        await session.publish(uri, "first", retain=True, acknowledge=True, exclude_me=False)

        async for event in session.subscribe(uri, get_retained=True):
            assert event.args == ["first"]
            break

        while await session.call("wamp.subscription.lookup", uri):
            pass


async def test_timeout_around_anext_keeps_the_subscription(url, uri):
    async with kleeblatt.connect(url) as session, session.subscribe(uri, keep=True) as events:
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(anext(events), 0.01)

        await session.publish(uri, 1, once=True, exclude_me=False)
        assert (await anext(events)).args == [1]


@pytest.mark.parametrize("method", ["subscribe", "register"])
async def test_canceled_request_is_undone(url, uri, method):
    async with kleeblatt.connect(url) as session:
        request = asyncio.create_task(getattr(session, method)(uri, print))
        await asyncio.sleep(0)
        request.cancel()

        lookup = "wamp.subscription.lookup" if method == "subscribe" else "wamp.registration.lookup"
        await session.call("wamp.session.count")
        while await session.call(lookup, uri):
            pass


@pytest.mark.parametrize("options", [{"keep": True}, {}, {"resumable": True}])
async def test_ending_frees_the_handler(url, uri, options):
    async def handler(_):
        pass

    reference = weakref.ref(handler)
    async with kleeblatt.connect(url) as session:
        method = session.subscribe if "keep" in options else session.register
        async with method(uri, handler, **options) as kept_by_the_application:
            del handler

        await session.call("wamp.session.count")
        gc.collect()
        assert reference() is None, kept_by_the_application


async def test_call_of_an_own_procedure_waits_for_its_restored_registration(url, uri, monkeypatch):
    sent_before_registered = []
    submit = _connection.Connection.submit

    def record(connection, request):
        sent_before_registered.append(not connection.registrations)
        submit(connection, request)

    # One node confirms a registration before it reads the next message, but a cluster does not.
    monkeypatch.setattr(_connection.Connection, "submit", record)
    async with kleeblatt.connect(url) as session:
        await session.register(uri, lambda: "served")

        session._client.requests.connection.close("a fault")
        assert await session.call(uri) == "served"
    assert sent_before_registered == [False]


async def test_duplicates_are_skipped_however_long_a_drain_takes(url, uri, monkeypatch):
    monkeypatch.setattr("kleeblatt._topics.OVERLAP_SECONDS", -1)
    async with kleeblatt.connect(url) as session:
        events = await session.subscribe(uri)
        connection = session._client.requests.connection
        session._client.topics.expect_overlap(connection)
        [(subscription, receive)] = connection.subscriptions.items()

        for publication in (1, 1, 2):
            receive([36, subscription, publication, {}])
        assert [(await anext(events)).publication for _ in range(2)] == [1, 2]


async def test_procedure_can_drain_its_session(url, uri):
    async with kleeblatt.connect(url) as session:
        await session.register(uri, session.drain)

        await session.call(uri)
        with pytest.raises(kleeblatt.WampError, match=errors.NO_SUCH_PROCEDURE):
            await session.call(uri)


async def test_slow_presence_handler_gets_merged_changes(url, uri, monkeypatch):
    monkeypatch.setattr(_rooms, "MAX_QUEUED_CHANGES", 1)
    release = asyncio.Event()
    changes = asyncio.Queue()

    async def on_change(change):
        await release.wait()
        changes.put_nowait(change)

    async with kleeblatt.connect(url) as session, kleeblatt.connect(url) as other:
        room = await session.presence(uri, on_change)
        await other.presence(uri)
        while len(room.members) < 2:
            await session.call("wamp.session.count")

        await room.update({"status": "away"})
        while not any(member.state for member in room.members):
            await session.call("wamp.session.count")

        release.set()
        await changes.get()
        merged = await changes.get()

    assert [member.authid for member in merged.joined] == [other.details["authid"]]
    assert merged.updated == (kleeblatt.Member(session.details["authid"], {"status": "away"}),)


def test_ssl_context_is_never_ignored():
    with pytest.raises(ValueError, match="wss://"):
        kleeblatt.Session(["wss://a.example/ws", "ws://b.example/ws"], ssl=ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))


class Color(enum.Enum):
    RED = "red"


class Line(pydantic.BaseModel):
    item: uuid.UUID = pydantic.Field(alias="itemId")
    link: pydantic.HttpUrl
    image: bytes


@dataclasses.dataclass
class Order:
    day: datetime.date
    color: Color
    lines: list[Line]


@pytest.mark.parametrize("serializer", ["msgpack", "json"])
async def test_dataclasses_and_models_can_be_sent(url, uri, serializer):
    line = Line(itemId=uuid.UUID(int=1), link="https://example.com/a", image=b"\xff\x00")
    async with kleeblatt.connect(url, serializer=serializer, compression=True) as session:
        await session.register(uri, lambda order: order)
        order = await session.call(uri, Order(datetime.date(2030, 1, 2), Color.RED, [line]))

    assert (order["day"], order["color"]) == ("2030-01-02", "red")
    assert Line.model_validate(order["lines"][0]) == line


class Unprintable(Exception):
    def __str__(self):
        raise RuntimeError


@pytest.mark.parametrize("plain", [False, True])
@pytest.mark.parametrize(
    "outcome",
    [
        Exception("the query failed", "secret"),
        Unprintable(),
        SystemExit(2),
        StopIteration(),
        asyncio.CancelledError(),
        GeneratorExit(),
        Exception("\ud800"),
        kleeblatt.WampError("not a uri"),
        kleeblatt.WampError(None),
        kleeblatt.WampError("com.example.error", object()),
        object(),
        2**70,
    ],
    ids=lambda outcome: type(outcome).__name__,
)
async def test_odd_outcomes_become_runtime_errors(url, uri, outcome, plain):
    def handler():
        if isinstance(outcome, BaseException):
            raise outcome
        return outcome

    async def async_handler():
        return handler()

    async with kleeblatt.connect(url) as session:
        first = session.id
        await session.register(uri, handler if plain else async_handler)

        with pytest.raises(kleeblatt.WampError) as raised:
            await session.call(uri)
        assert raised.value.uri == errors.RUNTIME_ERROR
        assert "secret" not in repr(raised.value)

        await session.call("wamp.session.count")
        assert session.id == first


ODD_EXCEPTIONS = [GeneratorExit, SystemExit, StopIteration, StopAsyncIteration, asyncio.CancelledError, BaseException]


@pytest.mark.parametrize(
    ("kind", "exception"),
    [(kind, exception) for kind in ("plain", "async") for exception in ODD_EXCEPTIONS]
    + [("plain", KeyboardInterrupt), ("future", GeneratorExit)],
)
async def test_odd_exceptions_do_not_stop_a_subscription(url, uri, caplog, kind, exception):
    loop = asyncio.get_running_loop()
    received = asyncio.Queue()

    def handler(event):
        loop.call_soon_threadsafe(received.put_nowait, event.args[0])
        if event.args[0] == 0:
            raise exception

    async def async_handler(event):
        handler(event)

    async def future_handler(event):
        await asyncio.to_thread(handler, event)

    async with kleeblatt.connect(url) as sender, kleeblatt.connect(url) as session:
        await session.subscribe(uri, {"plain": handler, "async": async_handler, "future": future_handler}[kind])

        for number in range(2):
            await sender.publish(uri, number)
            assert await received.get() == number

    assert f"a handler of {uri} failed" in caplog.text


@pytest.mark.parametrize("exception", [*ODD_EXCEPTIONS, KeyboardInterrupt])
async def test_odd_exceptions_end_the_thread_of_a_generator(url, uri, exception):
    threads = []

    def generator():
        threads.append(threading.current_thread())
        yield 1
        raise exception

    async with kleeblatt.connect(url) as session:
        await session.register(uri, generator)

        with pytest.raises(kleeblatt.WampError) as raised:
            await session.call(uri)
        assert raised.value.uri == errors.RUNTIME_ERROR

        await asyncio.to_thread(threads[0].join, 10)
        assert not threads[0].is_alive()


@pytest.mark.parametrize("serializer", ["msgpack", "json"])
async def test_integers_beyond_64_bits_are_refused(url, uri, serializer):
    async with kleeblatt.connect(url, serializer=serializer) as session:
        await session.register(uri, lambda value: value)

        for value in (2**64, -(2**63) - 1, {"a": [10**40]}):
            with pytest.raises(ValueError, match="more than 64 bits"):
                await session.call(uri, value)

        for value in (2**64 - 1, -(2**63), str(2**64), 0.00012345678901234567):
            assert await session.call(uri, value) == value


async def test_payload_that_python_cannot_decode_does_not_end_the_session(url, uri):
    invalid_timestamp = b"\xd4\xff\x00"
    list_as_key = b"\x81\x91\x01\x02"
    gaps = []
    async with kleeblatt.connect(url) as sender, kleeblatt.connect(url) as session:
        first = session.id
        events = await session.subscribe(uri, keep=True, on_gap=gaps.append)

        for value in (invalid_timestamp, list_as_key):
            sender._client.requests.connection.publish({}, b"\x92" + msgpack.packb(uri) + b"\x91" + value)

        assert (await anext(events)).args == [{"[1]": 2}]
        assert [gap.reason for gap in gaps] == ["dropped"]
        assert session.id == first


async def test_retained_event_that_python_cannot_decode_is_not_requested_forever(url, uri):
    gaps = []
    async with kleeblatt.connect(url) as sender, kleeblatt.connect(url) as session:
        invalid_timestamp = b"\x92" + msgpack.packb(uri) + b"\x91\xd4\xff\x00"
        sender._client.requests.connection.publish({"retain": True}, invalid_timestamp)
        await sender.publish(uri, acknowledge=True)

        events = await session.subscribe(uri, keep=True, get_retained=True, on_gap=gaps.append)
        for number in range(5):
            await sender.publish(uri, number, acknowledge=True)
            assert (await anext(events)).args == [number]

        assert [gap.reason for gap in gaps] == ["dropped"]


async def test_oversized_request_fails_and_is_not_repeated(url, uri):
    async with kleeblatt.connect(url) as session:
        with pytest.raises(kleeblatt.WampError) as raised:
            await session.publish(uri, bytes(8 << 20), once=True)
        assert raised.value.uri == errors.PAYLOAD_SIZE_EXCEEDED

        assert await session.publish(uri, once=True)


async def test_session_refuses_another_thread(url):
    async with kleeblatt.connect(url) as session:
        with pytest.raises(RuntimeError, match=r"session\.blocking"):
            await asyncio.to_thread(session.call, "wamp.session.count")


@pytest.mark.parametrize("error", [kleeblatt.Timeout("a.b", "text", n=1), kleeblatt.SignedOut(), kleeblatt.Rejected(1)])
def test_errors_can_be_pickled(error):
    assert repr(pickle.loads(pickle.dumps(error))) == repr(error)


def test_uri_component():
    assert kleeblatt.uri_component("joe.smith #1%\u00a0ü") == "joe%2Esmith%20%231%25%C2%A0ü"


def test_all_exported_names_exist():
    assert all(getattr(kleeblatt, name).__name__ == name for name in kleeblatt.__all__)


def test_import_loads_no_dependency():
    modules = "{'asyncio', 'websockets', 'msgpack', 'sqlite3', 'json', 'cryptography'}"
    script = f"import sys, kleeblatt; assert not {modules} & set(sys.modules)"
    subprocess.run([sys.executable, "-c", script], cwd=Path(kleeblatt.__file__).parent.parent, check=True)


async def test_close_sends_the_backlog_of_a_slow_connection(url, port, uri):
    flowing = asyncio.Event()
    finished = asyncio.Event()

    async def forward(reader, writer):
        with contextlib.closing(writer), contextlib.suppress(ConnectionError):
            while data := await reader.read(1 << 16):
                await flowing.wait()
                writer.write(data)
                await writer.drain()

    async def relay(reader, writer):
        node_reader, node_writer = await asyncio.open_connection("127.0.0.1", port)
        await asyncio.gather(forward(reader, node_writer), forward(node_reader, writer))
        finished.set()

    flowing.set()
    async with await asyncio.start_server(relay, "127.0.0.1", 0) as proxy, kleeblatt.connect(url) as subscriber:
        events = await subscriber.subscribe(uri)
        session = await kleeblatt.connect(f"ws://127.0.0.1:{proxy.sockets[0].getsockname()[1]}/ws")

        flowing.clear()
        await session.publish(uri, bytes(500_000), acknowledge=False)
        closing = asyncio.create_task(session.close())
        closed_early, _ = await asyncio.wait([closing], timeout=1.5)

        flowing.set()
        await closing
        await finished.wait()

        assert not closed_early
        assert (await anext(events)).args[0] == bytes(500_000)


async def test_results_wait_for_the_send_buffer(url, uri):
    count = 40
    all_started = asyncio.Barrier(count)

    async def invoice():
        await all_started.wait()
        return bytes(900_000)

    async with kleeblatt.connect(url) as service, contextlib.AsyncExitStack() as stack:
        await service.register(uri, invoice)
        callers = [await stack.enter_async_context(kleeblatt.connect(url)) for _ in range(count)]

        results = await asyncio.gather(*(caller.call(uri) for caller in callers))
        assert [len(result) for result in results] == [900_000] * count


@pytest.mark.parametrize("raises", [False, True])
async def test_response_that_no_node_accepts_fails_only_its_call(url, uri, raises):
    async def export():
        if raises:
            raise kleeblatt.WampError("com.example.error", bytes(17 << 20))
        return bytes(17 << 20)

    async with kleeblatt.connect(url) as session:
        first = session.id
        await session.register(uri, export)

        with pytest.raises(kleeblatt.WampError) as raised:
            await session.call(uri)
        assert raised.value.uri == errors.PAYLOAD_SIZE_EXCEEDED

        await session.call("wamp.session.count")
        assert session.id == first


async def test_queued_events_are_limited_in_bytes(url, uri, monkeypatch):
    monkeypatch.setattr("kleeblatt._listener.MAX_QUEUED_BYTES", 2500)
    async with kleeblatt.connect(url, backpressure=False) as session:
        events = await session.subscribe(uri)

        for _ in range(10):
            await session.publish(uri, bytes(1000), exclude_me=False)
            await anext(events)

        for _ in range(4):
            await session.publish(uri, bytes(1000), exclude_me=False)
        with pytest.raises(kleeblatt.WampError, match="too slow, 3 events"):
            await events.wait_ended()


async def test_requests_that_wait_for_a_connection_are_limited_in_bytes(unreachable, uri):
    data = bytes(9 << 20)
    async with kleeblatt.connect(unreachable, background=True) as session:
        first = asyncio.ensure_future(session.call(uri, data))
        await asyncio.sleep(0)

        with pytest.raises(kleeblatt.WampError, match="wait for a connection"):
            await session.call(uri, data)

        publish = functools.partial(session.publish, uri, data, once=False)
        queued = asyncio.ensure_future(publish())
        await asyncio.sleep(0)
        with pytest.raises(kleeblatt.WampError, match="await some of them first"):
            await publish()
        queued.cancel()

        first.cancel()
        await asyncio.wait([first])
        with pytest.raises(kleeblatt.Timeout):
            await session.call(uri, data, timeout=0.001)
