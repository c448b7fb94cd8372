"""Checks for container settings that would make a NATS cluster lose servers."""

import re

from quorumshift.config.keys import STATIC
from quorumshift.doctor.checks import Checklist, PendingStacks, check
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.queries import Facts
from quorumshift.doctor.service import read_definition
from quorumshift_guard.servers.nats.health_checks import SAFE_PATH, needs_quorum

_FIXED_NAME = re.compile(r"(?:^| )--?(?:n|name|server_name)[ =]+[\w.-]+(?: |$)")


@check("voters")
def check_containers(checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks) -> None:
    """Check that the current revision's health check doesn't depend on the quorum and, with managed
    membership, that its tasks don't share a server name."""
    definition = facts[read_definition].value
    if definition is None:
        return
    for container in definition.containers:
        if needs_quorum(container.health_command) and expected.raft.port in container.ports:
            checks.fail(
                f"health check of {container.name}",
                "this check fails while a stream catches up, and fails on every node if the "
                "quorum is lost. ECS then stops the tasks even if they are locked",
                f"deploy a revision whose health check requests {SAFE_PATH}",
            )
    if expected.configuration.membership == STATIC:
        return
    for container in definition.containers:
        if expected.raft.port in container.ports and _FIXED_NAME.search(container.command):
            checks.fail(
                "server name",
                "the container command gives every task the same server name, but a removed "
                "server's name cannot be reused",
                "give each task a unique name that includes its IP address, or store the data on "
                'a volume and set cluster.membership = "static"',
            )
