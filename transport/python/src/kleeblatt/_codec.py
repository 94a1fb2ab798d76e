"""MessagePack and JSON. A request's payload is encoded when the application makes it, and gets its head when sent."""

import binascii
import contextlib
import dataclasses
import enum
import sys
from collections.abc import Callable, Mapping, Set
from typing import Any, Protocol, TypeAlias

from ._models import dump_model
from ._values import Message

Buffer: TypeAlias = bytes | bytearray | memoryview

# A packer keeps its buffer, so it is dropped after a message above this size.
MAX_RETAINED_BUFFER = 1 << 20
# The `pack` methods of the packers that are not in use. All sessions share them, because each allocates 256 KiB.
_idle_packers: list[Callable[[Message], bytes]] = []

# In JSON, an integer beyond 64 bits has at least 20 characters, including its sign. Text with such a run is parsed.
_DIGITS_TO_ZERO = bytes.maketrans(b"-123456789", b"0" * 10)
_LONG_NUMBER = b"0" * 20


class Codec(Protocol):
    subprotocol: str
    is_text: bool

    def encode(self, elements: Message) -> bytes:
        """Encodes a list. Raises TypeError or ValueError for a value that cannot be sent."""

    def join(self, head: Message, body: bytes) -> tuple[bytes, memoryview]:
        """Encodes `head` followed by the elements of the encoded list `body`. Neither is empty.

        It returns two parts, so that a large body is not copied.
        """

    def decode(self, data: Buffer) -> Message: ...

    def decode_head(self, data: Buffer) -> Message:
        """Returns the elements that precede the first one that cannot be decoded."""


def convert(value: Any) -> Any:
    """Returns a replacement for a value that the serializers do not support themselves."""
    if not isinstance(value, type):
        # A subclass that is not a Pydantic dataclass itself inherits a serializer that lacks its fields.
        if "__pydantic_serializer__" in vars(type(value)):
            return dump_model(value)
        if dataclasses.is_dataclass(value):
            return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
        if hasattr(value, "model_dump"):
            return value.model_dump(by_alias=True)
        if isinstance(value, enum.Enum):
            return value.value
        if isinstance(value, Mapping):
            return dict(value)
        if isinstance(value, Set):
            return list(value)
        if isinstance(value, int):
            raise _integer_too_large()
        numpy = sys.modules.get("numpy")
        if numpy is not None and isinstance(value, numpy.generic):
            return _convert_numpy_scalar(value)
        return _convert_to_text(value)
    raise _unsupported(value)


def _convert_numpy_scalar(value: Any) -> Any:
    # `item` would return some dates and durations as integers without a unit.
    converter = {"b": bool, "i": int, "u": int, "f": float, "M": str}.get(value.dtype.kind)
    if converter is None:
        raise _unsupported(value)
    return converter(value)


def _convert_to_text(value: Any) -> Any:
    import datetime
    import decimal
    import uuid

    if isinstance(value, datetime.date | datetime.time):
        return value.isoformat()
    if isinstance(value, uuid.UUID | decimal.Decimal):
        return str(value)
    # The fields of a Pydantic model can have further types, such as URLs and durations. Pydantic would consume an
    # iterator, which may be endless.
    pydantic = sys.modules.get("pydantic_core")
    if pydantic is not None and not hasattr(value, "__next__"):
        with contextlib.suppress(Exception):
            return sys.modules["pydantic"].TypeAdapter(type(value)).dump_python(value, mode="json")
    raise _unsupported(value)


def _unsupported(value: Any) -> TypeError:
    return TypeError(f"cannot send a value of type {type(value).__name__}: convert it to a dict, list, str or bytes")


def _integer_too_large() -> ValueError:
    return ValueError("an integer has more than 64 bits: send it as a string")


def _invalid(error: Exception) -> ValueError:
    return ValueError(f"cannot send a value: {error}")


class MessagePack:
    subprotocol = "wamp.2.msgpack"
    is_text = False

    def __init__(self) -> None:
        import msgpack

        self._msgpack = msgpack
        self._unpack = msgpack.unpackb

    def encode(self, elements: Message) -> bytes:
        try:
            pack = _idle_packers.pop()
        except IndexError:
            pack = self._msgpack.Packer(default=convert).pack

        try:
            data = pack(elements)
        except (OverflowError, RecursionError, BufferError) as error:
            raise _invalid(error) from None

        if len(data) <= MAX_RETAINED_BUFFER:
            _idle_packers.append(pack)
        return data

    def join(self, head: Message, body: bytes) -> tuple[bytes, memoryview]:
        # A message has fewer than 16 elements, so the first byte of each list holds its length.
        return b"%c%b" % (body[0] + len(head), self.encode(head)[1:]), memoryview(body)[1:]

    def decode(self, data: Buffer) -> Message:
        message: Message
        try:
            message = self._unpack(data, strict_map_key=False)
        except TypeError:
            message = self._unpack(data, strict_map_key=False, object_pairs_hook=_dict_with_any_keys)
        return message

    def decode_head(self, data: Buffer) -> Message:
        unpacker = self._msgpack.Unpacker(max_buffer_size=len(data) + 1, strict_map_key=False)
        unpacker.feed(data)
        head = []
        with contextlib.suppress(Exception):
            for _ in range(unpacker.read_array_header()):
                head.append(unpacker.unpack())
        return head


def _dict_with_any_keys(pairs: list[tuple[Any, Any]]) -> dict[Any, Any]:
    return {repr(key) if isinstance(key, list | dict) else key: value for key, value in pairs}


class Json:
    subprotocol = "wamp.2.json"
    is_text = True

    def __init__(self) -> None:
        import json

        self._encoder = json.JSONEncoder(
            ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=_convert_for_json
        )
        self._decoder = json.JSONDecoder()
        self._integer_checker = json.JSONDecoder(parse_int=_check_integer)

    def encode(self, elements: Message) -> bytes:
        try:
            text = self._encoder.encode(elements)
            data = text.encode()
            if _LONG_NUMBER in data.translate(_DIGITS_TO_ZERO):
                self._integer_checker.decode(text)
        except RecursionError as error:
            raise _invalid(error) from None
        return data

    def join(self, head: Message, body: bytes) -> tuple[bytes, memoryview]:
        return self.encode(head)[:-1] + b",", memoryview(body)[1:]

    def decode(self, data: Buffer) -> Message:
        text = str(data, "utf-8")
        message: Message = self._decoder.decode(text)
        if '"\\u0000' in text:
            _restore_binary(message)
        return message

    def decode_head(self, data: Buffer) -> Message:
        text = str(data, "utf-8", "replace")
        head = []
        with contextlib.suppress(ValueError, RecursionError):
            while text := text.lstrip()[1:].lstrip():  # skips the bracket or comma
                element, end = self._decoder.raw_decode(text)
                head.append(element)
                text = text[end:]
        return head


def _check_integer(digits: str) -> None:
    """Refuses an integer that a receiver could get as a float."""
    if not -(2**63) <= int(digits) < 2**64:
        raise _integer_too_large()


def _convert_for_json(value: Any) -> Any:
    if isinstance(value, bytes | bytearray | memoryview):
        return "\0" + binascii.b2a_base64(bytes(value), newline=False).decode()
    return convert(value)


def _restore_binary(message: Message) -> None:
    """Replaces the strings that stand for binary data in WAMP's JSON: NUL followed by base64."""
    containers: list[Any] = [message]
    while containers:
        container = containers.pop()
        for key, value in container.items() if isinstance(container, dict) else enumerate(container):
            if isinstance(value, list | dict):
                containers.append(value)
            elif isinstance(value, str) and value.startswith("\0"):
                with contextlib.suppress(ValueError):
                    container[key] = binascii.a2b_base64(value[1:], strict_mode=True)
