"""The fixture `kleeblatt_cluster`. pytest loads this plugin when the package is installed."""

from collections.abc import Iterator
from typing import Any

import pytest

from .testing import Cluster


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addini("kleeblatt_config", "the configuration of kleeblatt_cluster, relative to the root directory")
    parser.addini("kleeblatt_nodes", "the number of nodes in kleeblatt_cluster", default="1")


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "kleeblatt(nodes, config, args, env): the arguments of kleeblatt_cluster")


@pytest.fixture
def kleeblatt_cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """A new kleeblatt.testing.Cluster for each test. Its arguments come from the ini options and `kleeblatt` marks."""
    options: dict[str, Any] = {
        "nodes": int(request.config.getini("kleeblatt_nodes")),
        "config": request.config.getini("kleeblatt_config"),
        "log": True,
    }
    for mark in reversed(list(request.node.iter_markers("kleeblatt"))):
        if mark.args:
            (options["nodes"],) = mark.args
        options.update(mark.kwargs)
    config = options.pop("config")
    with Cluster(config=request.config.rootpath / config if config else None, **options) as cluster:
        yield cluster
