"""Called by ``quorumshift recover``: recovers a lost quorum, and guards the resulting cluster."""

from __future__ import annotations

from typing import Any

from quorumshift.guard.model.actions import Append, Overrule
from quorumshift.guard.model.journals import Identity, Journal
from tasks.recover import handler as recover
from tasks.rolling.wiring import deployments
from tasks.wiring import answers_ping


@answers_ping
def handler(event: dict[str, Any], context: Any) -> dict[str, Any]:
    """Plan or run a recovery like ``tasks/recover.py``. Before running one, clear the stored
    cluster identity so that the guard accepts the recovered cluster, and log the operator's
    override."""
    if event.get("way"):  # first, because the function may die when the new cluster is up
        deployments().executor.execute(Append(Journal.IDENTITY, Identity()))
        deployments("operator").executor.execute(Overrule("recover"))
    return recover(event, context)
