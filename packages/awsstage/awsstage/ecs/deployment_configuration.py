"""Parses and validates a service's ``deploymentConfiguration``.

https://docs.aws.amazon.com/AmazonECS/latest/APIReference/API_DeploymentConfiguration.html
"""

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
MAX_BAKE_MINUTES = 1440
BLUE_GREEN, LINEAR, CANARY = "BLUE_GREEN", "LINEAR", "CANARY"
_STRATEGY_KEYS = {LINEAR: "linearConfiguration", CANARY: "canaryConfiguration"}
"""The configuration keys that are valid for only one strategy."""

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
MAX_HOOKS_PER_KIND = 10
MAX_HOOK_MINUTES = {LAMBDA: 1440, PAUSE: 20160}
DEFAULT_HOOK_MINUTES = 1440
_STAGES_WITHOUT_PAUSE = {"TEST_TRAFFIC_SHIFT", "PRODUCTION_TRAFFIC_SHIFT"}


@dataclass(frozen=True, slots=True)
class Hook:
    """A lifecycle hook.

    ``kind``: AWS_LAMBDA or PAUSE. Only a Lambda hook has a ``function``, a ``role`` and
    ``details``, which are passed to the function.
    ``minutes``: the hook's timeout.
    ``on_timeout``: ROLLBACK or CONTINUE.
    """

    kind: str
    stages: tuple[str, ...]
    function: str
    role: str
    details: Mapping[str, Any]
    minutes: float
    on_timeout: str

    @property
    def name(self) -> str:
        """The hook's name in status messages."""
        return f"Lifecycle hook target {self.function}" if self.function else "Pause hook"


@dataclass(frozen=True, slots=True)
class Alarms:
    """The alarms that fail a deployment. Without ``rollback``, the deployment only stops."""

    names: tuple[str, ...] = ()
    rollback: bool = False


@dataclass(frozen=True, slots=True)
class Breaker:
    """The circuit breaker's settings. ``kind`` and ``value`` define the threshold. With ``resets``,
    a healthy task resets the failure count."""

    enabled: bool = False
    rollback: bool = False
    resets: bool = True
    kind: str = "BOUNDED_PERCENT"
    value: int = 50


@dataclass(frozen=True, slots=True)
class Percentages:
    """``minimumHealthyPercent`` and ``maximumPercent``."""

    minimum_healthy: int
    maximum: int


@dataclass(frozen=True, slots=True)
class EarlySuccess:
    """Lets a rolling deployment succeed once ``percent`` of its tasks are healthy. With
    ``deferred``, the deployment doesn't wait for the old tasks to stop."""

    percent: int
    deferred: bool


@dataclass(frozen=True, slots=True)
class Configuration:
    """A parsed ``deploymentConfiguration``.

    ``steps``: for each traffic shift, green's percentage of the production traffic and the minutes
    until the next shift.
    ``bake``: the minutes for which blue keeps running without traffic.
    ``rolls``: whether the strategy is ROLLING.
    """

    steps: tuple[tuple[float, float], ...]
    bake: float
    hooks: tuple[Hook, ...]
    alarms: Alarms
    breaker: Breaker
    rolls: bool
    early_success: EarlySuccess | None


def get_strategy(configuration: Mapping[str, Any] | None) -> str:
    """Return the deployment strategy, which is ``ROLLING`` by default."""
    return str((configuration or {}).get("strategy") or ROLLING)


def parse_percentages(configuration: Mapping[str, Any] | None) -> Percentages:
    """Return the limits on the number of tasks. Raises ``InvalidParameterException``."""
    settings: dict[str, Any] = {**ROLLING_DEFAULTS, **(configuration or {})}
    minimum, maximum = int(settings["minimumHealthyPercent"]), int(settings["maximumPercent"])
    if not 0 <= minimum <= 100 <= maximum:
        raise invalid_parameter_error(
            f"minimumHealthyPercent must be 0 to 100 and maximumPercent at least 100, not {minimum}"
            f" and {maximum}."
        )
    return Percentages(minimum, maximum)


def merge_configuration(
    before: Mapping[str, Any] | None, requested: Mapping[str, Any] | None
) -> Mapping[str, Any]:
    """Return the configuration of a service with the ECS controller after a create or update
    request. Under ``ROLLING``, an omitted setting keeps its value or gets its default."""
    after = requested or before or {}
    if get_strategy(after) != ROLLING:
        return after
    inherited = before if before and get_strategy(before) == ROLLING else {}
    return {**ROLLING_DEFAULTS, **inherited, **after}


def parse_configuration(configuration: Mapping[str, Any]) -> Configuration:
    """Parse a ``deploymentConfiguration``. Raises ``InvalidParameterException`` if it's invalid."""
    strategy_name = get_strategy(configuration)
    if strategy_name not in (ROLLING, BLUE_GREEN, LINEAR, CANARY):
        raise invalid_parameter_error(f"There is no deployment strategy {strategy_name}.")
    for key_strategy, key in _STRATEGY_KEYS.items():
        if key_strategy != strategy_name and configuration.get(key):
            raise invalid_parameter_error(
                f"{key} is for the strategy {key_strategy}, not for {strategy_name}."
            )
    default_bake = None if strategy_name == BLUE_GREEN else 0
    bake = _parse_bake_minutes(configuration, "bakeTimeInMinutes", default_bake)
    hooks = tuple(_parse_hook(raw) for raw in configuration.get("lifecycleHooks") or [])
    if max(Counter(hook.kind for hook in hooks).values(), default=0) > MAX_HOOKS_PER_KIND:
        raise invalid_parameter_error(
            f"A service has at most {MAX_HOOKS_PER_KIND} lifecycle hooks of one kind."
        )
    alarms = configuration.get("alarms") or {}
    alarm_names = tuple(alarms.get("alarmNames") or ()) if alarms.get("enable") else ()
    return Configuration(
        _parse_traffic_steps(strategy_name, configuration),
        bake,
        hooks,
        Alarms(alarm_names, bool(alarms.get("rollback"))),
        _parse_breaker(configuration.get("deploymentCircuitBreaker") or {}),
        strategy_name == ROLLING,
        _parse_early_success(configuration) if strategy_name == ROLLING else None,
    )


def _parse_early_success(configuration: Mapping[str, Any]) -> EarlySuccess | None:
    minimum = parse_percentages(configuration).minimum_healthy
    criteria = configuration.get("earlySuccessCriteria") or {}
    if not criteria.get("enable"):
        return None
    percent = criteria.get("healthyPercent", -1)
    clean_up = criteria.get("sourceServiceRevisionCleanup")
    if not minimum <= percent <= 100 or clean_up not in ("BLOCKING", "DEFERRED"):
        raise invalid_parameter_error(
            f"earlySuccessCriteria needs a healthyPercent from {minimum} to 100, and a"
            " sourceServiceRevisionCleanup of BLOCKING or DEFERRED."
        )
    return EarlySuccess(percent, clean_up == "DEFERRED")


def _parse_traffic_steps(
    strategy_name: str, configuration: Mapping[str, Any]
) -> tuple[tuple[float, float], ...]:
    """Return green's traffic percentage and the minutes to wait for each traffic shift."""
    final_step = (100.0, 0.0)
    settings = configuration.get(_STRATEGY_KEYS.get(strategy_name, "")) or {}
    if strategy_name == LINEAR:
        percent = _parse_percent(settings, "stepPercent", 10.0, 3.0)
        minutes = _parse_bake_minutes(settings, "stepBakeTimeInMinutes", 6)
        partial_steps = range(1, math.ceil(100 / percent))
        return (*((round(percent * step, 1), minutes) for step in partial_steps), final_step)
    if strategy_name == CANARY:
        percent = _parse_percent(settings, "canaryPercent", 5.0, 0.1)
        return ((percent, _parse_bake_minutes(settings, "canaryBakeTimeInMinutes", 10)), final_step)
    return (final_step,)


def _parse_percent(settings: Mapping[str, Any], name: str, default: float, minimum: float) -> float:
    value = float(settings.get(name, default))
    if not minimum <= value <= 100 or round(value, 1) != value:
        raise invalid_parameter_error(
            f"{name} must be a multiple of 0.1 from {minimum} to 100.0, not {value}"
        )
    return value


def _parse_breaker(raw: Mapping[str, Any]) -> Breaker:
    threshold = raw.get("thresholdConfiguration") or {"type": "BOUNDED_PERCENT", "value": 50}
    return Breaker(
        bool(raw.get("enable")),
        bool(raw.get("rollback")),
        bool(raw.get("resetOnHealthyTask", True)),
        str(threshold["type"]),
        int(threshold["value"]),
    )


def _parse_hook(raw: Mapping[str, Any]) -> Hook:
    kind = raw.get("targetType") or LAMBDA
    if kind not in MAX_HOOK_MINUTES:
        raise invalid_parameter_error(
            f"Invalid targetType. Valid values are: {', '.join(MAX_HOOK_MINUTES)}"
        )
    stages = tuple(raw.get("lifecycleStages") or ())
    if not stages or not set(stages) <= set(HOOK_STAGES):
        raise invalid_parameter_error(f"lifecycleStages: one or more of {', '.join(HOOK_STAGES)}")
    if kind == PAUSE and _STAGES_WITHOUT_PAUSE & set(stages):
        raise invalid_parameter_error("Invalid lifecycle stage provided for Pause Hook")
    if kind == LAMBDA and not (raw.get("hookTargetArn") and raw.get("roleArn")):
        raise invalid_parameter_error(
            f"A lifecycle hook of the kind {LAMBDA} has a hookTargetArn and a roleArn."
        )
    timeout = raw.get("timeoutConfiguration") or {}
    minutes = timeout.get("timeoutInMinutes", DEFAULT_HOOK_MINUTES)
    max_minutes = MAX_HOOK_MINUTES[kind]
    if not 1 <= minutes <= max_minutes:
        raise invalid_parameter_error(
            f"timeoutInMinutes must be between 1 and {max_minutes}, not {minutes}"
        )
    return Hook(
        kind,
        stages,
        str(raw.get("hookTargetArn") or ""),
        str(raw.get("roleArn") or ""),
        raw.get("hookDetails") or {},
        float(minutes),
        str(timeout.get("action") or "ROLLBACK"),
    )


def _parse_bake_minutes(settings: Mapping[str, Any], name: str, default: int | None) -> float:
    """Return the bake time called ``name``, which is required if ``default`` is ``None``."""
    value = settings.get(name, default)
    if value is None or not 0 <= value <= MAX_BAKE_MINUTES:
        raise invalid_parameter_error(
            f"{name} must be between 0 and {MAX_BAKE_MINUTES}, not {value}"
        )
    return float(value)


def invalid_parameter_error(message: str) -> ECSException:
    """Return the error with which ECS rejects an invalid request."""
    return ECSException("InvalidParameterException", message)
