"""How the waits between two looks are counted."""

from __future__ import annotations

from typing import Any

import pytest

from quorumshift.domain.deployment.budgets import MOST_EARLY
from quorumshift.domain.deployment.poll import RolloutObservation
from quorumshift.domain.deployment.progress import Progress, Rollout
from quorumshift.domain.recovery.rollback import RollbackDecision
from quorumshift.usecases.watching import Pace, Undone


@pytest.mark.parametrize(
    "look",
    [
        Undone(RollbackDecision.WAIT, "", 0, None, None, None),
        RolloutObservation(0.0, 0, 3600, Rollout("d-1", Progress.RUNNING)),
    ],
)
def test_only_as_many_waits_count_as_short_as_the_history_has_room_for(look: Any) -> None:
    for _ in range(MOST_EARLY + 1):
        look = Pace(poll_seconds=30, deadline_seconds=3600, saved=29).counted(look, 0)
    assert look.waited == MOST_EARLY + 30
