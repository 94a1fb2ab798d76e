"""The rows of the table, and their payloads."""

from dataclasses import dataclass
from typing import Any, Literal

HOST = "127.0.0.1"

_ORDERS = [
    {
        "id": 100000 + 37 * i,
        "name": f"Customer {i}",
        "email": f"user{i}@example.com",
        "price": i * 7 + 0.25,
        "active": i % 3 > 0,
        "tags": ["tea", f"t{i % 7}"],
        "note": f"deliver before {i % 24}:00",
        "time": 1790000000000 + i * 977,
    }
    for i in range(61)
]

# In JSON, the objects have about 100 and 10,000 bytes.
PAYLOADS: dict[str, Any] = {
    "small": {"id": 123456, "user": "ann", "room": "lobby", "text": "hello, is anybody here?", "time": 1790000000000},
    "large": {"title": "orders", "rows": _ORDERS},
    "bytes": bytes(range(250)) * 4000,
}

# Each operation has one guarantee in all libraries. "publish" has neither acknowledgements nor retries. "loop" does not
# wait for each event, but has it acknowledged and deduplicated. "acknowledged" waits for each.
Operation = Literal["receive", "publish", "loop", "acknowledged", "call", "serve", "subscribe"]


@dataclass(frozen=True)
class Row:
    name: str
    operation: Operation
    # The operations in flight, or in a loop those between two round trips.
    window: int
    payload: str = "small"
    topics: int = 1
    # The subscription would be resumed after a reconnect.
    keep: bool = False


# Subscribing comes last, because its garbage would slow down the other rows.
ROWS = [
    Row("event, 256 in flight", "receive", 256),
    Row("event, one at a time", "receive", 1),
    Row("event of 10 topics, 256 in flight", "receive", 256, topics=10),
    Row("kept event, 256 in flight", "receive", 256, keep=True),
    Row("event of 10 KB, 32 in flight", "receive", 32, "large"),
    Row("event of 1 MB, 2 in flight", "receive", 2, "bytes"),
    Row("loop with acknowledgements", "loop", 256),
    Row("loop without acknowledgements", "publish", 256),
    Row("acknowledged publication, one at a time", "acknowledged", 1),
    Row("acknowledged publication, 64 in flight", "acknowledged", 64),
    Row("acknowledged publication of 1 MB", "acknowledged", 1, "bytes"),
    Row("call, 64 in flight", "call", 64),
    Row("call, one at a time", "call", 1),
    Row("call of 1 MB", "call", 1, "bytes"),
    Row("served call, 64 in flight", "serve", 64),
    Row("subscription, 5,000 in flight", "subscribe", 5000),
]

LIBRARIES = {
    "JavaScript": ["kleeblatt", "nats", "centrifuge", "socket.io", "autobahn"],
    "Python": ["kleeblatt", "nats", "centrifuge", "autobahn"],
    "Go": ["kleeblatt", "nats", "centrifuge"],
}


def supports(library: str, row: Row) -> bool:
    if library == "centrifuge":
        # It acknowledges every publication, and has no calls between clients.
        return row.operation in ("receive", "acknowledged", "subscribe")
    needs_store = row.keep or row.operation == "loop"
    return not needs_store or library in ("kleeblatt", "nats")
