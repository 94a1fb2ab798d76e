"""The kleeblatt server. This package installs its binary as the command `kleeblatt`."""

import importlib.metadata
import os
from pathlib import Path

__all__ = ["find_binary"]


def find_binary() -> str:
    """Returns the path of the binary, also if its directory is not on PATH."""
    name = "kleeblatt.exe" if os.name == "nt" else "kleeblatt"
    # pip install --target moves the binary here after it has recorded another path.
    paths = [Path(__file__).parents[1] / "bin" / name]
    paths += [Path(file.locate()) for file in importlib.metadata.files("kleeblatt-server") or [] if file.name == name]
    for path in paths:
        if path.is_file():
            return str(path.resolve())
    raise FileNotFoundError(f"the package kleeblatt-server has lost its file {name}: install it again")
