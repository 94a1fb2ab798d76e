"""The registrations of a session."""

import asyncio
import copy
import functools
import os
from collections.abc import Callable
from typing import Any

from . import errors
from ._connection import REGISTER, UNREGISTER, Connection
from ._queue import RequestQueue
from ._tasks import resolve, wait_all, wait_any
from ._values import Message
from .errors import WampError

_DISCLOSURE_DISALLOWED = "wamp.error.option_disallowed.disclose_me"
_TAKEN_OVER = "wamp.error.unregistered"
# How long unregistering waits for a former connection, whose node may be gone.
FORMER_PATIENCE_SECONDS = 1


class Procedure:
    """One registration, which is repeated on every connection."""

    def __init__(self, uri: str, options: dict[str, Any], invoke: Callable[[Connection, Message], None]) -> None:
        self.uri = uri
        self.options = options
        self.invoke: Callable[[Connection, Message], None] | None = invoke
        # The router has to announce the dealer feature x_run.
        self.needs_runs = False
        # Callers are disclosed if the realm allows it. The latest connection on which it has refused that.
        self.prefers_disclosure = False
        self.undisclosed_on: Connection | None = None
        # Resolves with the error that ended the registration, or with None.
        self.ended: asyncio.Future[WampError | None] = asyncio.get_running_loop().create_future()
        # The registration id, and the latest connection that has registered it.
        self.id = 0
        self.connection: Connection | None = None
        # The latest REGISTER that was sent to restore it.
        self.registering: asyncio.Future[Any] | None = None
        # The latest connection that has tried to take the procedure back.
        self.displaced_on: Connection | None = None

    def give_up_disclosure(self, connection: Connection, error: WampError) -> bool:
        """Reports whether a refused REGISTER should be repeated without `disclose_caller`."""
        if error.uri != _DISCLOSURE_DISALLOWED or not self.prefers_disclosure or self.undisclosed_on is connection:
            return False
        self.undisclosed_on = connection
        return True

    async def wait_ended(self) -> None:
        await wait_any(self.ended)
        error = self.ended.result()
        if error is not None:
            raise copy.copy(error)


def require_runs(connection: Connection) -> None:
    if not connection.has_feature("dealer", "x_run"):
        text = f"{connection.url} does not support resumable calls: use a kleeblatt node"
        raise WampError(errors.FEATURE_NOT_SUPPORTED, text)


def _unregister_id(connection: Connection, registration: int) -> "asyncio.Future[Any]":
    handler = connection.registrations[registration]

    def forget(_: object) -> None:
        # Invocations can arrive until the response.
        if connection.registrations.get(registration) is handler:
            del connection.registrations[registration]

    return connection.request(UNREGISTER, registration, on_response=forget, on_error=forget)


class Procedures:
    def __init__(
        self, requests: RequestQueue, formers: list[Connection], on_refusal: Callable[[WampError, str], None]
    ) -> None:
        self._requests = requests
        self._formers = formers
        self._on_refusal = on_refusal
        self._procedures: dict[Procedure, None] = {}
        # The procedures that the client has lost with a connection, while their first new REGISTER is in flight.
        self._restoring: dict[str, asyncio.Future[Any]] = {}
        # Proves to the router that a registration of an earlier session belongs to this client.
        self._owner = os.urandom(16).hex()
        # The default x_shard of shared registrations. Unlike the session id, it survives a reconnect.
        self._shard = os.urandom(16).hex()
        # A connection has closed with an unanswered REGISTER, which may still reach the router.
        self._has_lost_register = False

    def is_restoring(self, uri: str) -> bool:
        """Reports whether a call has to wait, because it would find no callee if it overtook our own registration."""
        return uri in self._restoring

    async def add(self, procedure: Procedure) -> None:
        """Registers a procedure, and again on the next connection until that has succeeded."""

        def start(connection: Connection) -> "asyncio.Future[Any]":
            if procedure.needs_runs:
                require_runs(connection)
            retryable = functools.partial(procedure.give_up_disclosure, connection)
            return connection.retry(lambda: self._register(connection, procedure), retryable)

        user = self._requests.user_change
        try:
            while True:
                self._requests.check_user(user)
                connection, registered = await self._requests.run(start)
                await registered
                self._requests.check_open()
                if connection.current:
                    break
        except BaseException:
            self.remove(procedure)
            raise
        if not procedure.ended.done():
            self._procedures[procedure] = None

    def _register(self, connection: Connection, procedure: Procedure) -> "asyncio.Future[Any]":
        """Sends one REGISTER."""
        options = {**procedure.options, "x_owner": self._owner}
        if options.get("invoke", "single") != "single":
            options.setdefault("x_shard", self._shard)
        if procedure.prefers_disclosure and procedure.undisclosed_on is not connection:
            options["disclose_caller"] = True
        previous = procedure.connection
        # Routers without x_owner hand a registration over only with force_reregister.
        if previous is not None and not connection.resumable:
            options["force_reregister"] = True
        if procedure.displaced_on is connection:
            options.pop("force_reregister", None)
        if previous is not None:
            previous.add_handover_barrier(options)

        def on_registered(message: Message) -> None:
            if procedure.invoke is None:
                connection.request(UNREGISTER, message[2])
                return
            connection.registrations[message[2]] = functools.partial(procedure.invoke, connection)
            connection.granted_ids[procedure] = message[2]
            if connection.current:
                procedure.connection = connection
                procedure.id = message[2]

        def on_error(_: WampError) -> None:
            if connection.is_lost:
                self._has_lost_register = True

        return connection.request(
            REGISTER,
            options,
            procedure.uri,
            uri=procedure.uri,
            on_response=on_registered,
            on_error=on_error,
            on_late_response=on_registered,
        )

    def remove(self, procedure: Procedure, error: WampError | None = None) -> "list[asyncio.Future[Any]]":
        """Ends a registration, and returns the UNREGISTER requests."""
        resolve(procedure.ended, error)
        self._procedures.pop(procedure, None)
        procedure.invoke = None
        requests = [*self._unregister(procedure), *self._unregister_formers(procedure)]
        procedure.connection = None
        return requests

    async def unregister(self, procedure: Procedure) -> None:
        await wait_all(self.remove(procedure))

    def _unregister(self, procedure: Procedure) -> "list[asyncio.Future[Any]]":
        connection = procedure.connection
        if connection is None or connection.is_former or procedure.id not in connection.registrations:
            return []
        return [_unregister_id(connection, procedure.id)]

    def _unregister_formers(self, procedure: Procedure) -> "list[asyncio.Future[Any]]":
        waits: list[asyncio.Future[Any]] = []
        for former in self._formers:
            registration = former.granted_ids.pop(procedure, 0)
            if registration in former.registrations:
                wait = former.timers.sleep(FORMER_PATIENCE_SECONDS)
                _unregister_id(former, registration).add_done_callback(functools.partial(resolve, wait))
                waits.append(wait)
        return waits

    def restore(self, connection: Connection) -> "list[asyncio.Future[Any]]":
        """Registers all procedures on a new connection, and retries after any refusal."""
        return [self._restore(connection, procedure) for procedure in list(self._procedures)]

    def _restore(
        self, connection: Connection, procedure: Procedure, revocation: WampError | None = None
    ) -> "asyncio.Future[Any]":
        """If `revocation` is set, the registration ends with it when another client has the procedure."""
        # In a planned move the previous connection still serves the calls.
        holds_calls = procedure.connection is None or procedure.connection.is_lost
        restored: asyncio.Future[None] = connection.loop.create_future()

        def attempt() -> "asyncio.Future[Any] | None":
            nonlocal holds_calls
            if procedure not in self._procedures:
                return None
            request = self._register(connection, procedure)
            procedure.registering = request
            if holds_calls:
                holds_calls = False
                self._restoring[procedure.uri] = request
                request.add_done_callback(release_calls)
            return request

        def release_calls(request: "asyncio.Future[Any]") -> None:
            if self._restoring.get(procedure.uri) is request:
                del self._restoring[procedure.uri]
                self._requests.flush()

        def retryable(error: WampError) -> bool:
            procedure.give_up_disclosure(connection, error)
            # Without x_owner, the session that the client is leaving has to give the procedure up first.
            if error.uri == errors.PROCEDURE_ALREADY_EXISTS:
                self._unregister(procedure)
                return revocation is None
            return True

        def finish(registered: "asyncio.Future[Any]") -> None:
            error = registered.exception()
            if isinstance(error, WampError):
                self._end(procedure, revocation or error)
            resolve(restored)

        def start(_: object = None) -> None:
            connection.retry(attempt, retryable, f"still trying to register {procedure.uri}").add_done_callback(finish)

        # The router gives the procedure to the REGISTER that arrives last, so that of an earlier connection has to
        # finish first.
        if procedure.registering is None or procedure.registering.done():
            start()
        else:
            procedure.registering.add_done_callback(start)
        return restored

    def _end(self, procedure: Procedure, error: WampError) -> None:
        if procedure in self._procedures:
            self.remove(procedure, error)
            self._on_refusal(error, procedure.uri)

    def revoke(self, connection: Connection, registration: int, error: WampError) -> None:
        """Handles a revocation on the current connection.

        A late REGISTER of a lost connection takes the procedure over like that of another client. To tell them apart,
        the client registers again with only x_owner, which replaces no other client.
        """
        connection.registrations.pop(registration, None)
        for procedure in list(self._procedures):
            if procedure.id != registration:
                continue
            if self._has_lost_register and error.uri == _TAKEN_OVER:
                procedure.displaced_on = connection
                self._restore(connection, procedure, error)
            else:
                self._end(procedure, error)

    def close(self, error: WampError | None) -> None:
        for procedure in self._procedures:
            resolve(procedure.ended, error)
            procedure.invoke = None
        self._procedures.clear()
