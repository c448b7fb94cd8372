"""Drafts the containers whose health checks answer for a server without HTTP."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from quorumshift.config.raft import Raft
from quorumshift.config.service import looks_secret
from quorumshift.doctor.service import Container, Definition

UNWRITTEN = "YOUR_COMMAND"
"""Stands for a question that a recipe lacks. Left as it is, it fails."""
_INHERITED = ("image", "repositoryCredentials", "logConfiguration")


@dataclass(frozen=True, slots=True)
class Recipe:
    """How to ask one sort of server. ``Sidecars`` fills in the placeholders of its scripts."""

    servers: Sequence[str] = ()
    """The presets that it is for."""
    note: str = ""
    """What the operator must know before pasting."""
    ready: str = UNWRITTEN
    spare: str = UNWRITTEN
    leader: str = UNWRITTEN
    program: Sequence[str] = ("sleep", "infinity")
    """The container's main process."""
    check: str = "{question}"
    """Its health check, for a shell."""
    variables: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """A variable that the scripts read → its other names in the server's container."""
    seconds: int = 5
    """The interval of the check, and its timeout. ECS allows no shorter interval."""
    megabytes: int = 16
    """What a container reserves if the task has no size."""


@dataclass(frozen=True, slots=True)
class Sidecars:
    """The containers for one task definition, in which ``server`` runs one of so many ``nodes``."""

    recipe: Recipe
    raft: Raft
    nodes: int
    definition: Definition
    server: Container

    def container(self, question: str, name: str) -> dict[str, Any]:
        """Return the definition of the container ``name``, which answers this question."""
        recipe = self.recipe
        task = self.definition.described
        own = next(
            each for each in task["containerDefinitions"] if each["name"] == self.server.name
        )
        plain = self._variables(self.server.environment)
        referenced = self._variables(self.server.secrets)
        optional: dict[str, Any] = {
            "environment": [
                {"name": key, "value": value}
                for key, value in plain.items()
                if key not in self.withheld
            ],
            "secrets": [{"name": key, "valueFrom": arn} for key, arn in referenced.items()],
            "links": sorted({*self._hosts.values()} - {"localhost"}),
            "memoryReservation": 0 if task.get("memory") else recipe.megabytes,
            **{key: own.get(key) for key in _INHERITED},
        }
        if (optional["logConfiguration"] or {}).get("logDriver") != "awslogs":
            del optional["logConfiguration"]  # the options of other drivers may hold a key
        check = self._script(recipe.check, question, name)
        return {
            "name": name,
            "essential": False,
            **{key: value for key, value in optional.items() if value},
            "entryPoint": [self._script(word, question, name) for word in recipe.program],
            "stopTimeout": 2,  # as process 1 it ignores SIGTERM
            "healthCheck": {
                "command": ["CMD-SHELL", f"{check} || exit 1"],
                "interval": recipe.seconds,
                "timeout": recipe.seconds,
                "retries": 2,
            },
        }

    @property
    def withheld(self) -> list[str]:
        """The variables that are left out, because the server has their secret in plain text."""
        return [
            key
            for key, value in self._variables(self.server.environment).items()
            if any(looks_secret(name, value) for name in (key, *self.recipe.variables[key]))
        ]

    def _variables(self, given: Mapping[str, str]) -> dict[str, str]:
        """Return those of the server's variables that the scripts read, by the scripts' names."""
        return {
            key: given[name]
            for key, others in self.recipe.variables.items()
            for name in (*others, key)
            if name in given
        }

    @property
    def _hosts(self) -> dict[str, str]:
        """Where the two ports are. On a bridge the containers of a task share no address."""
        if self.definition.network_mode in ("awsvpc", "host"):
            return {"host": "localhost", "peer_host": "localhost"}
        peer = self.definition.running_raft([self.raft.peer_port], "") or self.server
        return {"host": self.server.name, "peer_host": peer.name}

    def _script(self, text: str, question: str, name: str) -> str:
        """Fill a script in, and put it on one line."""
        values = {
            **self._hosts,
            "name": name,
            "server": self.raft.options.server,
            "port": self.raft.port,
            "peer_port": self.raft.peer_port,
            "replicas": min(self.nodes - 1, 2),
        }
        text = text.replace("{question}", getattr(self.recipe, question))
        return " ".join(re.sub(r"\{(\w+)\}", lambda found: str(values[found[1]]), text).split())
