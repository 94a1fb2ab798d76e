"""The entries of the argument `allow`."""

import inspect
import logging
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Literal, TypeAlias, get_args
from urllib.parse import unquote

from .._values import Match, uri_component

Action: TypeAlias = Literal["subscribe", "publish", "call", "register"]
Check: TypeAlias = Callable[..., bool]

logger = logging.getLogger("kleeblatt.server")


@dataclass(frozen=True, slots=True, kw_only=True)
class Entry:
    """A function for each action that is allowed on the URIs of one key. Only True grants.

    A function gets the user's authid, and each percent-decoded placeholder as a keyword argument. The client chooses
    those. If it has a parameter `access`, it also gets an Access. An exception neither grants nor withdraws anything.
    """

    subscribe: Check | None = None
    publish: Check | None = None
    call: Check | None = None
    register: Check | None = None
    match: Literal["exact", "prefix"] = "exact"
    """With "prefix", the entry also covers the URIs below its key, and the patterns that match only such URIs."""
    disclose: bool = False
    """Reveals the user to subscribers and callees."""
    cache: bool = False
    """Lets the node reuse a grant until the authorizer's `cache` time has passed, or until a recheck."""


@dataclass(frozen=True, slots=True)
class Access:
    """The request that a function of an Entry decides about."""

    realm: str
    authrole: str
    claims: dict[str, Any]
    uri: str
    action: Action
    match: Match


def require_plain_function(name: str, function: object) -> None:
    if not callable(function) or inspect.iscoroutinefunction(function):
        raise TypeError(f"{name} needs a function that is not async: use def or lambda")


def _is_placeholder(component: str) -> bool:
    return component.startswith(":")


def _decode_component(component: str) -> str:
    """Returns "" unless uri_component encodes a value so. It also rejects NUL, on which databases fail."""
    value = unquote(component)
    return value if uri_component(value) == component and "\0" not in value else ""


def _adapt(name: str, check: Check, placeholders: list[str]) -> Callable[[str, dict[str, str], Access], object]:
    """Checks the parameters of an application's function, and returns one that passes it its arguments."""
    require_plain_function(name, check)
    signature = inspect.signature(check)
    takes_access = "access" in signature.parameters and "access" not in placeholders
    try:
        signature.bind("", **dict.fromkeys([*placeholders, "access"] if takes_access else placeholders))
    except TypeError as error:
        raise TypeError(f"{name} needs a function of ({', '.join(['authid', *placeholders])}): {error}") from None
    if takes_access:
        return lambda user, params, access: check(user, **params, access=access)
    return lambda user, params, _: check(user, **params)


class _Rule:
    def __init__(self, key: str, value: Check | Entry) -> None:
        self.name = f"allow[{key!r}]"
        self.components = key.split(".")
        if not all(re.fullmatch(r":[A-Za-z0-9_]+|[^\s#:*{}]+", component) for component in self.components):
            raise ValueError(f"{self.name} is invalid: use plain text and placeholders, as in 'app.room.:id'")
        placeholders = [component[1:] for component in self.components if _is_placeholder(component)]
        if len(set(placeholders)) < len(placeholders):
            raise ValueError(f"{self.name} repeats a placeholder: rename one")
        self.entry = value if isinstance(value, Entry) else Entry(subscribe=value)
        self.checks = {
            action: _adapt(self.name, check, placeholders)
            for action in get_args(Action)
            if (check := getattr(self.entry, action)) is not None
        }
        if not self.checks:
            raise ValueError(f"{self.name} allows no action: pass a function, as in Entry(subscribe=is_member)")
        if self.entry.match not in ("exact", "prefix"):
            raise ValueError(f"{self.name} has an invalid match: use 'exact' or 'prefix'")
        self.is_prefix = self.entry.match == "prefix"

    def precedence(self) -> tuple[bool, int, list[bool]]:
        """Puts exact rules first, then longer ones, and then those whose placeholders come later."""
        return self.is_prefix, -len(self.components), [_is_placeholder(component) for component in self.components]

    def overlaps(self, requested: list[str], match: Match) -> bool:
        """Reports whether any URI matches both the rule and the request."""
        if len(self.components) < len(requested) and not self.is_prefix:
            return False
        if len(self.components) > len(requested) and match != "prefix":
            return False
        for i, (own, given) in enumerate(zip(self.components, requested, strict=False)):
            is_open = (match == "wildcard" and not given) or (match == "prefix" and i == len(requested) - 1)
            if not (_is_placeholder(own) or own == given or (is_open and own.startswith(given))):
                return False
        return True

    def bind(self, requested: list[str], match: Match) -> dict[str, str] | None:
        """Returns the values of the placeholders if this overlapping rule covers the whole request."""
        if match != "exact" and not self.is_prefix:
            return None
        # The prefix app.room.1 also matches app.room.12.
        if match == "prefix" and len(requested) <= len(self.components):
            return None
        if _is_placeholder(self.components[0]) and requested[0] in ("wamp", "kleeblatt"):
            return None
        pairs = list(zip(self.components, requested, strict=False))
        params = {own[1:]: _decode_component(given) for own, given in pairs if _is_placeholder(own)}
        return params if all(given for _, given in pairs) and all(params.values()) else None


class Rules:
    def __init__(self, allow: Mapping[str, Check | Entry]) -> None:
        rules_by_shape: dict[tuple[bool, str], _Rule] = {}
        for key, value in allow.items():
            rule = _Rule(key, value)
            first = rules_by_shape.setdefault((rule.is_prefix, re.sub(r":\w+", ":", key)), rule)
            if first is not rule:
                raise ValueError(f"{first.name} and {rule.name} match the same URIs: merge them")
        self._rules = sorted(rules_by_shape.values(), key=_Rule.precedence)

    def decide(self, user: str, access: Access) -> Literal[False] | dict[str, bool]:
        """Returns the authorizer's result. The first overlapping rule decides, so a pattern cannot bypass it."""
        # Text that starts with NUL is decoded as binary data.
        if not isinstance(access.uri, str) or not isinstance(user, str) or access.match not in get_args(Match):
            return False
        requested = access.uri.split(".")
        rule = next((r for r in self._rules if access.action in r.checks and r.overlaps(requested, access.match)), None)
        if rule is None or (params := rule.bind(requested, access.match)) is None:
            return False
        verdict = rule.checks[access.action](user, params, access)
        if verdict is True:
            return {"allow": True, "disclose": rule.entry.disclose is True, "cache": rule.entry.cache is True}
        if verdict:
            logger.warning("%s returned a %s, which denies: return True or False", rule.name, type(verdict).__name__)
        return False
