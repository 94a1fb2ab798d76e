"""Signs users' tokens, and verifies the router's requests as Standard Webhooks specifies. Both use HMAC-SHA256."""

import base64
import hmac
import re
import time
from collections.abc import Mapping

from . import _json

MAX_SKEW_SECONDS = 300


def _base64url(data: bytes) -> bytes:
    return base64.urlsafe_b64encode(data).rstrip(b"=")


def sign_token(secret: str, claims: Mapping[str, object]) -> str:
    key = secret.encode()
    if len(key) < 32:
        raise ValueError("token_secret has fewer than 32 bytes: pass the content of secrets/token.secret")
    signed = b".".join(_base64url(_json.encode(part)) for part in ({"alg": "HS256", "typ": "JWT"}, claims))
    return (signed + b"." + _base64url(hmac.digest(key, signed, "sha256"))).decode()


def _parse_key(secret: str) -> bytes:
    match = re.fullmatch(r"whsec_([A-Za-z0-9+/]{32,})=*", secret)
    if not match:
        raise ValueError(
            "http_secret must be whsec_ and at least 24 bytes in base64: pass the content of secrets/http.secret"
        )
    return base64.b64decode(match[1] + "=" * (-len(match[1]) % 4))


def find_signature_problem(secrets: str, headers: Mapping[str, str], body: bytes) -> str | None:
    """Returns why a request is not the router's, or None if it is. The names of the headers are in lower case."""
    keys = [_parse_key(secret) for secret in secrets.split()]
    message_id, timestamp, signatures = (
        headers.get(f"webhook-{name}", "").encode(errors="replace") for name in ("id", "timestamp", "signature")
    )
    if not (message_id and timestamp and signatures):
        return "the request is not signed"
    if not timestamp.isdigit() or abs(time.time() - float(timestamp)) > MAX_SKEW_SECONDS:
        return f"the timestamp is more than {MAX_SKEW_SECONDS} s off: synchronize the clocks"
    signed = b".".join([message_id, timestamp, body])
    for key in keys:
        expected = b"v1," + base64.b64encode(hmac.digest(key, signed, "sha256"))
        if any(hmac.compare_digest(expected, signature) for signature in signatures.split()):
            return None
    return "the signature is wrong: give the router and the backend the same secret"
