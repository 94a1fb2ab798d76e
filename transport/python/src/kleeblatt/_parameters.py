"""The keyword parameters of `connect`, `publish` and `register`, and their translation for the router."""

from collections.abc import Callable, Collection, Mapping
from ssl import SSLContext
from typing import Any, Literal, TypedDict

from . import _checks
from ._codec import Codec
from ._proxy import choose_proxies
from ._runs import Resumable
from ._service import ServiceSettings
from ._settings import Settings, Timings
from ._values import Invoke, Match, NotRecorded, Status
from .auth import Auth

MATCH_POLICIES = ("exact", "prefix", "wildcard")
INVOKE_POLICIES = ("single", "roundrobin", "random", "first", "last")


class ConnectOptions(TypedDict, total=False):
    realm: str
    """The realm to join. Default: "realm1"."""
    agent: str
    """The program's name, which operators see in `kleeblatt sessions`. Default: "kleeblatt-python"."""
    auth: Auth | None
    """The credentials. Without them the session is anonymous."""
    serializer: Literal["msgpack", "json"]
    """The wire format. Default: "msgpack"."""
    wait: bool
    """Retry until a node accepts the client, instead of failing when none does."""
    background: bool
    """Return at once, and connect in the background. Requests wait for the connection."""
    on_status: Callable[[Status], Any] | None
    """Called on connection changes and gaps, and when the router ends a subscription or registration."""
    on_not_recorded: Callable[[NotRecorded], Any] | None
    """Called for each acknowledged event that a history has not recorded. Without it, a warning is logged."""
    silence_timeout: float | None
    """Seconds within which the client leaves an unresponsive node. Default: 10."""
    token_timeout: float | None
    """Seconds that a function in `auth` may take. Default: 10."""
    ssl: SSLContext | None
    """For `wss://` URLs. Default: the system's certificate authorities."""
    headers: Mapping[str, str]
    """Further HTTP headers for the WebSocket handshake."""
    compression: bool
    """Offer permessage-deflate."""
    proxy: str | bool | None
    """The URL of an HTTP proxy, or True for the one in `https_proxy`, `http_proxy` and `no_proxy`. Default: none."""
    backpressure: bool
    """Stop reading while a slow handler has a full queue, instead of ending its subscription. Default: True."""
    hide_errors: bool
    """Send a fixed text to the caller of a procedure that raises anything but its own `WampError`. Default: True."""


class PublishOptions(TypedDict, total=False):
    exclude_me: bool
    """Do not deliver the event to this session. Default: True."""
    disclose_me: bool
    """Reveal this session's id, authid and role to the subscribers."""
    retain: bool
    """Store the event as the topic's retained event. The router refuses an event that it cannot store."""
    retain_for: float | None
    """Retain the event for this many seconds. Implies `retain`."""
    exclude: Collection[int]
    exclude_authid: Collection[str]
    exclude_authrole: Collection[str]
    eligible: Collection[int]
    eligible_authid: Collection[str]
    eligible_authrole: Collection[str]
    options: Mapping[str, Any] | None
    """Custom options such as `x_traceparent`, which subscribers find in `details`."""


class RegisterOptions(TypedDict, total=False):
    match: Match
    invoke: Invoke
    """How the router chooses among several callees. Default: "single", which allows only one."""
    concurrency: int
    """The maximum number of concurrent calls. If set, a call counts until its handler has ended. Default: 1024."""
    free_on_cancel: bool
    """Stop counting a call towards `concurrency` when its caller gives up."""
    disclose_caller: bool
    """Reveal each caller's session id, authid and role in `current_call()`."""
    force_reregister: bool
    """Take over the procedure from an earlier session of the same user."""
    shard: str
    """The name by which this callee owns routing keys. Keep it across restarts. Default: a random name."""
    resumable: bool | Resumable
    """Let callers use `stream`."""
    options: Mapping[str, Any] | None
    """Further options such as `x_barrier`."""


def _check_names(method: str, given: Mapping[str, Any], known: Collection[str]) -> None:
    for name in given:
        if name not in known:
            raise TypeError(f"{method}() got an unexpected keyword argument {name!r}: {_advice(method, known)}")


def _advice(method: str, known: Collection[str]) -> str:
    if method == "publish":
        return "pass the event's keyword arguments as kwargs={...}"
    return f"it accepts {', '.join(known)}"


def connect_settings(urls: Any, given: ConnectOptions) -> Settings:
    _check_names("connect", given, ConnectOptions.__annotations__)
    if not isinstance(given.get("auth"), Auth | None):
        raise TypeError(
            "auth must be a login method, such as kleeblatt.Token(token) or kleeblatt.Scram(user, password)"
        )
    if not isinstance(given.get("ssl"), SSLContext | None):
        raise TypeError("ssl must be an ssl.SSLContext")
    checked_urls = _checks.urls(urls)
    if given.get("ssl") is not None and not all(url.startswith("wss:") for url in checked_urls):
        raise ValueError("ssl is set, but a URL would not use it: begin every URL with wss://")
    _checks.function("on_status", given.get("on_status"))
    _checks.function("on_not_recorded", given.get("on_not_recorded"))
    headers = _checks.dictionary("headers", given.get("headers", {}))
    for name, value in headers.items():
        line = name + _checks.text(f"the header {name}", value)
        if not (line.isascii() and line.isprintable()):
            raise ValueError(f"the header {name!r} must consist of printable ASCII characters")
    return Settings(
        urls=checked_urls,
        realm=_checks.text("realm", given.get("realm", "realm1")),
        agent=_checks.text("agent", given.get("agent", "")) or "kleeblatt-python",
        auth=given.get("auth"),
        serializer=_checks.choice("serializer", given.get("serializer", "msgpack"), ("msgpack", "json")),
        wait=_checks.flag("wait", given.get("wait", False)),
        background=_checks.flag("background", given.get("background", False)),
        on_status=given.get("on_status"),
        on_not_recorded=given.get("on_not_recorded"),
        silence_timeout=_checks.seconds("silence_timeout", given.get("silence_timeout", 10)),
        token_timeout=_checks.seconds("token_timeout", given.get("token_timeout", 10)),
        ssl=given.get("ssl"),
        headers=headers,
        compression=_checks.flag("compression", given.get("compression", False)),
        proxies=choose_proxies(given.get("proxy"), checked_urls),
        backpressure=_checks.flag("backpressure", given.get("backpressure", True)),
        hide_errors=_checks.flag("hide_errors", given.get("hide_errors", True)),
    )


_PUBLISH_CHECKS: dict[str, Callable[[str, Any], Any]] = {
    "exclude_me": _checks.flag,
    "disclose_me": _checks.flag,
    "retain": _checks.flag,
    "exclude": _checks.ids,
    "exclude_authid": _checks.names,
    "exclude_authrole": _checks.names,
    "eligible": _checks.ids,
    "eligible_authid": _checks.names,
    "eligible_authrole": _checks.names,
}


def publish_options(codec: Codec, given: PublishOptions) -> dict[str, Any]:
    _check_names("publish", given, PublishOptions.__annotations__)
    options = _checks.custom_options(codec, given.get("options"))
    _checks.recipients(options)
    for name, value in given.items():
        if name in _PUBLISH_CHECKS:
            options[name] = _PUBLISH_CHECKS[name](name, value)
    if given.get("retain_for") is not None:
        options["retain"] = True
        options["x_retain_for"] = _checks.milliseconds("retain_for", given["retain_for"])
    if options.get("retain"):
        options.setdefault("x_retain_required", True)
    return options


def service_settings(codec: Codec, timings: Timings, procedure: str, given: RegisterOptions) -> ServiceSettings:
    _check_names("register", given, RegisterOptions.__annotations__)
    options = _checks.custom_options(codec, given.get("options"))
    options["match"] = _checks.choice("match", given.get("match", "exact"), MATCH_POLICIES)
    options["invoke"] = _checks.choice("invoke", given.get("invoke", "single"), INVOKE_POLICIES)
    options["concurrency"] = _checks.whole("concurrency", given.get("concurrency", 1024), 1)
    for name in ("disclose_caller", "force_reregister"):
        if _checks.flag(name, given.get(name, False)):
            options[name] = True
    if "shard" in given:
        options["x_shard"] = _checks.text("shard", given["shard"])

    frees_on_cancel = _checks.flag("free_on_cancel", given.get("free_on_cancel", False))
    if "concurrency" in given and not frees_on_cancel:
        options["x_late_response"] = True

    resumable = given.get("resumable", False)
    if not isinstance(resumable, Resumable):
        if not _checks.flag("resumable", resumable):
            return ServiceSettings(_checks.text("procedure", procedure), options, None)
        resumable = Resumable()
    if options["match"] != "exact":
        raise ValueError("a pattern registration cannot be resumable")
    if resumable.keep_for < timings.min_keep_for:
        raise ValueError(f"keep_for must be at least {timings.min_keep_for} s, so that it outlasts a reconnect")
    return ServiceSettings(_checks.text("procedure", procedure), options, resumable)
