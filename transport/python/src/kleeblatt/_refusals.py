"""Which refusals of a sync are final: clauses 14.14 and 14.15 of the client specification."""

from collections.abc import Callable

from . import errors
from ._client import Client
from ._connection import is_authorizer_exception
from .errors import WampError

MAX_SYNC_BACKOFF = 10


class Refusals:
    """The consecutive refusals of one subscription. `on_wait` gets each error that delays the next attempt."""

    def __init__(self, client: Client, on_wait: Callable[[WampError], None]) -> None:
        self._client = client
        self._on_wait = on_wait
        self.reset()

    def reset(self) -> None:
        self._failures = 0
        self._has_tried_new_token = False

    async def wait_for_retry(self, error: WampError) -> bool:
        """Returns True when the request is to be repeated, or False if the error is final."""
        if error.uri != errors.NOT_AUTHORIZED or error._router_cause is None:
            return False
        if is_authorizer_exception(error):
            self._has_tried_new_token = False
            await self._back_off(error)
            return True
        connection = self._client.requests.connection
        if self._has_tried_new_token or connection is None or connection.refresh_token is None:
            return False
        self._on_wait(error)
        while connection.current and (failure := await connection.refresh_token()):
            await self._back_off(failure)
        # The token of another connection may be older than the refusal.
        self._has_tried_new_token = connection.current
        return True

    async def _back_off(self, error: WampError) -> None:
        self._on_wait(error)
        self._failures += 1
        await self._client.timers.sleep(self._client.settings.timings.backoff(self._failures + 2, MAX_SYNC_BACKOFF))
