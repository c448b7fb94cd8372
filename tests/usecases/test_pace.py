"""How the waits between two looks are counted."""

from __future__ import annotations

from typing import Any

import pytest

from quorumshift.domain.deployment.budgets import MOST_EARLY
from quorumshift.domain.deployment.poll import DeploymentObservation
from quorumshift.domain.deployment.progress import Deployment, Progress
from quorumshift.domain.recovery.rollback import RollbackDecision
from quorumshift.usecases.watching import PollIntervals, RollbackStatus


@pytest.mark.parametrize(
    "look",
    [
        RollbackStatus(RollbackDecision.WAIT, "", 0, None, None, None),
        DeploymentObservation(0.0, 0, 3600, Deployment("d-1", Progress.RUNNING)),
    ],
)
def test_only_as_many_waits_count_as_short_as_the_history_has_room_for(look: Any) -> None:
    for _ in range(MOST_EARLY + 1):
        look = PollIntervals(poll_seconds=30, deadline_seconds=3600, saved=29).counted(look, 0)
    assert look.waited == MOST_EARLY + 30
