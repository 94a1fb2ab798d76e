"""usage: reconnect.py URL TOPIC

Prints the events of a topic. Reconnecting is left to autobahn; only its delays are shortened.
"""
import sys

from autobahn.asyncio.component import Component, run

url, topic = sys.argv[1:]
component = Component(transports=[{"url": url, "initial_retry_delay": 0.2, "max_retry_delay": 0.5}], realm="realm1")


@component.subscribe(topic)
def on_order(n: int) -> None:
    print("order", n, flush=True)


run([component])
