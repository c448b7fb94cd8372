"""Checks that the Go or Rust package is up to date, in the repository and on the nodes."""

from pathlib import Path

from quorumshift.doctor.checks import Checklist, PendingStacks, check
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.package_copies import Copy, describe_outdated, find_built_copies
from quorumshift.doctor.queries import Aws, Facts, query
from quorumshift.doctor.raft import read_observation


@query()
def read_package_copies(aws: Aws) -> list[Copy]:
    """Find the copies in the build's context."""
    return find_built_copies(Path(aws.expected.file), aws.expected.configuration)


@check("Raft")
def check_package(checks: Checklist, _: Expected, facts: Facts, __: PendingStacks) -> None:
    """Warn of an outdated package. It still works, so this never fails."""
    copies = facts[read_package_copies].value or ()
    state = facts[read_observation].value
    nodes = {node.address: node.server.package for node in state.cluster.nodes} if state else {}
    if warning := describe_outdated(copies, nodes):
        checks.warn("package", warning.cause, warning.fix)
    elif any(nodes.values()):
        checks.ok("package", "the Raft package is up to date")
