"""usage: python autobahn_compress.py URL

autobahn-python sends itself events in the realms "on" and "context", with different offers of permessage-deflate.
"""
import asyncio
import os
import sys
from urllib.parse import urlparse

from autobahn.asyncio.wamp import ApplicationSession
from autobahn.asyncio.websocket import WampWebSocketClientFactory
from autobahn.wamp.serializer import CBORSerializer, JsonSerializer, MsgPackSerializer
from autobahn.wamp.types import ComponentConfig, PublishOptions
from autobahn.websocket.compress import PerMessageDeflateOffer, PerMessageDeflateResponseAccept

PATIENCE = 20
READINGS = [f"the temperature in hall 3 is {i} °C" for i in range(20)]
BLOCK = os.urandom(1500).hex()  # repeats outside of a small window
TEXTS = [*READINGS, "grüße 🍀 " * 200, BLOCK, BLOCK, BLOCK * 12, "x" * 200_000, *READINGS]
CASES = [  # name, offer, fragment size, serializer
    ("the default offer", {}, 0, JsonSerializer()),
    ("fragments with context", {"accept_no_context_takeover": False}, 16, CBORSerializer()),
    ("a small window", {"request_max_window_bits": 9}, 0, MsgPackSerializer()),
    ("no context", {"request_no_context_takeover": True}, 0, JsonSerializer()),
    ("batched JSON", {"accept_no_context_takeover": False}, 0, JsonSerializer(batched=True)),
    ("batched MessagePack", {}, 100, MsgPackSerializer(batched=True)),
]


async def run(url, realm, offer, fragment, serializer):
    inbox = asyncio.Queue()

    class Session(ApplicationSession):
        def onJoin(self, details):
            inbox.put_nowait(self)

        def onDisconnect(self):
            inbox.put_nowait("closed")

    factory = WampWebSocketClientFactory(lambda: Session(ComponentConfig(realm)), url=url, serializers=[serializer])
    factory.setProtocolOptions(autoFragmentSize=fragment, openHandshakeTimeout=PATIENCE, perMessageCompressionOffers=[PerMessageDeflateOffer(**offer)],
                               perMessageCompressionAccept=PerMessageDeflateResponseAccept)
    _, protocol = await asyncio.get_running_loop().create_connection(factory, urlparse(url).hostname, urlparse(url).port)
    session = await inbox.get()
    await session.subscribe(inbox.put_nowait, "t")

    async def publish(text):
        session.publish("t", text, options=PublishOptions(exclude_me=False))
        return await inbox.get()

    for text in TEXTS:
        assert await publish(text) == text, f"lost {text[:40]}"
    stats = protocol.trafficStats
    before = stats.incomingOctetsWebSocketLevel
    await publish(READINGS[-1])
    size = stats.incomingOctetsWebSocketLevel - before
    assert (size < 45) == (realm == "context" and "request_no_context_takeover" not in offer), f"a repeated reading took {size} bytes"
    assert stats.incomingOctetsWebSocketLevel < stats.incomingOctetsAppLevel / 2, stats
    assert await publish("x" * 600_000) == "closed" and protocol.remoteCloseCode == 1009, protocol.remoteCloseCode


async def main(url):
    failed = 0
    for realm in ("on", "context"):
        for name, *case in CASES:
            try:
                await asyncio.wait_for(run(url, realm, *case), PATIENCE)
                print(f"ok - {realm}, {name}", flush=True)
            except Exception as e:
                failed = 1
                print(f"not ok - {realm}, {name}: {e!r}", flush=True)
    return failed


sys.exit(asyncio.run(main(sys.argv[1])))
