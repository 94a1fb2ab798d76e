"""Connects the Python client to the client suite. docs/internals/client-suite.md defines the protocol."""

import asyncio
import itertools
import json
import logging
import os
import sys
from collections.abc import AsyncIterator, Awaitable
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "src"))

import kleeblatt
from kleeblatt import errors

Command = dict[str, Any]

FEATURES = [
    "streams",
    "minority",
    "outbox",
    "not_recorded",
    "sync",
    "volatile",
    "flush",
    "pipelining",
    "dynamic",
    "scram",
    "wampcra",
    "cryptosign",
]
PATTERN = bytes(range(251))

# What each command has made, and the task of each command in flight, by its id.
objects: dict[int, Any] = {}
tasks: dict[int, asyncio.Task[None]] = {}
# The commands for each of the application's functions that the library has called.
functions: dict[str, asyncio.Queue[Command]] = {}
refs = itertools.count(1)
background: set[asyncio.Task[None]] = set()


def pattern(size: int) -> bytes:
    return (PATTERN * (size // len(PATTERN) + 1))[:size]


def untag(value: dict[str, Any]) -> Any:
    if "$bytes" in value:
        return pattern(value["$bytes"])
    if "$int" in value:
        return int(value["$int"])
    return object() if "$unencodable" in value else value


def tag(value: Any) -> Any:
    if isinstance(value, bytes):
        return {"$bytes": len(value) if value == pattern(len(value)) else -1}
    if isinstance(value, int) and abs(value) > 2**53:
        return {"$int": str(value)}
    if isinstance(value, dict):
        return {key: tag(entry) for key, entry in value.items()}
    return [tag(entry) for entry in value] if isinstance(value, list | tuple) else value


def write(**fields: Any) -> None:
    print(json.dumps(tag(fields)), flush=True)


def emit(command: Command, event: str, **fields: Any) -> None:
    write(id=command["id"], event=event, **fields)


def seconds(milliseconds: Any) -> Any:
    return milliseconds / 1000 if isinstance(milliseconds, int | float) else milliseconds


def payload(value: Any) -> dict[str, Any]:
    if isinstance(value, kleeblatt.Result):
        return {"args": value.args, "kwargs": value.kwargs}
    return {"args": [] if value is None else [value]}


def options_of(command: Command, *durations: str) -> dict[str, Any]:
    """Returns a command's options as keyword arguments."""
    given = command.get("options") or {}
    options = {name: value for name, value in given.items() if not name.startswith("x_")}
    options.update({name: seconds(options[name]) for name in durations if name in options})
    return {**options, "options": {name: value for name, value in given.items() if name.startswith("x_")}}


def watch_end(command: Command, ended: Awaitable[None]) -> None:
    async def watch() -> None:
        try:
            await ended
        except kleeblatt.WampError as error:
            emit(command, "ended", uri=error.uri)

    task = asyncio.create_task(watch())
    background.add(task)
    task.add_done_callback(background.discard)


async def next_step(command: Command, queue: asyncio.Queue[Command]) -> Command:
    try:
        return await queue.get()
    except asyncio.CancelledError:
        if not (command.get("options") or {}).get("ignore_cancel"):
            raise
    emit(command, "canceled")
    return await queue.get()


async def play(command: Command, event: str, **fields: Any) -> AsyncIterator[Any]:
    """Plays one of the application's functions, as the runner directs."""
    ref = str(next(refs))
    queue = functions[ref] = asyncio.Queue()
    emit(command, event, ref=ref, **fields)
    try:
        while True:
            step = await next_step(command, queue)
            try:
                if step["op"] == "throw":
                    raise exception_of(step)
                if step["op"] == "return":
                    break
                yield step.get("value")
            finally:
                write(id=step["id"], ok={})
    except (asyncio.CancelledError, GeneratorExit):
        emit(command, "canceled", ref=ref)
        raise
    finally:
        del functions[ref]
        while not queue.empty():
            write(id=queue.get_nowait()["id"], ok={})
    yield kleeblatt.Return(step.get("value"))


def exception_of(step: Command) -> Exception:
    if step.get("uri") == errors.SIGNED_OUT:
        return kleeblatt.SignedOut()
    if step.get("final"):
        return kleeblatt.FinalError(step["message"])
    if "uri" in step:
        return kleeblatt.WampError(step["uri"], *(step.get("args") or []), **(step.get("kwargs") or {}))
    error = RuntimeError(step["message"], "secret")
    vars(error)["uri"] = "com.secret"
    return error


def auth_of(command: Command) -> kleeblatt.Auth | None:
    async def token() -> Any:
        return [step async for step in play(command, "token")][-1].value

    auth = command.get("auth") or {}
    if auth.get("token"):
        return kleeblatt.Token(token, authid=auth.get("authid"))
    if "cryptosign" in auth:
        return kleeblatt.Cryptosign(auth["cryptosign"], authid=auth.get("authid"))
    for name, method in (("ticket", kleeblatt.Ticket), ("wampcra", kleeblatt.WampCra), ("scram", kleeblatt.Scram)):
        if name in auth:
            return method(auth.get("authid"), auth[name])
    return None


async def do_connect(command: Command) -> None:
    connected = False

    async def on_status(status: kleeblatt.Status) -> None:
        nonlocal connected
        if isinstance(status.error, kleeblatt.UserChanged):
            emit(command, "user_changed")
        elif status.state == "closed" and status.error is not None:
            emit(command, "closed", uri=status.error.uri)
        elif status.state == "connected" and (status.previous_url or not connected):
            connected = True
            emit(command, "connected", url=status.url)
        elif status.state == "lost" and connected:
            connected = False
            emit(command, "lost")

    async def on_not_recorded(event: kleeblatt.NotRecorded) -> None:
        emit(command, "not_recorded", topic=event.topic, publication=event.publication, reason=event.reason)

    timers = {name: seconds(value) for name, value in (command.get("timers") or {}).items()}
    plain_options = ("realm", "serializer", "wait", "background", "hide_errors")
    session = kleeblatt.Session(
        command["urls"],
        auth=auth_of(command),
        on_status=on_status,
        on_not_recorded=on_not_recorded,
        silence_timeout=timers.pop("silence", 10),
        token_timeout=timers.pop("token", 10),
        **{name: command[name] for name in plain_options if name in command},
    )
    for name, value in {**timers, "min_keep_for": 0}.items():
        setattr(session._settings.timings, "absent_reader" if name == "quiet" else name, value)
    objects[command["id"]] = session
    await session.open()


def mutate(command: Command) -> None:
    if command.get("mutate"):
        command["args"][0]["n"] = -1


async def do_publish(command: Command, session: kleeblatt.Session) -> None:
    args = command.get("args") or []
    options = options_of(command, "timeout")
    published = session.publish(command.get("topic"), *args, kwargs=command.get("kwargs"), **options)
    mutate(command)
    await published


async def relay_event(command: Command, session: kleeblatt.Session, event: kleeblatt.Event) -> None:
    """Publishes or calls from inside a handler."""
    relay = command["relay"]
    try:
        if "procedure" in relay:
            await session.call(relay["procedure"], *event.args, **options_of(relay))
        else:
            await session.publish(relay["topic"], *event.args, **options_of(relay))
        emit(command, "relayed", args=event.args)
    except kleeblatt.WampError as error:
        emit(command, "relayed", args=event.args, error={"uri": error.uri, "message": str(error)})


async def do_subscribe(command: Command, session: kleeblatt.Session) -> dict[str, Any]:
    async def on_event(event: kleeblatt.Event) -> None:
        flags = {name: bool(event.details.get(name)) for name in ("retained", "past")}
        emit(command, "event", topic=event.topic, args=event.args, kwargs=event.kwargs, cleared=event.cleared, **flags)
        if "relay" in command:
            await relay_event(command, session, event)

    async def on_gap(gap: kleeblatt.Gap) -> None:
        emit(command, "gap", reason=gap.reason, complete=gap.complete)

    options = options_of(command, "newest")
    subscription = await session.subscribe(command.get("topic"), on_event, on_gap=on_gap, **options)
    objects[command["id"]] = subscription
    watch_end(command, subscription.wait_ended())
    return {"more": subscription.more}


async def do_call(command: Command, session: kleeblatt.Session) -> dict[str, Any]:
    attempt = 0

    async def on_progress(progress: kleeblatt.Progress) -> None:
        nonlocal attempt
        if attempt and progress.attempt != attempt:
            emit(command, "restart")
        attempt = progress.attempt
        emit(command, "progress", **payload(progress.value))

    options = options_of(command, "timeout")
    options["on_progress"] = on_progress if options.pop("progress", False) else None
    args = command.get("args") or []
    result = session.call(command.get("procedure"), *args, kwargs=command.get("kwargs"), **options)
    mutate(command)
    return payload(await result)


async def do_cancel(command: Command, target: object = None) -> None:
    if isinstance(target, kleeblatt.Run):
        await target.cancel()
    elif command["on"] in tasks:
        tasks[command["on"]].cancel()


async def do_register(command: Command, session: kleeblatt.Session) -> None:
    async def handler(*args: Any, **kwargs: Any) -> AsyncIterator[Any]:
        call = kleeblatt.current_call()
        details = {"procedure": call.procedure, "caller_authid": call.caller_authid, "key": call.key}
        return play(command, "invocation", args=args, kwargs=kwargs, **details)

    options = options_of(command, "keep_for")
    options.pop("ignore_cancel", None)
    names = ("buffer", "keep_for", "per_caller", "share_handles")
    limits = {name: options.pop(name) for name in names if name in options}
    if options.get("resumable"):
        options["resumable"] = kleeblatt.Resumable(**limits)
    registration = await session.register(command.get("procedure"), handler, **options)
    objects[command["id"]] = registration
    watch_end(command, registration.wait_ended())


async def do_join(command: Command, session: kleeblatt.Session) -> None:
    async def on_change(change: kleeblatt.PresenceChange) -> None:
        lists = {name: [member.authid for member in getattr(change, name)] for name in ("joined", "updated", "left")}
        emit(command, "members", members=[{"authid": m.authid, "state": m.state} for m in change.members], **lists)

    room = await session.presence(command.get("topic"), on_change, state=command.get("state"))
    objects[command["id"]] = room
    watch_end(command, room.wait_ended())


async def do_sync(command: Command, session: kleeblatt.Session) -> None:
    async def load() -> kleeblatt.Snapshot[Any]:
        return kleeblatt.Snapshot(**[step async for step in play(command, "load")][-1].value)

    def apply(state: list[Any], event: kleeblatt.Event) -> list[Any]:
        return [*state, event.args[0]]

    async def on_change(view: kleeblatt.SyncView[Any]) -> None:
        error = view.error and (view.error.uri if isinstance(view.error, kleeblatt.WampError) else "application")
        emit(command, "view", status=view.status, state=view.state, error=error)

    options = {name: seconds(value) for name, value in (command.get("options") or {}).items()}
    applies = apply if command.get("apply") else None
    objects[command["id"]] = await session.sync(command["topic"], load, on_change, apply=applies, **options)


async def do_update(command: Command, room: kleeblatt.Room) -> None:
    await room.update(command.get("state"))


async def do_stream(command: Command, session: kleeblatt.Session) -> dict[str, Any]:
    opening = asyncio.create_task(session.stream(command.get("procedure"), *(command.get("args") or [])))
    openings[command["id"]] = opening
    run = await opening
    objects[command["id"]] = run
    return {"handle": run.handle}


openings: dict[int, asyncio.Task[kleeblatt.Run]] = {}
reading: dict[int, asyncio.Lock] = {}


async def do_attach(command: Command, session: kleeblatt.Session) -> None:
    objects[command["id"]] = session.attach(command.get("handle"), start=command.get("from", 0))


async def do_next(command: Command, run: kleeblatt.Run | None = None) -> dict[str, Any]:
    async with reading.setdefault(command["on"], asyncio.Lock()):
        run = run or await openings[command["on"]]
        async for value in run:
            return {"value": value}
        return {"done": True, "value": await run.result()}


async def do_outbox(command: Command, session: kleeblatt.Session) -> None:
    async def on_error(error: kleeblatt.WampError) -> None:
        emit(command, "error", uri=error.uri)

    options = {name: command[name] for name in ("user", "anonymous", "max_bytes", "ordered") if name in command}
    path = os.path.join(command["dir"], "outbox.db")
    objects[command["id"]] = await session.outbox(path, command["procedure"], on_error=on_error, **options)


async def do_send(command: Command, outbox: Any) -> None:
    await outbox.send(command.get("value"))


async def do_backlog(_: Command, outbox: Any) -> dict[str, Any]:
    return {
        "pending": (await outbox.backlog()).pending,
        "rejected": [{"key": record.key, "value": record.value} for record in await outbox.rejected()],
        "failing": [{"key": record.key, "value": record.value} for record in await outbox.failing()],
    }


async def execute(command: Command) -> None:
    op = command["op"]
    target = [objects[command["on"]]] if command.get("on") in objects else []
    try:
        result = None
        if op in ("close", "flush", "unsubscribe", "unregister", "drain", "leave"):
            limit = {"timeout": seconds(command["timeout"])} if "timeout" in command else {}
            await getattr(target[0], op)(**limit)
        elif op in ("retry", "remove"):
            await getattr(target[0], op)(command["key"])
        else:
            result = await globals()[f"do_{op}"](command, *target)
        write(id=command["id"], ok=result or {})
    except kleeblatt.WampError as error:
        write(
            id=command["id"],
            error={"uri": error.uri, "args": error.args, "kwargs": error.kwargs, "message": str(error)},
        )
    except asyncio.CancelledError:
        write(id=command["id"], error={"uri": errors.CANCELED})
    except Exception as error:
        uri = errors.INVALID_ARGUMENT if isinstance(error, TypeError | ValueError) else "adapter.error"
        write(id=command["id"], error={"uri": uri, "message": repr(error)})
    finally:
        del tasks[command["id"]]


async def main() -> None:
    logging.basicConfig(level=logging.WARNING)
    lines = asyncio.StreamReader(limit=1 << 30)
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    write(features=FEATURES)
    async for line in lines:
        command = json.loads(line, object_hook=untag)
        if "ref" not in command:
            tasks[command["id"]] = asyncio.create_task(execute(command))
        elif command["ref"] in functions:
            functions[command["ref"]].put_nowait(command)
        else:
            write(id=command["id"], ok={})
    # The runner expects the process to end as if it were killed.
    os._exit(0)


asyncio.run(main())
