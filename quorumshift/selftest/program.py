"""Defines what a self-test node runs: a shell that sleeps, and opens no port."""

from dataclasses import dataclass
from typing import Any

from quorumshift.selftest.observation import Version

VERSION_VARIABLE = "SELFTEST_VERSION"
_HEALTH_CHECK = f'test "${VERSION_VARIABLE}" != {Version.BAD.value}'
"""Fails only for the bad version. ``init`` doesn't accept a readiness check that can never fail."""
SHUTDOWN_SECONDS = 20
"""How long a node takes to stop, like a real server. Without this delay, the test couldn't detect
an overlap between a task and its replacement."""
NODE, READY, TOGGLE = "node", "ready", "toggle"
"""The containers. ``ready`` is a non-essential one, like those of the Valkey and MongoDB presets.
``toggle`` is too, but its health check alternates between passing and failing."""
TOGGLE_SECONDS = 40
"""How long the ``toggle`` check passes or fails at a time. This is longer than two failed checks
plus the 20 seconds between the ECS agent's health reports (aws/amazon-ecs-agent#1141)."""


@dataclass(frozen=True, slots=True)
class Program:
    """Builds the nodes' task definitions.

    ``exits_at``: when every task exits automatically, even if it's locked, in epoch seconds.
    """

    image: str
    exits_at: float
    execution_role: str = ""

    def build_script(self, version: Version) -> str:
        """Return a shell script that sleeps until ``exits_at``, or fails at once for the bad
        version.

        It sleeps in the background, because a shell runs a trap during ``wait`` but not ``sleep``.
        """
        if version is Version.BAD:
            return "exit 1"
        return (
            f"trap 'sleep {SHUTDOWN_SECONDS}; exit 0' TERM; "
            f"left=$(({self.exits_at:.0f} - $(date +%s))); "
            '[ "$left" -gt 0 ] || exit 0; sleep "$left" & wait'
        )

    def build_task_definition(
        self, family: str, version: Version, *, toggle: bool = False
    ) -> dict[str, Any]:
        """Return the parameters for RegisterTaskDefinition. ``toggle`` adds the ``TOGGLE``
        container."""
        container = {
            "name": NODE,
            "image": self.image,
            "essential": True,
            "entryPoint": ["sh", "-c"],
            "command": [self.build_script(version)],
            "environment": [{"name": VERSION_VARIABLE, "value": version.value}],
            "healthCheck": {"command": ["CMD-SHELL", _HEALTH_CHECK], "interval": 5, "retries": 3},
            "stopTimeout": 120,
        }
        containers = [container, self._build_sidecar(READY, _HEALTH_CHECK, version)]
        if toggle:
            check = f"test $(($(date +%s) / {TOGGLE_SECONDS} % 2)) = 0"
            containers.append(self._build_sidecar(TOGGLE, check, version))
        return {
            "family": family,
            "networkMode": "awsvpc",
            "requiresCompatibilities": ["FARGATE"],
            "cpu": "256",
            "memory": "512",
            "containerDefinitions": containers,
            **({"executionRoleArn": self.execution_role} if self.execution_role else {}),
        }

    def _build_sidecar(self, name: str, check: str, version: Version) -> dict[str, Any]:
        """Define an idle, non-essential container with the health check ``check``, the way
        ``doctor/sidecars.py`` does for a preset."""
        return {
            "name": name,
            "image": self.image,
            "essential": False,
            # With no command, this also tests that entryPoint discards the image's CMD. If it
            # didn't, sleep would reject the extra argument and exit.
            "entryPoint": ["sleep", "86400"],
            "environment": [{"name": VERSION_VARIABLE, "value": version.value}],
            "healthCheck": {"command": ["CMD-SHELL", check], "interval": 5, "retries": 2},
            "stopTimeout": 2,
        }
