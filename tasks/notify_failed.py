"""State ``NotifyFailed``: leaves everything safe, and tells people how things stand."""

from __future__ import annotations

import contextlib
from dataclasses import replace
from functools import partial
from typing import Any

from quorumshift.domain.data import to_json
from quorumshift.domain.messages.outcome import failed, may_still_come
from quorumshift.usecases.retries import RetryBudget, find_deployment
from tasks.wiring import answers_ping, wiring

_RETRY_SECONDS = 45.0
"""For how long the function tries SNS again. The state is not retried for that."""


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """→ ``$.outcome``: ``{"error", "cause", "subject", "message", "touched"}``.

    ``touched``: a deployment had been started. If one may still appear, this waits for it first. A
    message that cannot be sent does not fail the state: the cause then says so.
    """
    w = wiring()
    execution = event["execution"]
    known = (event.get("deployment") or {}).get("id") or ""
    if may_still_come(event):
        with contextlib.suppress(Exception):  # after_failure below says what it could not find out
            now = w.clock.now()
            began = execution["startTime"]
            known = find_deployment(w.deployments, w.clock, execution["id"], began, now) or ""
    left = w.finalizer.after_failure(execution["id"], execution["startTime"], known)
    standing = f"{left.standing}. {w.traffic_meter.said()}" if left.touched else left.standing
    outcome = failed(w.settings.service, event, standing, left.touched)
    retries = RetryBudget(w.clock, w.clock.now() + _RETRY_SECONDS)
    try:
        retries.call(partial(w.notifier.publish, outcome.subject, outcome.message))
    except Exception as error:  # noqa: BLE001 # see above
        outcome = replace(outcome, cause=f"{outcome.cause} Nobody was told: {error}")
    return {**to_json(outcome), "touched": left.touched}
