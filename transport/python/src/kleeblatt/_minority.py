"""Leaves a node that has lost more nodes than it reaches, if a node that reaches more accepts the client.

The old connection stays open until the partition ends, for the callers and callees that cannot move.
"""

import asyncio
import functools
import time
from collections.abc import Awaitable, Callable

from ._connection import Connection, MinorityNotice
from ._dialer import Dialer
from ._once import OnceStream
from ._queue import RequestQueue
from ._tasks import Tasks, wait_any

MAX_FORMER_CONNECTIONS = 4
# How long a former connection serves after the end of the partition, so that all nodes learn the new routes.
RETIRE_DELAY_SECONDS = 2
# How long new calls wait for the errors of a former connection, whose node may no longer respond.
FORMER_PATIENCE_SECONDS = 1


class MinorityWatcher:
    def __init__(
        self,
        tasks: Tasks,
        dialer: Dialer,
        requests: RequestQueue,
        once: OnceStream,
        on_found: Callable[[Connection, Connection], Awaitable[None]],
    ) -> None:
        self._tasks = tasks
        self._dialer = dialer
        self._requests = requests
        self._once = once
        self._on_found = on_found
        self._search: asyncio.Task[None] | None = None
        # The reach with which the search has begun.
        self._search_reach = 0
        self._is_closed = False

    def watch(self, connection: Connection) -> None:
        """Follows the notices of a connection that has become the current one."""
        connection.on_minority = functools.partial(self._on_notice, connection)
        self._on_notice(connection)

    def stop_search(self) -> None:
        if self._search is not None:
            self._search.cancel()
            self._search = None
            self._end_first_round()

    def _end_first_round(self) -> None:
        connection = self._requests.connection
        if connection is not None and connection.is_in_first_round:
            connection.is_in_first_round = False
            self._requests.flush()

    def close(self) -> None:
        self._is_closed = True
        self.stop_search()

    def _on_notice(self, connection: Connection) -> None:
        reach = connection.minority.reach
        if connection.is_former and not reach:
            self._tasks.spawn(self._retire_after_delay(connection, connection.minority))
        if not connection.current:
            return

        if reach and self._search is None:
            self._once.searched_at = time.time()

        # With a lower reach, the nodes that have refused the client may accept it. With a higher one, an attempt in
        # flight may lead to a node that is no better.
        if reach != self._search_reach:
            self.stop_search()
        if reach and self._search is None and not connection.is_draining and not self._is_closed:
            self._search_reach = reach
            connection.is_in_first_round = True
            self._search = self._tasks.spawn(self._leave(connection))

    async def _retire_after_delay(self, former: Connection, withdrawal: MinorityNotice) -> None:
        await former.timers.sleep(RETIRE_DELAY_SECONDS)
        if former.minority is withdrawal:
            former.retire(self._tasks)

    async def _leave(self, old: Connection) -> None:
        connection = await self._dialer.search_better_node(old, self._end_first_round)
        stay = self._once.remaining_stay
        if stay > 0:
            connection.leave_at_once()
            self._end_first_round()
            await asyncio.sleep(stay)
            connection = await self._dialer.search_better_node(old, self._end_first_round)

        self._search = None
        old.is_in_first_round = False
        if not old.current:
            connection.leave_at_once()
            return

        formers = self._dialer.formers
        formers.insert(0, old)
        old.closed.add_done_callback(lambda _: formers.remove(old))
        for oldest in [former for former in formers if former.takes_calls][MAX_FORMER_CONNECTIONS:]:
            oldest.retire(self._tasks)

        old.become_former()
        if old.has_calls:
            connection.awaits_earlier_calls = True
            self._tasks.spawn(self._await_earlier_calls(old, connection))
        await self._on_found(old, connection)

    async def _await_earlier_calls(self, former: Connection, connection: Connection) -> None:
        await wait_any(former.ping(), connection.timers.sleep(FORMER_PATIENCE_SECONDS))
        connection.awaits_earlier_calls = False
        self._requests.flush()
