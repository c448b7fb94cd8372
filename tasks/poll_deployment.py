"""State ``PollDeployment``: looks at the whole deployment, and decides what that means."""

from __future__ import annotations

from typing import Any

from quorumshift.domain.data import from_json, to_json
from quorumshift.domain.deployment.budgets import OF_DEPLOYMENT, failed_polls
from quorumshift.domain.deployment.poll import DeploymentObservation, poll_metrics
from quorumshift.domain.text import as_json, one_line
from quorumshift.usecases.watching import PollIntervals
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """→ ``$.observation``: a ``RolloutObservation``. ``meaning.decision`` says what is next,
    ``unseen`` why AWS could not be asked.

    Prints the metrics of the dashboard: CloudWatch reads them from the log.
    """
    last = event.get("observation")
    previous = from_json(DeploymentObservation, last) if last else None
    pace = PollIntervals.of(event)
    w = wiring()
    seen = w.monitor.look(
        event["deployment"]["id"], previous, pace, failed_polls(event, OF_DEPLOYMENT)
    )
    if seen.unseen:
        print(one_line(seen.unseen))
    else:
        print(as_json(poll_metrics(w.settings.service, seen, previous), indent=None))
    return dict(to_json(seen))
