"""Which deployment under way counts as another one: not the one that was asked for, and not its
rollback."""

from __future__ import annotations

from dataclasses import dataclass, replace

import pytest

from quorumshift.domain.deployment.progress import Deployment, DeploymentStatus
from quorumshift.usecases.retries import find_other_deployment, why_superseded
from tests.usecases.service import DEPLOYMENT, MemoryService


@dataclass
class Engine(MemoryService):
    """``runs``: the deployment that is under way. ``undoes``: the deployment that it rolls back, if
    CodeDeploy tells it."""

    runs: str | None = None
    undoes: str | None = None

    def active(self) -> str | None:
        return self.runs

    def describe(self, deployment: str) -> Deployment:
        assert deployment == self.runs, "nothing else is asked for"
        return replace(Deployment(deployment, DeploymentStatus.RUNNING), undoes=self.undoes)

    def describe_briefly(self, deployment: str) -> Deployment:
        return self.describe(deployment)


@pytest.mark.parametrize(
    ("runs", "undone_by", "undoes", "other"),
    [
        (None, None, None, ""),
        (None, "d-2", None, ""),
        (DEPLOYMENT, None, None, ""),
        ("d-2", "d-2", None, ""),
        ("d-2", None, DEPLOYMENT, ""),
        ("d-9", None, None, "d-9"),
        ("d-9", "d-2", "d-8", "d-9"),
    ],
)
def test_a_rollback_is_known_from_either_of_its_ends(
    runs: str | None, undone_by: str | None, undoes: str | None, other: str
) -> None:
    assert find_other_deployment(Engine(runs=runs, undoes=undoes), DEPLOYMENT, undone_by) == other


def test_the_votes_of_a_stopped_deployment_belong_to_the_next_one() -> None:
    why = why_superseded(Engine(runs="d-9"), Deployment(DEPLOYMENT, DeploymentStatus.STOPPED))
    assert (
        why
        == "Deployment d-9 is in progress and has taken over control of the voters and their locks."
    )
