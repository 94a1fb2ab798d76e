"""Validates the application's arguments, because a router aborts the session of a client that sends a wrong type."""

import math
import re
from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Any
from urllib.parse import urlsplit

from ._codec import Codec

MAX_ID = 1 << 53
# The router's limits for the entries of a recipient filter, and for custom options.
MAX_FILTER_ENTRIES = 65536
MAX_CUSTOM_OPTIONS = 100
MAX_CUSTOM_BYTES = 8 << 10


def _wrong_type(name: str, expected: str, value: Any) -> TypeError:
    return TypeError(f"{name} must be {expected}, not {type(value).__name__}")


def text(name: str, value: Any) -> str:
    if not isinstance(value, str):
        raise _wrong_type(name, "a string", value)
    try:
        # This also turns a member of a string enumeration into its value.
        return value.encode().decode()
    except UnicodeError:
        raise ValueError(f"{name} is not valid Unicode") from None


def flag(name: str, value: Any) -> bool:
    if not isinstance(value, bool):
        raise _wrong_type(name, "True or False", value)
    return value


def whole(name: str, value: Any, least: int = 0) -> int:
    if not isinstance(value, int) or isinstance(value, bool):
        raise _wrong_type(name, "an integer", value)
    if not least <= value <= MAX_ID:
        raise ValueError(f"{name} must be between {least} and 2**53")
    return int(value)


def seconds(name: str, value: Any) -> float | None:
    """Returns a positive duration, or None for no limit."""
    if value is None:
        return None
    if not isinstance(value, int | float) or isinstance(value, bool):
        raise _wrong_type(name, "a number of seconds or None", value)
    if not value > 0:
        raise ValueError(f"{name} must be a positive number of seconds or None")
    return None if value > MAX_ID / 1000 else float(value)


def milliseconds(name: str, value: Any) -> int:
    """Converts a duration in seconds for the router, and rounds it up."""
    duration = seconds(name, value)
    if duration is None:
        raise ValueError(f"{name} must be a finite number of seconds")
    return max(1, math.ceil(round(duration * 1000, 3)))


def choice(name: str, value: Any, choices: Collection[str]) -> str:
    if text(name, value) not in choices:
        raise ValueError(f"{name} must be one of {', '.join(choices)}")
    return text(name, value)


def function(name: str, value: Any, *, optional: bool = True) -> None:
    if not callable(value) and not (optional and value is None):
        raise _wrong_type(name, "a function", value)


def dictionary(name: str, value: Any) -> dict[str, Any]:
    if not isinstance(value, Mapping):
        raise _wrong_type(name, "a dict", value)
    return {text(f"each key of {name}", key): entry for key, entry in value.items()}


def routing_key(name: str, value: Any) -> str | int:
    if isinstance(value, int) and not isinstance(value, bool) and -(1 << 63) <= value < 1 << 64:
        return int(value)
    if not isinstance(value, str):
        raise _wrong_type(name, "a string or a 64-bit integer", value)
    return text(name, value)


def _entries(name: str, value: Any) -> Collection[Any]:
    if not isinstance(value, Collection) or isinstance(value, str | bytes | bytearray | Mapping):
        raise _wrong_type(name, "a list", value)
    if len(value) > MAX_FILTER_ENTRIES:
        raise ValueError(f"{name} has more than {MAX_FILTER_ENTRIES} entries")
    return value


def ids(name: str, value: Any) -> list[int]:
    return [whole(f"each entry of {name}", entry, 1) for entry in _entries(name, value)]


def names(name: str, value: Any) -> list[str]:
    return [text(f"each entry of {name}", entry) for entry in _entries(name, value)]


_RESEMBLES_FILTER = re.compile("el+[ie]g|exclud", re.IGNORECASE)
_KNOWN_OPTION = re.compile("(eligible|exclude)(_authid|_authrole)?|exclude(_m|M)e")


def recipients(options: Any) -> None:
    """Rejects the options of a publication if the router would ignore a recipient filter, and send the event to all."""
    if not isinstance(options, Mapping):
        return

    for name, value in options.items():
        if not _RESEMBLES_FILTER.match(str(name)):
            continue
        if not _KNOWN_OPTION.fullmatch(name):
            raise ValueError(f"{name} is not a recipient filter: use eligible or exclude, or add _authid or _authrole")
        if name.startswith("eligible") and value is None:
            raise TypeError(f"{name} must be a list: pass [] for no subscriber, or omit the option for all")


# The router's options that have no parameter of their own.
_FURTHER_OPTIONS: dict[str, Callable[[str, Any], Any]] = {
    "x_barrier": whole,
    "x_retain_required": flag,
    "forward_timeout": flag,
    "runmode": text,
    "timeout": whole,
}
# The options that the client sets itself, and those for features that it does not announce.
_RESERVED_OPTIONS = frozenset(
    """acknowledge concurrency disclose_caller disclose_me eligible eligible_authid eligible_authrole exclude
    exclude_authid exclude_authrole exclude_me force_reregister get_retained invoke match ppt_scheme progress
    receive_progress retain rkey x_after x_early x_keep x_member x_newest x_once x_order x_owner x_presence
    x_retain_for x_shard x_volatile""".split()  # noqa: SIM905
)


def custom_options(codec: Codec, value: Any) -> dict[str, Any]:
    """Returns a copy of the argument `options`."""
    if value is None:
        return {}
    options = dictionary("options", value)
    for name, entry in options.items():
        if name in _RESERVED_OPTIONS:
            raise ValueError(f"options cannot contain {name}: use the method's own parameters")
        if name in _FURTHER_OPTIONS:
            _FURTHER_OPTIONS[name](name, entry)
    encoded = codec.encode([options])
    if len(options) > MAX_CUSTOM_OPTIONS or len(encoded) > MAX_CUSTOM_BYTES:
        raise ValueError(f"options exceeds {MAX_CUSTOM_OPTIONS} entries or 8 KiB: send the data as an argument")
    _limit_depth("options", codec.decode(encoded)[0])
    return dict(codec.decode(encoded)[0])


def state(codec: Codec, value: Any) -> dict[str, Any]:
    """Returns a copy of a member's state, which may also be a dataclass or a model."""
    copy = dictionary("state", codec.decode(codec.encode([value]))[0])
    _limit_depth("state", copy)
    return copy


def _limit_depth(name: str, value: Any) -> None:
    level = [value]
    for _ in range(100):
        containers = [entry for entry in level if isinstance(entry, list | dict)]
        level = [child for entry in containers for child in (entry.values() if isinstance(entry, dict) else entry)]
        if not level:
            return
    raise ValueError(f"{name} is nested more than 100 levels deep")


def body(codec: Codec, name: str, uri: Any, args: tuple[Any, ...], kwargs: Any) -> bytes:
    """Encodes the URI and the payload of a call or publication."""
    if not isinstance(uri, str):
        raise _wrong_type(name, "a string", uri)
    if kwargs is not None:
        return codec.encode([uri, args, dictionary("kwargs", kwargs)])
    return codec.encode([uri, args] if args else [uri])


def urls(value: Any) -> tuple[str, ...]:
    if not isinstance(value, Iterable):
        raise _wrong_type("urls", "a URL or a list of URLs", value)
    checked = tuple(_url(text("each URL", url)) for url in ([value] if isinstance(value, str) else value))
    if not checked:
        raise ValueError("urls is empty: pass at least one URL, such as ws://127.0.0.1:8080/ws")
    return checked


def _url(url: str) -> str:
    parts = urlsplit(url)
    valid = parts.scheme in ("ws", "wss", "http", "https") and parts.hostname and parts.port != 0
    if not valid or parts.fragment or parts.username is not None or any(c.isspace() or c == "," for c in parts.netloc):
        raise ValueError(f"invalid URL {url!r}: use ws://HOST:PORT/ws, and a list for several URLs")
    return parts._replace(scheme=parts.scheme.replace("http", "ws")).geturl()
