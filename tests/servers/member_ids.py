"""Provides helpers for choosing the members that a test acts on."""

from __future__ import annotations

from tests.servers.bench import RaftBench, leader

NOBODY = "123456789"


def followers(bench: RaftBench) -> list[str]:
    leader_address = leader(bench.control.observe(bench.voters))
    assert leader_address is not None
    return [address for address in bench.voters if address != leader_address]
