"""ECS's rolling deployments, whoever starts them. Vote locks make ECS wait for each node."""

from __future__ import annotations

from quorumshift.config.keys import OwnKeys
from quorumshift.engines.base import Engine


class Rolling(Engine):
    name = "rolling"

    # Configuration

    shifts_traffic = False

    @property
    def own_keys(self) -> OwnKeys:
        from quorumshift.engines.rolling.config import KEYS

        return KEYS

    # Running

    title = "ECS"
    all_at_once = "rolling"
    polls_in_function = True

    def check_strategy(self, config: str) -> None:
        if config != self.all_at_once:
            raise ValueError("must be left out: a rolling deployment shifts no traffic")

    # Provisioning

    # Doctor, probe and adoption


ENGINE = Rolling()
