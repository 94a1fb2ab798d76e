"""A WAMP client with automatic failover. The guide is docs/clients/python.md in the kleeblatt manual.

    async with kleeblatt.connect(["ws://127.0.0.1:8080/ws", "ws://127.0.0.1:8081/ws"]) as session:
        await session.publish("com.example.greeting", "hello")

`kleeblatt.blocking` has a client for code without an event loop.
"""

from typing import TYPE_CHECKING

from .errors import (
    ConnectionLost,
    FinalError,
    OutboxFull,
    Rejected,
    SessionAborted,
    SessionClosed,
    SignedOut,
    StorageError,
    Timeout,
    UserChanged,
    WampError,
)

if TYPE_CHECKING:
    from ._asyncio import Session, connect
    from ._handlers import Call, current_call
    from ._handles import Registration, Room, Subscription
    from ._runs import Resumable
    from ._streams import Run
    from ._sync import Synced
    from ._values import (
        Event,
        Gap,
        Member,
        NotRecorded,
        PresenceChange,
        Progress,
        Result,
        Return,
        Snapshot,
        Status,
        SyncView,
        uri_component,
    )
    from .auth import Auth, AuthId, ClientCertificate, Cryptosign, Scram, Ticket, Token, WampCra
    from .outbox import Backlog, Outbox, Record

__version__ = "0.15"

__all__ = [
    "Auth",
    "AuthId",
    "Backlog",
    "Call",
    "ClientCertificate",
    "ConnectionLost",
    "Cryptosign",
    "Event",
    "FinalError",
    "Gap",
    "Member",
    "NotRecorded",
    "Outbox",
    "OutboxFull",
    "PresenceChange",
    "Progress",
    "Record",
    "Registration",
    "Rejected",
    "Result",
    "Resumable",
    "Return",
    "Room",
    "Run",
    "Scram",
    "Session",
    "SessionAborted",
    "SessionClosed",
    "SignedOut",
    "Snapshot",
    "Status",
    "StorageError",
    "Subscription",
    "SyncView",
    "Synced",
    "Ticket",
    "Timeout",
    "Token",
    "UserChanged",
    "WampCra",
    "WampError",
    "connect",
    "current_call",
    "uri_component",
]

# A module is imported at the first use of one of its names, because asyncio alone would slow down every command of a
# Django project that merely imports this package.
_MODULES = {
    "_asyncio": ("Session", "connect"),
    "_handlers": ("Call", "current_call"),
    "_handles": ("Registration", "Room", "Subscription"),
    "_runs": ("Resumable",),
    "_streams": ("Run",),
    "_sync": ("Synced",),
    "_values": (
        "Event",
        "Gap",
        "Member",
        "NotRecorded",
        "PresenceChange",
        "Progress",
        "Result",
        "Return",
        "Snapshot",
        "Status",
        "SyncView",
        "uri_component",
    ),
    "auth": ("Auth", "AuthId", "ClientCertificate", "Cryptosign", "Scram", "Ticket", "Token", "WampCra"),
    "outbox": ("Backlog", "Outbox", "Record"),
}

if not TYPE_CHECKING:

    def __getattr__(name):
        import importlib

        for module, names in _MODULES.items():
            if name in names:
                globals()[name] = getattr(importlib.import_module(f".{module}", __name__), name)
                return globals()[name]
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")

    def __dir__():
        return [*__all__, "__version__", "errors"]
