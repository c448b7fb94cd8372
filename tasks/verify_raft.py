"""State ``VerifyRaft``: waits until the Raft cluster is stable, and its copies agree."""

from __future__ import annotations

from typing import Any

from quorumshift.domain.cluster.degraded import has_only_blue_voters
from quorumshift.domain.data import to_json
from quorumshift.domain.errors import ClusterUnsafe, ClusterUnsettled, DeploymentActive
from quorumshift.domain.execution_state import DeployState
from quorumshift.usecases.observer import require_healthy
from tasks.wiring import answers_ping, wiring

_FAILED = "the Raft health check failed"


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """→ ``$.verification``: the verdict. Raises ``ClusterUnsafe`` and ``ClusterUnsettled``, or
    ``DeploymentActive`` if the reason is another deployment that started after ``ValidateRequest``
    had checked.

    The function itself waits for an election to end, until the deadline of the policy. A Retry of
    the state machine could not do that: a stable cluster takes two polls some time apart, and a new
    invocation would begin with the first one again.

    With ``ignoreFiringAlarms`` or ``allowDegraded``, the result also lists the ``"ignoredAlarms"``.
    They're recorded here so that a retry of ``CreateDeployment`` can't add an alarm that the new
    version caused.
    """
    w = wiring()
    state = DeployState.read(event)
    is_blue_green = not event.get("nodeByNode")
    observer = w.observer.allow_degraded(state.allows_degraded)
    seen = observer.wait_until_whole(None, observer.compare)
    try:
        result = dict(to_json(require_healthy(seen, _FAILED).verdict))
    except (ClusterUnsafe, ClusterUnsettled) as error:
        other = w.deployments.active()
        if other is None:
            if is_blue_green:
                require_healthy(observer.advise(seen), _FAILED)
            raise
        raise DeploymentActive(
            f"deployment {other} is in progress and is changing the voters: "
            f"{str(error).rstrip('.')}. Wait for it to finish or stop it, then deploy again"
        ) from error
    request = state.known_request
    # The guard keeps its own list, in the deployment's record.
    if request and request.ignore_firing_alarms and is_blue_green:
        result["ignoredAlarms"] = [alarm.name for alarm in w.alarms.describe() if alarm.firing]
    if state.allows_degraded:
        if other := w.deployments.active():  # it may still swap the target groups' roles
            raise DeploymentActive(
                f"deployment {other} is in progress; wait for it to finish or stop it, then deploy "
                "again"
            )
        result["ignoredAlarms"] = sorted({*result.get("ignoredAlarms", ()), *w.find_blue_alarms()})
        result["supersedesHandover"] = has_only_blue_voters(seen.observation)
    return result
