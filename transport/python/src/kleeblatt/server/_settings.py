"""Checks of the values that the application passes."""

import re
from typing import TypeAlias
from uuid import UUID

UserId: TypeAlias = str | int | UUID

_FILES = {"password": "backend.password", "token_secret": "token.secret", "http_secret": "http.secret"}


def read_secret(name: str, value: str | None) -> str:
    """Returns a secret as the node reads it from a file: without byte order marks and the final line breaks."""
    text = re.sub(r"\r\n?", "\n", value.replace("\ufeff", "")).rstrip("\n") if isinstance(value, str) else ""
    if not text.strip():
        raise ValueError(f"Backend lacks {name}: pass the content of secrets/{_FILES[name]} as a string")
    return text


def authid_of(user: UserId) -> str:
    """Rejects values such as None or an anonymous user object, which would make all visitors the same user."""
    if not isinstance(user, UserId) or isinstance(user, bool) or user == "":
        raise TypeError("the user must be a non-empty string, an integer or a UUID: pass the user's id")
    return str(user)
