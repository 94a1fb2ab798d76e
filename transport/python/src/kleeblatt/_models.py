"""Converts Pydantic's models and dataclasses. They show what their JSON shows, but their bytes stay binary.

Pydantic applies some serializers only in its JSON mode, which cannot keep bytes. So a model is dumped in both modes.
The JSON form decides the content, and the Python form supplies the values that no serializer has changed.
"""

import base64
import datetime
import functools
import sys
from collections.abc import Callable, Iterator
from typing import Any, TypeAlias

# The keys and indexes that lead to some values, in the form of Pydantic's `include` and `exclude`. True is a value.
Selection: TypeAlias = "dict[Any, Selection] | bool"

_JSON_TYPES = (str, int, bool, type(None))


def dump_model(model: Any) -> Any:
    is_model = hasattr(model, "model_dump")
    dump: Callable[..., Any]
    dump = model.model_dump if is_model else functools.partial(model.__pydantic_serializer__.to_python, model)
    plain = dump(by_alias=is_model)
    if not _select_without_json(plain, lambda _: True):
        return _merge(plain, dump(mode="json", by_alias=is_model))

    @functools.cache
    def lacks_serializer(path: tuple[Any, ...]) -> bool:
        selection: Selection = True
        for key in reversed(path):
            selection = {key: selection}
        try:
            dump(mode="json", include=selection)
        except (TypeError, ValueError):
            return True
        return False

    # Selections use the names of fields, and not their aliases.
    named = dump(by_alias=False)
    excluded = _select_without_json(named, lambda path: not path or lacks_serializer(path))
    if excluded is True:
        return plain
    shown = dump(mode="json", by_alias=is_model, exclude=excluded or None)
    return _merge(plain, _restore(plain, named, shown, excluded))


def _default_json(value: Any) -> Any:
    return sys.modules["pydantic_core"].to_jsonable_python(value)


def _has_json(value: Any) -> bool:
    try:
        _default_json(value)
    except (TypeError, ValueError):
        return False
    return True


def _select_without_json(
    value: Any, accept: Callable[[tuple[Any, ...]], bool], path: tuple[Any, ...] = ()
) -> Selection:
    """Returns the values without a JSON form of their own, such as most bytes, if `accept` takes their path."""
    if type(value) in _JSON_TYPES:
        return False
    if isinstance(value, dict) and all(type(key) is str or _has_json({key: None}) for key in value):
        parts = {key: _select_without_json(item, accept, (*path, key)) for key, item in value.items()}
    elif isinstance(value, list | tuple):
        parts = {i: _select_without_json(item, accept, (*path, "__all__")) for i, item in enumerate(value)}
    elif isinstance(value, Iterator):
        raise TypeError("cannot send a model that has an iterator, which may be endless: convert it to a list")
    else:
        return not _has_json(value) and accept(path)
    return {key: part for key, part in parts.items() if part}


def _restore(plain: Any, named: Any, shown: Any, excluded: Selection) -> Any:
    """Puts the excluded values of the Python form back into the JSON form."""
    if not excluded or excluded is True:
        return shown
    if isinstance(plain, dict) and isinstance(shown, dict):
        for (key, item), (name, named_item) in zip(plain.items(), named.items(), strict=True):
            json_key = _json_key(key)
            if excluded.get(name) is True:
                shown[json_key] = item
            elif json_key in shown:
                shown[json_key] = _restore(item, named_item, shown[json_key], excluded.get(name, False))
    elif isinstance(plain, list | tuple) and isinstance(shown, list):
        for index, part in excluded.items():
            if part is True:
                shown.insert(index, plain[index])
            elif index < len(shown):
                shown[index] = _restore(plain[index], named[index], shown[index], part)
    return shown


def _json_key(key: Any) -> Any:
    return key if type(key) is str else next(iter(_default_json({key: None})))


def _merge(plain: Any, shown: Any) -> Any:
    """Returns the JSON form, with the Python form of those values that JSON has only converted."""
    if plain is shown or type(plain) in _JSON_TYPES:
        return shown
    if isinstance(plain, dict) and isinstance(shown, dict):
        keys = {_json_key(key): key for key in plain}
        merged = {}
        for json_key, item in shown.items():
            key = keys.get(json_key, json_key)
            merged[key if isinstance(key, int | float | bytes) else json_key] = _merge(plain.get(key), item)
        return merged
    if isinstance(plain, list | tuple) and isinstance(shown, list) and len(plain) == len(shown):
        return list(map(_merge, plain, shown))
    if isinstance(plain, set | frozenset) and isinstance(shown, list):
        binary = {text: item for item in plain if isinstance(item, bytes) for text in _texts_of(item)}
        return [binary.get(item, item) if isinstance(item, str) else item for item in shown]
    if isinstance(plain, bytes | bytearray):
        return plain if shown in _texts_of(plain) else shown
    if isinstance(plain, float):
        return plain if shown is None and plain - plain != 0 else shown  # JSON has null for NaN and infinity
    if isinstance(plain, datetime.date | datetime.time):
        return plain if shown == _default_json(plain) else shown
    return shown


def _texts_of(data: bytes | bytearray) -> Iterator[str]:
    """Yields the forms that Pydantic's setting `ser_json_bytes` can give to binary data."""
    yield data.decode(errors="surrogateescape")
    yield base64.urlsafe_b64encode(data).decode()
    yield data.hex()
