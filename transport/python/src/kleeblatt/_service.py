"""A procedure that the application has registered: its handler, its registrations and its running calls."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from . import errors
from ._client import Client
from ._connection import Connection
from ._handlers import Call, Handler, OrdinaryInvocation
from ._procedures import Procedure
from ._runs import Resumable, Runs
from ._tasks import wait_all
from ._values import Message


@dataclass(frozen=True, slots=True)
class ServiceSettings:
    uri: str
    # For REGISTER.
    options: dict[str, Any]
    resumable: Resumable | None


class Service:
    def __init__(self, client: Client, settings: ServiceSettings, function: Callable[..., Any]) -> None:
        self.uri = settings.uri
        self._client = client
        self._handler: Handler | None = Handler(client.tasks, function, client.settings.hide_errors)
        self._public = Procedure(settings.uri, settings.options, self._invoke)
        self.ended = self._public.ended
        self._running: set[asyncio.Task[None]] = set()
        self._draining = False
        # A call counts towards the concurrency limit until its handler has ended.
        self._counts_handlers = bool(settings.options.get("x_late_response"))
        self._concurrency: int | None = settings.options.get("concurrency")
        self._runs: Runs | None = None
        self._private: Procedure | None = None
        if settings.resumable is not None:
            concurrency = settings.options["concurrency"]
            self._runs = Runs(client, self.uri, self._handler, settings.resumable, concurrency, self._counts_handlers)
            options = {}
            if "x_barrier" in settings.options:
                options["x_barrier"] = settings.options["x_barrier"]
            self._private = Procedure(f"kleeblatt.run.{self.uri}.{self._runs.name}", options, self._runs.step)
            self._private.needs_runs = True
            self._private.prefers_disclosure = True
            self._public.prefers_disclosure = True
            self._private.ended.add_done_callback(self._on_private_ended)
        self._public.ended.add_done_callback(self._on_public_ended)
        # Runs outlive the public procedure in a drain and after a takeover.
        self.finished = (self._private or self._public).ended

    async def register(self) -> None:
        try:
            if self._private is not None:
                await self._client.procedures.add(self._private)
            await self._client.procedures.add(self._public)
        except BaseException:
            self._remove()
            raise

    def _invoke(self, connection: Connection, invocation: Message) -> None:
        invocation_id = invocation[1]
        call = Call(self.uri, invocation)
        if self._handler is None:
            connection.fail_invocation(invocation_id, errors.UNAVAILABLE, f"{self.uri} is no longer registered")
        elif call.details.get("x_run") is None:
            self._start(connection, self._handler, call, invocation_id)
        elif self._runs is not None:
            self._runs.open(connection, invocation_id, call)
        else:
            text = f"{self.uri} is not resumable: call it, or register it with resumable=True"
            connection.fail_invocation(invocation_id, errors.FEATURE_NOT_SUPPORTED, text)

    def _start(self, connection: Connection, handler: Handler, call: Call, invocation_id: int) -> None:
        if self._runs is not None and (refusal := self._runs.reason_to_refuse(call.caller_authid)):
            connection.fail_invocation(invocation_id, errors.UNAVAILABLE, f"{self.uri}: {refusal}")
            return
        if connection.formers and self._is_at_limit():
            connection.fail_invocation(invocation_id, errors.UNAVAILABLE, f"{self.uri} is at its concurrency limit")
            return
        if connection.waiting_results:
            text = f"the callee of {self.uri} is still sending earlier results: try again later"
            connection.fail_invocation(invocation_id, errors.UNAVAILABLE, text)
            return

        responds_late = self._counts_handlers and connection.has_feature("dealer", "x_late_response")
        task = OrdinaryInvocation(connection, handler, call, invocation_id, responds_late, self._running).task
        if self._runs is not None:
            self._runs.count_ordinary_call(task, call)

    def _is_at_limit(self) -> bool:
        """Counts on all connections, because the nodes on each side of a partition know only their own invocations."""
        tables = [connection.invocations for connection in self._client.dialer.connections]
        if not self._concurrency or sum(map(len, tables)) < self._concurrency:
            return False

        ordinary = (call for table in tables for call in table.values() if isinstance(call, OrdinaryInvocation))
        return sum(call.handler is self._handler for call in ordinary) >= self._concurrency

    def _remove(self) -> "list[asyncio.Future[Any]]":
        procedures = [self._public] if self._private is None else [self._public, self._private]
        return [request for procedure in procedures for request in self._client.procedures.remove(procedure)]

    async def unregister(self) -> None:
        if self._runs is not None:
            self._runs.close()
        await wait_all(self._remove())
        self._handler = None

    async def drain(self, caller: "asyncio.Task[Any] | None", seconds: float | None = None) -> None:
        """Does not wait for `caller`, so that a handler can drain its own registration."""
        self._draining = True
        try:
            async with asyncio.timeout(seconds):
                await self._client.procedures.unregister(self._public)
                await wait_all(self._running - {caller})
                if self._runs is not None:
                    await self._runs.wait_idle(caller)
                await self.unregister()
        except TimeoutError:
            if self._runs is not None:
                self._runs.close()
            self._remove()
            self._handler = None

    async def wait_ended(self) -> None:
        await self._public.wait_ended()

    def _on_public_ended(self, _: object) -> None:
        # If another client takes the public procedure over, the runs that are open still finish here.
        if not self.finished.done() and not self._draining:
            self._client.tasks.spawn(self.drain(None))

    def _on_private_ended(self, ended: "asyncio.Future[errors.WampError | None]") -> None:
        assert self._runs is not None
        self._runs.close()
        self._client.procedures.remove(self._public, ended.result())
