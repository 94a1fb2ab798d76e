"""Runs the Python backend of docs/build/streams.md until standard input ends. ai.test.mjs supplies the tokens."""

import asyncio
import sys
from collections.abc import AsyncIterator

import kleeblatt


async def main(url: str, control: str, example: str) -> None:
    async with kleeblatt.connect(url) as session:

        async def model(prompt: str) -> AsyncIterator[str]:
            try:
                while token := await session.call(f"{control}.next", prompt):
                    yield token
            finally:
                await session.call(f"{control}.ended", prompt)

        exec(example, {"session": session, "model": model})
        await asyncio.to_thread(sys.stdin.read)


asyncio.run(main(*sys.argv[1:]))
