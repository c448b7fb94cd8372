"""Between deployments: a task has started or stopped, so votes may have to move."""

from __future__ import annotations

from typing import Any

from quorumshift.domain.maintenance.notices import HEALTH
from quorumshift.domain.messages.notice import unreconciled
from quorumshift.logs import logger
from quorumshift.usecases.reconciling import Reconciler
from tasks.wiring import answers_ping, patience, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Takes two events of EventBridge: ``ECS Task State Change`` of the service's tasks, and ``Step
    Functions Execution Status Change`` of executions that may have left votes behind. It also
    stores the notices of AWS Health.

    → ``{"started", "reason"}``: the name of the handover's execution if one was started, and why.
    """
    w = wiring()
    if event.get("source") == HEALTH:  # the periodic reconciler acts on it
        patience(context).call(lambda: w.maintainer.remember(event))
        return {"started": "", "reason": "Received an AWS Health event."}
    reconciling = Reconciler(w.handover, w.handovers, w.dialect, w.policy, w.bootstrapper)
    found = patience(context).call(reconciling.reconcile)
    if found.alarming:
        notification = unreconciled(w.settings.service, found.reason)
        w.notifier.notify(notification)
    logger.info(found.reason)
    return {"started": found.started, "reason": found.reason}
