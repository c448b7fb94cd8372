"""How a service is deployed: its ``deploymentConfiguration``, read and checked.

https://docs.aws.amazon.com/AmazonECS/latest/APIReference/API_DeploymentConfiguration.html
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from moto.ecs.exceptions import ECSException

ROLLING = "ROLLING"
ROLLING_DEFAULTS = {
    "strategy": ROLLING,
    "maximumPercent": 200,
    "minimumHealthyPercent": 100,
    "bakeTimeInMinutes": 0,
    "deploymentCircuitBreaker": {"enable": False, "rollback": False},
}
MOST_BAKE_MINUTES = 1440
BLUE_GREEN, LINEAR, CANARY = "BLUE_GREEN", "LINEAR", "CANARY"
_OWN = {LINEAR: "linearConfiguration", CANARY: "canaryConfiguration"}
"""Settings that one strategy alone has."""

LAMBDA, PAUSE = "AWS_LAMBDA", "PAUSE"
HOOK_STAGES = (
    "RECONCILE_SERVICE",
    "PRE_SCALE_UP",
    "POST_SCALE_UP",
    "TEST_TRAFFIC_SHIFT",
    "POST_TEST_TRAFFIC_SHIFT",
    "PRE_PRODUCTION_TRAFFIC_SHIFT",
    "PRODUCTION_TRAFFIC_SHIFT",
    "POST_PRODUCTION_TRAFFIC_SHIFT",
)
MOST_HOOKS = 10
"""Of each kind."""
MOST_HOOK_MINUTES = {LAMBDA: 1440, PAUSE: 20160}
DEFAULT_HOOK_MINUTES = 1440
_NO_PAUSE = {"TEST_TRAFFIC_SHIFT", "PRODUCTION_TRAFFIC_SHIFT"}


@dataclass(frozen=True, slots=True)
class Hook:
    """``kind``: a function, or a pause that somebody ends; only the first has a ``function``, a
    ``role`` and ``details``, which it is given along. ``minutes``: that it has for its answer.
    ``on_timeout``: ROLLBACK or CONTINUE."""

    kind: str
    stages: tuple[str, ...]
    function: str
    role: str
    details: Mapping[str, Any]
    minutes: float
    on_timeout: str

    @property
    def name(self) -> str:
        """For the operator."""
        return f"Lifecycle hook target {self.function}" if self.function else "Pause hook"


@dataclass(frozen=True, slots=True)
class Alarms:
    """None by default. ``rollback``: otherwise a deployment stops where it is."""

    names: tuple[str, ...] = ()
    rollback: bool = False


@dataclass(frozen=True, slots=True)
class Breaker:
    """The circuit breaker. ``kind`` and ``value``: of its threshold. ``resets``: a healthy task
    sets the count back."""

    enabled: bool = False
    rollback: bool = False
    resets: bool = True
    kind: str = "BOUNDED_PERCENT"
    value: int = 50


@dataclass(frozen=True, slots=True)
class Percentages:
    """``minimumHealthyPercent`` and ``maximumPercent``."""

    least: int
    most: int


@dataclass(frozen=True, slots=True)
class EarlySuccess:
    """A rolling deployment succeeds when ``percent`` of its tasks are healthy. ``deferred``: even
    while old tasks run."""

    percent: int
    deferred: bool


@dataclass(frozen=True, slots=True)
class Configuration:
    """``steps``: percent of the production traffic that green gets, and minutes until the next
    step. ``bake``: minutes in which blue goes on running without traffic."""

    steps: tuple[tuple[float, float], ...]
    bake: float
    hooks: tuple[Hook, ...]
    alarms: Alarms
    breaker: Breaker
    rolls: bool
    early_success: EarlySuccess | None


def strategy(configuration: Mapping[str, Any] | None) -> str:
    """Its strategy; ``ROLLING`` by default."""
    return str((configuration or {}).get("strategy") or ROLLING)


def percentages(configuration: Mapping[str, Any] | None) -> Percentages:
    """Its limits on the number of tasks. Raises ``InvalidParameterException``."""
    given: dict[str, Any] = {**ROLLING_DEFAULTS, **(configuration or {})}
    least, most = int(given["minimumHealthyPercent"]), int(given["maximumPercent"])
    if not 0 <= least <= 100 <= most:
        raise invalid(
            f"minimumHealthyPercent must be 0 to 100 and maximumPercent at least 100, not {least}"
            f" and {most}."
        )
    return Percentages(least, most)


def updated(before: Mapping[str, Any] | None, given: Mapping[str, Any] | None) -> Mapping[str, Any]:
    """The configuration of a service of the ECS controller after a call that gives this one. Under
    ``ROLLING``, what is left out keeps its value or gets its default."""
    after = given or before or {}
    if strategy(after) != ROLLING:
        return after
    kept = before if before and strategy(before) == ROLLING else {}
    return {**ROLLING_DEFAULTS, **kept, **after}


def read(configuration: Mapping[str, Any]) -> Configuration:
    """Read and check it. Raises ``InvalidParameterException``."""
    name = strategy(configuration)
    if name not in (ROLLING, BLUE_GREEN, LINEAR, CANARY):
        raise invalid(f"There is no deployment strategy {name}.")
    for other, key in _OWN.items():
        if other != name and configuration.get(key):
            raise invalid(f"{key} is for the strategy {other}, not for {name}.")
    default = None if name == BLUE_GREEN else 0
    bake = _minutes(configuration, "bakeTimeInMinutes", default)
    hooks = tuple(_hook(raw) for raw in configuration.get("lifecycleHooks") or [])
    if max(Counter(hook.kind for hook in hooks).values(), default=0) > MOST_HOOKS:
        raise invalid(f"A service has at most {MOST_HOOKS} lifecycle hooks of one kind.")
    alarms = configuration.get("alarms") or {}
    watched = tuple(alarms.get("alarmNames") or ()) if alarms.get("enable") else ()
    return Configuration(
        _steps(name, configuration),
        bake,
        hooks,
        Alarms(watched, bool(alarms.get("rollback"))),
        _breaker(configuration.get("deploymentCircuitBreaker") or {}),
        name == ROLLING,
        _early_success(configuration) if name == ROLLING else None,
    )


def _early_success(configuration: Mapping[str, Any]) -> EarlySuccess | None:
    least, raw = percentages(configuration).least, configuration.get("earlySuccessCriteria") or {}
    if not raw.get("enable"):
        return None
    percent, clean_up = raw.get("healthyPercent", -1), raw.get("sourceServiceRevisionCleanup")
    if not least <= percent <= 100 or clean_up not in ("BLOCKING", "DEFERRED"):
        raise invalid(
            f"earlySuccessCriteria needs a healthyPercent from {least} to 100, and a"
            " sourceServiceRevisionCleanup of BLOCKING or DEFERRED."
        )
    return EarlySuccess(percent, clean_up == "DEFERRED")


def _steps(name: str, configuration: Mapping[str, Any]) -> tuple[tuple[float, float], ...]:
    whole = (100.0, 0.0)
    own = configuration.get(_OWN.get(name, "")) or {}
    if name == LINEAR:
        percent = _percent(own, "stepPercent", 10.0, 3.0)
        minutes = _minutes(own, "stepBakeTimeInMinutes", 6)
        between = range(1, math.ceil(100 / percent))
        return (*((round(percent * step, 1), minutes) for step in between), whole)
    if name == CANARY:
        percent = _percent(own, "canaryPercent", 5.0, 0.1)
        return ((percent, _minutes(own, "canaryBakeTimeInMinutes", 10)), whole)
    return (whole,)


def _percent(own: Mapping[str, Any], name: str, default: float, least: float) -> float:
    value = float(own.get(name, default))
    if not least <= value <= 100 or round(value, 1) != value:
        raise invalid(f"{name} must be a multiple of 0.1 from {least} to 100.0, not {value}")
    return value


def _breaker(raw: Mapping[str, Any]) -> Breaker:
    limit = raw.get("thresholdConfiguration") or {"type": "BOUNDED_PERCENT", "value": 50}
    return Breaker(
        bool(raw.get("enable")),
        bool(raw.get("rollback")),
        bool(raw.get("resetOnHealthyTask", True)),
        str(limit["type"]),
        int(limit["value"]),
    )


def _hook(raw: Mapping[str, Any]) -> Hook:
    kind = raw.get("targetType") or LAMBDA
    if kind not in MOST_HOOK_MINUTES:
        raise invalid(f"Invalid targetType. Valid values are: {', '.join(MOST_HOOK_MINUTES)}")
    stages = tuple(raw.get("lifecycleStages") or ())
    if not stages or not set(stages) <= set(HOOK_STAGES):
        raise invalid(f"lifecycleStages: one or more of {', '.join(HOOK_STAGES)}")
    if kind == PAUSE and _NO_PAUSE & set(stages):
        raise invalid("Invalid lifecycle stage provided for Pause Hook")
    if kind == LAMBDA and not (raw.get("hookTargetArn") and raw.get("roleArn")):
        raise invalid(f"A lifecycle hook of the kind {LAMBDA} has a hookTargetArn and a roleArn.")
    timeout = raw.get("timeoutConfiguration") or {}
    minutes, most = timeout.get("timeoutInMinutes", DEFAULT_HOOK_MINUTES), MOST_HOOK_MINUTES[kind]
    if not 1 <= minutes <= most:
        raise invalid(f"timeoutInMinutes must be between 1 and {most}, not {minutes}")
    return Hook(
        kind,
        stages,
        str(raw.get("hookTargetArn") or ""),
        str(raw.get("roleArn") or ""),
        raw.get("hookDetails") or {},
        float(minutes),
        str(timeout.get("action") or "ROLLBACK"),
    )


def _minutes(own: Mapping[str, Any], name: str, default: int | None) -> float:
    value = own.get(name, default)
    if value is None or not 0 <= value <= MOST_BAKE_MINUTES:
        raise invalid(f"{name} must be between 0 and {MOST_BAKE_MINUTES}, not {value}")
    return float(value)


def invalid(message: str) -> ECSException:
    """A request that ECS refuses."""
    return ECSException("InvalidParameterException", message)
