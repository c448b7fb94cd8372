"""Waits for deployments that exist, or may exist, and that AWS does not show yet.

Stopping an execution does not stop the function that is running. So ``CreateDeployment`` may still
create a deployment that nobody follows.
"""

from __future__ import annotations

from quorumshift.domain.errors import MissingResource, Transient
from quorumshift.domain.rollout.rollout import Rollout
from quorumshift.ports import Clock
from quorumshift.ports.deployments import DeploymentReader

IN_FLIGHT_SECONDS = 65.0
"""How long the function of ``CreateDeployment`` may still work after its execution was stopped: its
last try, and none after it."""
PAUSE = 2.0
"""Seconds between two looks."""


def describe_asked(deployments: DeploymentReader, deployment: str) -> Rollout:
    """The deployment that the engine asks a hook about. It exists, so if AWS does not know it, this
    raises ``Transient``."""
    try:
        return deployments.describe(deployment)
    except MissingResource as error:
        raise Transient(f"{error}. But a hook of it was called, so try again") from error


def find_deployment(
    deployments: DeploymentReader, clock: Clock, execution: str, since: str, ended: float
) -> str | None:
    """The id of the deployment that ``execution`` started after ``since``, or ``None``. This waits
    for as long as a function may still run that was running when the execution ended (``ended``:
    epoch seconds)."""
    deadline = min(ended, clock.now()) + IN_FLIGHT_SECONDS
    while (found := deployments.of_execution(execution, since)) is None:
        if clock.now() >= deadline:
            return None
        clock.sleep(PAUSE)
    return found
