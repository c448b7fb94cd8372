"""To which rollout votes and locks belong."""

from __future__ import annotations

import pytest

from quorumshift.domain.deployment.progress import Deployment, Progress, overtaken


@pytest.mark.parametrize(
    ("progress", "another", "says"),
    [
        (Progress.RUNNING, "", ""),
        (Progress.RUNNING, "d-9", ""),
        (Progress.STOPPED, "", ""),
        (Progress.FAILED, "", ""),
        (Progress.SUCCEEDED, "", "d-1 has succeeded: there is nothing to go back to."),
        (Progress.STOPPED, "d-9", "d-9 is under way: votes and locks belong to it."),
        (Progress.FAILED, "d-9", "d-9 is under way: votes and locks belong to it."),
        (Progress.SUCCEEDED, "d-9", "d-9 is under way: votes and locks belong to it."),
    ],
)
def test_votes_belong_to_a_rollout_until_it_succeeds_or_another_starts(
    progress: Progress, another: str, says: str
) -> None:
    assert overtaken(Deployment("d-1", progress), another) == says
