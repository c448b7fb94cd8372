"""Converts moto's load balancer records to the desired state of the balancer process.

moto stores values as clients sent them, so numbers and booleans may be strings.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import Any

from awsstage.elb.balancer.state import (
    Action,
    Condition,
    DesiredState,
    Group,
    HealthCheck,
    Listener,
    Rule,
    Share,
    Target,
)

RegistrationLookup = Callable[[str, str], int]
"""Returns how many times a target has been registered, given its group's ARN and its ID."""

_SUPPORTED_CONDITIONS = ("path-pattern", "host-header", "http-request-method", "http-header")
_TCP_PROTOCOLS = ("TCP", "TLS", "TCP_UDP")
_GROUP_STICKINESS_REQUIRED = (
    "AWS refuses this action: You must enable group stickiness on a rule if you enabled target "
    "stickiness on one of its target groups"
)
IDLE_TIMEOUT = 60.0
"""The default for a load balancer's ``idle_timeout.timeout_seconds`` attribute."""


class DesiredStateReader:
    """Builds the desired state, and collects a message in ``problems`` for each unsupported or
    invalid setting. A method's ``location`` names the listener in those messages."""

    def __init__(self, backend: Any, get_registration: RegistrationLookup) -> None:
        self._backend = backend
        self._get_registration = get_registration
        self.problems: list[str] = []

    def read(self) -> DesiredState:
        """Return a snapshot of all listeners and target groups, with their rules and targets."""
        listeners = []
        for balancer in list(self._backend.load_balancers.values()):
            idle_timeout = float(balancer.attrs.get("idle_timeout.timeout_seconds", IDLE_TIMEOUT))
            name = full_name(balancer.arn)
            for listener in list(balancer.listeners.values()):
                listeners.append(self._convert_listener(listener, name, idle_timeout))
        balancer_by_group = {
            share.group: listener.balancer
            for listener in listeners
            for rule in listener.rules
            for share in rule.action.shares
        }
        groups = [
            self._convert_group(group, balancer_by_group.get(group.arn))
            for group in list(self._backend.target_groups.values())
        ]
        return DesiredState(tuple(listeners), tuple(groups))

    def _convert_listener(self, listener: Any, balancer: str, idle_timeout: float) -> Listener:
        """Convert a listener, with its supported rules by priority and its default action last."""
        location = f"listener {listener.port} of {balancer}"
        tcp = listener.protocol in _TCP_PROTOCOLS
        plain = "TCP" if tcp else "HTTP"
        if listener.protocol != plain:
            self.problems.append(f"{location}: {listener.protocol} is served as plain {plain}")
        moto_rules = sorted(
            listener._non_default_rules.values(), key=lambda rule: int(rule.priority)
        )
        rules = [
            rule
            for rule in (
                self._convert_rule(moto_rule.conditions, moto_rule.actions, location)
                for moto_rule in moto_rules
            )
            if rule is not None
        ]
        rules.append(Rule((), self._convert_action(listener.default_actions, location)))
        return Listener(listener.arn, balancer, int(listener.port), idle_timeout, tuple(rules), tcp)

    def _convert_rule(
        self, conditions: Iterable[Mapping[str, Any]], actions: Any, location: str
    ) -> Rule | None:
        """Convert a rule, or return ``None`` if it has an unsupported condition."""
        converted = []
        for condition in conditions:
            field = condition.get("Field", "")
            if field not in _SUPPORTED_CONDITIONS:
                self.problems.append(f"{location}: a rule with the condition {field} is left out")
                return None
            config = condition.get(_config_key(field)) or condition
            header = str(config.get("HttpHeaderName", ""))
            converted.append(Condition(field, header, tuple(map(str, config.get("Values", ())))))
        return Rule(tuple(converted), self._convert_action(actions, location))

    def _convert_action(self, actions: Any, location: str) -> Action:
        """Convert a rule's routing action. An unsupported one becomes a fixed 501 response."""
        data: Mapping[str, Any] = actions[-1].data if actions else {}  # the last action routes
        kind = data.get("Type")
        if kind == "forward":
            return self._convert_forward_action(data, location)
        if kind == "fixed-response":
            fixed = data["FixedResponseConfig"]
            body = str(fixed.get("MessageBody", ""))
            content_type = str(fixed.get("ContentType", "text/plain"))
            return Action((), 0.0, int(fixed["StatusCode"]), body, content_type)
        message = f"the stage's load balancer does not know the action {kind}"
        self.problems.append(f"{location}: {message}; it answers 501")
        return Action((), 0.0, 501, message, "text/plain")

    def _convert_forward_action(self, data: Mapping[str, Any], location: str) -> Action:
        """Convert a forward action with one or more target groups, skipping deleted groups."""
        config = data.get("ForwardConfig") or {}
        groups = self._backend.target_groups
        shares = [
            Share(str(share["TargetGroupArn"]), int(share.get("Weight", 1)))
            for share in config.get("TargetGroups") or [data]
            if share["TargetGroupArn"] in groups
        ]
        sticky = config.get("TargetGroupStickinessConfig") or {}
        sticky_seconds = (
            float(sticky.get("DurationSeconds") or 0) if is_true(sticky.get("Enabled")) else 0.0
        )
        has_sticky_targets = any(
            is_true(groups[share.group].attributes.get("stickiness.enabled")) for share in shares
        )
        if has_sticky_targets and len(shares) > 1 and not sticky_seconds:
            self.problems.append(f"{location}: {_GROUP_STICKINESS_REQUIRED}")
        return Action(tuple(shares), sticky_seconds, 0, "", "")

    def _convert_group(self, group: Any, balancer: str | None) -> Group:
        """Convert a target group. ``balancer`` is ``None`` if no listener forwards to the group."""
        attributes = group.attributes
        sticky_seconds = 0.0
        if is_true(attributes.get("stickiness.enabled")):
            if attributes.get("stickiness.type") == "lb_cookie":
                sticky_seconds = float(
                    attributes.get("stickiness.lb_cookie.duration_seconds", 86_400)
                )
            else:
                kind = attributes.get("stickiness.type")
                self.problems.append(f"target group {group.name}: no stickiness by {kind}")
        targets = [
            Target(
                str(target["Id"]),
                int(target["Port"]),
                self._get_registration(group.arn, str(target["Id"])),
            )
            for target in list(group.targets.values())
        ]
        return Group(
            group.arn,
            group.name,
            balancer or "",
            balancer is not None,
            float(attributes["deregistration_delay.timeout_seconds"]),
            sticky_seconds,
            _convert_health_check(group),
            tuple(targets),
        )


def full_name(balancer_arn: str) -> str:
    """Return a load balancer's name in CloudWatch dimensions: ``app/name/id``."""
    return balancer_arn.partition(":loadbalancer/")[2]


def is_true(value: Any) -> bool:
    """Parse a flag, which moto stores as either a string or a boolean."""
    return str(value).lower() == "true"


def _convert_health_check(group: Any) -> HealthCheck:
    port = str(group.health_check_port or "traffic-port")
    return HealthCheck(
        str(group.health_check_path or "/"),
        0 if port == "traffic-port" else int(port),
        float(group.health_check_interval_seconds),
        float(group.health_check_timeout_seconds),
        int(group.healthy_threshold_count),
        int(group.unhealthy_threshold_count),
        str((getattr(group, "matcher", None) or {}).get("HttpCode") or "200"),
        group.health_check_protocol in _TCP_PROTOCOLS,
    )


def _config_key(field: str) -> str:
    """Return the key of a condition's settings, such as ``HostHeaderConfig`` for
    ``host-header``."""
    return "".join(word.title() for word in field.split("-")) + "Config"
