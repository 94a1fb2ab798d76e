"""Tunnels through an HTTP proxy, with the method CONNECT."""

import asyncio
import base64
import re
import socket
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import unquote, urlsplit

MAX_RESPONSE_BYTES = 64 << 10


@dataclass(frozen=True, slots=True)
class Proxy:
    host: str
    port: int
    # For Basic authentication, or empty.
    credentials: str = field(repr=False)

    def __str__(self) -> str:
        return f"the proxy {_authority(self.host, self.port)}"

    async def open_tunnel(self, sock: socket.socket, host: str, port: int) -> None:
        """Turns a connection to the proxy into one to the host, whose name the proxy resolves."""
        loop = asyncio.get_running_loop()
        target = _authority(host.encode("idna").decode(), port)
        request = f"CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n"
        if self.credentials:
            request += f"Proxy-Authorization: Basic {self.credentials}\r\n"
        await loop.sock_sendall(sock, f"{request}\r\n".encode())
        # Nothing follows the response, because the client speaks first in TLS and in WebSocket.
        response = b""
        while not re.search(rb"\n\r?\n", response) and len(response) < MAX_RESPONSE_BYTES:
            data = await loop.sock_recv(sock, MAX_RESPONSE_BYTES)
            if not data:
                raise OSError(f"{self} closed the connection")
            response += data
        status = re.match(rb"HTTP/1\.[01] ((\d{3})[ -~]{0,80})", response)
        if status is None or len(response) >= MAX_RESPONSE_BYTES:
            raise OSError(f"{self} sent an invalid response: check that it is an HTTP proxy")
        if status[2] == b"407":
            raise OSError(f"{self} responded with {status[1].decode()}: check the user and password in its URL")
        if not status[2].startswith(b"2"):
            raise OSError(f"{self} responded with {status[1].decode()}: check that it allows and can reach {target}")


def _authority(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def choose_proxies(option: Any, urls: tuple[str, ...]) -> dict[str, Proxy]:
    """Returns the proxy of each URL that has one."""
    if option is None or option is False:
        return {}
    if isinstance(option, str):
        return dict.fromkeys(urls, _parse(option, "proxy"))
    if option is not True:
        raise TypeError(f"proxy must be a URL, True or None, not {type(option).__name__}")

    import urllib.request

    configured = urllib.request.getproxies()
    proxies = {}
    for url in urls:
        parts = urlsplit(url)
        schemes = ["https"] if parts.scheme == "wss" else ["http", "https"]
        scheme = next((scheme for scheme in schemes if scheme in configured), None)
        if scheme is not None and not urllib.request.proxy_bypass(parts.netloc):
            proxies[url] = _parse(configured[scheme], f"{scheme}_proxy")
    return proxies


def _parse(url: str, source: str) -> Proxy:
    # The message does not quote the URL, which may contain a password.
    invalid = ValueError(f"{source} must be http://HOST:PORT or http://USER:PASSWORD@HOST:PORT, with %XX escapes")
    try:
        parts = urlsplit(url if "://" in url else f"http://{url}")
        port = 80 if parts.port is None else parts.port
    except ValueError:
        raise invalid from None
    if (
        parts.scheme != "http"
        or not parts.hostname
        or not port
        or parts.path.strip("/")
        or parts.query
        or parts.fragment
    ):
        raise invalid
    login = "" if parts.username is None else f"{unquote(parts.username)}:{unquote(parts.password or '')}"
    return Proxy(parts.hostname, port, base64.b64encode(login.encode()).decode())
