"""Checks that the tasks of a service that the stacks created have formed a cluster."""

from quorumshift.adapters.aws.formation import Unformed, find_unformed
from quorumshift.doctor.checks import Checklist, PendingStacks, check
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.queries import Aws, Facts, query
from quorumshift.doctor.raft import read_observation
from quorumshift.domain.cluster.degraded import has_members


@query("dynamodb:GetItem", "ecs:DescribeTasks", "ecs:DescribeTaskDefinition", "logs:GetLogEvents")
def read_unformed(aws: Aws) -> Unformed | None:
    """Read the tasks' logs if there is no cluster."""
    state = aws[read_observation].value
    if state is None or has_members(state.cluster):
        return None
    tasks = [node.task for node in state.cluster.nodes if node.task]
    return find_unformed(aws, aws.expected.configuration, tasks)


@check("Raft")
def check_formation(checks: Checklist, _: Expected, facts: Facts, __: PendingStacks) -> None:
    """Fail with the tasks' logs if they haven't formed a cluster."""
    if unformed := facts[read_unformed].value:
        fix = "correct the error in the logs. If they show none, see the network checks above"
        checks.fail("cluster formed", unformed.cause, fix, log=unformed.log)
