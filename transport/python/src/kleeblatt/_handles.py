"""The objects that the methods of a session return."""

import asyncio
from collections.abc import AsyncIterator, Coroutine, Generator
from types import TracebackType
from typing import Any, Generic, Protocol, Self, TypeVar

from . import _checks
from ._client import Client
from ._listener import Listener
from ._rooms import Watcher
from ._service import Service
from ._tasks import wait_any
from ._values import Event, Member


class _Closable(Protocol):
    async def __aexit__(self, *exc_info: object) -> None: ...


T = TypeVar("T", bound=_Closable)
Item = TypeVar("Item")


class Opening(Coroutine[Any, Any, T], Generic[T]):
    """Await it to get the object, or use it in `async with`, which also closes the object."""

    def __init__(self, coroutine: Coroutine[Any, Any, T]) -> None:
        self._coroutine = coroutine

    def __await__(self) -> Generator[Any, Any, T]:
        return self._coroutine.__await__()

    def send(self, value: Any) -> Any:
        return self._coroutine.send(value)

    def throw(self, *error: Any) -> Any:
        return self._coroutine.throw(*error)

    def close(self) -> None:
        self._coroutine.close()

    async def __aenter__(self) -> T:
        self._opened = await self._coroutine
        return self._opened

    async def __aexit__(
        self, exc_type: type[BaseException] | None, exc: BaseException | None, traceback: TracebackType | None
    ) -> None:
        await self._opened.__aexit__(exc_type, exc, traceback)


class OpeningIterable(Opening[T], Generic[T, Item]):
    """Also usable directly in `async for`. Leaving the loop closes the object."""

    async def __aiter__(self) -> AsyncIterator[Item]:
        opened: Any = await self._coroutine
        try:
            async for item in opened:
                yield item
        finally:
            opened._release()


async def _wait_for_response(request: "asyncio.Future[Any] | None") -> None:
    if request is not None:
        await wait_any(request)


class Subscription:
    """A confirmed subscription. Without a handler, iterate over it to get the events."""

    def __init__(self, client: Client, listener: Listener, has_handler: bool) -> None:
        self._client = client
        self._listener = listener
        self._has_handler = has_handler

    def __repr__(self) -> str:
        return f"<Subscription {self.topic}>"

    @property
    def topic(self) -> str:
        return self._listener.topic

    @property
    def more(self) -> bool:
        """With `last`: true if the topic has had older events than the past ones."""
        return self._listener.more

    def __aiter__(self) -> Self:
        return self

    def __anext__(self) -> Coroutine[Any, Any, Event]:
        if self._has_handler:
            raise TypeError(f"the subscription of {self.topic} has a handler, so it cannot be iterated")
        return self._listener.next()

    def _release(self) -> "asyncio.Future[Any] | None":
        self._listener.discard_queue()
        return self._client.topics.remove(self._listener)

    async def unsubscribe(self) -> None:
        """Ends the subscription, and discards the events that have not been handled yet."""
        await _wait_for_response(self._release())

    async def wait_ended(self) -> None:
        """Waits until the subscription ends. Raises the error if the router has ended it."""
        await self._listener.wait_ended()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        await self.unsubscribe()


class Room:
    """A membership of a topic. It survives reconnects."""

    def __init__(self, client: Client, watcher: Watcher) -> None:
        self._client = client
        self._watcher = watcher

    def __repr__(self) -> str:
        return f"<Room {self.topic}>"

    @property
    def topic(self) -> str:
        return self._watcher.topic

    @property
    def members(self) -> tuple[Member, ...]:
        """The current members, including this user, sorted by authid."""
        return self._watcher.members

    def update(self, state: Any) -> Coroutine[Any, Any, None]:
        """Replaces this user's state. While the client is reconnecting, it waits for the new connection."""
        return self._client.rooms.update(self._watcher, _checks.state(self._client.codec, state))

    async def leave(self) -> None:
        """Ends the membership. Subscriptions to the same topic continue."""
        await _wait_for_response(self._client.rooms.remove(self._watcher))

    async def wait_ended(self) -> None:
        """Waits until the membership ends. Raises the error if the router or a change of user has ended it."""
        await self._watcher.wait_ended()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        await self.leave()


class Registration:
    """A registered procedure."""

    def __init__(self, service: Service) -> None:
        self._service = service

    def __repr__(self) -> str:
        return f"<Registration {self.procedure}>"

    @property
    def procedure(self) -> str:
        return self._service.uri

    async def unregister(self) -> None:
        """Removes the registration. Ordinary calls that are running finish, and resumable ones are aborted."""
        await self._service.unregister()

    async def drain(self, *, timeout: float | None = None) -> None:  # noqa: ASYNC109 (it aborts the runs)
        """Takes no further calls, and returns when the running ones have finished and their readers have the ends.

        It waits 45 s for an absent reader. After `timeout` seconds, it aborts the remaining runs and returns.
        """
        await self._service.drain(asyncio.current_task(), _checks.seconds("timeout", timeout))

    async def wait_ended(self) -> None:
        """Waits until the registration ends. Raises the error if the router has ended it."""
        await self._service.wait_ended()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        await self.unregister()
