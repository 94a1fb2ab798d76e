"""Runs coroutines on an event loop, and waits for them in another thread."""

import asyncio
import concurrent.futures
import contextlib
import math
import time
from collections.abc import Awaitable, Callable
from typing import Any, TypeVar

from . import errors
from .errors import SessionClosed

T = TypeVar("T")


class Expired(Exception):
    """A thread has stopped waiting for the event loop."""


def submit(loop: asyncio.AbstractEventLoop, action: Callable[[], Awaitable[T]]) -> "concurrent.futures.Future[T]":
    future: concurrent.futures.Future[T] | None = None

    async def await_action() -> T:
        # asyncio would start the task before it passes on the cancellation.
        if future is not None and future.cancelled():
            raise asyncio.CancelledError
        return await action()

    coroutine = await_action()
    try:
        future = asyncio.run_coroutine_threadsafe(coroutine, loop)
    except RuntimeError:
        coroutine.close()
        raise closed_error() from None
    return future


def check_thread(loop: asyncio.AbstractEventLoop) -> None:
    if asyncio._get_running_loop() is loop:
        raise RuntimeError("a blocking method would deadlock in an async def handler: use a plain def handler")


def wait(loop: asyncio.AbstractEventLoop, future: "concurrent.futures.Future[Any]", deadline: float) -> None:
    """Waits until the loop has completed a future. Raises `Expired` at the deadline."""
    while not future.done():
        left = deadline - time.monotonic()
        if left <= 0:
            raise Expired
        # A loop that closes right now may never complete it.
        if loop.is_closed() and not future.done():
            raise closed_error()
        with contextlib.suppress(TimeoutError, concurrent.futures.CancelledError):
            future.exception(min(left, 1))
    if future.cancelled():
        raise closed_error()


def run(loop: asyncio.AbstractEventLoop, action: Callable[[], Awaitable[T]], deadline: float = math.inf) -> T:
    """Runs an action on the loop, and waits for it. The deadline cancels it, as does an interruption such as Ctrl-C."""
    check_thread(loop)
    future = submit(loop, action)
    try:
        wait(loop, future, deadline)
        return future.result()
    finally:
        with contextlib.suppress(RuntimeError):
            future.cancel()


def closed_error() -> SessionClosed:
    return SessionClosed(errors.CLOSED, "the session is closed")
