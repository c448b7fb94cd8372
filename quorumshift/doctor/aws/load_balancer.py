"""The load balancer, its listeners and the two target groups."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from quorumshift.adapters.aws.client import every
from quorumshift.adapters.aws.listeners import group_name, weights
from quorumshift.doctor.checks import Fact, because
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.facts import Balancer, Listener, TargetGroup
from quorumshift.doctor.lookup import Clients, look_up
from quorumshift.doctor.network_facts import Placement

_NO_BALANCER = ("LoadBalancerNotFound", "LoadBalancerNotFoundException")
_MOMENT_SECONDS = 10
_NO_GROUP = ("TargetGroupNotFound", "TargetGroupNotFoundException")


def balancer(clients: Clients, expected: Expected) -> Fact[Balancer]:
    """The load balancer in ``[adopt]``, or the one with the expected name."""
    arn = expected.adopt.load_balancer
    which = {"LoadBalancerArns": [arn]} if arn else {"Names": [expected.names.balancer]}

    def ask() -> Balancer | None:
        found = clients("elbv2").describe_load_balancers(**which)["LoadBalancers"]
        return _balancer(found[0]) if found else None

    return look_up(ask, *_NO_BALANCER)


def listeners(
    clients: Clients, expected: Expected, found: Fact[Balancer], rules: frozenset[str] = frozenset()
) -> Fact[tuple[Listener, ...]]:
    """All listeners of the load balancer. If ECS has rules of its own, the one of ``rules``
    stands for a listener's default action, or else the first that forwards to our groups."""
    if found.value is None:
        return Fact(unknown=because("the load balancer was not found"))
    arn = found.value.arn

    def ask() -> tuple[Listener, ...]:
        elbv2 = clients("elbv2")
        describe = elbv2.describe_listeners
        found = every(describe, "Listeners", "NextMarker", "Marker", LoadBalancerArn=arn)
        ours = _our_groups(expected) if expected.by_rule else frozenset()
        return tuple(_listener(elbv2, one, ours, rules) for one in found)

    return look_up(ask, *_NO_BALANCER)


def targets(clients: Clients, expected: Expected) -> Fact[tuple[TargetGroup, ...]]:
    """Both target groups; absent if one of them does not exist."""
    adopted = expected.adopt
    which = (
        {"TargetGroupArns": [adopted.blue_target_group, adopted.green_target_group]}
        if adopted.blue_target_group
        else {"Names": [expected.names.blue, expected.names.green]}
    )

    def ask() -> tuple[TargetGroup, ...]:
        elbv2 = clients("elbv2")
        found = elbv2.describe_target_groups(**which)["TargetGroups"]
        return tuple(_group(elbv2, one) for one in found)

    return look_up(ask, *_NO_GROUP)


def _balancer(found: Mapping[str, Any]) -> Balancer:
    return Balancer(
        arn=str(found["LoadBalancerArn"]),
        state=str((found.get("State") or {}).get("Code") or "unknown"),
        kind=str(found["Type"]),
        scheme=str(found["Scheme"]),
        vpc=str(found["VpcId"]),
        placement=Placement(
            subnets=tuple(one["SubnetId"] for one in found.get("AvailabilityZones") or ()),
            groups=tuple(found.get("SecurityGroups") or ()),
        ),
    )


def _our_groups(expected: Expected) -> frozenset[str]:
    """The names of both target groups."""
    adopt, names = expected.adopt, expected.names
    if adopt.blue_target_group:
        return frozenset(map(group_name, (adopt.blue_target_group, adopt.green_target_group)))
    return frozenset((names.blue, names.green))


def _listener(
    elbv2: Any, found: Mapping[str, Any], by_rule: frozenset[str], named: frozenset[str]
) -> Listener:
    """``by_rule``: the names of the target groups between which ECS moves a rule's traffic.
    ``named``: the rules that the service names."""
    arn, actions = str(found["ListenerArn"]), found.get("DefaultActions") or ()
    rules = [*every(elbv2.describe_rules, "Rules", "NextMarker", "Marker", ListenerArn=arn)]
    others = [rule for rule in rules if not rule.get("IsDefault")]
    leading = [
        rule for rule in others if by_rule & {*map(group_name, weights(rule.get("Actions") or ()))}
    ]
    moved = next(
        (rule for rule in rules if rule.get("RuleArn") in named),
        min(leading, key=lambda rule: int(rule["Priority"]), default=None),
    )
    if moved is not None and moved in others:
        others.remove(moved)
        if not any(map(catches_all, rules)):
            others.append({"Actions": actions})
        actions = moved.get("Actions") or ()
    forwards = (action.get("ForwardConfig") or {} for action in actions)
    return Listener(
        arn=arn,
        port=int(found["Port"]),
        weights=weights(actions),
        sticky=any(map(_keeps_clients, forwards)),
        protocol=str(found.get("Protocol") or ""),
        ruled=frozenset(group for rule in others for group in used_groups(rule)),
    )


def used_groups(rule: Mapping[str, Any]) -> set[str]:
    """ARNs of the target groups to which a rule sends requests."""
    return {arn for arn, weight in weights(rule.get("Actions") or ()).items() if weight}


def catches_all(rule: Mapping[str, Any]) -> bool:
    """Whether a rule leaves no request to the default action."""
    conditions = rule.get("Conditions") or ()
    if len(conditions) != 1 or conditions[0].get("Field") != "path-pattern":
        return False
    paths = conditions[0].get("PathPatternConfig", conditions[0]).get("Values") or ()
    return "/*" in paths or "*" in paths


def _keeps_clients(forward: Mapping[str, Any]) -> bool:
    """For longer than a moment, which AWS requires of sticky target groups."""
    config = forward.get("TargetGroupStickinessConfig") or {}
    return bool(config.get("Enabled")) and int(config.get("DurationSeconds") or 0) > _MOMENT_SECONDS


def _group(elbv2: Any, found: Mapping[str, Any]) -> TargetGroup:
    arn = str(found["TargetGroupArn"])
    attributes = elbv2.describe_target_group_attributes(TargetGroupArn=arn)["Attributes"]
    known = {one["Key"]: one["Value"] for one in attributes}
    health = elbv2.describe_target_health(TargetGroupArn=arn)["TargetHealthDescriptions"]
    return TargetGroup(
        arn=arn,
        name=str(found["TargetGroupName"]),
        kind=str(found["TargetType"]),
        port=int(found.get("Port") or 0),
        health_port=str(found.get("HealthCheckPort") or ""),
        health_path=str(found.get("HealthCheckPath") or ""),
        delay=int(known.get("deregistration_delay.timeout_seconds") or 0),
        targets={str(one["Target"]["Id"]): _state(one["TargetHealth"]) for one in health},
        protocol=str(found.get("ProtocolVersion") or "HTTP1").upper(),
        health_codes=str((found.get("Matcher") or {}).get("HttpCode") or ""),
        health_secured=found.get("HealthCheckProtocol") == "HTTPS",
    )


def _state(health: Mapping[str, Any]) -> str:
    """``unhealthy: Target.Timeout``, or the state alone."""
    state, reason = str(health["State"]), health.get("Reason")
    return f"{state}: {reason}" if reason else state
