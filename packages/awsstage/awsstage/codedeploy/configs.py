"""CodeDeploy's deployment configurations, which define how quickly traffic shifts to green."""

import uuid
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any

from awsstage.codedeploy.errors import refuse

PREFIX = "CodeDeployDefault."
DEFAULT = PREFIX + "ECSAllAtOnce"

TrafficStep = tuple[int, float]
"""(percentage of the traffic on green, simulated minutes to wait afterwards)."""


def _build_linear_routing(percentage: int, interval: int) -> dict[str, Any]:
    return {
        "type": "TimeBasedLinear",
        "timeBasedLinear": {"linearPercentage": percentage, "linearInterval": interval},
    }


def _build_canary_routing(percentage: int, interval: int) -> dict[str, Any]:
    return {
        "type": "TimeBasedCanary",
        "timeBasedCanary": {"canaryPercentage": percentage, "canaryInterval": interval},
    }


BUILT_IN: dict[str, dict[str, Any]] = {
    DEFAULT: {"type": "AllAtOnce"},
    PREFIX + "ECSLinear10PercentEvery1Minutes": _build_linear_routing(10, 1),
    PREFIX + "ECSLinear10PercentEvery3Minutes": _build_linear_routing(10, 3),
    PREFIX + "ECSCanary10Percent5Minutes": _build_canary_routing(10, 5),
    PREFIX + "ECSCanary10Percent15Minutes": _build_canary_routing(10, 15),
}


class Configs:
    """Stores the built-in and custom deployment configurations."""

    def __init__(self) -> None:
        self._infos = {
            name: _build_config_info(name, routing, datetime(2019, 1, 1, tzinfo=UTC))
            for name, routing in BUILT_IN.items()
        }

    def create(self, name: str | None, platform: str | None, routing: Mapping[str, Any]) -> str:
        """Handle CreateDeploymentConfig, for ECS only, and return the new configuration's ID."""
        if not name:
            raise refuse("DeploymentConfigNameRequiredException", "Give a name.")
        if name.startswith(PREFIX) or len(name) > 100:
            raise refuse("InvalidDeploymentConfigNameException", f"{name} is not valid.")
        if name in self._infos:
            raise refuse("DeploymentConfigAlreadyExistsException", f"{name} already exists.")
        if platform != "ECS":
            raise refuse("InvalidComputePlatformException", "The stage has ECS alone.")
        info = _build_config_info(name, dict(routing or {"type": "AllAtOnce"}), datetime.now(UTC))
        _validate_routing(info["trafficRoutingConfig"])
        self._infos[name] = info
        return str(info["deploymentConfigId"])

    def get(self, name: str | None) -> dict[str, Any]:
        """Return a configuration in the format of GetDeploymentConfig, or raise its API error."""
        if not name:
            raise refuse("DeploymentConfigNameRequiredException", "Give a name.")
        if name not in self._infos:
            raise refuse(
                "DeploymentConfigDoesNotExistException",
                f"No Deployment Configuration found for name: {name}",
            )
        return self._infos[name]

    def names(self) -> list[str]:
        """Return the names of all configurations, for ListDeploymentConfigs."""
        return list(self._infos)

    def steps(self, name: str) -> list[TrafficStep]:
        """Return a configuration's traffic steps. The first is immediate, and the last is 100%."""
        return list_traffic_steps(self.get(name)["trafficRoutingConfig"])


def list_traffic_steps(routing: Mapping[str, Any]) -> list[TrafficStep]:
    """Expand a ``trafficRoutingConfig`` into its steps."""
    if routing["type"] == "TimeBasedLinear":
        linear = routing["timeBasedLinear"]
        increment, minutes = linear["linearPercentage"], float(linear["linearInterval"])
        return [*((percent, minutes) for percent in range(increment, 100, increment)), (100, 0.0)]
    if routing["type"] == "TimeBasedCanary":
        canary = routing["timeBasedCanary"]
        return [(canary["canaryPercentage"], float(canary["canaryInterval"])), (100, 0.0)]
    return [(100, 0.0)]


def _validate_routing(routing: Mapping[str, Any]) -> None:
    """Reject a ``trafficRoutingConfig`` with an unknown type, or a bad percentage or interval."""
    key_prefixes = {"TimeBasedLinear": "linear", "TimeBasedCanary": "canary"}
    kind = routing.get("type")
    if kind == "AllAtOnce":
        return
    prefix = key_prefixes.get(str(kind), "")
    details_key = str(kind)[:1].lower() + str(kind)[1:]  # such as timeBasedLinear
    details = routing.get(details_key, {})
    percentage = details.get(f"{prefix}Percentage", 0)
    if not prefix or not 1 <= percentage <= 99 or details.get(f"{prefix}Interval", 0) < 1:
        raise refuse(
            "InvalidTrafficRoutingConfigurationException",
            f"{kind}: give a percentage of 1 to 99 and an interval of at least 1 minute.",
        )


def _build_config_info(name: str, routing: Mapping[str, Any], created: datetime) -> dict[str, Any]:
    return {
        "deploymentConfigId": str(uuid.uuid4()),
        "deploymentConfigName": name,
        "computePlatform": "ECS",
        "createTime": created,
        "trafficRoutingConfig": dict(routing),
    }
