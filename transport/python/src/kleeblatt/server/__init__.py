"""The side of a backend that holds no connection to a node. The guide is docs/start/django.md in the kleeblatt manual.

    live = Backend(url=["http://127.0.0.1:8080", "http://127.0.0.1:8081"], password=password)
    live.publish("app.room.7", "hello")

Its methods block. It starts no thread. Threads and forked processes can share a Backend.
"""

from ._backend import Backend
from ._bridge import BridgeError
from ._handler import Call, Caller, Handler, Login, Response
from ._publications import Publication, PublishAllError, Published
from ._rules import Access, Entry

__all__ = [
    "Access",
    "Backend",
    "BridgeError",
    "Call",
    "Caller",
    "Entry",
    "Handler",
    "Login",
    "Publication",
    "PublishAllError",
    "Published",
    "Response",
]
