"""Tests when a running deployment counts as a different one that supersedes d-1."""

from dataclasses import dataclass, replace

import pytest

from quorumshift.domain.deployment.progress import Deployment, DeploymentStatus
from quorumshift.usecases.retries import find_other_deployment, why_superseded
from tests.usecases.service import DEPLOYMENT, MemoryService


@dataclass
class Engine(MemoryService):
    """A fake engine. ``runs`` is the active deployment, and ``undoes`` is the deployment that it
    rolls back, if CodeDeploy reports that."""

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
def test_a_deployment_and_its_own_rollback_do_not_count_as_another_deployment(
    runs: str | None, undone_by: str | None, undoes: str | None, other: str
) -> None:
    """Either side may link the two: the deployment's ``undone_by``, or the rollback's
    ``undoes``."""
    assert find_other_deployment(Engine(runs=runs, undoes=undoes), DEPLOYMENT, undone_by) == other


def test_a_stopped_deployment_is_superseded_by_the_next_running_deployment() -> None:
    why = why_superseded(Engine(runs="d-9"), Deployment(DEPLOYMENT, DeploymentStatus.STOPPED))
    assert (
        why
        == "Deployment d-9 is in progress and has taken over control of the voters and their locks."
    )
