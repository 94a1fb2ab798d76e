"""The entry points of the asyncio client."""

from collections.abc import Iterable
from typing import Unpack

from ._handles import Opening
from ._parameters import ConnectOptions
from ._session import BaseSession
from .blocking import SessionView


def connect(urls: str | Iterable[str], **options: Unpack[ConnectOptions]) -> "Opening[Session]":
    """Connects to the first node that accepts the client, and joins a realm. Await it, or use it in `async with`."""
    return Opening(Session(urls, **options).open())


class Session(BaseSession[SessionView]):
    """A connection to the cluster. It reconnects and restores its subscriptions and registrations until it is closed.

    The constructor does not connect, so a module can create a session and declare its procedures. `async with` or
    `open` connects it, also again after it has been closed.

    An `async def` function that you pass to a session runs on its event loop, and any other function in a thread.
    """

    _make_view = SessionView
