"""The JSON of bodies and tokens, with the conversions of the client. Its codec handles only lists."""

from typing import Any

from .._codec import Json

_codec = Json()


def encode(value: object) -> bytes:
    return _codec.encode([value])[1:-1]


def decode(data: bytes) -> Any:
    """Raises ValueError unless the data is one JSON value."""
    [value] = _codec.decode(b"[%b]" % data)
    return value
