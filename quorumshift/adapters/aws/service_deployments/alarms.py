"""The alarms that watch a service's deployments."""

from __future__ import annotations

from typing import Any

from quorumshift.adapters.aws.codedeploy.alarms import AlarmConfiguration, alarms_of
from quorumshift.adapters.aws.service_deployments.listed import ListedDeployments
from quorumshift.domain.rollout.rollout import Alarm


class ServiceAlarms:
    """Implements ``ports.AlarmReader`` for one service under the ECS controller."""

    def __init__(self, ecs: Any, cloudwatch: Any, cluster: str, service: str) -> None:
        self._listed = ListedDeployments(ecs, cluster, service)
        self._cloudwatch = cloudwatch

    def describe(self) -> tuple[Alarm, ...]:
        """All of them. None counts as off, although the service may say so: that only tells whether
        ECS watches the last deployment, and each of ours sets it anew."""
        has = (self._listed.service().get("deploymentConfiguration") or {}).get("alarms") or {}
        names = tuple(has.get("alarmNames") or ())
        return alarms_of(self._cloudwatch, AlarmConfiguration(names, off=False))
