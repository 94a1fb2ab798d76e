"""A backend process that a test controls. Each line of its input is a JSON command, to which it prints its state."""

import asyncio
import json
import os
import socket
import sys
import threading
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import uvicorn

from backend import live, model
from backend.app import app
from backend.database import is_member
from backend.live import relay, session
from backend.relay import Change, pending

state: dict[str, Any] = {
    "crash": None,
    "tokens": 0,
    "answers": 0,
    "batches": 0,
    "database_errors": 0,
    "draining": False,
}
changed = asyncio.Condition()
real_change = relay.change
real_relay_batch = relay._relay_batch
real_publish = session.publish
real_drain = session.drain
real_generate = model.generate


def crash_at(point: str) -> None:
    if state["crash"] == point:
        os._exit(9)


@asynccontextmanager
async def change(topic: str) -> AsyncIterator[Change]:
    async with real_change(topic) as real:
        yield real
    crash_at("commit")


async def relay_batch(kind: Any) -> int:
    state["batches"] += 1
    try:
        return await real_relay_batch(kind)
    finally:
        state["batches"] -= 1


async def publish(*args: Any, **options: Any) -> None:
    await real_publish(*args, **options)
    crash_at("publish")


async def drain(**options: Any) -> None:
    state["draining"] = True
    await real_drain(**options)


async def failing_is_member(*args: Any) -> bool:
    if state["database_errors"] > 0:
        state["database_errors"] -= 1
        raise ConnectionRefusedError
    return await is_member(*args)


async def generate(question: str, board: dict[str, Any]) -> AsyncIterator[str]:
    state["answers"] += 1
    try:
        async for token in real_generate(question, board):
            yield token
    finally:
        state["answers"] -= 1


async def pause() -> None:
    """Lets the model write only as many tokens as the test allows."""
    async with changed:
        await changed.wait_for(lambda: state["tokens"] > 0)
        state["tokens"] -= 1


async def execute(command: dict[str, Any]) -> None:
    state.update(command)
    if command.get("poll"):
        for kind in [pending.c.recheck.is_(None), pending.c.recheck.is_not(None)]:
            await relay_batch(kind)
    async with changed:
        changed.notify_all()
    print(json.dumps(state), flush=True)


def read_commands(loop: asyncio.AbstractEventLoop) -> None:
    for line in sys.stdin:
        asyncio.run_coroutine_threadsafe(execute(json.loads(line)), loop)
    os._exit(0)  # the test has ended


async def main() -> None:
    threading.Thread(target=read_commands, args=[asyncio.get_running_loop()], daemon=True).start()
    await uvicorn.Server(uvicorn.Config(app, log_level="warning")).serve([socket.socket(fileno=int(sys.argv[1]))])


vars(relay).update(change=change, _relay_batch=relay_batch, poll=3600, retry=0.3)
vars(session).update(publish=publish, drain=drain)
vars(live).update(is_member=failing_is_member)
vars(model).update(generate=generate, pause=pause)
asyncio.run(main())
