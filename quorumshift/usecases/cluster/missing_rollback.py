"""Detects a deployment that ended without a rollback, and whether its votes belong on green.

Between deployments, the votes follow the primary task set. If CodeDeploy had already made green
primary, moving the votes back to blue would only make the reconciler move them to green again.
"""

from quorumshift.domain.deployment.progress import Deployment
from quorumshift.domain.deployment.rollback import ROLLBACK_VISIBLE_SECONDS, lacks_rollback
from quorumshift.ports.deployments import DeploymentReader
from quorumshift.ports.system import Clock
from quorumshift.usecases.cluster.observer import Observer


def confirm_no_rollback(
    deployment: Deployment, deployments: DeploymentReader, clock: Clock
) -> bool:
    """Whether a deployment ended without a rollback, as after "Stop deployment" in CodeDeploy's
    console. This waits as long as a rollback can take to be listed."""
    deadline = clock.now() + ROLLBACK_VISIBLE_SECONDS
    while lacks_rollback(deployment):
        if clock.now() >= deadline:
            return True
        clock.sleep(1)
        deployment = deployments.describe(deployment.id)
    return False


def is_left_on_green(deployment: Deployment, observer: Observer) -> bool:
    """Whether the deployment ended with green as the primary task set, and lists no rollback."""
    return lacks_rollback(deployment) and observer.is_green_primary(deployment.id)


def confirm_left_on_green(
    deployment: Deployment, observer: Observer, deployments: DeploymentReader, clock: Clock
) -> bool:
    """Like :func:`is_left_on_green`, but wait for a rollback that may not be listed yet."""
    return is_left_on_green(deployment, observer) and confirm_no_rollback(
        deployment, deployments, clock
    )
