"""TODO"""

from __future__ import annotations

from tests.servers.bench import RaftBench, leader

NOBODY = "123456789"


def followers(bench: RaftBench) -> list[str]:
    at = leader(bench.control.observe(bench.voters))
    assert at is not None
    return [address for address in bench.voters if address != at]
