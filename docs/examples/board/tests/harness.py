"""The parts of the browser tests: backend processes, the database and pages."""

import asyncio
import http.client
import json
import os
import socket
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import sqlalchemy as sa
from playwright.sync_api import Browser, Page

from backend.database import members, open_engine, tasks
from backend.relay import pending

PROJECT = Path(__file__).parent.parent
DEADLINE = 60  # seconds, far below the interval at which a page loads without a cause


def wait_until(get: Callable[[], object], expected: object = True) -> None:
    deadline = time.monotonic() + DEADLINE
    while (actual := get()) != expected and time.monotonic() < deadline:
        time.sleep(0.03)
    assert actual == expected


class Worker:
    """A backend process. It keeps its port across restarts, and requests wait meanwhile."""

    def __init__(self, env: dict[str, str]) -> None:
        self.env = {**os.environ, **env}
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        self.start()

    def start(self) -> None:
        fd = self.listener.fileno()
        command = [sys.executable, "-m", "tests.worker", str(fd)]
        self.process = subprocess.Popen(
            command, cwd=PROJECT, env=self.env, pass_fds=[fd], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )

    def stop(self) -> None:
        with self.process:
            self.process.kill()

    def control(self, **command: object) -> Any:
        """Changes the settings of tests/worker.py, and returns its state."""
        assert self.process.stdin
        assert self.process.stdout
        print(json.dumps(command), file=self.process.stdin, flush=True)
        return json.loads(self.process.stdout.readline())

    def send(self, method: str, path: str, body: object = None, user: str = "ann") -> http.client.HTTPConnection:
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=DEADLINE)
        headers = {"X-User": user, "Content-Type": "application/json"}
        connection.request(method, f"/api/boards/1{path}", body and json.dumps(body), headers)  # type: ignore[arg-type]
        return connection

    def request(self, method: str, path: str, body: object = None, user: str = "ann") -> int:
        connection = self.send(method, path, body, user)
        try:
            return connection.getresponse().status
        finally:
            connection.close()


class Database:
    """Reads the database without the backend. It has its own thread, because Playwright runs an event loop."""

    def __init__(self, url: str) -> None:
        self.engine = open_engine(url)
        self.thread = ThreadPoolExecutor(1)
        self.runner = asyncio.Runner()

    def close(self) -> None:
        self.thread.submit(self.runner.run, self.engine.dispose()).result()
        self.thread.submit(self.runner.close).result()

    def rows(self, query: sa.Executable) -> list[list[Any]]:
        async def read() -> list[list[Any]]:
            async with self.engine.connect() as db:
                return [list(row) for row in await db.execute(query)]

        return self.thread.submit(self.runner.run, read()).result()

    def pending(self) -> list[str | None]:
        """Returns the user of each pending recheck, and None for each pending event."""
        return [user for (user,) in self.rows(sa.select(pending.c.recheck))]

    def board(self) -> dict[str, Any]:
        return {
            "tasks": self.rows(sa.select(tasks.c.id, tasks.c.stage, tasks.c.title).order_by(tasks.c.id)),
            "members": sorted(name for (name,) in self.rows(sa.select(members.c.name))),
            "status": "Live",
        }


def open_page(browser: Browser, worker: Worker, user: str) -> Page:
    page = browser.new_page(viewport={"width": 1200, "height": 680})
    page.set_default_timeout(DEADLINE * 1000)
    page.on("pageerror", lambda error: print(f"{user}'s page: {error}"))
    page.goto(f"http://127.0.0.1:{worker.port}/")
    page.get_by_role("button", name=user).click()
    return page


def shown_board(page: Page) -> Any:
    """Returns what a page shows, in the form of Database.board."""
    return page.evaluate("""() => ({
        tasks: [...document.querySelectorAll("article")]
            .map((card) => [Number(card.dataset.id), card.dataset.stage, card.querySelector("h3").textContent])
            .sort((a, b) => a[0] - b[0]),
        members: [...document.querySelectorAll(".members li")].map((item) => item.ariaLabel),
        status: document.querySelector("[role=status]")?.textContent,
    })""")
