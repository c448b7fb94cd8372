"""Provides helpers for choosing the members that a test acts on."""

from tests.servers.bench import RaftBench, find_agreed_leader

UNKNOWN_MEMBER_ID = "123456789"


def list_followers(bench: RaftBench) -> list[str]:
    leader_address = find_agreed_leader(bench.control.observe(bench.voters))
    assert leader_address is not None
    return [address for address in bench.voters if address != leader_address]
