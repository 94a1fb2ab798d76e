"""Requests of plain handlers that occupy all of their threads."""

import queue

import pytest

from kleeblatt import Ticket, blocking
from kleeblatt.testing import Cluster

TIMEOUT = 15


@pytest.fixture(autouse=True)
def one_thread(monkeypatch):
    monkeypatch.setattr("kleeblatt._tasks.MAX_THREADS", 1)


def test_event_handler_calls_a_procedure_of_its_session(url, uri):
    results = queue.Queue()
    with blocking.connect(url) as session:
        session.register(uri, lambda: "done")
        session.subscribe(uri, lambda _: results.put(session.call(uri)))

        session.publish(uri, exclude_me=False)
        assert results.get(timeout=TIMEOUT) == "done"


def test_handler_gets_progressive_results(url, uri):
    async def export():
        yield "row"

    rows = queue.Queue()
    with blocking.connect(url) as session:
        session.register(uri, export)
        session.subscribe(uri, lambda _: session.call(uri, on_progress=rows.put))

        session.publish(uri, exclude_me=False)
        assert rows.get(timeout=TIMEOUT).value == "row"


def test_session_logs_in_again_while_a_handler_waits_for_it(uri, tmp_path):
    config = tmp_path / "node.yaml"
    config.write_text(
        "users: [{authid: ann, role: user, ticket: the ticket of ann}]\n"
        "roles: {user: [{uri: com., match: prefix, allow: [publish, subscribe]}]}\n"
    )
    auth = Ticket("ann", lambda: "the ticket of ann")
    results = queue.Queue()

    def restart_and_publish(_):
        cluster.kill()
        cluster.restart()
        results.put(session.publish(uri + ".done", once=True))

    with Cluster(config=config) as cluster, blocking.connect(cluster.url, auth=auth) as session:
        session.subscribe(uri, restart_and_publish)

        session.publish(uri, exclude_me=False)
        assert results.get(timeout=TIMEOUT) is not None
