"""The validated settings of a session."""

import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from ssl import SSLContext
from typing import Any

from ._proxy import Proxy
from ._tasks import backoff
from ._values import NotRecorded, Status
from .auth import Auth


@dataclass(slots=True)
class Timings:
    """The fixed timers of the client specification, in seconds. Only tests change them."""

    max_backoff: float = math.inf
    # Streams, for the caller: the first timeout of a step, how long an absent callee is retried, and the longest
    # time between reads.
    step: float = 10
    give_up: float = 30
    keepalive: float = 20
    # Streams, for the callee: the longest read, and the least `keep_for`.
    read: float = 5
    min_keep_for: float = 100
    # The first timeout of an outbox record.
    record: float = 30
    # How long the lookup of a host name delays the other URLs.
    lookup: float = 2
    # How long a drain waits for an absent reader.
    absent_reader: float = 45
    # Sync: how long a later version waits for the missing ones, the time over which loads are spread when all
    # clients need one, and how long the first load waits for the subscription.
    hole: float = 3
    suspect_refresh: float = 30
    patience: float = 1
    # How long a planned move waits for a URL before it tries the next one too.
    head_start: float = 1
    # How long a client that cannot repeat its publications stays in a minority.
    stay: float = 30
    # How long closing waits for the next acknowledgement. It suffices to leave a silent node for another.
    close: float = 15

    def backoff(self, failures: int, limit: float) -> float:
        return backoff(failures, min(limit, self.max_backoff))


@dataclass(frozen=True, slots=True)
class Settings:
    urls: tuple[str, ...]
    realm: str
    auth: Auth | None
    serializer: str
    wait: bool
    background: bool
    on_status: Callable[[Status], Any] | None
    silence_timeout: float | None
    token_timeout: float | None
    ssl: SSLContext | None
    headers: Mapping[str, str]
    compression: bool
    timings: Timings = field(default_factory=Timings)
    on_not_recorded: Callable[[NotRecorded], Any] | None = None
    # By URL.
    proxies: Mapping[str, Proxy] = field(default_factory=dict)
    backpressure: bool = True
    hide_errors: bool = True
    agent: str = "kleeblatt-python"
