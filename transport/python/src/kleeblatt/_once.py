"""The publications that are retried, or whose acknowledgement no caller awaits.

Those with `once` are numbered, so the router and subscribers' nodes can drop repeats.
"""

import asyncio
import copy
import functools
import os
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from . import errors
from ._connection import MAX_BUFFERED_BYTES, PUBLISH, Connection, Request
from ._queue import Condition, RequestQueue
from ._tasks import logger, reject, resolve, wait_all, wait_any
from ._values import Message
from .errors import ConnectionLost, WampError

# What a publication counts towards the limit besides its payload.
OVERHEAD_BYTES = 64
# Above this many unacknowledged publications or bytes, a publisher waits even with `acknowledge=False`.
BUSY_COUNT = 4096
BUSY_BYTES = 1 << 20


@dataclass(eq=False, slots=True)
class Publication:
    topic: str
    options: dict[str, Any]
    body: bytes
    # The option `once`.
    retries: bool
    # The caller waits for this future. If that is canceled, or the caller has returned, a failure is logged.
    outcome: "asyncio.Future[int | None]"
    # The caller waits for the acknowledgement, and not only for the sending.
    waits: bool
    # Its number in the stream, once it has been sent with x_once.
    number: int = 0
    # The latest attempt.
    request: Request | None = None
    # The error of an attempt that got no response. The publication waits for a retry.
    lost: WampError | None = None
    # An earlier attempt got no response, so it may have been published even if this one is refused.
    resent: bool = False


class OnceStream:
    def __init__(self, requests: RequestQueue, read_published: Callable[[str, Message], int]) -> None:
        self._loop = asyncio.get_running_loop()
        self._requests = requests
        self._read_published = read_published
        self._name = os.urandom(16).hex()
        self._last_number = 0
        # In the order of publishing.
        self._unacknowledged: dict[Publication, None] = {}
        self._bytes = 0
        # The latest publication, until it has ended.
        self.latest: Publication | None = None
        # The router's latest receipt. It orders the publications of a new session behind those of earlier ones.
        self._receipt = ""
        # The connection that has been given the receipt.
        self._connection: Connection | None = None
        # The publication with the receipt, until its response. Nothing follows it, so that it can be repeated if the
        # receipt is refused.
        self._blocking: Publication | None = None

    @property
    def idle(self) -> bool:
        return not self._unacknowledged

    @property
    def blocked(self) -> bool:
        return self._blocking is not None

    def is_held(self, publication: Publication | None) -> bool:
        """Reports whether a publication has yet to be sent or repeated."""
        if publication is None or publication not in self._unacknowledged:
            return False
        return publication.request is None or publication.lost is not None

    async def publish(
        self, topic: str, options: dict[str, Any], body: bytes, is_ready: Condition, retries: bool, waits: bool
    ) -> int | None:
        """Returns the publication id, or without `waits` None when a connection has taken the publication.

        Cancellation ends only the wait, and not the attempts.
        """
        count = len(self._unacknowledged)
        if count and self._bytes + len(body) > MAX_BUFFERED_BYTES:
            text = f"{count} publications ({self._bytes} bytes) are unacknowledged: await some of them first"
            raise errors._request_error(errors.UNAVAILABLE, text)

        publication = Publication(topic, options, body, retries, self._loop.create_future(), waits)
        self._unacknowledged[publication] = None
        self._bytes += len(body) + OVERHEAD_BYTES
        self.latest = publication

        connection = self._requests.available(is_ready)
        if connection is not None:
            self._send(publication, connection)
        else:
            send = functools.partial(self._send, publication)
            fail = functools.partial(self._fail, publication)
            self._requests.add(publication, is_ready, send, fail, has_own_limit=True)
        publication_id = await publication.outcome

        is_busy = count >= BUSY_COUNT or self._bytes > BUSY_BYTES
        if is_busy and publication.request is not None:
            await wait_any(publication.request.future)
        return publication_id

    def _send(self, publication: Publication, connection: Connection) -> None:
        options = {**publication.options, "acknowledge": True}
        # Other routers would pass these options on to subscribers.
        if connection.resumable and publication.retries:
            if not publication.number:
                self._last_number += 1
                publication.number = self._last_number
            options["x_once"] = (self._name, publication.number)
            if self._receipt and self._connection is not connection:
                options["x_after"] = self._receipt
                self._blocking = publication
            self._connection = connection
        on_published = functools.partial(self._on_published, publication)
        request = Request(
            self._loop.create_future(), PUBLISH, [options], publication.body, publication.topic, on_published
        )
        request.on_error = functools.partial(self._on_error, publication, connection)
        publication.lost = None
        publication.request = request
        connection.send_request(request)

        if not publication.waits:
            # The program may exit as soon as its caller returns.
            connection.socket.flush()
            resolve(publication.outcome)

    def _on_published(self, publication: Publication, message: Message) -> None:
        if publication in self._unacknowledged and len(message) > 3:
            self._receipt = message[3].get("x_receipt", self._receipt)
        resolve(publication.outcome, self._read_published(publication.topic, message))
        self._forget(publication)
        self._unblock(publication)

    def _on_error(self, publication: Publication, connection: Connection, error: WampError) -> None:
        if publication is self._blocking and error.uri == errors.INVALID_ARGUMENT and self._receipt:
            self._receipt = ""
            self._send(publication, connection)
            return
        if publication is self._blocking and error.uri == errors.PAYLOAD_SIZE_EXCEEDED:
            # The node has not read the receipt.
            self._connection = None
        if isinstance(error, ConnectionLost) and publication.number:
            publication.lost = error
        elif publication.resent:
            text = f"{publication.topic} may have been published: its retry was refused ({error})"
            self._fail(publication, ConnectionLost(errors.MAY_HAVE_RUN, text))
        else:
            self._fail(publication, error)
        self._unblock(publication)

    def _unblock(self, publication: Publication) -> None:
        if publication is self._blocking:
            self._blocking = None
            self._requests.flush()

    async def retry(self, connection: Connection) -> None:
        """Repeats the publications whose responses were lost."""
        while attempts := [p.request.future for p in self._unacknowledged if p.request and not p.request.future.done()]:
            await wait_all(attempts)
            if not connection.current:
                return
        for publication in list(self._unacknowledged):
            if not connection.current:
                return
            if publication.lost is None or publication not in self._unacknowledged:
                continue
            if not connection.resumable:
                self._fail(publication, publication.lost)
                continue
            publication.resent = True
            self._send(publication, connection)
            while self._blocking is publication and publication.request is not None:
                await wait_any(publication.request.future)

    def _forget(self, publication: Publication) -> None:
        if publication in self._unacknowledged:
            del self._unacknowledged[publication]
            self._bytes -= len(publication.body) + OVERHEAD_BYTES
            publication.request = None
        if publication is self.latest:
            self.latest = None

    def _fail(self, publication: Publication, error: WampError) -> None:
        if publication.outcome.done() and publication in self._unacknowledged:
            logger.error("a publication to %s failed: %s", publication.topic, error)
        self._forget(publication)
        reject(publication.outcome, error)

    def change_user(self, error: WampError) -> None:
        """Fails all publications, and starts a new stream."""
        for publication in list(self._unacknowledged):
            self._fail(publication, copy.copy(error))
        self._name = os.urandom(16).hex()
        self._receipt = ""
        self._blocking = None

    def close(self, error: WampError) -> None:
        """Fails the publications that wait for a retry. Call it when all connections are closed."""
        for publication in list(self._unacknowledged):
            self._fail(publication, publication.lost or copy.copy(error))
