"""The conversion of Pydantic's models and NumPy's scalars."""

import datetime
import itertools
import math
from collections.abc import Iterable
from typing import Annotated, Any

import pydantic
import pytest

from kleeblatt._codec import Json, MessagePack

BINARY = b"\xff\x00"
Masked = Annotated[str, pydantic.PlainSerializer(lambda text: "*" + text[-2:], when_used="json")]
Sized = Annotated[bytes, pydantic.PlainSerializer(len, when_used="json")]


@pytest.fixture(params=[MessagePack, Json])
def sent(request):
    codec = request.param()
    return lambda value: codec.decode(codec.encode([value]))[0]


class Card(pydantic.BaseModel):
    number: Masked = "1234"
    pin: str = pydantic.Field("0000", exclude=True)
    scan: bytes = pydantic.Field(BINARY, serialization_alias="cardScan")


class InternalCard(Card):
    owner: str = "ann"


@pydantic.dataclasses.dataclass
class Login:
    name: Masked = "anna"
    password: str = pydantic.Field("secret", exclude=True)


class Redacted(pydantic.BaseModel):
    name: str = "ann"
    token: bytes = b"secret"

    @pydantic.model_serializer(mode="wrap")
    def redact(self, handler, info):
        return {key: value for key, value in handler(self).items() if key != "token" or not info.mode_is_json()}


CARD = {"number": "*34", "cardScan": BINARY}
NOON = datetime.datetime(2030, 1, 2, 12, tzinfo=datetime.UTC)


@pytest.mark.parametrize("beside", [b"text", BINARY])
@pytest.mark.parametrize(
    ("annotation", "value", "want"),
    [
        (Masked, "1234", "*34"),
        (Sized, BINARY, 2),
        (pydantic.SecretStr, "secret", "**********"),
        (Card, InternalCard(), CARD),
        (Any, Card(), CARD),
        (list[Card], [Card(), Card(scan=b"")], [CARD, {**CARD, "cardScan": b""}]),
        (dict[str, Card], {"a": Card()}, {"a": CARD}),
        (tuple[bytes, Masked, bytes, Card], (BINARY, "1234", b"a", Card()), [BINARY, "*34", b"a", CARD]),
        (set[bytes], {b"a"}, [b"a"]),
        (set[bytes], {BINARY}, [BINARY]),
        (Login, Login(), {"name": "*na"}),
        (Redacted, Redacted(), {"name": "ann"}),
        (datetime.datetime, NOON, NOON.isoformat()),
    ],
)
def test_model_shows_what_its_json_shows_and_keeps_bytes(sent, annotation, value, want, beside):
    model = pydantic.create_model("Model", beside=(bytes, ...), value=(annotation, ...))
    assert sent(model(beside=beside, value=value)) == {"beside": beside, "value": want}


def test_dataclasses_and_root_models_of_pydantic(sent):
    assert sent([Login(), Redacted()]) == [{"name": "*na"}, {"name": "ann"}]
    assert sent(pydantic.RootModel[bytes](BINARY)) == BINARY
    assert sent(pydantic.RootModel[list[Card]]([Card()])) == [CARD]


@pytest.mark.parametrize("setting", ["base64", "hex"])
def test_bytes_stay_binary_with_any_setting(sent, setting):
    model = pydantic.create_model("Model", __config__={"ser_json_bytes": setting}, a=(bytes, BINARY), b=(bytes, b"b"))
    assert sent(model()) == {"a": BINARY, "b": b"b"}


def test_model_keeps_infinity_and_keys_in_messagepack():
    value = {1: math.inf}
    model = pydantic.create_model(
        "Model", typed=(dict[int, float], value), untyped=(Any, value), raw=(Any, {BINARY: 1})
    )
    codec = MessagePack()

    assert codec.decode(codec.encode([model()])) == [{"typed": value, "untyped": value, "raw": {BINARY: 1}}]


def test_endless_iterator_in_a_model_is_refused(sent):
    model = pydantic.create_model("Model", numbers=(Iterable[int], ...))
    with pytest.raises(TypeError, match="iterator"):
        sent(model(numbers=itertools.count()))


def test_numpy_scalars(sent):
    numpy = pytest.importorskip("numpy")
    scalars = [numpy.bool_(True), numpy.int8(-1), numpy.uint64(2**64 - 1), numpy.float32(0.5), numpy.longdouble(2)]
    want = [True, -1, 2**64 - 1, 0.5, 2.0]

    assert repr(sent(scalars)) == repr(want)
    assert sent(pydantic.create_model("Model", values=(Any, scalars))()) == {"values": want}
    assert sent(numpy.datetime64("2030-01-02T12:00:00.000000001")) == "2030-01-02T12:00:00.000000001"

    with pytest.raises(TypeError, match="timedelta64"):
        sent(numpy.timedelta64(1, "ns"))
