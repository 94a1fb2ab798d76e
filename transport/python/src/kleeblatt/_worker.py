"""The background thread of a blocking session."""

import asyncio
import atexit
import concurrent.futures
import contextlib
import contextvars
import dataclasses
import importlib
import os
import ssl
import sys
import threading
from typing import Any

from ._log import relayed_logging
from ._parameters import ConnectOptions
from ._session import BaseSession
from ._tasks import wait_all
from ._waiting import submit
from .errors import SessionClosed, WampError

# The modules that the client imports at their first use.
_LAZY_MODULES = (
    "._websocket",
    "datetime",
    "decimal",
    "encodings.idna",
    "hashlib",
    "hmac",
    "uuid",
    "websockets.extensions.permessage_deflate",
)


def _prepare_for_fork(session: BaseSession[Any]) -> None:
    """Does the work for which the background thread would hold a lock, which a fork would copy and never release."""
    settings = session._settings
    for name in _LAZY_MODULES:
        importlib.import_module(name, __package__)
    if settings.auth is not None and settings.auth.method == "cryptosign":
        importlib.import_module("cryptography.hazmat.primitives.asymmetric.ed25519")
        importlib.import_module("cryptography.hazmat.backends.openssl.backend")
    if settings.ssl is None and any(url.startswith("wss:") for url in settings.urls):
        session._settings = dataclasses.replace(settings, ssl=ssl.create_default_context())


class Worker:
    """The thread that runs a session in one process. It does not refer to the blocking session."""

    def __init__(self, urls: tuple[str, ...], options: ConnectOptions, context: contextvars.Context) -> None:
        # With gevent the thread would be a greenlet, and the whole application would appear to run inside the loop.
        monkey = sys.modules.get("gevent.monkey")
        if monkey is not None and monkey.is_module_patched("threading"):
            raise RuntimeError("the blocking client does not work with gevent: use workers with processes or threads")
        self.pid = os.getpid()
        self.session = BaseSession[Any](urls, **options)
        _prepare_for_fork(self.session)
        self.loop = asyncio.SelectorEventLoop()
        self._context = context
        self._opening: concurrent.futures.Future[BaseSession[Any]] | None = None
        self._stop = asyncio.Event()
        self._close_timeout: float | None = None
        self._failure: WampError | None = None
        self._thread = threading.Thread(target=context.copy().run, args=[self._serve], name="kleeblatt", daemon=True)
        self._thread.start()
        _workers.add(self)

    def _serve(self) -> None:
        try:
            with relayed_logging(), asyncio.Runner(loop_factory=lambda: self.loop) as runner:
                runner.run(self._stop.wait())
                self._failure = runner.run(self.session._close(self._close_timeout))
        finally:
            _workers.discard(self)

    def start_opening(self) -> "concurrent.futures.Future[BaseSession[Any]]":
        """Threads share one attempt, and the next request after a failed one tries again."""
        if self._opening is None or (self._opening.done() and not self.has_opened):
            self._opening = self._context.copy().run(submit, self.loop, self.session.open)
        return self._opening

    @property
    def has_opened(self) -> bool:
        opening = self._opening
        return opening is not None and opening.done() and not opening.cancelled() and opening.exception() is None

    def close(self, seconds: float | None = None) -> WampError | None:
        """Returns the failure of a publication that the application has not received."""
        self._close_timeout = seconds
        with contextlib.suppress(RuntimeError):  # the loop has closed
            self.loop.call_soon_threadsafe(self._stop.set)
        if threading.current_thread() is not self._thread:
            self._thread.join()
        return self._failure

    def close_when_idle(self) -> None:
        """Closes the session when its subscriptions and registrations have ended, unless it has a testament."""

        async def close() -> None:
            client = self.session._current
            if client is not None:
                await wait_all(client.handlers)
                if client.testaments:
                    await wait_all([client.closed])
            self._stop.set()

        with contextlib.suppress(SessionClosed):
            submit(self.loop, close)

    def disown(self) -> None:
        """Lets go of the parent's connections in a forked process."""
        # Finalizing the loop would change the selector that the two processes share.
        _inherited.append(self)
        if self.session._current is not None:
            self.session._current.abandon()


# The workers whose thread runs, and those of parent processes.
_workers: set[Worker] = set()
_inherited: list[Worker] = []


def disown_inherited() -> None:
    for worker in _workers.copy():
        if worker.pid != os.getpid():
            _workers.discard(worker)
            worker.disown()


@atexit.register
def _close_all() -> None:
    disown_inherited()
    for worker in _workers.copy():
        worker.close()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=disown_inherited)
