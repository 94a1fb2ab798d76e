"""Checks publications, and sends a list of them in requests that the bridge accepts."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, NotRequired, TypedDict

from .. import _checks
from ..errors import MAY_HAVE_RUN, NETWORK_FAILURE, TIMEOUT, UNAVAILABLE
from ._bridge import BridgeError, Message, encode, error_of

MAX_EVENTS = 1000
# The default of limits.body, and of nginx.
MAX_BODY_BYTES = 1 << 20


class Publication(TypedDict):
    topic: str
    args: NotRequired[Sequence[Any]]
    kwargs: NotRequired[Mapping[str, Any] | None]
    options: NotRequired[Mapping[str, Any] | None]


class Published(TypedDict):
    id: int
    not_recorded: NotRequired[str]
    """Why a history of the topic has not recorded the event."""
    ignored: NotRequired[list[str]]
    """The options that the node does not know."""


class PublishAllError(BridgeError):
    """Not all events were published. `uri` is that of the first event in doubt, or else of the first failure."""

    def __init__(self, results: list[Published | BridgeError]) -> None:
        errors = {i: result for i, result in enumerate(results) if isinstance(result, BridgeError)}
        self.results = results
        """The result or the error of each event, in the order of the list."""
        self.published = [i for i in range(len(results)) if i not in errors]
        """The indexes of the events that a node has accepted."""
        self.not_published = [i for i, error in errors.items() if not _is_in_doubt(error)]
        """The indexes of the events that were refused or not sent. Sending them again causes no duplicate."""
        self.in_doubt = [i for i, error in errors.items() if _is_in_doubt(error)]
        """The indexes of the events that may have been published."""

        index = (self.in_doubt or self.not_published)[0]
        counts = f"{len(self.published)} published, {len(self.not_published)} not, {len(self.in_doubt)} in doubt"
        text = f"publish_all is incomplete ({counts}); publication {index}: {errors[index].args[1]}"
        super().__init__(errors[index].uri, text, errors[index].status)

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (self.results,)


def _is_in_doubt(error: BridgeError) -> bool:
    return error.uri in (TIMEOUT, NETWORK_FAILURE, MAY_HAVE_RUN)


def encode_publication(
    topic: str, args: Sequence[Any], kwargs: Mapping[str, Any] | None, options: Mapping[str, Any] | None
) -> Message:
    _checks.recipients(options)
    return encode("publish", topic, args, kwargs, options)


def _encode_listed(index: int, publication: Publication) -> Message:
    try:
        if not isinstance(publication, Mapping) or not isinstance(publication.get("topic"), str):
            raise TypeError("a publication must be a dict whose topic is a string")
        if unknown := publication.keys() - Publication.__annotations__.keys():
            raise TypeError(f"a publication has no key {unknown.pop()!r}: use topic, args, kwargs, options")
        args = publication.get("args", ())
        if not isinstance(args, list | tuple):
            raise TypeError("args must be a list: use [value]")
        return encode_publication(publication["topic"], args, publication.get("kwargs"), publication.get("options"))
    except Exception as error:
        error.add_note(f"publish_all has sent nothing because of publication {index}")
        raise


def _next_batch(events: list[Message], start: int, max_bytes: int) -> list[Message]:
    """Returns the events for one request. One that exceeds max_bytes goes alone, because the limit may be higher."""
    batch: list[Message] = []
    size = 1
    for event in events[start : start + MAX_EVENTS]:
        size += len(event.body) + 1
        if batch and size > max_bytes:
            break
        batch.append(event)
    return batch


def publish_list(publications: Iterable[Publication], send: Callable[[Message], Any]) -> list[Published]:
    events = [_encode_listed(index, publication) for index, publication in enumerate(publications)]
    results: list[Any] = []
    max_bytes = MAX_BODY_BYTES

    while len(results) < len(events):
        batch = _next_batch(events, len(results), max_bytes)
        body = b"[%b]" % b",".join(event.body for event in batch)
        try:
            replies = send(Message("publish", "a list of events", body, len(batch)))
            results += [error_of(event.name, 200, reply) or reply for event, reply in zip(batch, replies, strict=True)]
        except BridgeError as error:
            if error.status != 413:
                skipped = BridgeError(UNAVAILABLE, "the event was not sent, because an earlier request has failed")
                results += [error] * len(batch)
                results += [skipped] * (len(events) - len(results))
            elif len(batch) > 1:
                # The node or a proxy has a lower limit, and has published none of them.
                max_bytes = len(body) // 2
            else:
                results.append(error)

    if any(isinstance(result, BridgeError) for result in results):
        raise PublishAllError(results)
    return results
