"""A WebSocket client on an asyncio transport.

It drives the sans-I/O layer of `websockets`. The library's asyncio layer would cost a task switch per message, and
would hide the progress of a large message, which distinguishes a slow connection from a dead one.
"""

import asyncio
import logging
import ssl
import threading
from collections.abc import Callable, Mapping
from typing import Any

from websockets.client import ClientProtocol
from websockets.frames import Frame, Opcode
from websockets.protocol import State
from websockets.typing import Subprotocol
from websockets.uri import parse_uri

from ._codec import Codec
from ._network import Connector
from ._tasks import resolve, wait_any

# The largest incoming message. Routers have much lower limits of their own.
MAX_MESSAGE_BYTES = 1 << 30
# Senders that can wait do so while the send buffer is above this size.
HIGH_WATER_BYTES = 1 << 20
# Messages are written together at the end of a loop iteration, or as soon as they reach this size.
BATCH_BYTES = 64 << 10


class _ReadBuffer(threading.local):
    """The buffer that all connections of a thread read into. asyncio would otherwise allocate one for each read."""

    def __init__(self) -> None:
        self.view = memoryview(bytearray(256 << 10))


_read_buffer = _ReadBuffer()


class WebSocket(asyncio.BufferedProtocol):
    """Calls `on_message` for each message, and `on_close` once, with the peer's close code or 0, and a reason."""

    def __init__(
        self,
        url: str,
        codec: Codec,
        compression: bool,
        on_message: Callable[[bytes], None],
        on_close: Callable[[int, str], None],
    ) -> None:
        self._loop = asyncio.get_running_loop()
        self._uri = parse_uri(url)
        self._protocol = ClientProtocol(
            self._uri,
            subprotocols=[Subprotocol(codec.subprotocol)],
            max_size=MAX_MESSAGE_BYTES,
            # At the level DEBUG, the library logs each frame, including those with credentials.
            logger=logging.Logger("kleeblatt.websocket", logging.WARNING),
        )
        if compression:
            from websockets.extensions.permessage_deflate import enable_client_permessage_deflate

            self._protocol.available_extensions = enable_client_permessage_deflate(None)
        self._send_frame = self._protocol.send_text if codec.is_text else self._protocol.send_binary
        self._on_message = on_message
        self._on_close = on_close
        self._transport: asyncio.Transport | None = None
        self._opened: asyncio.Future[None] = self._loop.create_future()
        self._closed = False
        self._fragments: list[bytes] = []
        self._batch_bytes = 0
        self._flush_scheduled = False
        # Set while the send buffer is above the high-water mark.
        self.drained: asyncio.Future[None] | None = None
        # The bytes that have arrived. The owner resets the count.
        self.received_bytes = 0
        self.is_paused = False

    async def open(
        self,
        connect: Connector,
        context: ssl.SSLContext | None,
        headers: Mapping[str, str],
    ) -> None:
        """Returns when the handshake has succeeded, or after `on_close`."""
        tls: dict[str, Any] = {"ssl": context or True, "server_hostname": self._uri.host} if self._uri.secure else {}
        try:
            await self._loop.create_connection(lambda: self, sock=await connect(), **tls)
        except (OSError, UnicodeError) as error:
            self._fail(0, f"cannot connect: {str(error) or type(error).__name__}")
        if self._closed:
            return
        request = self._protocol.connect()
        for name, value in headers.items():
            request.headers[name] = value
        self._protocol.send_request(request)
        self.flush()
        await wait_any(self._opened)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport  # type: ignore[assignment]  # uvloop's transports are not subclasses
        assert self._transport is not None
        self._transport.set_write_buffer_limits(HIGH_WATER_BYTES)
        if self._closed:
            self._transport.abort()

    def connection_lost(self, exc: Exception | None) -> None:
        self._fail(0, f"network error: {exc}" if exc else "the node closed the connection")

    def pause_writing(self) -> None:
        self.drained = self._loop.create_future()

    def resume_writing(self) -> None:
        resolve(self.drained)
        self.drained = None

    def set_paused(self, is_paused: bool) -> None:
        """Stops or resumes reading."""
        if self._closed or self._transport is None or is_paused == self.is_paused:
            return

        self.is_paused = is_paused
        if is_paused:
            self._transport.pause_reading()
        else:
            self._transport.resume_reading()

    def get_buffer(self, sizehint: int) -> memoryview:
        return _read_buffer.view

    def buffer_updated(self, nbytes: int) -> None:
        self.received_bytes += nbytes
        protocol = self._protocol
        protocol.receive_data(_read_buffer.view[:nbytes].tobytes())
        for event in protocol.events_received():
            if self._closed:
                return
            if not isinstance(event, Frame):
                self._finish_handshake()
            elif event.opcode is Opcode.BINARY or event.opcode is Opcode.TEXT or event.opcode is Opcode.CONT:
                if event.fin and not self._fragments:
                    self._on_message(bytes(event.data))
                else:
                    self._add_fragment(event)
            else:
                self.flush()  # the response to a ping
        if protocol.state is not State.OPEN:
            self._check_failure()

    def _add_fragment(self, frame: Frame) -> None:
        self._fragments.append(bytes(frame.data))
        if frame.fin:
            message = b"".join(self._fragments)
            self._fragments.clear()
            self._on_message(message)

    def _finish_handshake(self) -> None:
        if self._protocol.handshake_exc is not None:
            return
        if self._protocol.subprotocol is None:
            self._fail(0, "the server did not accept a WAMP subprotocol: check the URL")
        resolve(self._opened)

    def _check_failure(self) -> None:
        protocol = self._protocol
        if protocol.handshake_exc is not None:
            self._fail(0, f"{protocol.handshake_exc}: check the URL, which usually ends with /ws, and the node's log")
        elif protocol.close_rcvd is not None:
            close = protocol.close_rcvd
            self._fail(close.code, close.reason or f"the node closed the connection with code {close.code}")
        elif protocol.parser_exc is not None:
            self._fail(0, f"invalid WebSocket frame: {protocol.parser_exc}")

    def send(self, data: bytes, flush: bool) -> None:
        """Queues a message, or with `flush` writes it at once. It is discarded if the connection is closing."""
        if self._closed or self._protocol.state is not State.OPEN:
            return
        self._send_frame(data)
        self._batch_bytes += len(data)
        if flush or self._batch_bytes > BATCH_BYTES:
            self.flush()
        elif not self._flush_scheduled:
            self._flush_scheduled = True
            self._loop.call_soon(self.flush)

    def flush(self) -> None:
        self._flush_scheduled = False
        self._batch_bytes = 0
        data = b"".join(self._protocol.data_to_send())
        if data and self._transport is not None and not self._transport.is_closing():
            self._transport.write(data)

    @property
    def buffered_bytes(self) -> int:
        return 0 if self._closed or self._transport is None else self._transport.get_write_buffer_size()

    def _fail(self, code: int, reason: str) -> None:
        if not self._closed:
            self.close()
            self._on_close(code, reason)

    def close(self) -> None:
        """Closes the connection without waiting for the peer, and without calling `on_close`."""
        if self._closed:
            return
        self._closed = True
        if self._protocol.state is State.OPEN:
            self._protocol.send_close(1000)
        self.flush()
        if self._transport is not None:
            self._transport.abort()
        resolve(self._opened)
        self.resume_writing()
