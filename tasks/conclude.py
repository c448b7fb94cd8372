"""State ``Conclude`` of the handover: ends a handover that did not move the votes to green, and
fails the hook that waits for it."""

from typing import Any

from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.execution_state import HandoverState
from quorumshift.domain.handover.steps import HandoverInput, awaits_answer
from quorumshift.logs import logger
from quorumshift.usecases.cluster.plan import Conclusion, build_hook_failure, conclude_handover
from quorumshift.usecases.deployment.hooks import HookInvocation, send_result
from quorumshift.wiring.cluster import ClusterWiring
from quorumshift.wiring.deployment import DeploymentWiring
from tasks.wiring import answers_ping, evidence, hook_answers, retry_budget, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """End a handover that didn't move the votes to green, and return why for ``$.answer``.

    If a hook is waiting, this fails it. If the votes are back on blue and the engine isn't waiting,
    this releases the locks, because the execution that would do so later may have ended.
    """
    state = HandoverState.read(event)
    handover_input = HandoverInput.read(event)
    deployment, hook = handover_input.deployment, handover_input.hook
    conclusion = conclude_handover(state)
    if awaits_answer(handover_input):
        invocation = HookInvocation(deployment, hook)
        failure = build_hook_failure(conclusion, state.plan)
        send_result(invocation, failure, hook_answers(), evidence, retry_budget(context=None))
    if not deployment:
        _finish_reconciliation(state, conclusion)
    elif conclusion.votes_are_on_blue and (state.observation.stopped or not hook):
        why_still_locked = wiring().job(DeploymentWiring).finalizer.give_back_locks(deployment)
        logger.info(why_still_locked or "Released the locks")
    return {
        "answered": bool(hook),
        "error": conclusion.error,
        "cause": conclusion.reason,
        "handedBack": conclusion.votes_are_on_blue and handover_input.goal is Colour.BLUE,
    }


def _finish_reconciliation(state: HandoverState, conclusion: Conclusion) -> None:
    """End a handover between deployments: release unneeded locks, or alert if it failed."""
    if conclusion.votes_are_on_blue:
        wiring().job(DeploymentWiring).finalizer.give_back_locks(None)
        return
    observation = state.read_optional_section(ClusterState, "observation")
    cluster = observation.cluster if observation else None
    alerter = wiring().job(ClusterWiring).alerter
    alerter.report_unreconciled(cluster, conclusion.reason, state.plan.bad_copy)
