"""Reads a load balancer, its listeners and their rules, and its target groups. AWS's errors pass
through, including those for a resource that doesn't exist."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from quorumshift.adapters.aws.client import ElbClient, paginate
from quorumshift.domain.ecs.services import NetworkPlacement
from quorumshift.domain.ecs.task_definitions import parse_number

type Json = Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class Balancer:
    """A load balancer, whose ``kind`` is ``application``, ``network`` or ``gateway``."""

    arn: str = ""
    state: str = ""
    kind: str = ""
    scheme: str = ""
    vpc: str = ""
    placement: NetworkPlacement = field(default_factory=NetworkPlacement)
    dns_name: str = ""


@dataclass(frozen=True, slots=True)
class ListenerRule:
    """A listener rule, or a listener's default actions."""

    actions: Sequence[Json] = ()
    arn: str = ""
    is_default: bool = False
    priority: str = ""
    conditions: Sequence[Json] = ()

    @property
    def weights(self) -> dict[str, int]:
        """Each target group's weight, by ARN."""
        weights: dict[str, int] = {}
        for action in self.actions:
            weighted = (action.get("ForwardConfig") or {}).get("TargetGroups") or []
            weights |= {group["TargetGroupArn"]: group.get("Weight", 1) for group in weighted}
            if not weighted and action.get("TargetGroupArn"):
                weights[action["TargetGroupArn"]] = 1
        return weights

    @property
    def used_groups(self) -> set[str]:
        """The ARNs of the target groups that get requests."""
        return {arn for arn, weight in self.weights.items() if weight}

    @property
    def catches_all(self) -> bool:
        """Whether the rule matches every request, so that the default actions are never used."""
        if len(self.conditions) != 1 or self.conditions[0].get("Field") != "path-pattern":
            return False
        paths = self.conditions[0].get("PathPatternConfig", self.conditions[0]).get("Values") or ()
        return "/*" in paths or "*" in paths


@dataclass(frozen=True, slots=True)
class Listener:
    """A listener. Reading its rules takes another call, so the caller adds them if it needs them.

    ``route``: the rule that deployments change. It starts out as the default actions.
    ``verifies_clients``: the listener requires a client certificate.
    """

    arn: str
    port: int
    protocol: str = "HTTP"
    certificate: str = ""
    route: ListenerRule = ListenerRule()
    rules: tuple[ListenerRule, ...] = ()
    verifies_clients: bool = False
    balancer: str = ""

    @property
    def reachable_rules(self) -> list[ListenerRule]:
        """The rules, without the default one if another rule matches every request."""
        hides_default = any(rule.catches_all for rule in self.rules)
        return [rule for rule in self.rules if not (rule.is_default and hides_default)]


@dataclass(frozen=True, slots=True)
class TargetGroup:
    """A target group. The defaults stand for one that couldn't be read.

    ``kind``: the type of its targets, such as ``ip``.
    ``protocol``: the protocol version for its targets: ``HTTP1``, ``HTTP2`` or ``GRPC``.
    ``health_port``: 0 if the health check uses each target's traffic port.
    ``health_codes``: the HTTP statuses that pass the health check, such as ``200,302``.
    """

    arn: str = ""
    name: str = ""
    kind: str = ""
    port: int = 0
    health_port: int = 0
    health_path: str = ""
    health_protocol: str = ""
    health_codes: str = ""
    health_timeout: int = 0
    protocol: str = "HTTP1"
    ipv6: bool = False
    vpc: str = ""
    balancer: str = ""


class TargetHealth(NamedTuple):
    """A target's health check result. Only a target that isn't healthy has a ``reason``."""

    address: str
    state: str
    reason: str


def describe_balancers(elbv2: ElbClient, **selector: Any) -> list[Balancer]:
    """Read the load balancers with the given ``LoadBalancerArns`` or ``Names``."""
    return [
        Balancer(
            arn=balancer["LoadBalancerArn"],
            state=balancer.get("State", {}).get("Code", "unknown"),
            kind=balancer["Type"],
            scheme=balancer.get("Scheme", ""),
            vpc=balancer["VpcId"],
            placement=NetworkPlacement(
                subnets=tuple(zone["SubnetId"] for zone in balancer.get("AvailabilityZones", ())),
                groups=tuple(balancer.get("SecurityGroups", ())),
            ),
            dns_name=balancer.get("DNSName", ""),
        )
        for balancer in elbv2.describe_load_balancers(**selector)["LoadBalancers"]
    ]


def describe_listeners(elbv2: ElbClient, **selector: Any) -> Iterator[Listener]:
    """Yield the listeners of a ``LoadBalancerArn``, or those with the given ``ListenerArns``."""
    for listener in paginate(
        elbv2.describe_listeners, "Listeners", "NextMarker", "Marker", **selector
    ):
        arn = listener["ListenerArn"]
        yield Listener(
            arn=arn,
            port=listener["Port"],
            protocol=listener.get("Protocol", ""),
            certificate=(listener.get("Certificates") or [{}])[0].get("CertificateArn", ""),
            route=ListenerRule(listener.get("DefaultActions", ()), arn, is_default=True),
            verifies_clients=listener.get("MutualAuthentication", {}).get("Mode") == "verify",
            balancer=listener.get("LoadBalancerArn", ""),
        )


def describe_rules(elbv2: ElbClient, **selector: Any) -> tuple[ListenerRule, ...]:
    """Read the rules of a ``ListenerArn``, or those with the given ``RuleArns``."""
    return tuple(
        ListenerRule(
            actions=rule["Actions"],
            arn=rule.get("RuleArn", ""),
            is_default=rule.get("IsDefault", False),
            priority=rule.get("Priority", ""),
            conditions=rule.get("Conditions", ()),
        )
        for rule in paginate(elbv2.describe_rules, "Rules", "NextMarker", "Marker", **selector)
    )


def describe_target_groups(elbv2: ElbClient, **selector: Any) -> list[TargetGroup]:
    """Read the target groups with the given ``TargetGroupArns`` or ``Names``."""
    return [
        TargetGroup(
            arn=group["TargetGroupArn"],
            name=group["TargetGroupName"],
            kind=group.get("TargetType", ""),
            port=group.get("Port", 0),
            health_port=parse_number(group.get("HealthCheckPort")),
            health_path=group.get("HealthCheckPath", ""),
            health_protocol=group.get("HealthCheckProtocol", ""),
            health_codes=group.get("Matcher", {}).get("HttpCode", ""),
            health_timeout=group.get("HealthCheckTimeoutSeconds", 0),
            protocol=(group.get("ProtocolVersion") or "HTTP1").upper(),
            ipv6=group.get("IpAddressType") == "ipv6",
            vpc=group.get("VpcId", ""),
            balancer=next(iter(group.get("LoadBalancerArns", ())), ""),
        )
        for group in elbv2.describe_target_groups(**selector)["TargetGroups"]
    ]


def describe_target_health(elbv2: ElbClient, group: str) -> list[TargetHealth]:
    targets = elbv2.describe_target_health(TargetGroupArn=group)["TargetHealthDescriptions"]
    return [
        TargetHealth(
            address=target["Target"]["Id"],
            state=target["TargetHealth"]["State"],
            reason=target["TargetHealth"].get("Reason", ""),
        )
        for target in targets
    ]


def select_rules(rules: Iterable[ListenerRule], groups: Collection[str]) -> list[ListenerRule]:
    """Return the rules of one listener that send requests to the target groups with these names,
    by priority, with the default rule last. If none does, return those that give them weight 0."""

    def includes_ours(arns: Iterable[str]) -> bool:
        return any(group_name(arn) in groups for arn in arns)

    attached = [rule for rule in rules if includes_ours(rule.weights)]
    service_rules = [rule for rule in attached if includes_ours(rule.used_groups)] or attached
    selected = [rule for rule in service_rules if not rule.is_default]
    selected.sort(key=lambda rule: int(rule.priority))
    if not any(rule.catches_all for rule in selected):
        selected += [rule for rule in service_rules if rule.is_default]
    return selected


def group_name(arn: str) -> str:
    """Extract the name from a target group's ARN, which ends with ``targetgroup/NAME/ID``."""
    return arn.rpartition("targetgroup/")[2].split("/")[0]
