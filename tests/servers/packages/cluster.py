"""Runs a cluster of the test servers, and injects faults into it."""

import contextlib
import hashlib
import http.client
import io
import itertools
import json
import signal
import socket
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from enum import StrEnum
from pathlib import Path
from typing import Any

from tests.servers.examples.cluster import BOOTSTRAP_PORT, KV_PORT, SIZE, ExampleBench
from tests.servers.examples.process_tree import kill_together
from tests.servers.http.cluster import PORT
from tests.servers.http.contract import validate_response

MIB = 2**20
_TIMEOUT_SECONDS = 90
_SEVERAL_ELECTIONS_SECONDS = 8


class Trait(StrEnum):
    """A way in which one node's state machine behaves differently."""

    FIXED = "fixed"
    """It applies the ``/poison`` commands."""
    EXITS_ON_LOAD = "exits-on-load"
    LOSSY_LOAD = "lossy-load"
    """It leaves out the key ``order`` when it loads a snapshot."""
    LOSSY_SAVE = "lossy-save"


class Cluster(ExampleBench):
    """``program`` and ``variables`` apply to the nodes that start after you set them."""

    def __init__(self, directory: Path, program: str, size: int = SIZE) -> None:
        super().__init__(directory, program, size)
        self.variables: dict[str, str] = {}
        self._spares = map(self.spare, itertools.count())

    def build_environment(self, address: str) -> dict[str, str]:
        traits = {"TRAITS": str(self._directory / address)}
        return super().build_environment(address) | traits | self.variables

    def pause(self) -> None:
        """Gives the inherited waits more time, because some tests keep every core busy."""
        time.sleep(0.2)

    def set_trait(self, trait: Trait, addresses: Iterable[str], *, on: bool = True) -> None:
        for address in addresses:
            file = self._directory / f"{address}.{trait}"
            file.touch() if on else file.unlink()

    def boot_spares(self, count: int = SIZE) -> tuple[str, ...]:
        """Start nodes at addresses that haven't been used."""
        addresses = tuple(itertools.islice(self._spares, count))
        self.start(dict.fromkeys(addresses, ()))
        return addresses

    def found_from(self, values: Mapping[str, str]) -> None:
        """Restore these values on the first voter, and admit the others. No log then reaches back
        to an empty state, so every restart has to load a snapshot."""
        first, *others = self.voters
        self.start(dict.fromkeys(self.voters, ()))
        assert self.restore(first, build_snapshot(values)) == 202
        self.admit_all(others, first)

    # Requests

    def call(
        self, address: str, method: str, path: str, body: object = None, port: int = KV_PORT
    ) -> tuple[int, Any]:
        """Return the status and the parsed body. The status is 0 if there's no response."""
        content = None if body is None else json.dumps(body).encode()
        try:
            with contextlib.closing(http.client.HTTPConnection(address, port, timeout=20)) as one:
                one.request(method, path, content, {"Content-Type": "application/json"})
                response = one.getresponse()
                text = response.read().decode()
        except OSError, http.client.HTTPException:
            return 0, None
        with contextlib.suppress(ValueError):
            return response.status, json.loads(text)
        return response.status, text

    def status(self, address: str) -> dict[str, Any]:
        """Return the body of the node's status, or ``{}`` while it doesn't respond."""
        code, body = self.call(address, "GET", "/raft/status", port=PORT)
        return body if code else {}

    def check_status(self, address: str) -> dict[str, Any]:
        """Return the node's status, which must follow the specification."""
        code, body = self.call(address, "GET", "/raft/status", port=PORT)
        validate_response("GET", "/raft/status", code, body)
        return body

    def recover(self, address: str, path: str, **body: object) -> int:
        """Call the recovery port, and return the HTTP status."""
        return self.call(address, "POST", path, body, BOOTSTRAP_PORT)[0]

    def put(self, key: str, value: str, via: str) -> None:
        """Write a value, waiting for a leader if necessary."""
        self.wait_for(f"the write of {key}", lambda: self.write(key, value, via))

    def read_all(self, via: str) -> dict[str, str]:
        """Return every short value, waiting for a leader if necessary."""
        return self.wait_for(
            f"a read through {via}",
            lambda: (response := self.call(via, "GET", "/all"))[0] == 200 and response,
        )[1]

    @contextlib.contextmanager
    def open_session(self, address: str) -> Iterator[Callable[[str], str]]:
        """Yield a function that reads a key on one connection, and returns "" once it's closed."""
        upgrade = "Host: test\r\nConnection: Upgrade\r\nUpgrade: websocket"
        with (
            socket.create_connection((address, KV_PORT), timeout=60) as connection,
            connection.makefile("rb") as lines,
        ):
            connection.sendall(f"GET /session HTTP/1.1\r\n{upgrade}\r\n\r\n".encode())
            assert b" 101 " in lines.readline()
            http.client.parse_headers(lines)

            def read(key: str) -> str:
                with contextlib.suppress(ConnectionError):
                    connection.sendall(f"{key}\n".encode())
                    return lines.readline().decode().strip()
                return ""

            yield read

    # Waiting

    def wait_for[T](self, what: str, find: Callable[[], T]) -> T:
        """Return the first result that is true. A failure shows every node's status."""
        deadline = time.monotonic() + _TIMEOUT_SECONDS
        while not (found := find()):
            assert time.monotonic() < deadline, f"never came: {what}\n{self._describe_nodes()}"
            time.sleep(0.1)
        return found

    def wait_for_field(self, field: str, addresses: Iterable[str]) -> list[Any]:
        """Wait until each node's status has this field, and return its values."""
        return [
            self.wait_for(f"{field} on {one}", lambda one=one: self.status(one).get(field))
            for one in addresses
        ]

    def keep_checking(self, check: Callable[[], None]) -> None:
        """Repeat an assertion for long enough that nodes could have elected a leader."""
        deadline = time.monotonic() + _SEVERAL_ELECTIONS_SECONDS
        while time.monotonic() < deadline:
            check()
            time.sleep(0.1)
        check()

    def find_leader(self, among: Sequence[str] = ()) -> str:
        """Wait until one of these nodes, or of the first voters, leads."""

        def find() -> str:
            for address in among or self.voters:
                status = self.status(address)
                if status.get("leader") and status["leader"] == status["id"]:
                    return address
            return ""

        return self.wait_for("a leader", find)

    def split_roles(self) -> tuple[str, list[str]]:
        """Return the leader of the first voters, and its followers."""
        leader = self.find_leader()
        return leader, [address for address in self.voters if address != leader]

    def assert_same_data(self, addresses: Sequence[str]) -> None:
        self.wait_for_field("leader", addresses)
        results = self.compute_checksums(self.find_leader(addresses), tuple(addresses))
        assert len({result["value"] for result in results}) == 1, results

    def _describe_nodes(self) -> str:
        return "\n".join(f"{one}: {self.status(one)}" for one in self.running())

    # Membership

    def change(self, members: Sequence[str], method: str, path: str, **body: object) -> None:
        """Repeat a request to these members' leader until it succeeds."""
        self.wait_for(
            f"{method} {path} {body}",
            lambda: self.call(self.find_leader(members), method, path, body, PORT)[0] == 204,
        )

    def admit_all(self, addresses: Iterable[str], leader: str) -> None:
        for address in addresses:
            self.add_voter(address, (leader,))

    def hand_over(
        self, old: Sequence[str], new: Sequence[str], after: Callable[[str], None] = lambda _: None
    ) -> None:
        """Move the votes as a deployment does, and call ``after`` with each step's name."""
        members = (*old, *new)
        for number, (leaving, joining) in enumerate(zip(old, new, strict=True), start=1):
            self.change(members, "POST", "/raft/members", address=joining)
            self.wait_for_field("leader", [joining])
            joining_id, leaving_id = self.wait_for_field("id", [joining, leaving])
            after(f"admit {number}")
            self.change(members, "POST", f"/raft/members/{joining_id}/promote")
            after(f"promote {number}")
            if self.find_leader(members) == leaving:
                self.change(members, "POST", "/raft/leader", id=joining_id)
            self.change(members, "DELETE", f"/raft/members/{leaving_id}")
            after(f"remove {number}")

    # Faults

    def crash_and_wait(self, *addresses: str) -> None:
        """Kill these servers at once, and wait until each has counted its restart."""
        self.wait_for_field("package", addresses)
        before = {one: self.status(one).get("restarts", 0) for one in addresses}
        self.crash_server(*addresses)
        self.wait_for(
            "the restarts",
            lambda: all(self.status(one).get("restarts", 0) > before[one] for one in addresses),
        )

    @contextlib.contextmanager
    def servers_down(self, *addresses: str) -> Iterator[None]:
        """Kill these servers, and let their supervisors restart them only when the block ends."""
        trees = [self.processes(address).freeze() for address in addresses]
        kill_together(tree[-1] for tree in trees)
        yield
        for supervisor, *_ in trees:
            supervisor.send_signal(signal.SIGCONT)


def build_snapshot(values: Mapping[str, str]) -> bytes:
    state = "".join(f"{key} 0 {len(value)}\n{value}" for key, value in values.items()).encode()
    return state + hashlib.sha256(state).digest()


def parse_snapshot(snapshot: bytes) -> dict[str, str]:
    state, values = io.BytesIO(snapshot[: -hashlib.sha256().digest_size]), {}
    while line := state.readline():
        key, _, length = line.decode().split()
        values[key] = state.read(int(length)).decode()
    return values
