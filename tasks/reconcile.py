"""The ``Reconcile`` function: keeps the voters in sync with the tasks between deployments."""

from dataclasses import replace
from typing import Any

from quorumshift.domain.maintenance.notices import HEALTH
from quorumshift.domain.messages.notice import build_unreconciled_notice
from quorumshift.logs import logger
from quorumshift.usecases.cluster.bootstrap import WaitClaim
from quorumshift.usecases.repairs.reconcile import Reconciler
from quorumshift.wiring.cluster import ClusterWiring
from quorumshift.wiring.repairs import RepairWiring
from tasks.wiring import answers_ping, retry_budget, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Start a handover if the voters no longer match the tasks, and return its name and the reason.

    EventBridge invokes this when a task changes state or an execution ends. It also sends AWS
    Health notices, which are only stored.
    """
    app = wiring()
    if event.get("source") == HEALTH:  # the periodic reconciler acts on it
        repairs = app.job(RepairWiring)
        retry_budget(context).call(lambda: repairs.maintainer.store_retirement_notice(event))
        return {"started": "", "reason": "Received an AWS Health event."}
    if bootstrapper := app.job(ClusterWiring).bootstrapper:
        bootstrapper = replace(bootstrapper, wait_claim=WaitClaim(app.sent))
    reconciler = Reconciler(app.handover, app.handovers, app.dialect, app.policy, bootstrapper)
    result = retry_budget(context).call(reconciler.reconcile)
    if result.needs_alert:
        notification = build_unreconciled_notice(app.settings.service, result.reason)
        app.notifier.notify(notification)
    logger.info(result.reason)
    return {"started": result.started, "reason": result.reason}
