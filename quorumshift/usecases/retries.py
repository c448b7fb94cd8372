"""Retries calls that AWS does not answer, and reads deployments that it may not show yet."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

from quorumshift.domain.deployment.progress import (
    Deployment,
    DeploymentStatus,
    explain_lost_control,
)
from quorumshift.domain.errors import MissingResource, Transient
from quorumshift.logs import logger
from quorumshift.ports.deployments import DeploymentReader
from quorumshift.ports.system import Clock

if TYPE_CHECKING:
    from quorumshift.domain.messages.outcome import Outcome
    from quorumshift.ports.system import Notifier


RETRY_PAUSE_SECONDS = 10.0
RESERVE_SECONDS = 200.0
"""Seconds reserved for the last try, which may have to wait for the cluster and for AWS."""
IN_FLIGHT_SECONDS = 65.0
"""How long the ``CreateDeployment`` function may keep running after its execution was stopped. This
covers the current attempt, since no retry follows."""
_NOTIFY_RETRY_SECONDS = 45.0
"""How long to retry the last notification. The state machine doesn't retry a failed send."""
POLL_PAUSE_SECONDS = 2.0


@dataclass(frozen=True, slots=True)
class RetryBudget:
    """A time limit for retries. No retry begins after ``until``, in epoch seconds."""

    clock: Clock
    until: float

    @classmethod
    def from_lambda_context(cls, context: object, clock: Clock) -> RetryBudget:
        """Return a budget that ends shortly before the Lambda invocation times out. If ``context``
        isn't a Lambda context, the budget allows only one attempt."""
        get_remaining_ms = getattr(context, "get_remaining_time_in_millis", None)
        seconds_left = get_remaining_ms() / 1000 - RESERVE_SECONDS if get_remaining_ms else 0.0
        return cls(clock, clock.now() + seconds_left)

    def call[T](self, action: Callable[[], T]) -> T:
        """Call ``action`` until it does not raise ``Transient``; return its result. When the time
        is up, this raises the last ``Transient``."""
        while True:
            try:
                return action()
            except Transient as error:
                if self.clock.now() + RETRY_PAUSE_SECONDS >= self.until:
                    raise
                logger.warning("Retrying in %.0f s: %s", RETRY_PAUSE_SECONDS, error)
                self.clock.sleep(RETRY_PAUSE_SECONDS)


def describe_hook_deployment(deployments: DeploymentReader, deployment: str) -> Deployment:
    """Describe the deployment whose hook was invoked. It exists, so if AWS does not show it yet,
    this raises ``Transient``."""
    try:
        return deployments.describe(deployment)
    except MissingResource as error:
        raise Transient(
            f"{error}. The deployment exists, because it invoked this hook, so AWS should list it "
            "shortly; try again"
        ) from error


def find_deployment(
    deployments: DeploymentReader, clock: Clock, execution: str, since: str, ended: float
) -> str | None:
    """Return the id of the deployment that ``execution`` started after ``since``, or ``None``.

    Stopping an execution does not stop its running function, so ``CreateDeployment`` may still
    create a deployment that nobody follows. This waits for as long as that function may run after
    ``ended`` (epoch seconds).
    """
    deadline = min(ended, clock.now()) + IN_FLIGHT_SECONDS
    while (deployment := deployments.find_by_execution(execution, since)) is None:
        if clock.now() >= deadline:
            return None
        clock.sleep(POLL_PAUSE_SECONDS)
    return deployment


def find_other_deployment(
    deployments: DeploymentReader, deployment: str, undone_by: str | None = None
) -> str:
    """Return the ID of an active deployment other than this one or its rollback, or an empty
    string.

    ``undone_by`` is the rollback's ID, if known. AWS links a deployment and its rollback in both
    directions, but either link may appear late, so both are checked.
    """
    active = deployments.active()
    if active is None or active in (deployment, undone_by):
        return ""
    return "" if deployments.describe(active).undoes == deployment else active


def describe_with_superseded_reason(
    deployments: DeploymentReader, deployment: str
) -> tuple[Deployment, str]:
    """Return the deployment's details, and why it no longer controls the votes and locks (empty if
    it still does)."""
    details = deployments.describe(deployment)
    return details, why_superseded(deployments, details)


def why_superseded(deployments: DeploymentReader, details: Deployment) -> str:
    """Return why this deployment no longer controls the votes and locks, or an empty string if it
    still does."""
    if details.progress is DeploymentStatus.RUNNING:  # CodeDeploy runs one at a time
        return ""
    return explain_lost_control(
        details, find_other_deployment(deployments, details.id, details.undone_by)
    )


def send_final_notification(outcome: Outcome, notifier: Notifier, clock: Clock) -> Outcome:
    """Send an execution's last notification, with retries, and return the outcome.

    This never raises. If sending fails, the error is added to the returned outcome.
    """
    retries = RetryBudget(clock, clock.now() + _NOTIFY_RETRY_SECONDS)
    try:
        retries.call(partial(notifier.notify, outcome.notification))
    except Exception as error:  # noqa: BLE001 # the execution must still reach its end
        return outcome.undelivered(error)
    return outcome
