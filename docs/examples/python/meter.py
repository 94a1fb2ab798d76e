import asyncio
import logging
import random
import time
from pathlib import Path

import kleeblatt

NAME = "meter-17"

session = kleeblatt.Session(
    ["ws://127.0.0.1:8080/ws", "ws://127.0.0.1:8081/ws"],
    auth=kleeblatt.Cryptosign(Path("meter.key").read_text().strip(), authid=NAME),
    background=True,
    silence_timeout=60,
)
config = {"interval": 10}


@session.procedure(f"plant.meter.{NAME}.read", force_reregister=True)
def read_sensor() -> dict[str, float]:
    return {"time": time.time(), "kwh": random.random()}


async def measure() -> None:
    outbox = await session.outbox("outbox.db", "plant.ingest", user=NAME, max_bytes=64 << 20)
    while True:
        try:
            await outbox.send(await asyncio.to_thread(read_sensor))
        except (kleeblatt.OutboxFull, kleeblatt.StorageError) as error:
            logging.error("dropped a reading: %s", error)
        await asyncio.sleep(config["interval"])


async def follow_config() -> None:
    async for event in session.subscribe(f"plant.meter.{NAME}.config", get_retained=True):
        if not event.cleared:
            config.update(event.args[0])


async def main() -> None:
    async with session, asyncio.TaskGroup() as tasks:
        tasks.create_task(measure())
        tasks.create_task(follow_config())
        tasks.create_task(session.presence("plant.online", state={"firmware": "1.4"}))


logging.basicConfig(level=logging.INFO)
asyncio.run(main())
