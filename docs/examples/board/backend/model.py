"""A stand-in for a language model. Replace it with the client of a real one."""

import asyncio
import re
from collections.abc import AsyncIterator
from typing import Any


async def generate(question: str, board: dict[str, Any]) -> AsyncIterator[str]:
    tasks = list(board["tasks"].values())
    doing = [f"“{task['title']}”" for task in tasks if task["stage"] == "doing"]
    done = sum(task["stage"] == "done" for task in tasks)
    answer = (
        f"{done} of {len(tasks)} tasks are done. In progress: {', '.join(doing) or 'nothing'}.\n\n"
        "I am only a stand-in for a model, so this is my answer to every question. "
        "Reload the page while I write, and I will carry on."
    )
    for token in re.findall(r"\S+\s*", answer):
        await pause()
        yield token


async def pause() -> None:
    await asyncio.sleep(0.1)
