"""Chooses the next step that ``status`` recommends, unless the mode's reader has chosen one."""

from quorumshift.domain.messages.execution import ExecutionResult
from quorumshift.domain.reconciler.gaps import RECOVER_ADVICE
from quorumshift.domain.reconciler.routing import MISROUTED
from quorumshift.domain.text import and_list
from quorumshift.report.model.status import Advice, ClusterHealth, Status

NOTHING = "nothing"


def choose_advice(status: Status) -> str:
    """Choose what the operator should do next, checking the most urgent conditions first."""
    health, execution, deployment = status.health, status.execution, status.deployment
    if health.verdict is None:
        return "run `quorumshift doctor`"
    if health.quorum is False:
        return RECOVER_ADVICE
    if health.misrouted and health.misrouted.code == MISROUTED:  # production traffic is affected
        return health.misrouted.fix
    if status.hold and not execution:
        return status.hold.ways
    if deployment and deployment.waits:
        return "run `quorumshift approve` or `quorumshift reject`"
    if status.missing_image and not (execution or deployment):  # a repair needs a new task
        return (
            "push the missing image again, or run `quorumshift deploy --image TAG` with another "
            "one. Until then, don't stop any task"
        )
    if health.repair and not health.gaps:
        return health.repair
    if execution:
        return advise_watching(health)
    if health.gaps:
        return health.gaps[0].fix
    if deployment:
        return f"{_advise_while_deploying(health)}; a deployment is in progress"
    if not health.is_healthy:
        return "run `quorumshift verify`, and do not deploy until it passes"
    if health.misrouted:  # only the test listener is wrong
        return health.misrouted.fix
    if health.warnings:
        return health.warnings[0].fix
    if status.due and status.due.rule:  # a rule is blocking their replacement
        return "some nodes must be replaced (see `due` below)"
    return "read `risk` below before you deploy" if status.guard and status.guard.risk else NOTHING


def advise_on_alarms(status: Status) -> Advice:
    """Let a firing alarm decide the next step, unless ``status`` has found a likely cause."""
    health = status.health
    if status.alarms_unchecked and status.advice.text == NOTHING:
        return Advice("check the alarms in CloudWatch, because they couldn't be read", None)
    is_misrouted = health.misrouted and health.misrouted.code == MISROUTED
    has_cause = not health.is_healthy or health.gaps or is_misrouted or status.hold
    if has_cause or not status.firing_alarms:
        return status.advice
    names = and_list([alarm.name for alarm in status.firing_alarms])
    text = f"run `quorumshift logs` to find out what set off {names}"
    if status.execution:
        text += ", and follow the deployment with `quorumshift watch`"
    elif status.last and status.last.ending is ExecutionResult.DEPLOYED and not status.observer:
        text += ". If the last deployment is the cause, run `quorumshift rollback`"
    return Advice.of(text)


def advise_watching(health: ClusterHealth) -> str:
    """Return the advice for a running execution that doesn't need a command from the operator."""
    return f"{_advise_while_deploying(health)}; follow the deployment with `quorumshift watch`"


def _advise_while_deploying(health: ClusterHealth) -> str:
    """Advise checking the logs of any voter that stays down during a deployment.

    The advice is conditional because a single poll can't tell a restart from a failure.
    """
    evidence = health.verdict.evidence if health.verdict else None
    unhealthy = evidence.unhealthy if evidence and not evidence.is_changing else ()
    if down := sorted(health.node_names.get(address, address) for address in unhealthy):
        condition = "it doesn't recover" if len(down) == 1 else "they don't recover"
        return (
            f"leave the other tasks running, and check the logs for {and_list(down)} if {condition}"
        )
    # Without a leader, no voter is listed as unhealthy. Nor is a declared node that has no task.
    if not health.is_healthy:
        return "leave all tasks running, and check the node logs if the cluster stays unhealthy"
    return "nothing to do"
