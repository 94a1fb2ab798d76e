"""A website and its authorizer. Every request takes the seconds in the file `delay`."""

import time
from pathlib import Path
from wsgiref.types import StartResponse, WSGIEnvironment


def application(environ: WSGIEnvironment, start_response: StartResponse) -> list[bytes]:
    environ["wsgi.input"].read(int(environ.get("CONTENT_LENGTH") or 0))
    time.sleep(float(Path("delay").read_text() or 0))
    start_response("200 OK", [("Content-Type", "application/json")])
    return [b'{"args":[true]}']
