"""Checks that a team's copy of the Go or Rust package is up to date."""

from pathlib import Path

from quorumshift.doctor.checks import Checklist, PendingStacks, check
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.package_copies import Copy, describe_outdated, find_built_copies
from quorumshift.doctor.queries import Aws, Facts, query


@query()
def read_package_copies(aws: Aws) -> list[Copy]:
    """Find the copies in the build's context."""
    return find_built_copies(Path(aws.expected.file), aws.expected.configuration)


@check("Raft")
def check_package(checks: Checklist, _: Expected, facts: Facts, __: PendingStacks) -> None:
    """Warn of an outdated package. It still works, so this never fails."""
    copies = facts[read_package_copies].value or ()
    if warning := describe_outdated(copies, {}):
        checks.warn("package", warning.cause, warning.fix)
    elif copies:
        checks.ok("package", "the Raft package is up to date")
