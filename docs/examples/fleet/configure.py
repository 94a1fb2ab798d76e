"""Publishes the configuration of devices, as the operator."""

import argparse
import asyncio
import os
from pathlib import Path

import kleeblatt

auth = kleeblatt.Cryptosign(Path("operator/key").read_text(), authid="operator")


async def configure(devices: list[str], interval: float, firmware: str) -> None:
    async with kleeblatt.connect(os.environ["FLEET_NODES"].split(), auth=auth) as session:
        for device in devices:
            config = {"interval": interval, "firmware": firmware}
            await session.publish(f"fleet.config.{device}", config, retain=True)


parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("devices", nargs="+")
parser.add_argument("--interval", type=float, default=1, help="seconds between readings (default: 1)")
parser.add_argument("--firmware", required=True, help="the version to install: 1.1 or 1.2")
options = parser.parse_args()
asyncio.run(configure(options.devices, options.interval, options.firmware))
