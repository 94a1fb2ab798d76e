"""Serves the requests of the router's http_procedures."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple, Protocol, TypeAlias

from .._values import Result
from ..errors import NO_SUCH_PROCEDURE, WampError
from . import _json
from ._rules import Access, Rules, logger
from ._settings import read_secret
from ._signatures import find_signature_problem

MAX_BODY_BYTES = 32 << 20

_LOGIN_DENIED = {"error": "wamp.error.authentication_denied"}


@dataclass(frozen=True, slots=True)
class Caller:
    session: int
    authid: str
    authrole: str


@dataclass(frozen=True, slots=True)
class Call:
    """A client's call of a procedure."""

    realm: str
    procedure: str
    args: list[Any]
    kwargs: dict[str, Any]
    caller: Caller | None
    """It is None unless the caller is disclosed."""
    details: dict[str, Any]
    """The call's `x_` options, such as `x_key`, the key of an outbox's record. The caller chooses them."""


@dataclass(frozen=True, slots=True)
class Login:
    """A client's attempt to log in."""

    realm: str
    authid: str
    """The name that the client claims."""
    details: dict[str, Any] = field(repr=False)
    """Has `authmethod`. Check it, because only the method "ticket" has a `ticket`."""


class Response(NamedTuple):
    """What the route must send. The fields are in the order of the arguments of Django's HttpResponse."""

    body: bytes
    content_type: str
    status: int


class Headers(Protocol):
    def items(self) -> Iterable[tuple[str, str]]: ...


Handler: TypeAlias = Callable[[Headers, bytes], Response]
Procedure: TypeAlias = Callable[[Call], object]
Authenticator: TypeAlias = Callable[[Login], Mapping[str, Any] | None]


def _refusal(status: int, text: str) -> Response:
    return Response(text.encode(), "text/plain; charset=utf-8", status)


@dataclass(frozen=True, slots=True, kw_only=True, repr=False)
class Dispatcher:
    """Verifies requests, and passes them to the application's functions."""

    http_secret: str | None
    realm: str | None
    rules: Rules
    procedures: Mapping[str, Procedure]
    authenticate: Authenticator | None
    allow_empty_ticket: bool

    def handle(self, headers: Headers, body: bytes) -> Response:
        try:
            if not isinstance(body, bytes | bytearray):
                raise TypeError("the body must be bytes: pass it before anything parses it")
            if len(body) > MAX_BODY_BYTES:
                return _refusal(413, f"the body has more than {MAX_BODY_BYTES} bytes")
            secrets = read_secret("http_secret", self.http_secret)
            if problem := find_signature_problem(secrets, {name.lower(): text for name, text in headers.items()}, body):
                return _refusal(401, problem)
            return Response(_json.encode(self._dispatch(_json.decode(body))), "application/json", 200)
        except Exception:
            logger.exception("the handler failed")
            return _refusal(500, "the handler failed: see the backend's log")

    def _dispatch(self, request: dict[str, Any]) -> object:
        """The router's mark selects the function, because a client can choose the procedure's name and arguments."""
        match request.get("router"):
            case "authorizer":
                return self._authorize(*request["args"][:4])
            case "authenticator":
                return self._log_in(Login(*request["args"][:3]))
            case None:
                return self._invoke(request)
            case mark:
                raise ValueError(f"the router's request {mark!r} is unknown: update the package kleeblatt")

    def _check_realm(self, realm: str) -> None:
        if self.realm and realm != self.realm:
            raise ValueError(
                f"the backend serves the realm {self.realm}, not {realm!r}: change realm here or in http_procedures"
            )

    def _authorize(self, session: dict[str, Any], uri: str, action: Any, options: dict[str, Any]) -> object:
        realm = session.get("realm", "")
        self._check_realm(realm)
        match: Any = options.get("match") or "exact"
        access = Access(realm, session["authrole"], session.get("claims", {}), uri, action, match)
        return {"args": [self.rules.decide(session["authid"], access)]}

    def _log_in(self, login: Login) -> object:
        self._check_realm(login.realm)
        # The router omits an empty ticket, and a query for None can match any user without a key.
        lacks_ticket = login.details.get("authmethod") == "ticket" and not login.details.get("ticket")
        if self.authenticate is None or (lacks_ticket and self.allow_empty_ticket is not True):
            return _LOGIN_DENIED
        identity = self.authenticate(login)
        if not identity:
            return _LOGIN_DENIED
        if not isinstance(identity, Mapping) or not isinstance(identity.get("role"), str):
            raise TypeError("authenticate returned no role: return {'role': ROLE} or None")
        return {"args": [identity]}

    def _invoke(self, request: dict[str, Any]) -> object:
        realm, uri, caller = request["realm"], request["procedure"], request["caller"]
        self._check_realm(realm)
        if uri not in self.procedures:
            return {"error": NO_SUCH_PROCEDURE, "args": ["the backend has no such procedure"]}
        disclosed = caller and Caller(caller["session"], caller["authid"], caller["authrole"])
        call = Call(realm, uri, request["args"], request["kwargs"], disclosed, request.get("details", {}))
        try:
            value = self.procedures[uri](call)
        except WampError as error:
            return {"error": error.uri, "args": error.args, "kwargs": error.kwargs}
        if isinstance(value, Result):
            return {"args": value.args, "kwargs": value.kwargs}
        return {"args": [] if value is None else [value]}
