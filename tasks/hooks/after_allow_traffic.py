"""Hook ``AfterAllowTraffic``: starts the handover, which sends the hook's result.

An engine that waits for the function's return value has its own protocol for this hook.
"""

from __future__ import annotations

from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.deployment.progress import HookResult
from quorumshift.domain.errors import Transient
from quorumshift.usecases.hooks import HookInvocation
from quorumshift.wiring import Wiring
from tasks.hooks import hook


def _start(w: Wiring, invocation: HookInvocation) -> HookResult | None:
    if problem := w.find_unshifted_traffic(invocation.deployment):
        return HookResult("AfterAllowTraffic", False, problem)
    deployment = w.deployments.describe(invocation.deployment)
    if not w.votes_may_move(deployment):
        raise Transient("the metric checks have not yet passed with all traffic on green")
    if not w.approval_gate.before_handover(deployment, invocation.execution):
        return None  # `quorumshift approve` starts the handover, and `reject` fails the hook
    if w.handovers.start(invocation.deployment, invocation.execution, Colour.GREEN):
        return None
    reason = "another invocation of this hook has already started a handover"
    return HookResult("AfterAllowTraffic", False, reason)


handler = hook("AfterAllowTraffic", _start)
