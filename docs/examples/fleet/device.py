"""A meter. The argument is its name, and the directory of that name is its disk."""

import asyncio
import hashlib
import logging
import os
import random
import sys
import time
from pathlib import Path
from typing import Any

import kleeblatt
from kleeblatt.outbox import Outbox

NAME = sys.argv[1]
HOME = Path(NAME)

nodes = os.environ["FLEET_NODES"].split()
random.shuffle(nodes)  # spreads the fleet over the nodes
auth = kleeblatt.Cryptosign((HOME / "key").read_text(), authid=NAME)
session = kleeblatt.Session(nodes, auth=auth, background=True)
config: dict[str, Any] = {"interval": 5, "firmware": None}


async def measure(outbox: Outbox) -> None:
    while True:
        try:
            await outbox.send({"time": time.time(), "kwh": random.uniform(0.1, 2.5)})
        except (kleeblatt.OutboxFull, kleeblatt.StorageError) as error:
            logging.error("dropped a reading: %s", error)
        await asyncio.sleep(config["interval"])


async def follow_config() -> None:
    async for event in session.subscribe(f"fleet.config.{NAME}", get_retained=True):
        if not event.cleared:
            config.update(event.args[0])


def installed() -> str:
    file = HOME / "version"
    return file.read_text() if file.exists() else "1.0"


async def install(version: str) -> None:
    download = HOME / f"firmware-{version}.part"
    with download.open("ab") as file:
        async with session.stream("fleet.firmware", version, file.tell()) as run:
            async for chunk in run:
                file.write(chunk)
            digest = await run.result()
    if hashlib.sha256(download.read_bytes()).hexdigest() != digest:
        download.unlink()
        raise ValueError("the image is damaged")
    download.replace(HOME / "firmware.bin")  # a real device would flash it
    (HOME / "version").write_text(version)


async def update_firmware() -> None:
    while True:
        if config["firmware"] not in (None, installed()):
            try:
                await install(config["firmware"])
            except (kleeblatt.WampError, OSError, ValueError) as error:
                logging.warning("cannot install the firmware yet: %s", error)
        await asyncio.sleep(2)


async def report(outbox: Outbox) -> None:
    room = await session.presence("fleet.online")
    while True:
        backlog = await outbox.backlog()
        await room.update({"firmware": installed(), "backlog": backlog.pending})
        await asyncio.sleep(2)


async def main() -> None:
    async with session, asyncio.TaskGroup() as tasks:
        outbox = await session.outbox(HOME / "outbox.db", "fleet.ingest", user=NAME)
        tasks.create_task(measure(outbox))
        tasks.create_task(follow_config())
        tasks.create_task(update_firmware())
        tasks.create_task(report(outbox))


logging.basicConfig(format=f"{NAME}: %(message)s")
asyncio.run(main())
