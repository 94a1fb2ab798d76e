import queue
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace

import pytest

import kleeblatt
from kleeblatt import blocking


def test_threads_share_a_session(url, uri):
    events = queue.Queue()
    with blocking.connect(url) as session:
        session.register(uri, lambda n: session.publish(uri, n, once=True, exclude_me=False) and n)

        with session.subscribe(uri, events.put), ThreadPoolExecutor(8) as pool:
            assert list(pool.map(lambda n: session.call(uri, n), range(40))) == list(range(40))
            assert sorted(events.get(timeout=60).args[0] for _ in range(40)) == list(range(40))

    assert "kleeblatt" not in [thread.name for thread in threading.enumerate()]
    with pytest.raises(kleeblatt.SessionClosed):
        session.call(uri)


def test_stream(url, uri):
    with blocking.connect(url) as session:
        session.register(uri, lambda n: (i for i in range(n)), resumable=True)
        assert list(session.stream(uri, 3)) == [0, 1, 2]


def test_timeout_bounds_a_request_while_no_node_is_reachable(unreachable):
    with blocking.Session(unreachable, background=True) as session, pytest.raises(kleeblatt.Timeout):
        session.publish("com.example.topic", timeout=0.05)


def test_failed_connect_is_tried_again(unreachable):
    session = blocking.Session(unreachable)
    for _ in range(2):
        with pytest.raises(kleeblatt.WampError, match="cannot connect"):
            session.call("wamp.session.count")
    session.close()


def test_gevent_is_refused_by_name(url, monkeypatch):
    monkeypatch.setitem(sys.modules, "gevent.monkey", SimpleNamespace(is_module_patched=lambda _: True))
    with pytest.raises(RuntimeError, match="gevent"):
        blocking.connect(url)


FORKS = """
import gc, os, sys
from kleeblatt import blocking, current_call

url, uri = sys.argv[1:]
session = blocking.Session(url)
registration = session.register(uri, lambda: current_call().details["caller"], disclose_caller=True)
parent = session.call(uri)
for uses_session in (True, False, True):
    child = os.fork()
    if child == 0:
        gc.collect()
        registration.close()
        assert not uses_session or session.call(uri) != parent
        sys.exit(0)
    assert os.waitpid(child, 0)[1] == 0
    assert session.call(uri, timeout=30) == parent
"""


def run_script(script, *args):
    """Returns the output of a script, which must succeed."""
    command = [sys.executable, "-W", "ignore::DeprecationWarning", "-c", script, *args]
    source = Path(kleeblatt.__file__).parent.parent

    result = subprocess.run(command, cwd=source, capture_output=True, text=True, timeout=60)
    assert (result.returncode, result.stderr) == (0, "")
    return result.stdout


def test_forked_process_gets_its_own_session_and_leaves_the_parent_alone(url, uri):
    run_script(FORKS, url, uri)


EXITS_DURING_A_CALL = """
import contextlib, sys, threading, time
from kleeblatt import WampError, blocking, current_call

url, uri = sys.argv[1:]
started = threading.Event()

def job():
    started.set()
    while not current_call().canceled:
        time.sleep(0.01)
    print("canceled")

def call():
    with contextlib.suppress(WampError):
        session.call(uri)

session = blocking.Session(url)
session.register(uri, job)
threading.Thread(target=call, daemon=True).start()
started.wait()
"""


def test_exit_cancels_a_running_handler_and_waits_for_it(url, uri):
    assert run_script(EXITS_DURING_A_CALL, url, uri) == "canceled\n"


OUTLIVES_THE_MAIN_THREAD = """
import sys, threading
from kleeblatt import blocking

url, uri = sys.argv[1:]
session = blocking.Session(url.replace("127.0.0.1", "localhost"))

def work():
    threading.main_thread().join()
    session.register(uri, lambda: "served")
    print(session.call(uri))

threading.Thread(target=work).start()
"""


def test_session_works_after_the_main_thread_has_ended(url, uri):
    assert run_script(OUTLIVES_THE_MAIN_THREAD, url, uri) == "served\n"
