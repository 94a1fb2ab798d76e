"""The test vectors that kleeblatt.server shares with the JavaScript package."""

import base64
import hmac
import json
import time
from pathlib import Path
from unittest.mock import Mock

import pytest

from kleeblatt.server import Backend, BridgeError, Entry

VECTORS = json.loads((Path(__file__).parents[2] / "testdata" / "server_vectors.json").read_bytes())
SECRET = VECTORS["signed"]["secret"]

live = Backend(http_secret=SECRET)


def each(kind):
    return pytest.mark.parametrize("vector", VECTORS[kind], ids=lambda vector: vector.get("name"))


@pytest.fixture(autouse=True)
def fixed_time(monkeypatch):
    monkeypatch.setattr(time, "time", lambda: VECTORS["now"])


def reply(handler, router, *args):
    body = json.dumps({"router": router, "args": args}).encode()
    now = int(time.time())
    digest = hmac.digest(base64.b64decode(SECRET.removeprefix("whsec_")), b"1.%d.%b" % (now, body), "sha256")
    signature = "v1," + base64.b64encode(digest).decode()
    headers = {"Webhook-Id": "1", "Webhook-Timestamp": str(now), "Webhook-Signature": signature}

    return json.loads(handler(headers, body).body)


def handler_of(allow):
    def check_of(value):
        return lambda _, **params: params == value if isinstance(value, dict) else value

    def entry_of(fields):
        return Entry(**{key: value if key == "match" else check_of(value) for key, value in fields.items()})

    return live.handler(allow={key: entry_of(fields) for key, fields in allow.items()})


@each("tokens")
def test_tokens(vector):
    backend = Backend(token_secret=vector["secret"], realm=vector.get("realm"))
    assert backend.token(vector["user"], claims={"jti": "j"}, expires_in=vector["expires_in"]) == vector["token"]


@each("signatures")
def test_signatures(vector):
    request = VECTORS["signed"] | vector
    headers = {f"webhook-{name}": request[name] for name in ("id", "timestamp", "signature")}
    handler = Backend(http_secret=request["secret"]).handler()

    assert handler(headers, request["body"].encode()).status == request["status"]


@each("rules")
def test_rules(vector):
    def decide(uri, action="subscribe", match=None):
        session = {"realm": "realm1", "authid": "ann", "authrole": "user"}
        return reply(handler_of(vector["allow"]), "authorizer", session, uri, action, {"match": match} if match else {})

    for request in vector["granted"] + vector["denied"]:
        decision = request in vector["granted"] and {"allow": True, "disclose": False, "cache": False}
        assert decide(*request.split(" ")) == {"args": [decision]}, request


@each("invalid_rules")
def test_invalid_rules(vector):
    with pytest.raises(ValueError, match="allow"):
        handler_of(vector)


@each("logins")
@pytest.mark.parametrize("options", [{}, {"allow_empty_ticket": True}])
def test_empty_ticket_reaches_the_function_only_if_allowed(vector, options):
    function = Mock(return_value={"role": "user"})
    result = reply(live.handler(authenticate=function, **options), "authenticator", "realm1", "ann", vector["details"])

    if vector["is_empty"] and not options:
        assert (result, function.called) == ({"error": "wamp.error.authentication_denied"}, False)
    else:
        assert result == {"args": [{"role": "user"}]}


@each("responses")
@pytest.mark.parametrize("method", ["publish", "call", "recheck"])
def test_request_is_repeated_only_if_that_is_harmless(vector, method, serve):
    fault = (vector["body"].encode(), "text/plain", vector["status"])
    success = (b'{"id": 1, "args": [{"unconfirmed": []}]}', "application/json", 200)
    send = getattr(Backend(serve(Mock(side_effect=[fault, success])), password="password"), method)

    if method in vector["repeated"]:
        send("a")
    else:
        with pytest.raises(BridgeError, match="the node's text") as caught:
            send("a")
        assert (caught.value.uri, caught.value.status) == (vector["uri"], vector["status"])


@each("rechecks")
def test_recheck_is_repeated_until_it_is_confirmed_or_stored(vector, serve):
    node = Mock(side_effect=[(json.dumps({"args": [r]}).encode(), "application/json", 200) for r in vector["results"]])

    unconfirmed = None
    try:
        Backend(serve(node), password="password").recheck("ann", wait=vector["wait"])
    except BridgeError as error:
        unconfirmed = error.kwargs["unconfirmed"]

    assert (unconfirmed, node.call_count) == (vector.get("unconfirmed"), len(vector["results"]))
    assert json.loads(node.call_args.args[1])["kwargs"].get("wait", True) == vector["wait"]
