"""Decides when a sync applies an event and when it loads: section 14 of the client specification."""

import math
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Generic, TypeGuard, TypeVar

from ._values import Event, Gap, SyncView

S = TypeVar("S")

MAX_HELD_EVENTS = 1024
# After `unreachable` or `no_start`, events may go missing without a further notice for this many seconds.
SUSPECT_PERIOD = 600
# A notice reaches many clients at once, so the loads that it causes are spread over this many spacings.
MISSED_JITTER = 4


@dataclass(frozen=True, slots=True)
class SyncSettings(Generic[S]):
    """All times are in seconds."""

    apply: Callable[[S, Event], S] | None
    refresh: float
    spacing: float
    # How long a later version waits for the missing ones.
    hole: float
    # Replaces `refresh` during the suspect period.
    suspect_refresh: float
    # The longest pause before a retry.
    max_backoff: float
    random: Callable[[], float]


def is_version(value: Any) -> TypeGuard[int]:
    return isinstance(value, int) and not isinstance(value, bool)


class Machine(Generic[S]):
    """It has no timers and does no I/O: its owner calls `poll` after each input and at `deadline`."""

    def __init__(self, settings: SyncSettings[S]) -> None:
        self._settings = settings
        self._has_state = False
        self._state: Any = None
        # The version of the state. It is None while no event can be applied.
        self._version: int | None = None
        self._error: BaseException | None = None
        # Events and their arrival times by version, in the order of their arrival.
        self._held: dict[int, tuple[Event, float]] = {}
        self._loading = False
        self._failures = 0
        self._stale = False
        # Events have been missed since the latest load began, so its result is stale too.
        self._missed = False

        # The time of the next load: the first one is due at once.
        self._load_at = -math.inf
        # The next load has a reason other than `refresh`, so further reasons do not move it.
        self._requested = True
        self._pause_until = -math.inf
        self._hole_at = math.inf
        self._suspect_until = -math.inf

    def view(self, connected: bool) -> SyncView[S]:
        if not self._has_state:
            return SyncView("loading", None, self._error)
        return SyncView("live" if connected and not self._stale else "stale", self._state, self._error)

    @property
    def deadline(self) -> float:
        """The time of the next `poll`, or infinity."""
        return min(self._hole_at, self._next_load)

    @property
    def _next_load(self) -> float:
        return math.inf if self._loading else max(self._load_at, self._pause_until)

    def poll(self, now: float) -> bool:
        """Returns True if a load has to start now. Its outcome goes to `succeed` or `fail`."""
        if now >= self._hole_at:
            self._hole_at = math.inf
            self._stale = True
            # Only the result of a running load shows whether the held events follow a hole.
            if not self._loading:
                self._miss(now)
        if now < self._next_load:
            return False
        interval = self._settings.refresh
        if now < self._suspect_until:
            interval = min(interval, self._settings.suspect_refresh)
        self._load_at = now + interval * (1 - self._settings.random() / 4)
        self._loading = True
        self._requested = False
        self._missed = False
        self._drop_held()
        return True

    def receive(self, now: float, event: Event) -> bool:
        """Returns True if an event was applied, because `apply` may have changed the state in place."""
        version = event.kwargs.get("version")
        if self._settings.apply is None or not is_version(version):
            self._request(now, 1)
            return False
        if not self._loading and self._is_old(version):
            return False
        self._held.setdefault(version, (event, now))
        before = self._version
        self._advance(now)
        if len(self._held) > MAX_HELD_EVENTS:
            self._drop_held()
            self._miss(now)
        return self._version != before

    def gap(self, now: float, gap: Gap) -> None:
        if gap.complete:
            return
        if gap.reason in ("unreachable", "no_start"):
            self._suspect_until = now + SUSPECT_PERIOD
        self._miss(now)

    def succeed(self, now: float, state: S, version: int | None) -> None:
        self._has_state = True
        self._state = state
        self._version = version
        self._error = None
        self._stale = self._missed
        self._failures = 0
        self._finish_load(now, 0)

    def fail(self, now: float, error: BaseException) -> None:
        self._error = error
        self._stale = True
        self._failures += 1
        self._request(now, 0)
        self._finish_load(now, min(0.25 * 2 ** min(self._failures, 16), self._settings.max_backoff) / 2)

    def _is_old(self, version: int) -> bool:
        return self._version is not None and version <= self._version

    def _finish_load(self, now: float, backoff: float) -> None:
        self._loading = False
        self._pause_until = now + max(self._settings.spacing, backoff) * (1 + self._settings.random())
        self._held = {version: entry for version, entry in self._held.items() if not self._is_old(version)}
        self._advance(now)

    def _advance(self, now: float) -> None:
        """Applies the held events that follow the state, and times the oldest one that remains."""
        apply = self._settings.apply
        while apply and not self._loading and self._version is not None and self._version + 1 in self._held:
            self._version += 1
            event, _ = self._held.pop(self._version)
            try:
                self._state = apply(self._state, event)
            except Exception as error:
                self._error = error
                self._version = None
                self._miss(now)
        oldest = next(iter(self._held.values()), None)
        self._hole_at = math.inf if oldest is None else oldest[1] + self._settings.hole

    def _drop_held(self) -> None:
        self._held.clear()
        self._hole_at = math.inf

    def _miss(self, now: float) -> None:
        self._stale = True
        self._missed = True
        self._request(now, MISSED_JITTER)

    def _request(self, now: float, jitter: float) -> None:
        """Schedules a load within `jitter` spacings."""
        if not self._requested:
            self._requested = True
            self._load_at = min(self._load_at, now + jitter * self._settings.spacing * self._settings.random())
