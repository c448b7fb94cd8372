"""The errors that quorumshift raises on purpose.

The state machines match the class names (``ErrorEquals``), and executions store them. So a name
never changes, and a new one must be added to the state machines too.
"""


class QuorumshiftError(Exception):
    """The base class. A message says what went wrong, where, and what to do next. It never contains
    a secret."""


class InvalidRequest(QuorumshiftError):
    """The input of an execution is not a valid request."""


class InvalidConfiguration(QuorumshiftError):
    """The configuration file or a function's environment is invalid."""


class MissingResource(QuorumshiftError):
    """A resource that must exist in the account was not found."""


class DeploymentActive(QuorumshiftError):
    """Another deployment of the service is in progress."""


class StoppedForAnother(QuorumshiftError):
    """Another execution replaced this one before it had created a deployment."""


class DeploymentRefused(QuorumshiftError):
    """The engine refused to start the deployment."""


class DeploymentsFrozen(QuorumshiftError):
    """A deployment freeze is in effect (``deployment.freeze``)."""


class NothingToRollBack(QuorumshiftError):
    """The latest release isn't serving, so ``previous`` would undo the release before it."""


class SnapshotFailed(QuorumshiftError):
    """A snapshot could not be saved or read, and a retry would not help."""


class PreDeployFailed(QuorumshiftError):
    """A pre-deploy step failed or timed out."""


class BuildFailed(QuorumshiftError):
    """A build ended without an image."""


class ClusterUnsafe(QuorumshiftError):
    """The health verdict was *abort*: the next step would endanger the Raft cluster."""


class ClusterUnsettled(QuorumshiftError):
    """The health verdict was still *wait* at the deadline."""


class TrafficAstray(QuorumshiftError):
    """The production listener does not route all users to healthy tasks of the right revision."""


class ChangeRefused(QuorumshiftError):
    """Raft or ECS refused one step of a handover."""


class ChecksFailed(QuorumshiftError):
    """A check of the new tasks failed, other than the check of the Raft cluster."""


class ObservationFailed(QuorumshiftError):
    """A command could not observe the cluster."""


class MessageRefused(QuorumshiftError):
    """A notification was refused, and a retry would not help."""


class CannotRollBack(QuorumshiftError):
    """A deployment has passed its deadline, and also its point of no return."""


class DeploymentHeld(QuorumshiftError):
    """A rolling deployment has been halted, and the guard may not roll it back."""


class RollbackFailed(QuorumshiftError):
    """A rollback did not finish."""


class Transient(QuorumshiftError):
    """A failure that is worth a retry: a lost response, throttling, a timeout."""


def without_retry_hint(message: str) -> str:
    """Drop the advice from the message of a :class:`Transient` whose retries are used up."""
    return message.removesuffix("; try again")
