"""Compares a running Crossbar with a node that runs the imported configuration. .ci/crossbar runs it.

The test fails if kleeblatt allows something that Crossbar refuses, if it refuses something without a note of the
importer about it, or if it allows less than 95 % of what Crossbar allows. A login counts as refused if the client has
to use another address or name another realm. Its requests are then compared after that change.

It needs Linux, where all of 127.0.0.0/8 is loopback.
"""

import argparse
import json
import os
import re
import socket
import subprocess
import sys
import tempfile
import threading
import time
import zlib
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from generate import ACTIONS, AUTHENTICATOR, AUTHORIZER, BACKEND, Case, Generator, Probe
from wamp import ERROR, INVOCATION, YIELD, Address, Connection, Identity, Request

REQUIRED_SHARE = 0.95
CASES_PER_START = 50  # Crossbar takes seconds to start, so one process serves many cases
START_TIMEOUT_SECONDS = 600


@dataclass(frozen=True)
class Outcome:
    identity: Identity | None
    allowed: dict[Request, bool]
    needed_change: bool = False  # the client had to change its address or realm, as a note of the importer asks


@dataclass(frozen=True)
class Note:
    needs_action: bool
    path: str
    text: str


def run_probe(probe: Probe) -> Outcome:
    try:
        connection = Connection(probe.service.address)
    except (ConnectionError, FileNotFoundError):
        return Outcome(None, {})
    try:
        identity = connection.join(probe.realm, probe.credential)
        allowed: dict[Request, bool] = {}
        if identity:
            for action in ACTIONS:  # in this order, the session gets no events and no invocations
                allowed |= connection.attempt([r for r in dict.fromkeys(probe.requests) if r.action == action])
            connection.leave()
        return Outcome(identity, allowed)
    finally:
        connection.close()


def serve_procedures(connection: Connection) -> None:
    """Acts as the authenticator and the authorizer until the connection ends."""
    with suppress(OSError):
        while True:
            invocation = connection.receive()
            arguments: list[Any] = invocation[4]
            if isinstance(arguments[0], dict):
                result = zlib.crc32(f"{arguments[0]['authrole']} {arguments[1]} {arguments[2]}".encode()) % 2 == 0
                connection.send([YIELD, invocation[1], {}, [result]])
            elif str(arguments[2]["ticket"]).startswith("{"):
                connection.send([YIELD, invocation[1], {}, [json.loads(arguments[2]["ticket"])]])
            else:
                connection.send([ERROR, INVOCATION, invocation[1], {}, "test.denied"])


@contextmanager
def backend(address: Address, realm: str) -> Iterator[None]:
    connection = Connection(address)
    registrations = [Request("register", AUTHENTICATOR), Request("register", AUTHORIZER)]
    if not connection.join(realm, BACKEND) or not all(connection.attempt(registrations).values()):
        raise RuntimeError(f"the backend cannot register its procedures in {realm}")
    thread = threading.Thread(target=serve_procedures, args=[connection])
    thread.start()
    try:
        yield
    finally:
        connection.socket.shutdown(socket.SHUT_RDWR)
        thread.join()
        connection.close()


@contextmanager
def backends(case: Case) -> Iterator[None]:
    with ExitStack() as stack:
        for address, realm in case.backends:
            stack.enter_context(backend(address, realm))
        yield


def run_probes(case: Case) -> list[Outcome]:
    with backends(case):
        return [run_probe(probe) for probe in case.probes]


@contextmanager
def router(command: list[str], cases: list[Case], log: Path) -> Iterator[None]:
    """Runs a router, and waits until the last transport of each worker accepts connections."""
    with log.open("w") as output:
        process = subprocess.Popen(command, stdout=output, stderr=output)
    try:
        deadline = time.monotonic() + START_TIMEOUT_SECONDS
        waiting = [address for case in cases for address, _ in case.backends]
        while waiting:
            try:
                Connection(waiting[-1]).close()
                waiting.pop()
            except OSError as error:
                if process.poll() is not None or time.monotonic() > deadline:
                    raise RuntimeError(f"{command[0]} did not start:\n{log.read_text()[-4000:]}") from error
                time.sleep(0.02)
        yield
    finally:
        process.terminate()
        process.wait()


def ask_crossbar(cases: list[Case], directory: Path) -> list[list[Outcome]]:
    """Runs all cases in one node. Its first worker has the realms and transports of their first workers, and so on."""
    workers = []
    for index in range(max(len(case.workers) for case in cases)):
        parts = [case.workers[index] for case in cases if index < len(case.workers)]
        workers.append(
            {"type": "router"} | {key: [x for part in parts for x in part[key]] for key in ("realms", "transports")}
        )
    (directory / "config.json").write_text(json.dumps({"version": 2, "workers": workers}))
    command = [
        str(Path(sys.executable).with_name("crossbar")),
        "start",
        "--cbdir",
        str(directory),
        "--loglevel",
        "error",
    ]
    with router(command, cases, directory / "crossbar.log"):
        return [run_probes(case) for case in cases]


def follow_notes(probe: Probe, identity: Identity, notes: list[Note], host: str) -> Probe:
    """Returns the probe of a client that has made the changes that the notes ask for."""
    address = probe.service.address
    for note in notes:
        if note.path != probe.service.config_path:
            continue
        if moved := re.search(r"The logins are on \w+://127.0.0.1:(\d+)", note.text):
            address = Address((host, int(moved[1])), address.path)
        elif moved := re.search(r"The logins are on unix://(\S+)", note.text):
            address = Address(moved[1], address.path)
        elif renamed := re.search(r"Connect the clients of \S+ to (\S+)\.$", note.text):
            address = Address(address.endpoint, renamed[1])
    return replace(probe, service=replace(probe.service, address=address), realm=identity.realm)


def ask_kleeblatt(
    binary: str, case: Case, expected: list[Outcome], directory: Path
) -> tuple[list[Outcome], list[Note]]:
    original, result = directory / f"{case.seed}.json", directory / f"{case.seed}.yaml"
    original.write_text(json.dumps({"version": 2, "workers": case.workers}, indent=1))
    command = [binary, "import", "crossbar", "--salted-secrets", "password", str(original)]
    imported = subprocess.run(command, capture_output=True, text=True, check=False)
    found = re.findall(r"^(to do|remark): (.+?) \(line \d+\): (.*)$", imported.stderr, re.MULTILINE)
    notes = [Note(label == "to do", path, text) for label, path, text in found]
    if imported.returncode != (3 if any(note.needs_action for note in notes) else 0):
        raise RuntimeError(f"seed {case.seed}: exit status {imported.returncode}\n{imported.stderr}")
    # Listeners on spare ports move to the case's own address, so that they cannot collide with other programs.
    result.write_text(imported.stdout.replace("//127.0.0.1:", f"//{case.host}:"))
    command = [binary, "serve", "--config", str(result), "--admin", "off", "--workers", "1"]
    outcomes = []
    with router(command, [case], directory / "kleeblatt.log"), backends(case):
        for probe, crossbar in zip(case.probes, expected, strict=True):
            outcome = run_probe(probe)
            if crossbar.identity and not outcome.identity:
                outcome = replace(
                    run_probe(follow_notes(probe, crossbar.identity, notes, case.host)), needed_change=True
                )
            outcomes.append(outcome)
    return outcomes, notes


def explains_login(note: Note, probe: Probe, identity: Identity) -> bool:
    """Reports whether a note announces that a login, to which Crossbar gave the identity, is refused."""
    method = f"{probe.service.config_path}.auth.{probe.credential.method}"
    users = f"{method}.{'users' if probe.credential.method == 'wampcra' else 'principals'}"
    if note.path not in (probe.service.config_path, method, users, f"{users}.{probe.credential.authid}"):
        return False
    if "must name" in note.text:
        return identity.realm != probe.realm
    if "the role anonymous" in note.text:
        return identity.role == "anonymous"
    return note.needs_action


def is_reserved(note: Note, request: Request) -> bool:
    """Reports whether a pattern registration matches the authenticator or authorizer that a note denies to its role."""
    denied = re.search(r'may not register "([^"]+)" or a pattern', note.text)
    if not denied or request.action != "register":
        return False
    if request.match == "prefix":
        return denied[1].startswith(request.uri)
    pattern, components = request.uri.split("."), denied[1].split(".")
    return len(pattern) == len(components) and all(p in ("", c) for p, c in zip(pattern, components, strict=True))


def explains_request(note: Note, case: Case, identity: Identity, request: Request) -> bool:
    """Reports whether a note announces that a request is refused."""
    role = case.role_paths.get((identity.realm, identity.role))
    if note.path == role:
        return request.match != "exact" and ("A pattern subscription" in note.text or is_reserved(note, request))
    if not note.needs_action or not note.path.startswith(f"{role}.permissions"):
        return False
    fixed_text = re.split(r"\*|\.\.", case.permission_uris[note.path])[0]
    return request.uri.startswith(fixed_text)


class Tally:
    """Counts the verdicts of both routers, and prints the violations."""

    def __init__(self) -> None:
        self.sampled: Counter[str] = Counter()
        self.by_crossbar: Counter[str] = Counter()
        self.by_both: Counter[str] = Counter()
        self.violations: Counter[str] = Counter()
        self.refusals_by_note: Counter[str] = Counter()
        self.allowed_after_change = 0

    def count(self, kind: str, crossbar: bool, kleeblatt: bool, notes: list[Note], description: str) -> None:
        """Counts one request. The notes are those that would explain its refusal by kleeblatt."""
        self.sampled[kind] += 1
        self.by_crossbar[kind] += crossbar
        self.by_both[kind] += crossbar and kleeblatt
        if crossbar and not kleeblatt and notes:
            self.refusals_by_note[re.sub(r'"[^"]*"|\d+', "_", notes[0].text)[:100]] += 1
        elif crossbar != kleeblatt:
            violation = "allowed only by kleeblatt" if kleeblatt else "refused without a note"
            self.violations[violation] += 1
            print(f"{violation}: {description}")

    def compare(self, case: Case, probe: Probe, crossbar: Outcome, kleeblatt: Outcome, notes: list[Note]) -> None:
        where = f"seed {case.seed}, {probe.service.config_path}, {probe.realm}, {probe.credential}"
        identity = crossbar.identity
        if identity is None or kleeblatt.identity not in (None, identity):
            self.count(
                "logins",
                False,
                kleeblatt.identity is not None,
                [],
                f"{where}: {kleeblatt.identity} instead of {identity}",
            )
            return
        login_notes = [note for note in notes if explains_login(note, probe, identity)]
        self.count("logins", True, not kleeblatt.needed_change, login_notes, f"{where}: {identity}")
        for request, allowed in crossbar.allowed.items():  # without a session, all requests count as refused
            request_notes = [note for note in notes if explains_request(note, case, identity, request)]
            reasons = request_notes if kleeblatt.identity else login_notes
            kind = "URIs" if request.match == "exact" else "patterns"
            self.allowed_after_change += allowed and kleeblatt.needed_change and kleeblatt.allowed.get(request, False)
            self.count(kind, allowed, kleeblatt.allowed.get(request, False), reasons, f"{where}: {identity}, {request}")

    def report(self) -> bool:
        """Prints the totals, and returns whether the test has passed."""
        print("refusals by note:")
        for text, count in self.refusals_by_note.most_common():
            print(f"{count:10}  {text}")
        print(f"{'':10}{'sampled':>10}{'Crossbar':>10}{'both':>10}{'share':>9}")
        rows = [(kind, self.sampled[kind], self.by_crossbar[kind], self.by_both[kind]) for kind in sorted(self.sampled)]
        rows.append(("all", self.sampled.total(), self.by_crossbar.total(), self.by_both.total()))
        for kind, sampled, by_crossbar, by_both in rows:
            print(f"{kind:10}{sampled:10}{by_crossbar:10}{by_both:10}{by_both / max(by_crossbar, 1):9.1%}")
        print(f"allowed by both, after the client has changed its address or realm: {self.allowed_after_change}")
        for violation in ("allowed only by kleeblatt", "refused without a note"):
            print(f"{violation}: {self.violations[violation]}")
        return not self.violations and self.by_both.total() >= REQUIRED_SHARE * self.by_crossbar.total() > 0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("kleeblatt", help="the binary")
    parser.add_argument("--seed", type=int, default=1, help="the seed of the first configuration")
    parser.add_argument("--count", type=int, default=200, help="the number of configurations")
    parser.add_argument("--keep", type=Path, help="an existing directory in which the configurations and logs stay")
    options = parser.parse_args()
    seeds = range(options.seed, options.seed + options.count)
    tally = Tally()
    with tempfile.TemporaryDirectory() as temporary:
        directory = (options.keep or Path(temporary)).absolute()
        for start in range(0, len(seeds), CASES_PER_START):
            cases = [
                Generator(seed, f"127.47.{os.getpid() % 256}.{i + 1}", temporary).generate()
                for i, seed in enumerate(seeds[start : start + CASES_PER_START])
            ]
            for case, expected in zip(cases, ask_crossbar(cases, directory), strict=True):
                outcomes, notes = ask_kleeblatt(options.kleeblatt, case, expected, directory)
                for probe, crossbar, kleeblatt in zip(case.probes, expected, outcomes, strict=True):
                    tally.compare(case, probe, crossbar, kleeblatt, notes)
            print(f"{start + len(cases)} configurations compared", flush=True)
    return 0 if tally.report() else 1


if __name__ == "__main__":
    sys.exit(main())
