"""A publication that is sent again must not bring back a retained value that the session has cleared since."""

from collections.abc import Callable, Iterable
from typing import Any

from . import errors
from .errors import WampError

CLEAR_RETAINED = "kleeblatt.retained.clear"
# The number of clears after which the needless entries are removed.
CLEARS_PER_SWEEP = 1024
# After any other error, the clear may have taken effect.
_REFUSALS = (errors.NOT_AUTHORIZED, errors.AUTHORIZATION_FAILED, errors.UNAVAILABLE)


class ClearedTopics:
    """Has at most CLEARS_PER_SWEEP topics besides those of the publications that can be sent again."""

    def __init__(self, list_repeatable: Callable[[], Iterable[str]]) -> None:
        self._list_repeatable = list_repeatable
        # The number of the session's last publication before each topic's latest clear.
        self._last_numbers: dict[str, int] = {}
        self._clear_count = 0

    def record(self, topic: str, last_number: int) -> None:
        self._last_numbers[topic] = last_number

        self._clear_count += 1
        if self._clear_count % CLEARS_PER_SWEEP == 0:
            needed = self._last_numbers.keys() & self._list_repeatable()
            self._last_numbers = {cleared: self._last_numbers[cleared] for cleared in needed}

    def on_error(self, topic: str, error: WampError) -> None:
        if error.uri in _REFUSALS:
            self._last_numbers.pop(topic, None)

    def drop_retain_if_cleared(self, topic: str, number: int, options: dict[str, Any]) -> None:
        if number <= self._last_numbers.get(topic, 0):
            for name in ("retain", "x_retain_for", "x_retain_required"):
                options.pop(name, None)
