"""Writes continuously, and checks afterwards that each write was applied exactly once."""

import contextlib
import time
from collections.abc import Iterator, Sequence

from tests.servers.bench import write_in_background
from tests.servers.packages.cluster import Cluster

_WRITERS = 8


class Writers:
    """Each write increments its own counter, so a lost write is missing and a repeated one is 2."""

    def __init__(self, cluster: Cluster, addresses: Sequence[str]) -> None:
        self.addresses = addresses
        self.acknowledged: list[str] = []
        self._cluster = cluster

    def wait_for_more(self, count: int = 50) -> None:
        goal = len(self.acknowledged) + count
        self._cluster.wait_for("more writes", lambda: len(self.acknowledged) >= goal)

    def write(self, number: int) -> None:
        key, address = f"write-{number}", self.addresses[number % len(self.addresses)]
        if self._cluster.call(address, "POST", f"/add/{key}")[0] == 200:
            self.acknowledged.append(key)
        else:
            time.sleep(0.05)  # leaves the CPU to the nodes that are restarting


@contextlib.contextmanager
def losing_no_write(cluster: Cluster, addresses: Sequence[str]) -> Iterator[Writers]:
    """Write through these nodes during the block, and then read everything through the first."""
    writers = Writers(cluster, addresses)
    with write_in_background(writers.write, _WRITERS):
        writers.wait_for_more()
        yield writers
        writers.wait_for_more()
    values = cluster.read_all(writers.addresses[0])
    assert [key for key in writers.acknowledged if key not in values] == []
    assert {count for key, count in values.items() if key.startswith("write-")} == {"1"}
    print(f"{len(writers.acknowledged)} writes were acknowledged")
