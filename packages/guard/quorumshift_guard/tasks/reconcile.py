"""Runs the guard when a deployment, task, instance or execution changes, or AWS announces a
retirement."""

from typing import Any

from quorumshift.domain.messages.notice import build_periodic_cleanup_notice
from quorumshift.names import IS_NEW_STACK, MIGRATE
from quorumshift.usecases.repairs.maintenance import may_make_a_node_due
from quorumshift.usecases.retries import RetryBudget
from quorumshift.wiring.repairs import RepairWiring
from quorumshift_guard.migration import import_notices
from tasks.wiring import answers_ping, retry_budget, wiring

from .wiring import deployments, reconcile

_RETRY_SECONDS = 45.0
"""How long AWS is retried. After that Lambda repeats the event, and the schedule comes anyway."""


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Run the guard's control loop for an EventBridge event, and return a summary of its actions.

    The event ``{"migrate": true}`` only initializes or migrates the state in DynamoDB.
    """
    app = wiring()
    if event.get(MIGRATE):
        store = deployments().store
        if event.get(IS_NEW_STACK):
            store.initialize_state()
        else:  # another function may have imported the log before this one's old code last ran
            import_notices(store)
        return {"started": "", "reason": f"state {store.load_or_rebuild().serial}"}
    retry_budget(context).call(
        lambda: app.job(RepairWiring).maintainer.store_retirement_notice(event)
    )  # AWS sends it only once
    budget = RetryBudget(app.clock, app.clock.now() + _RETRY_SECONDS)
    maintains = may_make_a_node_due(event)
    result = budget.call(lambda: reconcile(is_scheduled=False, maintains=maintains))
    if result.messages:
        notification = build_periodic_cleanup_notice(app.messages.service, result.messages)
        app.notifier.notify(notification)
    return {"started": "", "reason": " ".join((*result.actions, *result.failed))}
