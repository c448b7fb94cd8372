"""Checks the database in which SnakeTron's nodes register."""

from quorumshift.config.keys import FROM_DATABASE
from quorumshift.doctor.checks import Checklist, PendingStacks, because, check
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.queries import Facts
from quorumshift.doctor.raft import read_observation


@check("database")
def check_database(checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks) -> None:
    """Report the database as reachable if the Observe Lambda function returned a result. Only the
    Lambda functions can connect to it, so ``doctor`` can't test it directly."""
    if expected.configuration.discovery.kind != FROM_DATABASE:
        return
    if facts[read_observation].value is not None:
        checks.ok("connection", "the Observe Lambda function read the servers table")
    else:
        reason = (
            "only the Lambda functions can reach the database, and there is no result from the "
            "Observe function"
        )
        checks.skip(because(reason), "connection")
