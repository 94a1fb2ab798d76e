"""The values that the client and the application exchange."""

from dataclasses import dataclass
from typing import Any, Generic, Literal, TypeAlias, TypeVar

from .errors import WampError

Message: TypeAlias = list[Any]
Match: TypeAlias = Literal["exact", "prefix", "wildcard"]
Invoke: TypeAlias = Literal["single", "roundrobin", "random", "first", "last"]
State: TypeAlias = Literal["connecting", "connected", "lost", "closed"]
S = TypeVar("S")


class Result:
    """A result with several values or with keyword values. A procedure can also return or yield one."""

    __slots__ = ("args", "kwargs")

    def __init__(self, /, *args: Any, **kwargs: Any) -> None:
        self.args = args
        self.kwargs = kwargs

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Result) and (self.args, self.kwargs) == (other.args, other.kwargs)

    def __repr__(self) -> str:
        values = [repr(value) for value in self.args]
        values += [f"{name}={value!r}" for name, value in self.kwargs.items()]
        return f"Result({', '.join(values)})"


@dataclass(frozen=True, slots=True)
class Return:
    """Yield this to end a generator procedure with a result, because an async generator cannot return a value."""

    value: Any = None


@dataclass(frozen=True, slots=True)
class Progress:
    """One progressive result of a call."""

    value: Any
    attempt: int
    """Counts from 1. When it changes, an idempotent call has started over: discard the earlier values."""


@dataclass(slots=True)
class Event:
    """One publication, as a subscriber receives it."""

    args: list[Any]
    kwargs: dict[str, Any]
    topic: str
    """The topic that the event was published to, also for a pattern subscription."""
    publication: int
    """The publication id, which is the same for all subscribers."""
    details: dict[str, Any]
    """WAMP details such as `retained`, `publisher_authid` and `x_` options. Past events have `past` and `timestamp`."""

    @property
    def cleared(self) -> bool:
        """With `get_retained`: the topic's value was cleared or has expired, and `args` is empty."""
        return self.details.get("_cleared") is True


@dataclass(frozen=True, slots=True)
class Gap:
    """A notice that subscriptions may have missed events."""

    reason: str
    """The cause, such as "evicted". Later versions may add reasons, so base decisions on `complete`."""
    topics: tuple[str, ...]
    """The affected subscriptions, by the topic or pattern that was passed to `subscribe`."""
    complete: bool = False
    """True if only unacknowledged publications can be missing. If false, reload your state."""
    node: str = ""
    """The node where the events were published, if it is known."""


@dataclass(frozen=True, slots=True)
class NotRecorded:
    """A notice that an event was delivered, but that a history of its topic has not recorded it."""

    topic: str
    publication: int
    """The publication id, which `publish` returns."""
    reason: str
    """The cause, such as "too_large". Later versions may add reasons."""


@dataclass(frozen=True, slots=True)
class Status:
    """The state of a session's connection, with the event that caused this report."""

    state: State
    """While it is "connecting" or "lost", the client is trying to connect."""
    text: str
    """A human-readable description. Its wording may change between versions."""
    url: str | None = None
    previous_url: str | None = None
    """Set only in the first status after a reconnect."""
    complete: bool | None = None
    """False if kept subscriptions may have missed events. None if there are none, or the resume is delayed."""
    gaps: tuple[Gap, ...] = ()
    """The gaps since the previous "connected" status."""
    replayed: int = 0
    """The number of events that the router replayed."""
    pending: bool = False
    """True if the resume has not finished, so more events or a gap may follow."""
    error: WampError | None = None
    """Why the session closed or changed its user, or why the router ended `topic` or `procedure`."""
    topic: str | None = None
    procedure: str | None = None


@dataclass(frozen=True, slots=True)
class Member:
    """A user who is a member of a topic, with any number of sessions."""

    authid: str
    state: dict[str, Any]
    """The state that the user has set last. The user chooses it, so treat it as untrusted input."""


@dataclass(frozen=True, slots=True)
class PresenceChange:
    """The members of a topic, and the difference from the previous list. In the first one, all members have joined."""

    members: tuple[Member, ...]
    joined: tuple[Member, ...] = ()
    updated: tuple[Member, ...] = ()
    left: tuple[Member, ...] = ()


@dataclass(frozen=True, slots=True)
class Snapshot(Generic[S]):
    """The result of the function `load` of a sync."""

    state: S
    version: int | None = None
    """The topic's counter in the same database snapshot. It is required with `apply`."""


@dataclass(frozen=True, slots=True)
class SyncView(Generic[S]):
    """What a sync shows at one moment."""

    status: Literal["loading", "live", "stale", "ended"]
    """It is "stale" if the client is offline, has missed events or could not load. "ended" is final."""
    state: S | None = None
    """None while the status is "loading" or "ended"."""
    error: BaseException | None = None
    """The failure of the latest load or of `apply`, or the cause of the end. A successful load clears it."""


def payload_of(message: Message, start: int) -> tuple[list[Any], dict[str, Any]]:
    """Returns the arguments and keyword arguments of a message, which begin at index `start`."""
    count = len(message) - start
    if count <= 0:
        return [], {}
    args = message[start]
    if type(args) is not list:
        # In payload passthru mode, one binary value replaces the list.
        args = [args] if args else []
    if count == 1:
        return args, {}
    return args, message[start + 1] or {}


def value_of(args: list[Any], kwargs: dict[str, Any]) -> Any:
    """Returns a single argument as it is, None for no argument, and anything more as a Result."""
    if kwargs or len(args) > 1:
        result = Result(*args)
        result.kwargs = kwargs
        return result
    return args[0] if args else None


def result_of(message: Message) -> Any:
    """Returns the value of a RESULT message."""
    return value_of(*payload_of(message, 3))


def error_of(uri: str, args: list[Any], kwargs: dict[str, Any]) -> WampError:
    """Returns a received error."""
    error = WampError(uri, *args)
    error.kwargs = kwargs
    error._is_from_request = True
    return error


def uri_component(value: str | int) -> str:
    """Encodes a value as the node does for the placeholders of template rules: "joe.smith" becomes "joe%2Esmith"."""
    return "".join(_escape(character) for character in str(value))


def _escape(character: str) -> str:
    # isspace also accepts the separators U+001C to U+001F, which are not Unicode white space.
    if character in ".#%" or (character.isspace() and not "\x1c" <= character <= "\x1f"):
        return "".join(f"%{byte:02X}" for byte in character.encode())
    return character
