"""Checks that the image's launcher is recent enough."""

from quorumshift.doctor.checks import Checklist, PendingStacks, because, check
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.queries import Aws, Facts, query
from quorumshift.doctor.raft import read_observation
from quorumshift.domain.cluster.launchers import REBUILD_ADVICE, Launchers, describe_outdated
from quorumshift.domain.text import and_list

_CHECK = "launcher"


@query("lambda:InvokeFunction")
def read_launchers(aws: Aws) -> Launchers:
    """Ask Observe for each task's launcher."""
    state = aws[read_observation].value
    if state is None or not aws.expected.configuration.raft.launcher:
        return {}
    return aws.observe.read_launchers()


@check("Raft")
def check_launchers(checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks) -> None:
    """Warn if a task runs an old launcher. It still runs its member, so this never fails."""
    state = facts[read_observation].value
    if state is None or not expected.configuration.raft.launcher:  # ``check_raft`` explains that
        return
    launchers = facts[read_launchers].value
    if not launchers:
        checks.skip(facts[read_launchers].unknown or because("no task reported one"), _CHECK)
    elif outdated := describe_outdated(launchers):
        advice = REBUILD_ADVICE.format(server=expected.raft.dialect)
        checks.warn(_CHECK, outdated, f"before you can use `recover --overwrite`, {advice}")
    elif silent := [address for address, launcher in launchers.items() if launcher is None]:
        checks.skip(because(f"the launcher on {and_list(silent)} did not respond"), _CHECK)
    else:
        checks.ok(_CHECK, "every task's launcher is recent enough")
