"""One replica of the backend.

It streams the model's answers, and finishes them before it exits on SIGTERM.
"""

import asyncio
import logging
import os
import signal
from collections.abc import AsyncIterator

import kleeblatt
import model

log = logging.getLogger("backend")
session = kleeblatt.Session(os.environ["STREAM_NODES"].split(), wait=True)


@session.procedure("ai.answer", resumable=True, invoke="roundrobin", concurrency=100)
async def answer(prompt: str) -> AsyncIterator[str]:
    log.info("started %.60r", prompt)
    try:
        async for token in model.generate(prompt):
            yield token
    finally:
        log.info("ended %.60r", prompt)


async def main() -> None:
    async with session:
        terminated = asyncio.Event()
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, terminated.set)
        log.info("ready: pid %d", os.getpid())
        await terminated.wait()
        log.info("draining")
        await session.drain()


logging.basicConfig(level=logging.INFO, format="%(name)s: %(message)s")
asyncio.run(main())
