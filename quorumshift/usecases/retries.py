"""Retries calls that AWS does not answer, and reads deployments that it may not show yet."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, TypeVar

from quorumshift.domain.deployment.progress import Deployment, Progress, overtaken
from quorumshift.domain.errors import MissingResource, Transient
from quorumshift.logs import logger
from quorumshift.ports.deployments import DeploymentReader
from quorumshift.ports.system import Clock

if TYPE_CHECKING:
    from quorumshift.domain.messages.outcome import Outcome
    from quorumshift.ports.system import Notifier

T = TypeVar("T")

PAUSE_SECONDS = 10.0
RESERVE_SECONDS = 200.0
"""Seconds reserved for the last try, which may have to wait for the cluster and for AWS."""
IN_FLIGHT_SECONDS = 65.0
"""How long the function of ``CreateDeployment`` may still work after its execution was stopped: its
last try, and none after it."""
_DELIVERY_SECONDS = 45.0
"""How long the last notification is retried. Its state is not retried for that."""
PAUSE = 2.0
"""Seconds between two observations."""


@dataclass(frozen=True, slots=True)
class RetryBudget:
    """A time limit for retries. ``until``: no try begins after this time, in epoch seconds."""

    clock: Clock
    until: float

    @classmethod
    def of(cls, context: object, clock: Clock) -> RetryBudget:
        """Return the budget that ends shortly before the Lambda invocation of ``context`` times
        out. Without such a context there is one try."""
        remaining = getattr(context, "get_remaining_time_in_millis", None)
        left = remaining() / 1000 - RESERVE_SECONDS if remaining else 0.0
        return cls(clock, clock.now() + left)

    def call(self, action: Callable[[], T]) -> T:
        """Call ``action`` until it does not raise ``Transient``; return its result. When the time
        is up, this raises the last ``Transient``."""
        while True:
            try:
                return action()
            except Transient as error:
                if self.clock.now() + PAUSE_SECONDS >= self.until:
                    raise
                logger.warning("Retrying in %.0f s: %s", PAUSE_SECONDS, error)
                self.clock.sleep(PAUSE_SECONDS)


def describe_asked(deployments: DeploymentReader, deployment: str) -> Deployment:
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
    while (found := deployments.of_execution(execution, since)) is None:
        if clock.now() >= deadline:
            return None
        clock.sleep(PAUSE)
    return found


def other_deployment(
    deployments: DeploymentReader, deployment: str, undone_by: str | None = None
) -> str:
    """The id of another deployment that is in progress; empty: there is none. This deployment's own
    rollback does not count.

    ``undone_by``: the rollback, as this deployment names it. The rollback also names this
    deployment. Either may appear later than the rollback itself, so both are read.
    """
    active = deployments.active()
    if active is None or active in (deployment, undone_by):
        return ""
    return "" if deployments.describe(active).undoes == deployment else active


def describe_owner(deployments: DeploymentReader, deployment: str) -> tuple[Deployment, str]:
    """The deployment, and why votes and locks no longer belong to it; empty: they do."""
    described = deployments.describe(deployment)
    return described, why_superseded(deployments, described)


def why_superseded(deployments: DeploymentReader, described: Deployment) -> str:
    """Return why votes and locks no longer belong to this deployment; empty: they do."""
    if described.progress is Progress.RUNNING:  # CodeDeploy runs one at a time
        return ""
    return overtaken(described, other_deployment(deployments, described.id, described.undone_by))


def deliver(outcome: Outcome, notifier: Notifier, clock: Clock) -> Outcome:
    """Send an execution's last notification. Never raises: the returned cause says if it failed."""
    retries = RetryBudget(clock, clock.now() + _DELIVERY_SECONDS)
    try:
        retries.call(partial(notifier.notify, outcome.notification))
    except Exception as error:  # noqa: BLE001 # the execution must still reach its end
        return outcome.undelivered(error)
    return outcome
