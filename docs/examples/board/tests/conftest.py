"""The tests use real nodes, and SQLite. TEST_DATABASE_URL selects a PostgreSQL database, whose tables they replace."""

import asyncio
import os
import secrets
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from backend import database, relay
from kleeblatt.testing import Cluster


@pytest.fixture(scope="session")
def deploy(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A directory with the application's configuration and new secrets."""
    directory = tmp_path_factory.mktemp("deploy")
    shutil.copy(Path(__file__).parent.parent / "kleeblatt.yaml", directory)
    (directory / "secrets").mkdir()
    for name in ["backend.password", "token.secret"]:
        (directory / "secrets" / name).touch(mode=0o600)
        (directory / "secrets" / name).write_text(secrets.token_hex(32))
    return directory


@pytest.fixture(scope="session")
def cluster(deploy: Path) -> Iterator[Cluster]:
    with Cluster(nodes=3, config=deploy / "kleeblatt.yaml") as cluster:
        yield cluster


@pytest.fixture(scope="module")
def database_url(tmp_path_factory: pytest.TempPathFactory) -> str:
    url = os.environ.get("TEST_DATABASE_URL") or f"sqlite:///{tmp_path_factory.mktemp('database')}/board.db"

    async def reset() -> None:
        engine = database.open_engine(url)
        async with engine.begin() as db:
            await db.run_sync(database.metadata.drop_all)
            await db.run_sync(relay.metadata.drop_all)
        await database.create(engine)

    asyncio.run(reset())
    return url
