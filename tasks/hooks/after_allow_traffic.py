"""Hook ``AfterAllowTraffic``: starts the handover, which sends the hook's result.

An engine that waits for the function's return value has its own protocol for this hook.
"""

from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.deployment.progress import DeploymentStatus, HookResult
from quorumshift.domain.errors import Transient
from quorumshift.usecases.deployment.hooks import HookInvocation
from quorumshift.wiring.hooks import HookWiring
from tasks.hooks import build_hook_handler, choose_checks


def _start_handover(hooks: HookWiring, invocation: HookInvocation) -> HookResult | None:
    """Start the handover once green has all the traffic, no alarm, good metrics and any approval.

    Returns a failed result if it can't start, or ``None`` if the hook will get its result later.
    A deployment that starts empty passes without a handover.
    """
    if problem := hooks.deployment.find_unshifted_traffic(invocation.deployment):
        return HookResult("AfterAllowTraffic", passed=False, reason=problem)
    if result := choose_checks(hooks, invocation).skip_handover():
        return result
    deployment = hooks.shared.deployments.describe(invocation.deployment)
    # Only our poll stops a deployment for an alarm, and it may be late or failing.
    watches_alarms = (
        deployment.progress is DeploymentStatus.RUNNING and not deployment.ignores_alarms
    )
    if watches_alarms and deployment.is_stopped_by(hooks.shared.alarms.describe()):
        raise Transient("an alarm is firing")
    if not hooks.deployment.votes_may_move(deployment):
        raise Transient("the metric checks have not yet passed with all traffic on green")
    if not hooks.approval_gate.before_handover(deployment, invocation.execution):
        return None  # `quorumshift approve` starts the handover, and `reject` fails the hook
    if hooks.shared.handovers.start(invocation.deployment, invocation.execution, Colour.GREEN):
        return None
    reason = "another invocation of this hook has already started a handover"
    return HookResult("AfterAllowTraffic", passed=False, reason=reason)


handler = build_hook_handler("AfterAllowTraffic", _start_handover)
