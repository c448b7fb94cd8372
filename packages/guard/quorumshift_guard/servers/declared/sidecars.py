"""Drafts sidecar containers whose ECS health checks report the state of a server that has no HTTP
API.

Each sidecar answers one *question* about its node: ``ready`` (has the node caught up?), ``spare``
(can the cluster do without it?) or ``leader``. A *recipe* holds a server's script for each
question.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from quorumshift.config.raft import Raft
from quorumshift.config.service import looks_secret
from quorumshift.domain.ecs.task_definitions import Container, Definition

PLACEHOLDER_COMMAND = "YOUR_COMMAND"
"""Stands in for a script that a recipe lacks. The health check fails until the operator replaces
it."""
_INHERITED_KEYS = ("image", "repositoryCredentials", "logConfiguration")
"""The settings that a sidecar copies from the server's container."""


@dataclass(frozen=True, slots=True)
class Recipe:
    """The sidecar scripts and settings for one type of server. ``Sidecars`` fills in the
    placeholders."""

    servers: Sequence[str] = ()
    """The presets that use this recipe."""
    note: str = ""
    """What the operator must know before pasting."""
    ready: str = PLACEHOLDER_COMMAND
    spare: str = PLACEHOLDER_COMMAND
    leader: str = PLACEHOLDER_COMMAND
    program: Sequence[str] = ("sleep", "infinity")
    """The container's main process."""
    check: str = "{question}"
    """The health check's shell command. ``{question}`` stands for the question's script."""
    variables: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """Maps each variable that the scripts read to its alternative names in the server's
    container."""
    seconds: int = 5
    """The interval of the check, and its timeout. ECS allows no shorter interval."""
    megabytes: int = 16
    """The memory that a sidecar reserves if the task definition sets no task-level memory."""


@dataclass(frozen=True, slots=True)
class Sidecars:
    """Builds the sidecars for one task definition. ``server`` is the container that runs the node,
    and ``nodes`` is the size of the cluster."""

    recipe: Recipe
    raft: Raft
    nodes: int
    definition: Definition
    server: Container

    def build_container(self, question: str, name: str) -> dict[str, Any]:
        """Build the ECS definition of the sidecar ``name``, whose health check answers
        ``question``. The sidecar reuses the server's image, and the variables that the scripts
        need."""
        recipe = self.recipe
        environment = self._select_variables(self.server.environment)
        secrets = self._select_variables(self.server.secrets)
        optional_keys: dict[str, Any] = {
            "environment": [
                {"name": key, "value": value}
                for key, value in environment.items()
                if key not in self.withheld_variables
            ],
            "secrets": [{"name": key, "valueFrom": arn} for key, arn in secrets.items()],
            "links": sorted({*self._hosts.values()} - {"localhost"}),
            "memoryReservation": 0 if self.definition.described.get("memory") else recipe.megabytes,
            **{key: self.server.described.get(key) for key in _INHERITED_KEYS},
        }
        if self.server.log_driver != "awslogs":
            # The options of other drivers may hold an API key.
            del optional_keys["logConfiguration"]
        check = self._render_script(recipe.check, question, name)
        return {
            "name": name,
            "essential": False,
            **{key: value for key, value in optional_keys.items() if value},
            "entryPoint": [self._render_script(word, question, name) for word in recipe.program],
            "stopTimeout": 2,  # the program runs as PID 1, so it ignores SIGTERM
            "healthCheck": {
                "command": ["CMD-SHELL", f"{check} || exit 1"],
                "interval": recipe.seconds,
                "timeout": recipe.seconds,
                "retries": 2,
            },
        }

    @property
    def withheld_variables(self) -> list[str]:
        """The variables that aren't copied to the sidecars, because they look like plain-text
        secrets."""
        return [
            key
            for key, value in self._select_variables(self.server.environment).items()
            if any(looks_secret(name, value) for name in (key, *self.recipe.variables[key]))
        ]

    def _select_variables(self, server_variables: Mapping[str, str]) -> dict[str, str]:
        """Pick the server's variables that the scripts read, keyed by the names that the scripts
        use. An exact name wins over an alias."""
        return {
            key: server_variables[name]
            for key, aliases in self.recipe.variables.items()
            for name in (*aliases, key)
            if name in server_variables
        }

    @property
    def _hosts(self) -> dict[str, str]:
        """The hostnames at which a sidecar reaches the server's client port and peer port. In
        bridge mode, a task's containers don't share an address, so these are container names."""
        if self.definition.network_mode in ("awsvpc", "host"):
            return {"host": "localhost", "peer_host": "localhost"}
        peer = self.definition.find_container(ports=[self.raft.peer_port]) or self.server
        return {"host": self.server.name, "peer_host": peer.name}

    def _render_script(self, template: str, question: str, name: str) -> str:
        """Fill in a template's placeholders, including the script for ``question``, and collapse
        the result to one line."""
        values = {
            **self._hosts,
            "name": name,
            "server": self.raft.options.server,  # the preset's name, as in "{server}-cli"
            "port": self.raft.port,
            "peer_port": self.raft.peer_port,
            # How many healthy replicas the Sentinel recipe's ``spare`` script requires.
            "replicas": min(self.nodes - 1, 2),
        }
        template = template.replace("{question}", getattr(self.recipe, question))
        return " ".join(re.sub(r"\{(\w+)\}", lambda match: str(values[match[1]]), template).split())
