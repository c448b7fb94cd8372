"""What the commands that serve both modes need from a guard."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Protocol

from quorumshift.domain.logged_action import LoggedAction
from quorumshift.domain.messages.execution import Execution


@dataclass(frozen=True, slots=True)
class Hold:
    """A rolling deployment that replaces no more nodes until someone acts. Its voters stay locked.

    ``deployment``: the deployment's ID.
    ``cause``: why it's held.
    ``ways``: the operator's options for ending the hold, as a clause.
    ``before``: the ARN of the revision that a rollback deploys.
    ``irreversible``: that revision can't read the new revision's data.
    ``frozen``: a freeze is the only cause.
    """

    deployment: str
    cause: str
    ways: str
    before: str
    irreversible: bool = False
    frozen: bool = False
    twins: str = ""
    """A description of any twins, which make it unsafe to continue."""

    @property
    def sentence(self) -> str:
        """Why it is held, and what to do."""
        return f"deployment {self.deployment} is held: {self.cause}. Next: {self.ways}"


class Guard(Protocol):
    """A service's installed guard."""

    def hold(self) -> Hold | None:
        """The deployment that is held now."""

    def execution_of(self, hold: Hold) -> Execution | None:
        """Find the execution that left this deployment held."""

    def is_deploying(self) -> bool:
        """Whether ECS has outdated tasks to replace."""

    def list_actions(self, limit: int) -> Sequence[LoggedAction]:
        """Return the guard's latest actions, newest first."""

    def log_override(self, command: str, target: str, operator: str, reason: str) -> None:
        """Log that an operator used ``command`` to override the guard for a node or deployment."""

    def describe_backup_failure(self, now: float) -> str:
        """Return why the scheduled snapshot is missing, or an empty string."""

    def read_primary_revisions(self) -> dict[str, str]:
        """Map each ECS service's name to the revision that its next task would run."""
