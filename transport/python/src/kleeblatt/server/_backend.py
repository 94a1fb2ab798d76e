"""The class through which an application uses this package."""

import math
import secrets
import time
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from .._values import value_of
from ._bridge import Bridge, encode
from ._handler import Authenticator, Dispatcher, Handler, Procedure
from ._publications import Publication, Published, encode_publication, publish_list
from ._rules import Check, Entry, Rules, require_plain_function
from ._settings import UserId, authid_of, read_secret
from ._signatures import sign_token

DEFAULT_TIMEOUT = 5


class Backend:
    """Connects at its first request. Each setting is checked when it is used, so a build needs no secrets.

    The defaults match the configuration that `kleeblatt init` writes.

    Args:
        url: The HTTP URL of the proxy, or those of the nodes. A request that had no effect goes to the next one.
        authid: The backend's user at the bridge.
        password: That user's password, from secrets/backend.password.
        token_secret: Signs users' tokens with HS256, from secrets/token.secret.
        issuer: The `iss` claim.
        audience: The `aud` claim.
        http_secret: Verifies the router's requests, from secrets/http.secret. Separate several with white space.
        realm: Restricts tokens, requests and the handler to one realm. By default, requests go to the bridge's realm.
    """

    def __init__(
        self,
        url: str | Sequence[str] | None = None,
        *,
        authid: str = "backend",
        password: str | None = None,
        token_secret: str | None = None,
        issuer: str = "app",
        audience: str = "kleeblatt",
        http_secret: str | None = None,
        realm: str | None = None,
    ) -> None:
        self._bridge = Bridge(url, authid, password, realm)
        self._token_secret = token_secret
        self._http_secret = http_secret
        self._issuer = issuer
        self._audience = audience
        self._realm = realm

    def token(self, user: UserId, *, claims: Mapping[str, Any] | None = None, expires_in: float = 900) -> str:
        """Signs a token with which the user logs in. `claims` may have `jti`, but no other claim that this sets."""
        if not 0 < expires_in < math.inf:
            raise ValueError("expires_in must be a positive number of seconds")
        # With whole seconds, a revocation would also cover the tokens that follow it within the same second.
        now = math.floor(time.time() * 1000) / 1000
        own: dict[str, object] = {"iss": self._issuer, "aud": self._audience, "sub": authid_of(user)}
        own |= {"iat": now, "exp": math.ceil(now + expires_in)}
        if self._realm:
            own["realms"] = [self._realm]
        claims = {"jti": secrets.token_hex(16), **(claims or {})}
        if conflicts := own.keys() & claims.keys():
            raise ValueError(f"token sets the claim {min(conflicts)} itself: remove it from claims")
        return sign_token(read_secret("token_secret", self._token_secret), {**claims, **own})

    def publish(
        self,
        topic: str,
        /,
        *args: Any,
        kwargs: Mapping[str, Any] | None = None,
        options: Mapping[str, Any] | None = None,
        timeout: float = DEFAULT_TIMEOUT,
    ) -> Published:
        """Returns when a node has accepted the event, or raises BridgeError.

        `options` has WAMP's names, such as `exclude_authid`. `timeout` is in seconds, for all attempts together.
        """
        published: Published = self._bridge.send(encode_publication(topic, args, kwargs, options), timeout)
        return published

    def publish_all(
        self, publications: Iterable[Publication], /, *, timeout: float = DEFAULT_TIMEOUT
    ) -> list[Published]:
        """Publishes any number of events in order, with as few requests as possible.

        It checks all events before it sends any, and raises PublishAllError unless a node has accepted all.
        `timeout` applies to each request.
        """
        return publish_list(publications, lambda message: self._bridge.send(message, timeout))

    def call(
        self,
        procedure: str,
        /,
        *args: Any,
        kwargs: Mapping[str, Any] | None = None,
        options: Mapping[str, Any] | None = None,
        timeout: float = DEFAULT_TIMEOUT,
    ) -> Any:
        """Returns a single result as it is, and anything more as a `kleeblatt.Result`, or raises BridgeError."""
        options = {"timeout": math.ceil(timeout * 1000), **(options or {})}
        reply = self._bridge.send(encode("call", procedure, args, kwargs, options), timeout)
        return value_of(reply["args"], reply.get("kwargs", {}))

    def recheck(self, user: UserId, *, wait: bool = True, timeout: float = DEFAULT_TIMEOUT) -> None:
        """Makes all nodes authorize the user's subscriptions and registrations again. Call it after the commit.

        By default, it returns when every node has applied the decisions. That needs another free worker of your
        backend, so use it in a job. With `wait=False`, the cluster finishes the recheck, and events flow until then.
        It raises BridgeError if a node stays unconfirmed. It cannot withdraw a right that is in the user's token.
        """
        self._bridge.recheck(authid_of(user), wait is not False, timeout)

    def handler(
        self,
        *,
        allow: Mapping[str, Check | Entry] | None = None,
        procedures: Mapping[str, Procedure] | None = None,
        authenticate: Authenticator | None = None,
        allow_empty_ticket: bool = False,
    ) -> Handler:
        """Returns a function from the headers and raw body of a POST to its Response, for `http_procedures`.

        An exception of your functions causes status 500, and goes to the logger `kleeblatt.server`.

        Args:
            allow: The authorizer. A key is a URI in which `:name` matches one component. A function stands for
                `Entry(subscribe=function)`. The most specific entry with the action decides, and the rest is denied.
            procedures: The procedures that clients call, by their URI. Raise WampError to send the caller an error.
            authenticate: The authenticator. It returns a dict with `role` and optionally `authid`, or None to reject.
            allow_empty_ticket: Passes a login with an empty ticket to `authenticate`, instead of denying it.
        """
        procedures = dict(procedures or {})
        for uri, procedure in procedures.items():
            require_plain_function(f"procedures[{uri!r}]", procedure)
        if authenticate is not None:
            require_plain_function("authenticate", authenticate)
        return Dispatcher(
            http_secret=self._http_secret,
            realm=self._realm,
            rules=Rules(allow or {}),
            procedures=procedures,
            authenticate=authenticate,
            allow_empty_ticket=allow_empty_ticket,
        ).handle
