"""kleeblatt.testing and its pytest fixture, with real nodes."""

import asyncio
import contextlib
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

import kleeblatt
from kleeblatt import blocking
from kleeblatt.testing import Cluster, ClusterError

SOURCE = str(Path(kleeblatt.__file__).parents[1])

# The addresses and the data directory cannot be used, so the nodes start only if they are overridden.
PRODUCTION = """
name: production
listen: [public=ws://10.0.0.1:8080/ws, local=unix:///nonexistent/wamp.sock]
gossip: 10.0.0.1:7946
link: 10.0.0.1:7947
advertise: 127.0.0.2
health: 10.0.0.1:8081
data: /dev/null/kleeblatt
realms: {shop: {durable: yes, retain_for: never}}
anonymous: {local: backend}
unlisted_roles: allow
users:
  - {authid: ann, role: backend, ticket: {file: ann.ticket}}
  - {authid: joe, role: backend, ticket: {env: JOE_TICKET}}
"""


def test_a_subscriber_continues_after_a_kill_and_a_rolling_restart():
    async def run(cluster):
        async with (
            asyncio.timeout(120),
            kleeblatt.connect(cluster.urls) as session,
            session.subscribe("com.example.news", keep=True) as events,
        ):
            first, second, third = cluster.nodes
            for step in (first.kill, first.restart, second.drain, second.restart, third.restart):
                await asyncio.to_thread(step)
                await session.publish("com.example.news", step.__name__, once=True, exclude_me=False)
                assert (await anext(events)).args[0] == step.__name__

    with Cluster(3, args=["--drain-timeout", "1s"]) as cluster:
        asyncio.run(run(cluster))

    with pytest.raises(ClusterError, match="closed"):
        cluster.nodes[0].kill()


def test_the_application_s_configuration_and_data_survive_a_restart(tmp_path):
    (tmp_path / "kleeblatt.yaml").write_text(PRODUCTION)
    (tmp_path / "ann.ticket").write_text("secret")

    with Cluster(config=tmp_path / "kleeblatt.yaml", env={"JOE_TICKET": "secret"}) as cluster:
        local = cluster.nodes[0].listeners["local"]
        with pytest.raises(kleeblatt.WampError), blocking.connect(cluster.url, realm="shop"):
            pass

        with blocking.connect(local, realm="shop") as session:
            session.publish("com.example.price", 7, retain=True, acknowledge=True)
        cluster.restart()

        async def retained():
            async with (
                asyncio.timeout(60),
                kleeblatt.connect(local, realm="shop") as session,
                session.subscribe("com.example.price", get_retained=True) as events,
            ):
                return (await anext(events)).args[0]

        assert asyncio.run(retained()) == 7


def test_errors_name_their_cause(tmp_path):
    config = tmp_path / "kleeblatt.yaml"
    with pytest.raises(ClusterError, match=r"cannot read the configuration.*kleeblatt\.yaml"):
        Cluster(config=config)

    config.write_text("realms: [shop]\nlimitz: {}\n")
    with pytest.raises(ClusterError, match=r"(?s)exited.*kleeblatt\.yaml:2.*limitz"):
        Cluster(3, config=config)

    with pytest.raises(ClusterError, match="from 1 to 9"):
        Cluster(0)
    with pytest.raises(ClusterError, match="cannot run the server"):
        Cluster(binary=tmp_path / "absent")


def processes_naming(path):
    found = []
    for file in Path("/proc").glob("[0-9]*/cmdline"):
        with contextlib.suppress(OSError):
            if bytes(path) in file.read_bytes():
                found.append(file.parent.name)
    return found


@pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
@pytest.mark.parametrize("whole_group", [False, True])
def test_no_process_outlives_a_killed_test(tmp_path, whole_group):
    config = tmp_path / "kleeblatt.yaml"
    config.write_text("{}")
    temporary = tmp_path / "tmp"
    temporary.mkdir()

    script = "import os, kleeblatt.testing as t; c = t.Cluster(3, config=os.environ['FILE']); print(); input()"
    env = {**os.environ, "PYTHONPATH": SOURCE, "TMPDIR": str(temporary), "FILE": str(config)}
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}

    with subprocess.Popen([sys.executable, "-uc", script], env=env, start_new_session=True, **pipes) as test:
        assert test.stdout.readline() == b"\n"
        assert len(processes_naming(tmp_path)) == 4

        (os.killpg if whole_group else os.kill)(test.pid, signal.SIGKILL)

    deadline = time.monotonic() + 60
    while processes_naming(tmp_path):
        assert time.monotonic() < deadline
        time.sleep(0.02)
    assert whole_group or list(temporary.iterdir()) == []


def test_the_fixture_follows_options_and_marks(tmp_path):
    (tmp_path / "pytest.ini").write_text("[pytest]\nkleeblatt_config = deploy/kleeblatt.yaml\n")
    (tmp_path / "deploy").mkdir()
    (tmp_path / "deploy/kleeblatt.yaml").write_text("realms: [shop]\n")
    (tmp_path / "test_shop.py").write_text("""
import pytest
from kleeblatt import blocking

def test_default(kleeblatt_cluster):
    with blocking.connect(kleeblatt_cluster.urls, realm="shop"):
        assert len(kleeblatt_cluster.nodes) == 1

@pytest.mark.kleeblatt(nodes=3, config=None)
def test_mark(kleeblatt_cluster):
    with blocking.connect(kleeblatt_cluster.urls, realm="realm1"):
        assert len(kleeblatt_cluster.nodes) == 3
""")

    command = [sys.executable, "-m", "pytest", "-q", "--strict-markers", "-p", "kleeblatt.pytest_plugin", tmp_path]
    env = {**os.environ, "PYTHONPATH": SOURCE}
    done = subprocess.run(command, cwd=tmp_path / "deploy", env=env, capture_output=True, text=True)
    assert "2 passed" in done.stdout, done.stdout + done.stderr
