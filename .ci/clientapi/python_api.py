"""usage: python_api.py OLD_SRC NEW_SRC

Prints each change of the Python client that breaks programs written for the old version, and fails if there is one.

griffe compares the public names and their parameters. This script adds what griffe leaves out: the private classes that
public signatures name, such as the options in `Unpack[PublishOptions]`, whether a function is a coroutine or an
attribute is writable, and the names that the package imports lazily. Neither compares type annotations.
"""

import importlib
import sys
from collections.abc import Iterator

import griffe

PACKAGE = "kleeblatt"


def load(source: str) -> griffe.Module:
    package = griffe.load(PACKAGE, search_paths=[source], resolve_aliases=True, allow_inspection=False)
    assert isinstance(package, griffe.Module)
    return package


def resolve(member: griffe.Object | griffe.Alias | None) -> griffe.Object | None:
    """Returns the definition of a member, or None if it is not in the package."""
    try:
        return member.final_target if isinstance(member, griffe.Alias) else member
    except griffe.AliasResolutionError:
        return None


def classes_in_signature(function: griffe.Function) -> dict[str, griffe.Class]:
    """Returns the package's classes that a function's annotations name, by their place in the signature."""
    annotations = {"return": function.returns} | {p.name: p.annotation for p in function.parameters}
    classes = {}
    for place, annotation in annotations.items():
        parts = annotation.iterate(flat=True) if isinstance(annotation, griffe.Expr) else ()
        paths = [part.canonical_path for part in parts if isinstance(part, griffe.ExprName)]
        for index, path in enumerate(path for path in paths if path.startswith(PACKAGE + ".")):
            named = resolve(function.modules_collection.get_member(path))
            if isinstance(named, griffe.Class):
                classes[f"{place}[{index}]"] = named
    return classes


def griffe_changes(old: griffe.Object, new: griffe.Object) -> Iterator[str]:
    for breakage in griffe.find_breaking_changes(old, new):
        values = [getattr(value, "name", value) for value in (breakage.old_value, breakage.new_value)]
        yield f"{breakage.obj.path}: {breakage.kind.value} ({values[0]} -> {values[1]})"


def is_writable(attribute: griffe.Attribute) -> bool:
    return "property" not in attribute.labels or "writable" in attribute.labels


def further_changes(old: griffe.Object, new: griffe.Object, visited: set[tuple[str, str]]) -> Iterator[str]:
    if (old.path, new.path) in visited:
        return
    visited.add((old.path, new.path))
    if isinstance(old, griffe.Attribute) and isinstance(new, griffe.Attribute):
        if is_writable(old) and not is_writable(new):
            yield f"{old.path}: no longer writable"
    elif isinstance(old, griffe.Function) and isinstance(new, griffe.Function):
        if ("async" in old.labels) != ("async" in new.labels):
            yield f"{old.path}: changed between def and async def"
        successors = classes_in_signature(new)
        for place, named in classes_in_signature(old).items():
            # A union may have gained members, so a class of the same name takes precedence over the place.
            successor = next((c for c in successors.values() if c.name == named.name), successors.get(place))
            if successor is None:
                yield f"{old.path}: the signature no longer has {named.name}"
                continue
            yield from griffe_changes(named, successor)
            yield from further_changes(named, successor, visited)
    else:
        for name, member in old.all_members.items():
            before, after = resolve(member), resolve(new.all_members.get(name))
            if not member.is_public or before is None:
                continue
            if after is not None:
                yield from further_changes(before, after, visited)
            elif name in new.all_members:
                yield f"{old.path}.{name}: no longer defined in the package"


def missing_at_run_time(old: griffe.Module, source: str) -> Iterator[str]:
    sys.path.insert(0, source)
    package = importlib.import_module(PACKAGE)
    for name in map(str, old.exports or ()):
        if name not in package.__all__ or not hasattr(package, name):
            yield f"{PACKAGE}.{name}: cannot be imported"


def main(old_source: str, new_source: str) -> int:
    old, new = load(old_source), load(new_source)
    changes = {*griffe_changes(old, new), *further_changes(old, new, set()), *missing_at_run_time(old, new_source)}
    for change in sorted(changes):
        print("-", change)
    return 1 if changes else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
