"""Checks the database in which SnakeTron's nodes register."""

from __future__ import annotations

from quorumshift.config.keys import FROM_DATABASE
from quorumshift.doctor.checks import Checklist, PendingStacks, because, check
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.queries import Facts
from quorumshift.doctor.raft import read_observation


@check("database")
def check_database(checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks) -> None:
    """Check the database through the functions' observation: only they can reach it."""
    if expected.configuration.discovery.kind != FROM_DATABASE:
        return
    if facts[read_observation].value is not None:
        checks.ok("connection", "the function Observe has read the table of servers")
    else:
        why = "only the functions can reach it, and the function Observe has not looked"
        checks.skip(because(why), "connection")
