"""The balancer process's desired state, which is immutable and is sent in full on every change.

Durations are in simulated seconds, except for ``idle_timeout`` and a health check's ``timeout``.
Those are in real seconds, because requests take real time.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True, slots=True)
class HealthCheck:
    """A target group's health check settings.

    ``port``: the port to check, or 0 for the traffic port.
    ``healthy``, ``unhealthy``: how many consecutive results put a target in that state.
    ``codes``: AWS's matcher, such as ``200``, ``200,204`` or ``200-299``.
    ``tcp``: whether a successful connection is enough to pass.
    """

    path: str
    port: int
    interval: float
    timeout: float
    healthy: int
    unhealthy: int
    codes: str
    tcp: bool = False


@dataclass(frozen=True, slots=True)
class Target:
    """A registered address. ``registration`` increases each time it's registered again, so that its
    health starts over."""

    id: str
    port: int
    registration: int


@dataclass(frozen=True, slots=True)
class Group:
    """A target group.

    ``used``: whether a listener forwards to it, even with weight 0. Health checks run only if so.
    ``delay``: the deregistration delay.
    ``sticky``: the duration of the AWSALB cookie, or 0 if target stickiness is disabled.
    """

    arn: str
    name: str
    balancer: str
    used: bool
    delay: float
    sticky: float
    health: HealthCheck
    targets: tuple[Target, ...]


@dataclass(frozen=True, slots=True)
class Share:
    """One group's weight in a forward action."""

    group: str
    weight: int


@dataclass(frozen=True, slots=True)
class Action:
    """A forward action or, if there are no ``shares``, a fixed response with ``status`` and
    ``body``.

    ``sticky``: the duration of the AWSALBTG cookie, or 0 if group stickiness is disabled.
    """

    shares: tuple[Share, ...]
    sticky: float
    status: int
    body: str
    content_type: str


@dataclass(frozen=True, slots=True)
class Condition:
    """A rule's condition, which is met if any of ``values`` matches. ``*`` and ``?`` are wildcards.

    ``field``: ``path-pattern``, ``host-header``, ``http-request-method`` or ``http-header``.
    ``header``: the header's name, for ``http-header``.
    """

    field: str
    header: str
    values: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Rule:
    """A listener rule, which applies if all its conditions are met. The default rule has none."""

    conditions: tuple[Condition, ...]
    action: Action


@dataclass(frozen=True, slots=True)
class Listener:
    """A listener, with its ``rules`` in priority order and the default rule last.

    ``tcp``: whether it relays whole connections instead of HTTP requests.
    """

    arn: str
    balancer: str
    port: int
    idle_timeout: float
    rules: tuple[Rule, ...]
    tcp: bool = False


@dataclass(frozen=True, slots=True)
class DesiredState:
    """All listeners and target groups. A request never sees a partly applied state."""

    listeners: tuple[Listener, ...]
    groups: tuple[Group, ...]


def parse_desired_state(value: Mapping[str, Any]) -> DesiredState:
    """Rebuild the state from its JSON form, which ``dataclasses.asdict`` produced."""
    return DesiredState(
        tuple(
            Listener(**_override(listener, rules=tuple(map(_parse_rule, listener["rules"]))))
            for listener in value["listeners"]
        ),
        tuple(map(_parse_group, value["groups"])),
    )


def _override(value: Mapping[str, Any], **overrides: Any) -> dict[str, Any]:
    return {**value, **overrides}


def _parse_group(value: Mapping[str, Any]) -> Group:
    targets = tuple(Target(**target) for target in value["targets"])
    return Group(**_override(value, health=HealthCheck(**value["health"]), targets=targets))


def _parse_rule(value: Mapping[str, Any]) -> Rule:
    action = value["action"]
    shares = tuple(Share(**share) for share in action["shares"])
    conditions = tuple(
        Condition(**_override(condition, values=tuple(condition["values"])))
        for condition in value["conditions"]
    )
    return Rule(conditions, Action(**_override(action, shares=shares)))
