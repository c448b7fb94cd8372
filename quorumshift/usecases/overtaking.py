"""Asks CodeDeploy whether votes and locks still belong to a deployment."""

from __future__ import annotations

from quorumshift.domain.rollout.overtaken import overtaken
from quorumshift.domain.rollout.rollout import Progress, Rollout
from quorumshift.ports.deployments import DeploymentReader


def other_deployment(
    deployments: DeploymentReader, deployment: str, undone_by: str | None = None
) -> str:
    """The id of another deployment that is under way; empty: there is none. This deployment's own
    rollback does not count.

    ``undone_by``: the rollback, as this deployment names it. The rollback also names this
    deployment. Either may appear later than the rollback itself, so both are read.
    """
    active = deployments.active()
    if active is None or active in (deployment, undone_by):
        return ""
    return "" if deployments.describe(active).undoes == deployment else active


def describe_owner(deployments: DeploymentReader, deployment: str) -> tuple[Rollout, str]:
    """The deployment, and why votes and locks no longer belong to it; empty: they do."""
    rollout = deployments.describe(deployment)
    return rollout, look_overtaken(deployments, rollout)


def look_overtaken(deployments: DeploymentReader, rollout: Rollout) -> str:
    """Why votes and locks no longer belong to this deployment; empty: they do (``overtaken``)."""
    if rollout.progress is Progress.RUNNING:  # CodeDeploy runs one at a time
        return ""
    return overtaken(rollout, other_deployment(deployments, rollout.id, rollout.undone_by))
