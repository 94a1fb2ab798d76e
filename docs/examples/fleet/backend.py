"""One replica of the backend. All replicas share the directory "backend"."""

import asyncio
import hashlib
import math
import os
import sqlite3
import threading
from collections.abc import Generator
from pathlib import Path
from typing import Any

import kleeblatt

HOME = Path("backend")

session = kleeblatt.Session(
    os.environ["FLEET_NODES"].split(),
    auth=kleeblatt.Cryptosign((HOME / "key").read_text(), authid="backend"),
    wait=True,
)

# Plain functions run in threads, which take turns with the database.
lock = threading.Lock()
db = sqlite3.connect(HOME / "readings.db", timeout=20, check_same_thread=False)
db.row_factory = sqlite3.Row
db.execute("""CREATE TABLE IF NOT EXISTS readings (
    device TEXT, key TEXT, time REAL, kwh REAL, repeats INTEGER DEFAULT 0, PRIMARY KEY (device, key))""")


@session.procedure("fleet.ingest", invoke="roundrobin", disclose_caller=True)
def ingest(reading: object) -> None:
    call = kleeblatt.current_call()
    match reading:
        case {"time": float(time), "kwh": float(kwh)} if call.key and math.isfinite(time + kwh):
            with lock, db:  # commits before the device gets the result
                db.execute(
                    """INSERT INTO readings (device, key, time, kwh) VALUES (?, ?, ?, ?)
                       ON CONFLICT (device, key) DO UPDATE SET repeats = repeats + 1""",
                    (call.caller_authid, call.key, time, kwh),
                )
        case _:
            reason = "a reading must come from an outbox, and have the floats time and kwh"
            raise kleeblatt.Rejected(reason)


@session.procedure("fleet.firmware", invoke="roundrobin", resumable=True)
def firmware(version: str, offset: int) -> Generator[bytes, None, str]:
    """Yields an image from the offset on, and returns the SHA-256 of the whole image."""
    path = HOME / f"firmware-{version}.bin"
    if path not in HOME.iterdir():
        raise kleeblatt.WampError("fleet.error.no_such_firmware", version)
    with path.open("rb") as image:
        digest = hashlib.file_digest(image, "sha256").hexdigest()
        image.seek(offset)
        while chunk := image.read(64 << 10):
            yield chunk
    return digest


@session.procedure("fleet.summary", invoke="roundrobin")
def summary() -> list[dict[str, Any]]:
    """Returns the latest reading of each device, and the number of its readings."""
    with lock:
        rows = db.execute("SELECT device, max(time) AS time, kwh, count(*) AS stored FROM readings GROUP BY device")
        return [dict(row) for row in rows]


async def main() -> None:
    async with session:
        await session.wait_closed()


asyncio.run(main())
