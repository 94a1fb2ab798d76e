"""The exceptions of the client, and the error URIs that it acts on."""

from typing import Any

AUTHENTICATION_FAILED = "wamp.error.authentication_failed"
AUTHORIZATION_FAILED = "wamp.error.authorization_failed"
CANCELED = "wamp.error.canceled"
FEATURE_NOT_SUPPORTED = "wamp.error.feature_not_supported"
INVALID_ARGUMENT = "wamp.error.invalid_argument"
NETWORK_FAILURE = "wamp.error.network_failure"
NO_AVAILABLE_CALLEE = "wamp.error.no_available_callee"
NO_SUCH_PROCEDURE = "wamp.error.no_such_procedure"
NO_SUCH_SUBSCRIPTION = "wamp.error.no_such_subscription"
NOT_AUTHORIZED = "wamp.error.not_authorized"
PAYLOAD_SIZE_EXCEEDED = "wamp.error.payload_size_exceeded"
PROCEDURE_ALREADY_EXISTS = "wamp.error.procedure_already_exists"
PROTOCOL_VIOLATION = "wamp.error.protocol_violation"
RUNTIME_ERROR = "wamp.error.runtime_error"
TIMEOUT = "wamp.error.timeout"
UNAVAILABLE = "wamp.error.unavailable"

CLOSED = "kleeblatt.error.closed"
EVICTED = "kleeblatt.error.evicted"
MAY_HAVE_RUN = "kleeblatt.error.may_have_run"
OUTBOX_FULL = "kleeblatt.error.outbox_full"
REJECTED = "kleeblatt.error.rejected"
REVOKED = "kleeblatt.error.revoked"
RUN_FAILED = "kleeblatt.error.run_failed"
RUN_LOST = "kleeblatt.error.run_lost"
RUN_UNREACHABLE = "kleeblatt.error.run_unreachable"
SIGNED_OUT = "kleeblatt.error.signed_out"
STORAGE_FAILED = "kleeblatt.error.storage_failed"
USER_CHANGED = "kleeblatt.error.user_changed"

# The router's errors for a call whose callee, or the callee's node, was lost.
CALLEE_LOST = frozenset({CANCELED, NETWORK_FAILURE})
# Errors after which the same request may succeed later.
TRANSIENT = CALLEE_LOST | {UNAVAILABLE, TIMEOUT, AUTHORIZATION_FAILED}


class WampError(Exception):
    """An error from the router, a callee or this client. Match on `uri`, not on the message.

    Raise one in a procedure to return an error with your own URI and arguments.
    """

    # The URI of a subclass that always has the same one.
    _fixed_uri = ""
    # The detail x_cause of an ERROR message, or "". It is None for other errors, such as a revocation.
    _router_cause: str | None = None
    # A request has failed with it, so `hide_errors` does not take it for a handler's own error.
    _is_from_request = False

    def __init__(self, uri: str, /, *args: Any, **kwargs: Any) -> None:
        if self._fixed_uri and not args and " " in str(uri):
            # Celery rebuilds an exception from its class and `args`, which have only the message.
            args = (uri,)
            uri = self._fixed_uri
        self.uri = uri
        self.args = args
        self.kwargs = kwargs

    def __str__(self) -> str:
        if self.args and isinstance(self.args[0], str):
            return f"{self.uri}: {self.args[0]}"
        return str(self.uri)

    def __repr__(self) -> str:
        values = [repr(value) for value in (self.uri, *self.args)]
        values += [f"{name}={value!r}" for name, value in self.kwargs.items()]
        return f"{type(self).__name__}({', '.join(values)})"

    def __reduce__(self) -> tuple[Any, ...]:
        # Celery and multiprocessing pickle exceptions, and the default would pass `args` to the constructor.
        return _unpickle, (type(self), self.args), self.__dict__


def _request_error(uri: str, text: str) -> WampError:
    """Returns an error with which the client itself fails a request."""
    error = WampError(uri, text)
    error._is_from_request = True
    return error


def _unpickle(cls: type[WampError], args: tuple[Any, ...]) -> WampError:
    error = cls.__new__(cls)
    error.args = args
    return error


class Timeout(WampError, TimeoutError):
    """The `timeout` of a request has expired. The request may still have taken effect."""

    _fixed_uri = TIMEOUT
    _is_from_request = True


class ConnectionLost(WampError):
    """The connection closed before the response arrived, so the request may have taken effect."""

    _fixed_uri = MAY_HAVE_RUN
    _is_from_request = True


class SessionAborted(WampError):
    """The router has closed the connection because of this request, or would close it. The request is not repeated."""

    _is_from_request = True


class SessionClosed(WampError):
    """The session is closed, or has not been opened."""

    _fixed_uri = CLOSED
    _is_from_request = True


class SignedOut(WampError):
    """Raise this in a token function to close the session permanently."""

    def __init__(self, message: str = "the user signed out") -> None:
        super().__init__(SIGNED_OUT, message)


class UserChanged(WampError):
    """The client has logged in as another user, so it does not send what the previous user had requested."""

    _is_from_request = True

    def __init__(self, message: str) -> None:
        super().__init__(USER_CHANGED, message)


class Rejected(WampError):
    """Raise this in the callee of an outbox for a record that can never succeed, so that it is not sent again."""

    def __init__(self, /, *args: Any, **kwargs: Any) -> None:
        super().__init__(REJECTED, *args, **kwargs)


class OutboxFull(WampError):
    """The outbox has reached `max_bytes`, and has not accepted the record."""

    def __init__(self, message: str) -> None:
        super().__init__(OUTBOX_FULL, message)


class StorageError(WampError):
    """The storage of an outbox is full, damaged, in use, or belongs to another outbox."""

    def __init__(self, message: str) -> None:
        super().__init__(STORAGE_FAILED, message)


class FinalError(Exception):
    """Raise this in `load` if a retry cannot succeed, for example after HTTP 403 or 404. It ends the sync."""
