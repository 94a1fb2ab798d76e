"""Runs async tests against a real node, and fails those that leave a task behind or make the client log a bug.

KLEEBLATT names the node's program. The default is bin/kleeblatt in the repository.
"""

import asyncio
import contextlib
import http.server
import inspect
import itertools
import os
import socket
import subprocess
import threading
import time
from pathlib import Path

import pytest

PROGRAM = os.environ.get("KLEEBLATT", Path(__file__).resolve().parents[3] / "bin" / "kleeblatt")
os.environ["KLEEBLATT_BINARY"] = str(PROGRAM)
DEADLINE = 30

_names = itertools.count()


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem):
    test = pyfuncitem.obj
    if not inspect.iscoroutinefunction(test):
        return None

    async def run():
        problems = []
        asyncio.get_running_loop().set_exception_handler(lambda _, context: problems.append(context))
        async with asyncio.timeout(DEADLINE):
            await test(**{name: pyfuncitem.funcargs[name] for name in inspect.signature(test).parameters})

        assert asyncio.all_tasks() == {asyncio.current_task()}
        assert problems == []

    asyncio.run(run())
    return True


@pytest.fixture(autouse=True)
def no_internal_failures(caplog):
    yield
    messages = [record.getMessage() for record in caplog.get_records("call")]
    assert [text for text in messages if "a task of the client failed" in text or "invalid message" in text] == []


@pytest.fixture(scope="session")
def port(tmp_path_factory):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        number = listener.getsockname()[1]

    directory = tmp_path_factory.mktemp("node")
    config = directory / "node.yaml"
    config.write_text(
        f"listen: [ws://127.0.0.1:{number}/ws]\nadmin: 'off'\ngossip: 'off'\nlimits: {{message: 1MiB}}\n"
        "realms: {realm1: {}, undisclosed: {disclose: never}}\n"
    )

    with subprocess.Popen([PROGRAM, "serve", "--config", config], cwd=directory) as node:
        try:
            deadline = time.monotonic() + DEADLINE
            while True:
                with socket.socket() as probe:
                    if probe.connect_ex(("127.0.0.1", number)) == 0:
                        break
                assert node.poll() is None, "the node has exited"
                assert time.monotonic() < deadline, "the node does not listen"
                time.sleep(0.02)

            yield number
        finally:
            node.kill()


@pytest.fixture
def url(port):
    return f"ws://127.0.0.1:{port}/ws"


@pytest.fixture
def uri():
    """A topic or procedure that no other test uses."""
    return f"com.example.t{next(_names)}"


@pytest.fixture
def unreachable():
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        yield f"ws://127.0.0.1:{bound.getsockname()[1]}/ws"


@pytest.fixture
def serve():
    """Serves a handler like that of kleeblatt.server, and returns its URL. The result None closes the connection."""

    class RequestHandler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            if response := self.server.handler(self.headers, self.rfile.read(int(self.headers["Content-Length"]))):
                body, content_type, status = response
                self.send_response(status)
                self.send_header("Content-Type", content_type)
                self.end_headers()
                self.wfile.write(body)

    def start(handler):
        server = stack.enter_context(http.server.HTTPServer(("127.0.0.1", 0), RequestHandler))
        server.handler = handler

        thread = threading.Thread(target=server.serve_forever, args=[0.01])
        thread.start()
        stack.callback(thread.join)
        stack.callback(server.shutdown)
        return f"http://127.0.0.1:{server.server_port}"

    with contextlib.ExitStack() as stack:
        yield start
