"""Threads for blocking functions."""

import atexit
import functools
import os
import queue
import threading
import weakref
from collections.abc import Callable
from concurrent.futures import Executor, Future
from typing import Any, TypeVar

T = TypeVar("T")


class ThreadPool(Executor):
    """Starts threads on demand, up to a limit. Only one thread at a time may submit functions.

    ThreadPoolExecutor refuses work as soon as the main thread has ended, although other threads may still use a
    session. It also waits for its threads before `atexit` can close the session, which is what cancels the handlers.
    This pool has daemon threads, and waits for them afterwards.
    """

    def __init__(self, limit: int, name: str) -> None:
        self._limit = limit
        self._name = name
        self._pid = os.getpid()
        # None tells the threads to end.
        self._jobs: queue.SimpleQueue[tuple[Future[Any], Callable[[], Any]] | None] = queue.SimpleQueue()
        self._idle = threading.Semaphore(0)
        self._threads: list[threading.Thread] = []
        _pools.add(self)

    def submit(self, function: Callable[..., T], /, *args: Any, **kwargs: Any) -> Future[T]:
        if not self._idle.acquire(blocking=False) and len(self._threads) < self._limit:
            thread = threading.Thread(target=self._serve, name=self._name, daemon=True)
            thread.start()
            self._threads.append(thread)
        future: Future[T] = Future()
        self._jobs.put((future, functools.partial(function, *args, **kwargs)))
        return future

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        """Ends the threads after the functions that have been submitted."""
        self._jobs.put(None)
        # A forked process does not have the threads.
        if wait and self._pid == os.getpid():
            for thread in self._threads:
                thread.join()

    def _serve(self) -> None:
        while self._run_next():
            self._idle.release()
        self._jobs.put(None)

    def _run_next(self) -> bool:
        job = self._jobs.get()
        if job is None:
            return False
        future, function = job
        if future.set_running_or_notify_cancel():
            try:
                future.set_result(function())
            except BaseException as error:
                future.set_exception(error)
        return True


_pools: weakref.WeakSet[ThreadPool] = weakref.WeakSet()


@atexit.register
def _join_all() -> None:
    for pool in list(_pools):
        pool.shutdown()
