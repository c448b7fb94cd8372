"""Records concurrent reads and writes, and checks them with Porcupine."""

import json
import random
import subprocess
import time
from collections.abc import Sequence
from typing import NamedTuple

from tests.servers.packages.cluster import Cluster
from tests.servers.packages.programs import build_porcupine

KEYS = ("a", "b", "c")
_NEVER = 2**62


class Operation(NamedTuple):
    """The times are in nanoseconds. A write whose outcome is unknown never ends."""

    key: str
    value: str
    is_write: bool
    start: int
    end: int


class History:
    def __init__(self, cluster: Cluster) -> None:
        self.operations: list[Operation] = []
        self._cluster = cluster

    def write(self, address: str, key: str, value: str) -> bool:
        start = time.monotonic_ns()
        is_done = self._cluster.call(address, "PUT", f"/kv/{key}", {"value": value})[0] == 200
        end = time.monotonic_ns() if is_done else _NEVER
        self.operations.append(Operation(key, value, True, start, end))
        return is_done

    def read(self, address: str, key: str) -> bool:
        start = time.monotonic_ns()
        code, body = self._cluster.call(address, "GET", f"/kv/{key}")
        if code == 200:
            value = body["value"] or ""
            self.operations.append(Operation(key, value, False, start, time.monotonic_ns()))
        return code == 200

    def act(self, address: str, number: int) -> None:
        key = random.choice(KEYS)
        self.write(address, key, str(number)) if number % 2 else self.read(address, key)
        time.sleep(0.02)  # leaves the CPU to the nodes


def check(operations: Sequence[Operation]) -> str:
    """Return Porcupine's verdict: ``Ok``, ``Illegal`` or ``Unknown``.

    An unfinished write that nobody read could come last, so it's left out. Each would double the
    search.
    """
    seen = {(one.key, one.value) for one in operations if not one.is_write}
    relevant = [one for one in operations if one.end != _NEVER or (one.key, one.value) in seen]
    history = json.dumps([one._asdict() for one in relevant])
    return subprocess.check_output([build_porcupine()], input=history, text=True).strip()
