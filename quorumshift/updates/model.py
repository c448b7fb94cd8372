"""An edit of the configuration, and what the checks can learn about the running service."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Protocol

from quorumshift.domain.arns import arn_suffix

if TYPE_CHECKING:
    from quorumshift.config import Configuration


@dataclass(frozen=True, slots=True)
class Edit:
    """The configuration before and after a stack update.

    The only keys that are set are those that an update must check or may not change.
    """

    old: Configuration
    new: Configuration

    def list_changed(self, keys: Iterable[str]) -> list[str]:
        """Return those of the keys whose value changes."""
        return [key for key in keys if get_value(self.old, key) != get_value(self.new, key)]

    @property
    def forced_keys(self) -> set[str]:
        """The keys that the user has exempted from the checks, by adding them to ``force_changes``
        or removing them from it in this edit.

        A forgotten entry therefore allows nothing, and reverting a forced edit always works.
        """
        return {*self.old.environment.force_changes} ^ {*self.new.environment.force_changes}


def get_value(configuration: Configuration, key: str) -> Any:
    """Return the value of a dotted key: ``table.key`` or ``table.server.key``.

    A server's keys are in the table's ``options``. An unset key in ``[names]`` returns its default.
    """
    table, *server, name = key.split(".")
    values = getattr(configuration, table)
    return getattr(values.options, name, None) if server else getattr(values, name)


@dataclass(frozen=True, slots=True)
class HealthCheck:
    """The request with which a target group checks each task."""

    port: int
    path: str
    timeout_seconds: int


@dataclass(frozen=True, slots=True)
class Revision:
    """What ECS needs to start the containers of a task definition revision."""

    arn: str
    images: tuple[str, ...] = ()
    secrets: tuple[str, ...] = ()
    """Each secret's ``valueFrom``."""
    kms_variables: tuple[str, ...] = ()
    """The environment variables whose value is the ARN of a KMS key."""

    @property
    def name(self) -> str:
        """``family:revision``."""
        return arn_suffix(self.arn)


class RunningService(Protocol):
    """Reads the running service. A method raises an error if it can't find out, which refuses the
    update. So a check reads only what the edit makes necessary."""

    def exists(self) -> bool:
        """Return whether the ECS service has been created."""

    def read_desired_count(self) -> int:
        """Return the ECS service's desired count, or 0 if the service doesn't exist."""

    def is_deployed_by_codedeploy(self) -> bool:
        """Return whether the ECS service's deployment controller is CodeDeploy."""

    def list_revisions(self) -> Sequence[Revision]:
        """Return the revisions that are serving or being deployed, and the rollback target."""

    def list_health_checks(self) -> Sequence[HealthCheck]:
        """Return the target groups' current health checks."""

    def read_target_states(self) -> Mapping[str, str]:
        """Return each target's state, such as ``healthy``, by address."""

    def try_health_check(self, check: HealthCheck) -> Mapping[str, int]:
        """Return each running task's status code by address, with 0 for no response."""

    def find_listener_refusal(self) -> str:
        """Return why the listeners can't be updated now, or an empty string if they can."""

    def count_responding_nodes(self) -> int:
        """Count the nodes whose status the deployed Lambda functions can read."""
