"""Blue/green deployments by Amazon ECS itself."""

from __future__ import annotations

from quorumshift.engines.base import Engine


class Ecs(Engine):
    name = "ecs"

    # Configuration

    # Running

    # Provisioning

    # Doctor, probe and adoption


ENGINE = Ecs()
