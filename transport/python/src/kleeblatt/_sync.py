"""State that follows a database. The guide is docs/build/sync.md."""

import asyncio
import contextvars
import functools
import math
import random
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any, Generic, Self, TypeAlias, TypedDict, TypeVar

from . import _checks, errors
from ._client import Client
from ._connection import is_authorizer_exception
from ._listener import Listener
from ._refusals import MAX_SYNC_BACKOFF, Refusals
from ._sync_machine import Machine, SyncSettings, is_version
from ._tasks import ends_task, is_async, log_failure, logger, resolve, wait_any
from ._values import Event, Gap, Snapshot, Status, SyncView
from .errors import FinalError, UserChanged, WampError

S = TypeVar("S")
Load: TypeAlias = Callable[[], Awaitable[Snapshot[S]]] | Callable[[], Snapshot[S]]


class SyncOptions(TypedDict, total=False):
    refresh: float | None
    """The longest time between two loads, in seconds. Default: 300; None turns periodic loads off."""
    timeout: float | None
    """Seconds after which a load is canceled and retried. Default: 30."""
    spacing: float
    """The shortest pause between two loads, in seconds. The random delays grow with it. Default: 0.25."""


def _call_apply(apply: Callable[[S, Event], S], state: S, event: Event) -> S:
    try:
        result = apply(state, event)
        if result is None:
            raise TypeError("apply must return the new state")
    except Exception:
        logger.warning("apply failed for an event of %s, so the state is loaded again", event.topic, exc_info=True)
        raise
    return result


class Synced(Generic[S]):
    """State that follows a database. A loop over it gets the current view, and the latest one after each change."""

    def __init__(
        self,
        client: Client,
        topic: str,
        load: Load[S],
        on_change: Callable[[SyncView[S]], Any] | None,
        apply: Callable[[S, Event], S] | None,
        options: SyncOptions,
    ) -> None:
        _checks.function("load", load, optional=False)
        _checks.function("on_change", on_change)
        _checks.function("apply", apply)
        if apply is not None and is_async(apply):
            raise TypeError("apply must be a plain function, not async def")
        for name in options.keys() - SyncOptions.__annotations__.keys():
            raise TypeError(f"sync has no option {name}. Valid options: apply, refresh, timeout, spacing")
        spacing = _checks.seconds("spacing", options.get("spacing", 0.25))
        if spacing is None:
            raise ValueError("spacing must be a finite number of seconds")
        timings = client.settings.timings
        self._settings = SyncSettings(
            apply=None if apply is None else functools.partial(_call_apply, apply),
            refresh=_checks.seconds("refresh", options.get("refresh", 300)) or math.inf,
            spacing=spacing,
            patience=timings.patience,
            hole=timings.hole,
            suspect_refresh=timings.suspect_refresh,
            max_backoff=min(timings.max_backoff, MAX_SYNC_BACKOFF),
            random=random.random,
        )
        self._timeout = _checks.seconds("timeout", options.get("timeout", 30))
        self._topic = _checks.text("topic", topic)
        self._client = client
        self._loop = client.tasks.loop
        self._load = client.tasks.to_async(load)
        self._on_change = on_change
        # The application's functions see the context variables of the code that has called sync.
        self._context = contextvars.copy_context()

        self._current: SyncView[S] = SyncView("loading")
        self._ended: asyncio.Future[None] = self._loop.create_future()
        self._changed: asyncio.Future[None] = self._loop.create_future()
        # These belong to the current user.
        self._listener: Listener | None = None
        self._machine: Machine[S] | None = None
        self._receiver: asyncio.Task[None] | None = None
        self._loader: asyncio.Task[None] | None = None
        self._timer: asyncio.TimerHandle | None = None
        # The errors that delay the subscription. The client retries after the first, and the sync after the second.
        self._subscribe_error: WampError | None = None
        self._refusal: WampError | None = None

    def __repr__(self) -> str:
        return f"<Synced {self._topic}: {self._current.status}>"

    @property
    def current(self) -> SyncView[S]:
        """The status, the state and the error. Each change replaces the object."""
        return self._current

    async def __aiter__(self) -> AsyncIterator[SyncView[S]]:
        while self._current.status != "ended":
            changed = self._changed
            yield self._current
            await wait_any(changed)
        yield self._current

    async def close(self) -> None:
        """Unsubscribes, cancels the load and clears the state."""
        self._end(None)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        await self.close()

    async def _open(self) -> Self:
        self._client.requests.check_open()
        self._client.add_handler(self._ended)
        self._client.watchers.add(self._on_status)
        self._start()
        if self._on_change is not None:
            self._start_reporting(self._client.tasks.to_async(self._on_change))
        return self

    def _start_reporting(self, on_change: Callable[[SyncView[S]], Awaitable[Any]]) -> None:
        async def report() -> None:
            async for view in self:
                try:
                    await on_change(view)
                except BaseException as error:
                    log_failure(error, f"on_change of {self._topic}", task)

        async def report_end() -> None:
            """Gives on_change a second to see the end, before a closing session cancels its task."""
            await asyncio.wait([task], timeout=1)

        task = self._client.tasks.spawn(report())
        self._client.finalizers.add(report_end)
        task.add_done_callback(lambda _: self._client.finalizers.discard(report_end))

    def _on_status(self, status: Status) -> None:
        if status.state == "closed":
            self._end(status.error)
        elif isinstance(status.error, UserChanged):
            self._stop()
            self._start()
            self._show(SyncView("loading"))
        else:
            self._step()

    def _start(self) -> None:
        self._machine = Machine(self._settings, self._loop.time())
        self._receiver = self._context.run(self._client.tasks.spawn, self._receive(self._machine))

    async def _receive(self, machine: Machine[S]) -> None:
        """Subscribes, and again after each refusal that is not final."""
        refusals = Refusals(self._client, functools.partial(self._on_refusal, machine))
        cause = None
        try:
            self._step()
            while error := await self._follow(machine, refusals):
                if not await refusals.wait_for_retry(error):
                    cause = None if error.uri == errors.CLOSED else error
                    break
        finally:
            if self._machine is machine:
                self._end(cause)

    async def _follow(self, machine: Machine[S], refusals: Refusals) -> WampError | None:
        """Subscribes, and returns the cause when the subscription ends."""

        async def on_gap(gap: Gap) -> None:
            machine.gap(self._loop.time(), gap)
            self._step()

        tasks = self._client.tasks
        listener = Listener(
            tasks, self._topic, match="exact", keep=True, last=0, newest=0, get_retained=False, on_gap=on_gap
        )
        self._listener = listener
        listener.on_retry = functools.partial(self._on_retry, machine, listener)
        try:
            await self._client.topics.add(listener, {})
            listener.release_order()
            refusals.reset()
            self._on_subscribed(machine)
            while True:
                event = await listener.next()
                self._step(changed=machine.receive(self._loop.time(), event))
        except StopAsyncIteration:
            return None
        except WampError as error:
            return error

    def _on_retry(self, machine: Machine[S], listener: Listener, error: WampError | None) -> None:
        """Handles a refusal that the client retries, or with None a confirmation."""
        if error is not None and is_authorizer_exception(error):
            self._on_refusal(machine, error)
        elif error is None and listener.confirmed and self._refusal is not None:
            self._on_subscribed(machine)
        elif str(error) != str(self._subscribe_error):
            self._subscribe_error = error
            self._step()

    def _on_subscribed(self, machine: Machine[S]) -> None:
        self._subscribe_error = None
        self._refusal = None
        machine.subscribed(self._loop.time())
        self._step()

    def _on_refusal(self, machine: Machine[S], error: WampError) -> None:
        self._subscribe_error = None
        self._refusal = error
        if is_authorizer_exception(error):
            self._cancel_load()
            machine.suspend()
        else:
            machine.unsubscribed()
        self._step()

    def _step(self, changed: bool = False) -> None:
        """Carries out the machine's decisions after an input. `changed` means that it has a new state."""
        machine = self._machine
        if machine is None:
            return
        machine.set_obstacle(self._loop.time(), self._client.dial_error or self._subscribe_error)
        if machine.poll(self._loop.time()):
            self._loader = self._context.run(self._client.tasks.spawn, self._run_load(machine))
        self._set_timer(machine.deadline)
        status = self._client.status
        # A pending status without `complete` means that the client is still trying to subscribe.
        connected = status.state == "connected" and not (status.pending and status.complete is None)
        view = machine.view(connected, self._refusal)
        if changed or view.status != self._current.status or view.error is not self._current.error:
            self._show(view)

    async def _run_load(self, machine: Machine[S]) -> None:
        task = asyncio.current_task()
        # The timer does not wait for the cancellation to finish, because `load` may suppress it.
        timer = None if self._timeout is None else self._loop.call_later(self._timeout, self._time_out, machine)
        try:
            snapshot = self._check(await self._load())
        except BaseException as error:
            if ends_task(error):
                raise
            if self._loader is task:
                self._loader = None
                self._fail(machine, error)
        else:
            if self._loader is task:
                self._loader = None
                machine.succeed(self._loop.time(), snapshot.state, snapshot.version)
                self._step(changed=True)
        finally:
            if timer is not None:
                timer.cancel()

    def _check(self, snapshot: Any) -> Snapshot[S]:
        if not isinstance(snapshot, Snapshot):
            raise TypeError(f"load must return a kleeblatt.Snapshot, not {type(snapshot).__name__}")
        if self._settings.apply is not None and not is_version(snapshot.version):
            raise TypeError("with apply, load must return Snapshot(state, version), and version must be an int")
        return snapshot

    def _time_out(self, machine: Machine[S]) -> None:
        if machine is self._machine:
            self._cancel_load()
            text = f"loading {self._topic} took over {self._timeout} s: if it needs longer, raise sync's option timeout"
            self._fail(machine, errors.Timeout(errors.TIMEOUT, text))

    def _fail(self, machine: Machine[S], error: BaseException) -> None:
        if isinstance(error, FinalError):
            self._end(error)
            return
        logger.warning("loading %s failed, and will be retried: %r", self._topic, error)
        machine.fail(self._loop.time(), error)
        self._step()

    def _cancel_load(self) -> None:
        if self._loader is not None:
            self._loader.cancel()
            self._loader = None

    def _set_timer(self, deadline: float) -> None:
        if self._timer is not None:
            if self._timer.when() == deadline:
                return
            self._timer.cancel()
        self._timer = None if deadline == math.inf else self._loop.call_at(deadline, self._on_timer)

    def _on_timer(self) -> None:
        self._timer = None
        self._step()

    def _show(self, view: SyncView[S]) -> None:
        self._current = view
        resolve(self._changed)
        self._changed = self._loop.create_future()

    def _stop(self) -> None:
        """Forgets everything that belongs to the current user."""
        self._machine = None
        self._subscribe_error = None
        self._refusal = None
        self._set_timer(math.inf)
        self._cancel_load()
        if self._receiver is not None and self._receiver is not asyncio.current_task():
            self._receiver.cancel()
        self._receiver = None
        if self._listener is not None:
            self._listener.discard_queue()
            self._client.topics.remove(self._listener)
            self._listener = None

    def _end(self, error: BaseException | None) -> None:
        if self._current.status != "ended":
            resolve(self._ended)
            self._client.watchers.discard(self._on_status)
            self._stop()
            self._show(SyncView("ended", None, error))
