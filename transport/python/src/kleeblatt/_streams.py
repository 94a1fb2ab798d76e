"""The caller's side of resumable calls."""

import asyncio
import contextlib
import copy
import math
import re
import weakref
from collections import deque
from collections.abc import Callable
from typing import Any, Self, TypeAlias

from . import errors
from ._client import Client
from ._connection import CALL, MAX_SENT_BYTES, Connection, Request, is_authorizer_exception
from ._flow import CONFIRM_BYTES, MAX_WINDOW_BYTES, next_window
from ._procedures import require_runs
from ._requests import BulkCall
from ._tasks import resolve
from ._values import Message, error_of, payload_of, value_of
from .errors import ConnectionLost, WampError

# A reader holds this many bytes, or BUFFER_GROWTH times those that the application has taken.
INITIAL_BUFFER_BYTES = 256 << 10
BUFFER_GROWTH = 8

# Returns the options and the encoded tail of the CALL for one attempt.
Encoder: TypeAlias = Callable[[Connection], tuple[dict[str, Any], bytes]]
# Receives a progressive result. Returns the size of the next response if the callee has announced it, or else 0.
ItemHandler: TypeAlias = Callable[[Message, Connection], int]

_HANDLE = re.compile(r"(\S+) ([0-9a-f]{32}) ([0-9a-f]{32})")
_RETRYABLE = errors.TRANSIENT | {errors.NO_AVAILABLE_CALLEE}


class Steps:
    """Sends the steps of one run, with a timeout that doubles whenever it expires."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._loop = client.tasks.loop
        self._timings = client.settings.timings
        self._timeout = self._timings.step
        self._user = client.requests.user_change
        self._failures = 0
        # The connected time since the last response from the callee, counted from the start of the failing step.
        self.failing_for = 0.0
        self._began = 0.0
        # The callee has responded, so an exception in the authorizer does not end the run.
        self._was_granted = False

    async def send(
        self,
        encode: Encoder,
        uri: str,
        on_progress: ItemHandler | None = None,
        size: int = 0,
        skips_turn: bool = False,
        searching: Connection | None = None,
    ) -> Message:
        """Makes one attempt, and returns the RESULT. `size` is that of an open's arguments.

        `searching` is set for a retry that waits for the first round of that connection's search.
        """
        self._began = self._loop.time()
        self._client.requests.check_user(self._user)

        def is_ready(connection: Connection) -> bool:
            if searching is not None and searching.is_in_first_round:
                return False
            return self._client.may_call(connection) and not self._client.procedures.is_restoring(uri)

        connection, _ = await self._client.requests.run(require_runs, is_ready, size)
        async with contextlib.nullcontext() if skips_turn else connection.turns:
            self._began = self._loop.time()
            options, body = encode(connection)
            request = Request(self._loop.create_future(), CALL, [options], body, uri)
            call = BulkCall(connection, request, self._timeout)

            def on_item(message: Message) -> None:
                self._succeed()
                # A former connection may have taken the call over.
                call.restart_timeout(on_progress(message, request.connection or connection) if on_progress else 0)

            request.on_progress = on_item
            try:
                response: Message | None = await call.run()
            except WampError as error:
                if not request.may_retry_after_search(error):
                    raise
                response = None
            finally:
                # This ends a reference cycle, which would keep the request in memory.
                request.on_progress = None
                if call.has_timed_out:
                    self._timeout *= 2

        if response is None:
            return await self.send(encode, uri, on_progress, size, skips_turn, connection)
        self._succeed()
        return response

    def _succeed(self) -> None:
        self._was_granted = True
        self._failures = 0
        self.failing_for = 0

    async def pause(self, counts: bool) -> None:
        """Waits before the next attempt. With `counts`, the attempt and the pause count towards `failing_for`."""
        self._failures += 1
        connection = self._client.requests.available()
        if counts:
            self.failing_for += self._loop.time() - self._began
        paused = self._loop.time()
        await self._client.timers.sleep(self._timings.backoff(self._failures, 2))
        if counts and connection is not None and connection.current:
            self.failing_for += self._loop.time() - paused

    async def call_private(
        self,
        uri: str,
        encode: Encoder,
        on_item: ItemHandler | None = None,
        wanted: Callable[[], bool] = lambda: True,
    ) -> Message:
        """Repeats a read or a cancel until the callee responds, or until it is no longer wanted."""
        while True:
            try:
                # A cancel must not wait for the reads that it ends.
                return await self.send(encode, uri, on_item, skips_turn=on_item is None)
            except WampError as error:
                self._client.requests.check_open()
                absent = error.uri == errors.NO_SUCH_PROCEDURE
                is_undecided = self._was_granted and is_authorizer_exception(error)
                if not (absent or is_undecided or is_retryable(error)) or not wanted():
                    raise
                if absent and self.failing_for >= self._timings.give_up:
                    text = f"the callee has been absent for {self._timings.give_up} s. The handle may work later"
                    raise errors._request_error(errors.RUN_UNREACHABLE, text) from None
            await self.pause(counts=absent)


def is_retryable(error: WampError) -> bool:
    return isinstance(error, ConnectionLost) or error.uri in _RETRYABLE


async def open_run(client: Client, procedure: str, options: dict[str, Any], body: bytes) -> "Run":
    def encode(connection: Connection) -> tuple[dict[str, Any], bytes]:
        # An anonymous client gets another authid in each session.
        anonymous = connection.details.get("authmethod", "anonymous") == "anonymous"
        return {**options, "x_run": "open_unbound" if anonymous else "open"}, body

    steps = Steps(client)
    retried = False
    while True:
        try:
            response = await steps.send(encode, procedure, size=len(body))
            break
        except WampError as error:
            # A callee that was lost needs a moment to register again.
            retryable = is_retryable(error) or (retried and error.uri == errors.NO_SUCH_PROCEDURE)
            if not retryable:
                raise
            await steps.pause(counts=True)
            if steps.failing_for >= client.settings.timings.give_up:
                raise
            retried = True
    match response[2].get("x_run"):
        case [str(name), str(run_id)] if _HANDLE.fullmatch(handle := f"{procedure} {name} {run_id}"):
            return Run(client, handle, 0)
    text = f"the callee of {procedure} is not resumable, and has handled the request as an ordinary call"
    raise WampError(errors.FEATURE_NOT_SUPPORTED, text)


class Reader:
    """Keeps one read in flight, and queues the items until the application takes them."""

    def __init__(self, client: Client, uri: str, run_id: str, start: int) -> None:
        self._client = client
        self._uri = uri
        self._run_id = run_id
        # The number of the next item from the callee.
        self._next = start
        self._items: deque[tuple[Any, int]] = deque()
        self._queued_bytes = 0
        self._taken_bytes = 0
        # The time of the latest read, and the bytes that it has received. They give the rate of the run.
        self._read_at = 0.0
        self._read_bytes = 0
        # The value of `_read_bytes` at which the next confirmation is due.
        self._confirm_at = math.inf
        self._keepalive: asyncio.TimerHandle | None = None
        self._ended = False
        self._detached = False
        self._result: Any = None
        self._error: WampError | None = None
        self._consumers: list[asyncio.Future[None]] = []
        # Set while the reader waits for the application to free half of the window.
        self._window_freed: asyncio.Future[None] | None = None
        client.readers += 1
        client.tasks.spawn(self._read_all()).add_done_callback(self._on_stopped)

    @property
    def position(self) -> int:
        return self._next - len(self._items)

    def _share(self) -> int:
        """The readers share one window, so that their items fit in the session's outbox at the node."""
        return max(MAX_WINDOW_BYTES // max(self._client.readers, 1), 1)

    def _is_half_free(self) -> bool:
        return self._queued_bytes <= min(INITIAL_BUFFER_BYTES, self._share()) / 2

    def _encode_read(self, connection: Connection) -> tuple[dict[str, Any], bytes]:
        now = connection.loop.time()
        limit = min(max(INITIAL_BUFFER_BYTES, BUFFER_GROWTH * self._taken_bytes), self._share())
        window = min(next_window(self._read_bytes, now - self._read_at), max(limit - self._queued_bytes, 0))
        paced = connection.turns.has_free
        self._read_at = now
        self._read_bytes = 0
        self._confirm_at = CONFIRM_BYTES if paced and window > 2 * CONFIRM_BYTES else math.inf
        self._schedule_keepalive(connection)
        options = {"receive_progress": True, "x_run": "paced" if paced else "brief"}
        return options, connection.codec.encode([self._uri, ["read", self._run_id, self._next, window]])

    async def _confirm(self, connection: Connection) -> None:
        """Lets the handler continue during a read. It ignores a failure, because the next read confirms too."""
        with contextlib.suppress(WampError):
            async with connection.turns:
                await self._send_confirmation(connection)

    async def _send_confirmation(self, connection: Connection) -> None:
        body = connection.codec.encode([self._uri, ["confirm", self._run_id, self._next]])
        request = Request(connection.loop.create_future(), CALL, [{}], body, self._uri)
        await BulkCall(connection, request, self._client.settings.timings.step).run()

    def _schedule_keepalive(self, connection: Connection) -> None:
        """Makes the callee keep a run whose read is delayed by a slow line."""
        seconds = self._client.settings.timings.keepalive

        async def confirm() -> None:
            # It takes no turn, because such reads may hold all of them.
            with contextlib.suppress(WampError, TimeoutError):
                async with asyncio.timeout(seconds):
                    await self._send_confirmation(connection)

        def on_due() -> None:
            if not self._ended and not connection.close_reason:
                self._schedule_keepalive(connection)
                self._client.tasks.spawn(confirm())

        self._cancel_keepalive()
        self._keepalive = connection.loop.call_later(seconds, on_due)

    def _cancel_keepalive(self) -> None:
        if self._keepalive is not None:
            self._keepalive.cancel()

    async def _read_all(self) -> None:
        # The first read starts the handler, so it is sent even if the application has already detached.
        steps = Steps(self._client)
        while True:
            try:
                response = await steps.call_private(
                    self._uri, self._encode_read, self._on_item, lambda: not self._detached
                )
                self._on_response(payload_of(response, 3)[0])
            except WampError as error:
                self._on_error(error)
            finally:
                self._cancel_keepalive()
            if not self._ended and not self._is_half_free():
                self._window_freed = self._client.tasks.loop.create_future()
                await asyncio.wait([self._window_freed], timeout=self._client.settings.timings.keepalive)
                self._window_freed = None
            if self._ended:
                return

    def _on_item(self, message: Message, connection: Connection) -> int:
        match payload_of(message, 3)[0]:
            case [self._next, *payload] if not self._ended:
                size = connection.message_bytes
                self._items.append((value_of(*payload_of(payload, 0)), size))
                self._queued_bytes += size
                self._read_bytes += size
                self._next += 1
                self._wake()
                if self._read_bytes >= self._confirm_at:
                    self._confirm_at = self._read_bytes + CONFIRM_BYTES
                    self._client.tasks.spawn(self._confirm(connection))
            case ["large", int(size)]:
                return min(size, MAX_SENT_BYTES)
        return 0

    def _on_response(self, args: list[Any]) -> None:
        match args:
            case ["result", self._next, *payload]:
                self._end(value_of(*payload_of(payload, 0)), None)
            case ["more" | "result", *_]:
                pass
            case _:
                self._end(None, WampError(errors.INVALID_ARGUMENT, "the callee sent an invalid response to a read"))

    def _on_error(self, error: WampError) -> None:
        match error.uri, error.args:
            case errors.RUN_FAILED, [self._next, str(uri), *payload]:
                self._end(None, error_of(uri, *payload_of(payload, 0)))
            case errors.RUN_FAILED, [int(count), str(), *_] if count > self._next:
                pass  # items are missing, so they are read again
            case _:
                self._end(None, error)

    def _on_stopped(self, _: object) -> None:
        self._client.readers -= 1
        self._end(None, self._client.requests.error or WampError(errors.RUNTIME_ERROR, "the reader has failed"))

    def _end(self, result: Any, error: WampError | None) -> None:
        if not self._ended:
            self._ended = True
            self._result = result
            self._error = error
            self._wake()
            resolve(self._window_freed)

    def _wake(self) -> None:
        for consumer in self._consumers:
            resolve(consumer)
        self._consumers.clear()

    def detach(self) -> None:
        """Sends no further read. The one in flight ends by itself."""
        self._detached = True
        if self._items:
            # The result must not follow items that the application has never got.
            self._ended = False
        self._next = self.position
        self._items.clear()
        self._end(None, WampError(errors.CLOSED, "the reader has detached from the run: attach to its handle again"))

    async def next(self) -> Any:
        while not self._items:
            if self._ended:
                self.outcome()
                raise StopAsyncIteration
            consumer: asyncio.Future[None] = self._client.tasks.loop.create_future()
            self._consumers = [other for other in self._consumers if not other.done()]
            self._consumers.append(consumer)
            await consumer
        item, size = self._items.popleft()
        self._queued_bytes -= size
        self._taken_bytes += size
        if self._window_freed is not None and self._is_half_free():
            resolve(self._window_freed)
        return item

    def outcome(self) -> Any:
        if self._error is not None:
            raise copy.copy(self._error)
        return self._result


class Run:
    """A resumable call. Iterate over it to get its items, each once and in order.

    Only `cancel` stops the callee. If you merely stop reading, the run waits for another reader until it expires.
    """

    def __init__(self, client: Client, handle: str, start: int) -> None:
        parts = _HANDLE.fullmatch(handle)
        if parts is None:
            raise ValueError("the handle is invalid: pass the attribute handle of a run")
        self.handle = handle
        """Lets `attach` continue the run, also in another process or language. Treat it as a secret."""
        self._client = client
        self._procedure, name, self._id = parts.groups()
        self._uri = f"kleeblatt.run.{self._procedure}.{name}"
        self._reader = Reader(client, self._uri, self._id, start)
        # Otherwise a run that the application has dropped would be kept alive for ever.
        weakref.finalize(self, _detach_later, client.tasks.loop, weakref.ref(self._reader)).atexit = False

    def __repr__(self) -> str:
        return f"<Run of {self._procedure}>"

    @property
    def position(self) -> int:
        """The number of the next item, counted from 0. Pass it to `attach` as `start`."""
        return self._reader.position

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Any:
        return await self._reader.next()

    async def result(self) -> Any:
        """Discards the remaining items, and returns the handler's result or raises its error."""
        async for _ in self:
            pass
        return self._reader.outcome()

    async def cancel(self) -> None:
        """Stops the handler. The readers of an unfinished run get its items so far, and then `wamp.error.canceled`."""
        body = self._client.codec.encode([self._uri, ["cancel", self._id]])
        await Steps(self._client).call_private(self._uri, lambda _: ({}, body))

    def detach(self) -> None:
        """Stops reading, without canceling the run."""
        self._reader.detach()

    _release = detach

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        self.detach()


def _detach_later(loop: asyncio.AbstractEventLoop, reference: "weakref.ref[Reader]") -> None:
    reader = reference()
    if reader is not None and not loop.is_closed():
        loop.call_soon_threadsafe(reader.detach)
