"""Two Chromium pages, two backend processes and three nodes. Run `npm run build` first.

The relays poll only when a test tells them to, so a page cannot become correct by the mere passing of time.
"""

import os
import random
import shutil
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect, sync_playwright

from kleeblatt.testing import Cluster

from .harness import DEADLINE, Database, Worker, open_page, shown_board, wait_until

expect.set_options(timeout=DEADLINE * 1000)


@dataclass
class Site:
    database: Database
    workers: list[Worker]
    ann: Page
    bob: Page

    def control(self, **command: object) -> None:
        for worker in self.workers:
            worker.control(**command)

    def assert_pages_equal_database(self) -> None:
        for page in [self.ann, self.bob]:
            wait_until(partial(shown_board, page), self.database.board())

    def drain_relay(self) -> None:
        """Makes the relays of the running workers poll until the table is empty and they are idle."""
        workers = [worker for worker in self.workers if worker.process.poll() is None]

        def poll() -> object:
            return sum(worker.control(poll=True)["batches"] for worker in workers), self.database.pending()

        wait_until(poll, (0, []))

    def readmit_bob(self) -> None:
        assert self.workers[0].request("PUT", "/members/bob") == 200
        self.bob.reload()
        self.assert_pages_equal_database()

    def ask(self, tokens: int) -> None:
        """Asks the assistant, and waits for the first tokens of its answer."""
        self.control(tokens=tokens)
        self.ann.get_by_placeholder("Ask about this board").fill("How is it going?")
        self.ann.keyboard.press("Enter")
        expect(self.ann.locator(".messages p").last).to_have_text(" ".join(self.answer_start().split()[:tokens]))

    def answer_start(self) -> str:
        stages = [stage for _, stage, _ in self.database.board()["tasks"]]
        return f"{stages.count('done')} of {len(stages)} tasks are done."

    def answers_in_progress(self) -> list[int]:
        return [worker.control()["answers"] for worker in self.workers]


@pytest.fixture(scope="module")
def site(cluster: Cluster, deploy: Path, database_url: str) -> Iterator[Site]:
    env = {"DATABASE_URL": database_url, "SECRETS": str(deploy / "secrets"), "DEMO_LOGIN": "1"}
    workers = [Worker({**env, "NODES": " ".join(cluster.urls[i:] + cluster.urls[:i])}) for i in range(2)]
    chromium = os.environ.get("CHROMIUM") or shutil.which("chromium") or shutil.which("google-chrome")
    with closing(Database(database_url)) as database, sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=chromium, args=["--disable-gpu", "--disable-quic"])
        site = Site(database, workers, open_page(browser, workers[0], "ann"), open_page(browser, workers[1], "bob"))
        site.assert_pages_equal_database()
        yield site
        browser.close()
    for worker in workers:
        worker.stop()
        worker.listener.close()


@contextmanager
def concurrent_writers(site: Site) -> Iterator[None]:
    """Four writers change the same tasks through both workers, ten times each, and on until the block ends."""
    ended = threading.Event()

    def write(seed: int) -> None:
        rng = random.Random(seed)
        worker = site.workers[seed % 2]
        count = 0
        while count < 10 or not ended.wait(0.2):
            count += 1
            task = f"/tasks/{rng.randint(1, 20)}"
            move = {"stage": rng.choice(["planned", "doing", "done"])}
            requests = [
                ("POST", "/tasks", {"title": f"Task {seed}.{count}"}),
                ("PATCH", task, move),
                ("DELETE", task, None),
            ]
            assert worker.request(*rng.choices(requests, [2, 6, 1])[0]) in (200, 404)

    with ThreadPoolExecutor(4) as pool:
        writers = [pool.submit(write, seed) for seed in range(4)]
        try:
            yield
        finally:
            ended.set()
        for writer in writers:
            writer.result()


def test_tasks_presence_and_cursors(site: Site) -> None:
    site.ann.get_by_placeholder("Add a task").fill("Order <b>stickers</b>")
    site.ann.keyboard.press("Enter")
    site.bob.locator("article", has_text="Order <b>stickers</b>").get_by_label("Move to In progress").click()
    expect(site.ann.locator(".doing")).to_contain_text("stickers")
    site.assert_pages_equal_database()
    expect(site.ann.locator(".members li:has(.online) .name")).to_have_text(["ann", "bob"])

    def ann_sees_cursor() -> bool:
        site.bob.mouse.move(random.randint(300, 400), 300)  # a position can be dropped
        return site.ann.locator(".cursor").all_text_contents() == ["bob"]

    wait_until(ann_sees_cursor)


def test_double_click_affects_one_task(site: Site) -> None:
    for title in ["First", "Second"]:
        assert site.workers[0].request("POST", "/tasks", {"title": title}) == 200
    site.assert_pages_equal_database()
    before = len(site.database.board()["tasks"])

    site.ann.evaluate("""async () => {
        const [first, second] = [...document.querySelectorAll(".planned [aria-label=Delete]")].slice(-2);
        first.click();
        await new Promise(requestAnimationFrame);
        second.click();
    }""")
    expect(site.ann.locator("article", has_text="First")).to_have_count(0)
    site.assert_pages_equal_database()

    assert len(site.database.board()["tasks"]) == before - 1


def test_failed_write_is_visible(site: Site) -> None:
    site.bob.route("**/tasks", lambda route: route.abort(), times=1)
    site.bob.get_by_placeholder("Add a task").fill("Lost")
    site.bob.keyboard.press("Enter")

    expect(site.bob.get_by_role("alert")).to_contain_text("try again")
    expect(site.bob.get_by_role("alert")).to_be_in_viewport()
    site.bob.get_by_role("button", name="Dismiss").click()


def test_only_members_have_access(site: Site) -> None:
    assert site.workers[0].request("GET", "", user="") == 401
    assert site.workers[0].request("GET", "", user="dan") == 403
    assert site.workers[0].request("POST", "/tasks", {"title": "Intruder"}, user="dan") == 403
    assert site.workers[0].request("PUT", "/members/dan", user="dan") == 403


def test_removal_ends_the_page(site: Site) -> None:
    # Without loads, and without a poll of the relay, only the recheck that follows the commit can end the page.
    site.bob.route("**/api/**", lambda route: route.abort())
    began = time.monotonic()
    assert site.workers[0].request("DELETE", "/members/bob") == 200
    site.bob.wait_for_function("document.body.textContent.includes('No access')", polling=5)
    seconds = time.monotonic() - began
    print(f"\nthe removed member's page ended after {seconds * 1000:.0f} ms")
    if os.environ.get("CHECK_TIMING"):
        assert seconds < 1
    expect(site.bob.locator("main")).to_contain_text("wamp.error.not_authorized")
    expect(site.bob.locator("article")).to_have_count(0)
    site.bob.unroute_all()
    site.drain_relay()

    # A database that fails in the authorizer is no denial, so the page retries.
    site.control(database_errors=1)
    site.readmit_bob()
    expect(site.bob.locator(".members li:has(.online) .name")).to_have_text(["ann", "bob"])
    site.control(database_errors=0)


def test_answer_survives_a_reload_and_can_be_stopped(site: Site) -> None:
    site.ask(tokens=3)
    site.ann.reload()
    site.control(tokens=3)
    expect(site.ann.locator(".messages p")).to_have_text(["How is it going?", site.answer_start()])
    assert sum(site.answers_in_progress()) == 1
    site.ann.get_by_role("button", name="Stop").click()
    wait_until(site.answers_in_progress, [0, 0])
    expect(site.ann.locator(".assistant")).to_have_attribute("aria-busy", "false")


def test_concurrent_writers(site: Site) -> None:
    with concurrent_writers(site):
        site.bob.reload()
    site.assert_pages_equal_database()


@pytest.mark.parametrize("point", ["commit", "publish"])
def test_backend_crashes_right_after(site: Site, point: str) -> None:
    site.drain_relay()
    crashing = site.workers[0]
    crashing.control(crash=point)
    with closing(crashing.send("POST", "/tasks", {"title": f"Crash after the {point}"})):
        assert crashing.process.wait(DEADLINE) == 9
    assert site.database.pending() == [None]
    crashing.stop()
    site.drain_relay()
    crashing.start()
    site.assert_pages_equal_database()


def test_node_kills(site: Site, cluster: Cluster) -> None:
    with concurrent_writers(site):
        for node in cluster.nodes[:2]:
            node.kill()
            node.restart()
    site.drain_relay()
    site.assert_pages_equal_database()


def test_removal_while_a_node_is_down(site: Site, cluster: Cluster) -> None:
    cluster.nodes[2].kill()
    assert site.workers[0].request("DELETE", "/members/bob") == 200
    assert site.workers[1].request("POST", "/tasks", {"title": "Without Bob"}) == 200
    expect(site.bob.locator("h1")).to_have_text("No access to this board")
    wait_until(partial(shown_board, site.ann), site.database.board())
    wait_until(site.database.pending, ["bob"])
    cluster.nodes[2].restart()
    site.drain_relay()
    site.readmit_bob()


def test_deploy_finishes_the_answer(site: Site) -> None:
    site.ask(tokens=4)
    answering = site.workers[site.answers_in_progress().index(1)]
    answering.process.terminate()
    wait_until(lambda: answering.control()["draining"])
    answering.control(tokens=1000)
    expect(site.ann.locator(".messages p").last).to_contain_text("and I will carry on.")
    answering.process.wait(DEADLINE)
