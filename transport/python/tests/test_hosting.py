"""The client inside other programs: their loops, contexts, signals, logging and forks."""

import asyncio
import contextvars
import gc
import logging
import queue
import threading

import pytest
from test_blocking import FORKS, run_script

import kleeblatt
from kleeblatt import blocking, errors

tenant = contextvars.ContextVar("tenant", default=None)


@pytest.mark.skipif(not hasattr(asyncio, "eager_task_factory"), reason="needs Python 3.12")
async def test_eager_tasks(url, uri):
    asyncio.get_running_loop().set_task_factory(asyncio.eager_task_factory)
    rows = []

    async def search():
        for number in range(10):
            yield number

    async def keep(progress):
        rows.append(progress.value)

    async with kleeblatt.connect(url) as session:
        await session.register(uri, search, resumable=True)
        await session.call(uri, on_progress=keep)
        assert rows == list(range(10))
        assert [item async for item in session.stream(uri)] == rows


def test_handlers_see_the_context_in_which_they_were_passed(url, uri):
    seen = queue.Queue()
    session = blocking.Session(url, on_status=lambda _: seen.put(tenant.get()))

    def as_tenant(name, action, *args, **kwargs):
        context = contextvars.Context()
        context.run(tenant.set, name)
        return context.run(action, *args, **kwargs)

    def report():
        yield tenant.get()
        tenant.set("an earlier call")

    as_tenant("first", session.publish, uri)
    assert seen.get(timeout=30) is None

    as_tenant("owner", session.register, uri, report, resumable=True)
    as_tenant("caller", session.call, uri, on_progress=lambda progress: seen.put((progress.value, tenant.get())))
    assert seen.get(timeout=30) == ("owner", "caller")
    assert as_tenant("reader", list, session.stream(uri)) == ["owner"]

    as_tenant("last", session.close)
    assert seen.get(timeout=30) is None


EXITS_ON_A_SIGNAL = """
import asyncio, signal, sys, kleeblatt

url, uri, place, style = sys.argv[1:]

def once(number, frame):
    signal.signal(number, signal.SIG_DFL)
    sys.exit(0)

def tidy(number, frame):
    del number, frame
    sys.exit(0)

signal.signal(signal.SIGTERM, globals()[style])

async def work(*_):
    signal.raise_signal(signal.SIGTERM)

async def main():
    async with kleeblatt.connect(url) as session:
        try:
            await session.subscribe(uri, work)
            await session.register(uri, work, resumable=True)
            if place == "event":
                await session.publish(uri, exclude_me=False)
            elif place == "call":
                await session.call(uri)
            elif place == "stream":
                await (await session.stream(uri)).result()
            await session.wait_closed()
        finally:
            print(await session.call("wamp.session.count") > 0)

asyncio.run(main())
"""


@pytest.mark.parametrize(("place", "style"), [("event", "once"), ("call", "tidy"), ("stream", "once")])
def test_exit_in_a_signal_handler_ends_the_program(url, uri, place, style):
    assert run_script(EXITS_ON_A_SIGNAL, url, uri, place, style) == "True\n"


def test_session_closes_with_asyncio_run(url, uri):
    session = kleeblatt.Session(url)
    session.procedure(uri)(lambda: "served")

    async def use():
        await session.open()
        return await session.call(uri)

    for _ in range(2):
        assert asyncio.run(use()) == "served"
        assert session.status.state == "closed"


OUTLIVES_ITS_LOOP = """
import asyncio, logging, sys, kleeblatt

logging.getLogger("asyncio").disabled = True
session = kleeblatt.Session(sys.argv[1])

async def use(previous):
    async with session:
        while previous in await session.call("wamp.session.list"):
            await asyncio.sleep(0.01)

for closes in (True, False):
    loop = asyncio.new_event_loop()
    loop.run_until_complete(session.open())
    if closes:
        loop.close()
        assert session.status.state == "closed"
    asyncio.run(use(session.id))
"""


def test_session_opens_again_after_its_loop_has_stopped(url):
    run_script(OUTLIVES_ITS_LOOP, url)


def test_dropped_asyncio_session_warns(url):
    async def forget():
        await kleeblatt.connect(url)
        gc.collect()

    with pytest.warns(ResourceWarning, match="unclosed <Session"):
        asyncio.run(forget())


def test_dropped_blocking_session_closes_when_it_has_no_handler(url, uri):
    before = set(threading.enumerate())
    registration = blocking.connect(url).register(uri, lambda: "served")
    assert blocking.connect(url).call(uri) == "served"
    threads = [thread for thread in set(threading.enumerate()) - before if thread.name == "kleeblatt"]

    registration.close()
    for thread in threads:
        thread.join(30)
        assert not thread.is_alive()


@pytest.mark.parametrize("background", [False, True])
def test_logging_handler_can_publish(url, uri, caplog, background):
    session = blocking.Session(url, background=background)
    lines = queue.Queue()

    class Forward(logging.Handler):
        def emit(self, record):
            if "closed" not in record.getMessage():
                session.publish(uri, record.getMessage(), acknowledge=True, timeout=20)

    logger = logging.getLogger("kleeblatt")
    with blocking.connect(url) as watcher:
        watcher.subscribe(uri, lambda event: lines.put(event.args[0]))
        caplog.set_level(logging.INFO, "kleeblatt")
        handler = Forward()
        logger.addHandler(handler)

        try:
            logger.info("first")
            assert lines.get(timeout=30) == "first"
            assert lines.get(timeout=30).startswith("connected to")
        finally:
            logger.removeHandler(handler)
            session.close()


def test_timeout_holds_while_the_loop_is_blocked(url, uri):
    blocked = threading.Event()
    release = threading.Event()
    events = []

    async def block(event):
        events.append(event.args[0])
        blocked.set()
        release.wait(30)

    with blocking.connect(url) as session:
        session.subscribe(uri, block)
        session.publish(uri, "first", exclude_me=False, acknowledge=False)
        blocked.wait(30)
        blocked.clear()

        with pytest.raises(kleeblatt.Timeout):
            session.publish(uri, "expired", exclude_me=False, timeout=0.01)

        release.set()
        session.publish(uri, "last", exclude_me=False)
        blocked.wait(30)

    assert events == ["first", "last"]


def test_fork_without_hooks(url, uri):
    run_script(f"import os, random, threading\nos.register_at_fork = lambda **_: None\n{FORKS}", url, uri)


IMPORTS = """
import contextlib, pathlib, sys, threading, kleeblatt
from kleeblatt import blocking

def audit(event, args):
    if event == "import" and threading.current_thread() is not threading.main_thread():
        print(args[0])

sys.addaudithook(audit)
url = sys.argv[1].replace("127.0.0.1", "localhost")
with blocking.connect(url, compression=True) as session, contextlib.suppress(TypeError):
    session.publish("com.example.topic", once=True)
    session.publish("com.example.topic", pathlib.Path())
with contextlib.suppress(kleeblatt.WampError):
    blocking.connect(url, auth=kleeblatt.Cryptosign("11" * 32))
"""


def test_background_thread_imports_nothing_that_a_fork_could_interrupt(url):
    assert run_script(IMPORTS, url) == ""


@pytest.mark.parametrize(
    "error",
    [
        kleeblatt.Timeout(errors.TIMEOUT, "it did not respond"),
        kleeblatt.ConnectionLost(errors.MAY_HAVE_RUN, "it may have run"),
        kleeblatt.SessionClosed(errors.CLOSED, "it is closed"),
        kleeblatt.SignedOut(),
        kleeblatt.Rejected("no such meter"),
    ],
    ids=lambda error: type(error).__name__,
)
def test_error_can_be_rebuilt_from_its_arguments_as_celery_does(error):
    assert repr(type(error)(*error.args)) == repr(error)
