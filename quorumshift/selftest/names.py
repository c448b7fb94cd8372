"""Names the resources of one self-test."""

import re
import secrets
from dataclasses import dataclass

from quorumshift.names import Names

PREFIX = "qs-selftest-"
"""The prefix of every resource name. It's short because a guard's name is limited to 25
characters."""
TAG, QUICK, FULL = "quorumshift-selftest", "quick", "full"
"""The tag that marks a cluster or a security group as ours, and its values. A blue/green test
uses its engine's name as the value."""
PATTERN = re.compile(rf"{PREFIX}[a-z]{{8}}")
_LETTERS = "bcdfghjkmnpqrstvwxz"
"""The alphabet for the random suffix. It has no digits, because ``init`` strips trailing digits
from the services' common name."""


@dataclass(frozen=True, slots=True)
class RunNames:
    """The resource names and mode of one self-test run.

    ``root``: the name of the ECS cluster, the security group and the guard.
    ``quick``: whether the run uses ``--quick``, which tests locks without a guard.
    ``engine``: the blue/green engine to test, or empty for rolling deployments.
    """

    root: str
    quick: bool
    engine: str = ""

    @classmethod
    def generate(cls, *, quick: bool, engine: str = "") -> RunNames:
        """Generate random names for a new run."""
        return cls(PREFIX + "".join(secrets.choice(_LETTERS) for _ in range(8)), quick, engine)

    @classmethod
    def from_tag(cls, root: str, kind: str) -> RunNames:
        """Return the names of an earlier run, given the value of its ``TAG``."""
        return cls(root, quick=kind == QUICK, engine="" if kind in (QUICK, FULL) else kind)

    @property
    def has_guard(self) -> bool:
        """Whether the run installs a guard."""
        return not (self.quick or self.engine)

    @property
    def services(self) -> tuple[str, ...]:
        """The ECS services' names, which their task definition families and schedules share."""
        numbers = (1, 2, 3) if self.has_guard else (1,)
        return tuple(f"{self.root}-{number}" for number in numbers)

    @property
    def kind(self) -> str:
        """The run's mode, as stored in ``TAG``: an engine's name, ``quick`` or ``full``."""
        return self.engine or (QUICK if self.quick else FULL)

    @property
    def guard(self) -> Names:
        """The names of the guard's resources."""
        return Names(self.root)

    @property
    def schedule_role(self) -> str:
        """The role that EventBridge Scheduler uses to scale the services to zero at the time
        limit."""
        return f"{self.root}-time-limit"

    @property
    def execution_role(self) -> str:
        """The role with which ECS pulls a private image."""
        return f"{self.root}-pull"

    @property
    def queue(self) -> str:
        """The queue that receives the guard's messages."""
        return f"{self.root}-inbox"
