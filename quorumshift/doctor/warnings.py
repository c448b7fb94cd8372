"""Reports the cluster's warnings, which ``status`` shows too."""

from quorumshift.doctor.checks import Checklist, PendingStacks, check
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.queries import Facts
from quorumshift.doctor.raft import read_observation
from quorumshift.domain.cluster.credentials import CANNOT_JOIN, REPLACED_CA


@check("voters")
def check_warnings(checks: Checklist, _: Expected, facts: Facts, __: PendingStacks) -> None:
    """Fail if a lost voter couldn't be replaced. This group never blocks ``install``, which may be
    the fix."""
    state = facts[read_observation].value
    for warning in state.warnings if state else ():
        report = checks.fail if warning.code in (CANNOT_JOIN, REPLACED_CA) else checks.warn
        report(warning.title, warning.cause, warning.fix)
