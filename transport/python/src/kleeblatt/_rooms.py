"""The topics of which a session is a member. The router sends the list after each join, and then its changes."""

import asyncio
import copy
import functools
import os
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from . import errors
from ._connection import (
    CALL,
    SUBSCRIBE,
    UNDECODABLE,
    UNSUBSCRIBE,
    Connection,
    may_retry_first_request,
    may_retry_restore,
)
from ._queue import RequestQueue
from ._tasks import CallbackQueue, Tasks, reject, resolve, wait_any
from ._values import Member, Message, PresenceChange
from .errors import WampError

# Changes that wait for a slow handler. Beyond this, they are merged into one.
MAX_QUEUED_CHANGES = 256

UPDATE_PROCEDURE = "kleeblatt.presence.update"


def _difference(before: tuple[Member, ...], after: tuple[Member, ...]) -> PresenceChange:
    known = {member.authid: member for member in before}
    present = {member.authid for member in after}
    joined = tuple(member for member in after if member.authid not in known)
    updated = tuple(member for member in after if known.get(member.authid, member) != member)
    return PresenceChange(after, joined, updated, tuple(member for member in before if member.authid not in present))


class Watcher:
    """The receiving end of one `presence` call."""

    def __init__(self, tasks: Tasks, topic: str, on_change: Callable[[PresenceChange], Any] | None) -> None:
        self.topic = topic
        self.members: tuple[Member, ...] = ()
        self.listed: asyncio.Future[None] = tasks.loop.create_future()
        self.ended: asyncio.Future[WampError | None] = tasks.loop.create_future()
        self.callbacks = CallbackQueue(tasks, f"the presence handler of {topic}")
        self._on_change = None if on_change is None else tasks.to_async(on_change)
        # The list that the handler has got last.
        self._reported: tuple[Member, ...] = ()

    def report(self, change: PresenceChange) -> None:
        self.members = change.members
        if self._on_change is None:
            return
        if len(self.callbacks) >= MAX_QUEUED_CHANGES:
            self.callbacks.clear()
            change = _difference(self._reported, change.members)
        self.callbacks.put(self._call_handler, change)

    async def _call_handler(self, change: PresenceChange) -> None:
        assert self._on_change is not None
        self._reported = change.members
        await self._on_change(change)

    async def wait_ended(self) -> None:
        await wait_any(self.ended)
        error = self.ended.result()
        if error is not None:
            raise copy.copy(error)


@dataclass(eq=False, slots=True, weakref_slot=True)
class Membership:
    """One membership at the router, shared by all `presence` calls for its topic."""

    topic: str
    # Identifies it across reconnects.
    token: str = field(default_factory=lambda: os.urandom(16).hex())
    # The latest state that the router has accepted, and the order that it has given to it, or 0 if that is unknown.
    state: dict[str, Any] = field(default_factory=dict)
    order: int = 0
    watchers: list[Watcher] = field(default_factory=list)
    members: dict[str, Member] = field(default_factory=dict)
    # The members from before the latest list whom the router has not named since.
    unconfirmed: set[str] = field(default_factory=set)
    # The SUBSCRIBEs and state changes so far, and the SUBSCRIBEs in flight.
    joins: int = 0
    updates: int = 0
    requests: int = 0
    # The subscription id, and the latest connection that has joined.
    id: int = 0
    connection: Connection | None = None


class Rooms:
    def __init__(
        self,
        tasks: Tasks,
        requests: RequestQueue,
        formers: list[Connection],
        on_refusal: Callable[[WampError, str], None],
    ) -> None:
        self._tasks = tasks
        self._formers = formers
        self._requests = requests
        self._on_refusal = on_refusal
        self._rooms: dict[str, Membership] = {}

    async def add(self, watcher: Watcher, state: dict[str, Any] | None) -> None:
        """Returns when the first list has arrived."""
        room = self._rooms.setdefault(watcher.topic, Membership(watcher.topic))
        room.watchers.append(watcher)
        join = functools.partial(self._join, room, state, may_retry_first_request)
        try:
            while not watcher.ended.done():
                connection, joined = await self._requests.run(join)
                await joined
                if connection.current:
                    break
            await wait_any(watcher.listed, watcher.ended)
            if watcher.ended.done():
                await watcher.wait_ended()
                self._requests.check_open()
        except BaseException:
            self.remove(watcher)
            raise

    def _join(
        self,
        room: Membership,
        state: dict[str, Any] | None,
        retryable: Callable[[WampError], bool],
        connection: Connection,
    ) -> "asyncio.Future[Any]":
        """Sends SUBSCRIBE, and repeats it after the errors that are retryable."""
        if not connection.has_feature("broker", "x_presence"):
            refused: asyncio.Future[Any] = connection.loop.create_future()
            text = f"{connection.url} does not support presence: use a kleeblatt node"
            reject(refused, WampError(errors.FEATURE_NOT_SUPPORTED, text))
            return refused

        def finish(_: object = None) -> None:
            room.requests -= 1
            self._release(room)
            self._requests.flush()

        def record_id(message: Message) -> None:
            connection.granted_ids[room] = message[2]

        def on_subscribed(message: Message) -> None:
            record_id(message)
            if connection.current:
                room.connection = connection
                room.id = message[2]
                if state is not None:
                    self._set_state(connection, room, state)
                connection.subscriptions[room.id] = functools.partial(self._receive, connection, room)
            finish()

        def attempt() -> "asyncio.Future[Any] | None":
            if not room.watchers:
                return None
            room.joins += 1
            room.requests += 1
            options = {
                "x_presence": room.state if state is None else state,
                "x_complete": True,
                "x_member": [room.token, room.joins],
                "x_order": room.order if state is None else 0,
            }
            return connection.request(
                SUBSCRIBE,
                options,
                room.topic,
                uri=room.topic,
                on_response=on_subscribed,
                on_error=finish,
                on_late_response=record_id,
            )

        warning = f"still trying to join {room.topic}"
        return connection.retry(attempt, retryable, warning)

    def _receive(self, connection: Connection, room: Membership, event: Message) -> None:
        if event[4] is UNDECODABLE:
            text = f"Python cannot represent the state of a member of {room.topic}"
            self._end(room, WampError(errors.INVALID_ARGUMENT, text))
        elif room.connection is connection:
            self._apply(room, event[4][0])

    def _apply(self, room: Membership, update: dict[str, Any]) -> None:
        """Applies a list or a batch of changes, and reports the difference."""
        room.order = update.get("order", room.order)
        listing = update.get("members")
        entries = listing if listing is not None else [*(update.get("joined") or []), *(update.get("updated") or [])]
        gone = update.get("left") or []

        if listing is not None:
            room.unconfirmed = set(room.members)
        room.unconfirmed.difference_update(entry["authid"] for entry in entries)
        # A partial list comes from a node that has just started, and does not know who is about to reconnect.
        if update.get("complete") or (listing is not None and not update.get("partial")):
            gone = [authid for authid in room.members if authid in room.unconfirmed]

        left = [room.members.pop(authid) for authid in gone if authid in room.members]
        joined: list[Member] = []
        updated: list[Member] = []
        for entry in entries:
            member = Member(entry["authid"], entry.get("state") or {})
            known = room.members.get(member.authid)
            if known != member:
                (joined if known is None else updated).append(member)
                room.members[member.authid] = member

        members = tuple(room.members[authid] for authid in sorted(room.members))
        for watcher in room.watchers:
            if watcher.listed.done():
                if joined or updated or left:
                    watcher.report(PresenceChange(members, tuple(joined), tuple(updated), tuple(left)))
            elif listing is not None:
                watcher.report(PresenceChange(members, joined=members))
                resolve(watcher.listed)

    async def update(self, watcher: Watcher, state: dict[str, Any]) -> None:
        """Sets the state, and again after a reconnect until that has succeeded."""
        room = self._rooms.get(watcher.topic) or Membership(watcher.topic)
        room.updates += 1
        number = room.updates

        def send(connection: Connection) -> "asyncio.Future[Any]":
            def on_accepted(_: Message) -> None:
                self._set_state(connection, room, state)

            if watcher.ended.done():
                error = watcher.ended.result()
                if isinstance(error, errors.UserChanged):
                    raise copy.copy(error)
                raise WampError(errors.NO_SUCH_SUBSCRIPTION, f"not a member of {room.topic} any more")
            arguments: Message = [{}, UPDATE_PROCEDURE, [room.topic, state]]
            return connection.retry(
                lambda: connection.request(CALL, *arguments, uri=room.topic, on_response=on_accepted), lambda _: False
            )

        while True:
            connection, sent = await self._requests.run(send, lambda c: room.connection is c or watcher.ended.done())
            await sent
            # A retry must not overwrite a later update.
            if connection.current or number < room.updates:
                return

    def _set_state(self, connection: Connection, room: Membership, state: dict[str, Any]) -> None:
        """Records a state that a connection's node has accepted, and shows it to the members in a minority too."""
        room.state = state
        room.order = 0

        for former in self._formers:
            if connection.current and room in former.granted_ids:
                former.call(UPDATE_PROCEDURE, room.topic, state)

    def remove(self, watcher: Watcher) -> "asyncio.Future[Any] | None":
        """Ends a watcher. Returns the UNSUBSCRIBE request if it was the room's last one."""
        resolve(watcher.ended)
        watcher.callbacks.clear()
        room = self._rooms.get(watcher.topic)
        if room is None or watcher not in room.watchers:
            return None
        room.watchers.remove(watcher)
        return self._release(room)

    def _release(self, room: Membership) -> "asyncio.Future[Any] | None":
        """Leaves a topic that has no watchers left."""
        if room.watchers or room.requests or self._rooms.get(room.topic) is not room:
            return None
        del self._rooms[room.topic]
        self._requests.flush()
        for former in self._formers:
            if room in former.granted_ids:
                former.request(UNSUBSCRIBE, former.granted_ids[room])

        if room.connection is None or room.connection.is_former:
            return None
        room.connection.subscriptions.pop(room.id, None)
        return room.connection.request(UNSUBSCRIBE, room.id)

    def restore(self, connection: Connection) -> "list[asyncio.Future[Any]]":
        """Joins all topics on a new connection."""

        def finish(room: Membership, joined: "asyncio.Future[Any]") -> None:
            error = joined.exception()
            if isinstance(error, WampError):
                self._end(room, error)

        requests = []
        for room in list(self._rooms.values()):
            if room.id:
                joined = self._join(room, None, may_retry_restore, connection)
                joined.add_done_callback(functools.partial(finish, room))
                requests.append(joined)
        return requests

    def _end(self, room: Membership, error: WampError) -> None:
        """Ends a membership that the router has refused or revoked."""
        if not room.watchers:
            return
        for watcher in room.watchers:
            resolve(watcher.ended, error)
        room.watchers.clear()
        self._release(room)
        self._on_refusal(error, room.topic)

    def revoke(self, subscription: int, error: WampError) -> None:
        for room in list(self._rooms.values()):
            if room.id == subscription:
                self._end(room, error)

    def end_all(self, error: WampError | None) -> None:
        for room in self._rooms.values():
            for watcher in room.watchers:
                resolve(watcher.ended, error)
            room.watchers.clear()
        self._rooms.clear()
