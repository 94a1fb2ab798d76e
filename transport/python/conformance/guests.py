"""An adapter for the backend library. chaos/clients/deployment/doc.go describes its commands.

usage: python guests.py SOURCE, where SOURCE is the checkout whose library it loads
"""

import json
import sys
import threading
from typing import Any

sys.path.insert(0, sys.argv[1] + "/transport/python/src")

from kleeblatt.server import Backend, BridgeError

backends: dict[int, Backend] = {}
output_lock = threading.Lock()


def write(**fields: Any) -> None:
    with output_lock:
        print(json.dumps(fields), flush=True)


def publish(command: dict[str, Any]) -> None:
    try:
        backends[command["on"]].publish(command["topic"], *command["args"])
    except BridgeError as error:
        write(id=command["id"], error={"uri": error.uri, "message": str(error)})
    else:
        write(id=command["id"], ok={})


def main() -> None:
    write(features=[])

    for line in sys.stdin:
        command = json.loads(line)
        if command["op"] == "connect":
            backends[command["id"]] = Backend(command["urls"], password=command["password"])
            write(id=command["id"], ok={})
        else:
            threading.Thread(target=publish, args=(command,), daemon=True).start()


main()
