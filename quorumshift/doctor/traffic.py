"""Checks the load balancer, its listeners and the two target groups."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from typing import Any

from quorumshift.adapters.aws.load_balancer import (
    Balancer,
    Listener,
    TargetGroup,
    describe_balancers,
    describe_listeners,
    describe_rules,
    describe_target_groups,
    describe_target_health,
    group_name,
    select_rules,
)
from quorumshift.config.load_balancer import GRPC_HEALTH_METHOD, accepts_any_2xx, accepts_only_2xx
from quorumshift.doctor.checks import (
    REDEPLOY,
    Checklist,
    PendingStacks,
    Unknown,
    because,
    check,
    join_sorted,
)
from quorumshift.doctor.deployment import DeploymentSetup, read_active, read_setup
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.queries import Aws, Facts, query, read_identity
from quorumshift.doctor.resource_types import LISTENER
from quorumshift.doctor.service import read_service
from quorumshift.domain.deployment.existing_service import LEFT_BEHIND, SHARED_LISTENER
from quorumshift.domain.ecs.services import ServiceDescription

_NO_BALANCER = ("LoadBalancerNotFound", "LoadBalancerNotFoundException")
_NO_GROUP = ("TargetGroupNotFound", "TargetGroupNotFoundException")
_PLACEHOLDER_CERTIFICATE = "certificate/00000000-0000-4000-8000-000000000000"
_MOMENT_SECONDS = 10
_NOT_FAILING = ("healthy", "initial", "draining", "unused")
"""The states of a target that is healthy, new, about to leave, or without requests."""
_CORRECT = f"correct [adopt], or {REDEPLOY}"
_PRODUCTION, _TEST = "production listener", "test listener"


@dataclass(frozen=True, slots=True, kw_only=True)
class TargetGroupFacts(TargetGroup):
    """One of the two target groups.

    ``delay``: the deregistration delay in seconds.
    ``targets``: address → state of its health, with the reason if it is not healthy.
    """

    delay: int
    targets: Mapping[str, str]

    @property
    def healthy(self) -> int:
        """How many targets are healthy."""
        return sum(state == "healthy" for state in self.targets.values())


@query("elasticloadbalancing:DescribeLoadBalancers", absent=_NO_BALANCER)
def read_balancer(aws: Aws) -> Balancer | None:
    """Read the load balancer in ``[adopt]``, or the one with the expected name."""
    if not aws.expected.is_blue_green:
        return None
    arn = aws.expected.adopt.load_balancer
    which = {"LoadBalancerArns": [arn]} if arn else {"Names": [aws.expected.names.balancer]}
    return next(iter(describe_balancers(aws("elbv2"), **which)), None)


@query(
    "elasticloadbalancing:DescribeListeners",
    "elasticloadbalancing:DescribeRules",
    absent=_NO_BALANCER,
)
def read_listeners(aws: Aws) -> tuple[Listener, ...]:
    """Read all listeners of the load balancer."""
    balancer, setup, expected = aws[read_balancer].unwrap(), aws[read_setup].value, aws.expected
    if balancer is None:
        raise Unknown(because("the load balancer was not found"))
    elbv2, rules = aws("elbv2"), setup.rules if setup else frozenset()
    found = describe_listeners(elbv2, LoadBalancerArn=balancer.arn)
    ours = _our_groups(expected) if expected.engine.shifts_by_rule(expected) else frozenset()
    return tuple(_read_listener(elbv2, one, ours, rules) for one in found)


@query(
    "elasticloadbalancing:DescribeTargetGroups",
    "elasticloadbalancing:DescribeTargetGroupAttributes",
    "elasticloadbalancing:DescribeTargetHealth",
    absent=_NO_GROUP,
)
def read_targets(aws: Aws) -> tuple[TargetGroupFacts, ...]:
    """Read both target groups. They are absent if one of them does not exist."""
    adopt, names, elbv2 = aws.expected.adopt, aws.expected.names, aws("elbv2")
    which = (
        {"TargetGroupArns": [adopt.blue_target_group, adopt.green_target_group]}
        if adopt.blue_target_group
        else {"Names": [names.blue, names.green]}
    )
    return tuple(_read_group(elbv2, one) for one in describe_target_groups(elbv2, **which))


def _our_groups(expected: Expected) -> frozenset[str]:
    adopt, names = expected.adopt, expected.names
    if adopt.blue_target_group:
        return frozenset(map(group_name, (adopt.blue_target_group, adopt.green_target_group)))
    return frozenset((names.blue, names.green))


def _read_listener(
    elbv2: Any, found: Listener, by_rule: frozenset[str], named: frozenset[str]
) -> Listener:
    """Read a listener's rules, and find the action that deployments change: that of a rule in
    ``named``, or else of the first rule that forwards to a target group in ``by_rule``, or else the
    default action."""
    rules = describe_rules(elbv2, ListenerArn=found.arn)
    moved = next(
        (rule for rule in rules if rule.arn in named),
        next(iter(select_rules(rules, by_rule)), found.route),
    )
    return replace(found, rules=rules, route=found.route if moved.is_default else moved)


def _find_other_groups(listener: Listener) -> set[str]:
    """Return the ARNs of the target groups that get requests through the rules that deployments
    don't change."""
    route = listener.route
    return {
        group
        for rule in listener.reachable_rules
        if rule != route and not (rule.is_default and route.is_default)
        for group in rule.used_groups
    }


def _keeps_clients(action: Mapping[str, Any]) -> bool:
    """Whether clients stick to one group for longer than a moment. AWS requires that moment if the
    target groups themselves are sticky."""
    config = (action.get("ForwardConfig") or {}).get("TargetGroupStickinessConfig") or {}
    return bool(config.get("Enabled")) and int(config.get("DurationSeconds") or 0) > _MOMENT_SECONDS


def _read_group(elbv2: Any, found: TargetGroup) -> TargetGroupFacts:
    attributes = elbv2.describe_target_group_attributes(TargetGroupArn=found.arn)["Attributes"]
    known = {one["Key"]: one["Value"] for one in attributes}
    return TargetGroupFacts(
        **asdict(found),
        delay=int(known.get("deregistration_delay.timeout_seconds") or 0),
        targets={
            address: f"{state}: {reason}" if reason else state
            for address, state, reason in describe_target_health(elbv2, found.arn)
        },
    )


@check("traffic")
def check_traffic(
    checks: Checklist, expected: Expected, facts: Facts, pending: PendingStacks
) -> None:
    """Check that both listeners send all requests to one of two suitable target groups."""
    adopt, names = expected.adopt, expected.names
    balancer = checks.require_value(
        facts[read_balancer],
        "load balancer",
        f"{adopt.load_balancer or names.balancer} not found",
        f"correct [adopt]. {expected.advise_if_deleted()}",
        "" if adopt.load_balancer else pending.service,
    )
    if balancer is not None:
        checks.require(
            balancer.state == "active" and balancer.kind == "application",
            "load balancer",
            f"{balancer.kind}, {balancer.scheme}, {balancer.state}",
            "use an Application Load Balancer, and wait until it's active. Traffic can't be "
            "shifted gradually with a Network Load Balancer",
        )
        if not adopt.load_balancer:
            _scheme(checks, expected, balancer.scheme)
    blue, green = adopt.blue_target_group or names.blue, adopt.green_target_group or names.green
    groups = checks.require_value(
        facts[read_targets],
        "target groups",
        f"target group {blue} or {green} not found",
        f"correct [adopt]. {expected.advise_if_deleted()}",
        "" if adopt.blue_target_group else pending.service,
    )
    _listeners(checks, expected, facts, groups or (), pending)
    if groups is None:
        checks.skip(
            because("the target groups are missing or unreadable"),
            "health check",
            "healthy targets",
        )
        return
    _groups(checks, expected, groups)
    _healthy(checks, groups, facts[read_service].value)


@check("traffic")
def check_certificate(
    checks: Checklist, expected: Expected, facts: Facts, pending: PendingStacks
) -> None:
    """Add a FAIL if the stacks can't create a listener with the configured certificate."""
    arn, adopt = expected.load_balancer.certificate, expected.adopt
    if ":acm:" not in arn or (adopt.production_listener and adopt.test_listener):
        return
    identity = facts[read_identity].required
    is_foreign = not arn.startswith(identity.arn_of("acm", ""))
    # A rehearsal's stacks run with the placeholder, in the example account that it names.
    if arn.endswith(_PLACEHOLDER_CERTIFICATE) and (is_foreign or pending.deployment):
        seen = "load_balancer.certificate is still the example's placeholder"
    elif is_foreign:
        seen = f"{arn} is in another account or region"
    else:
        return
    checks.fail(
        "certificate",
        seen,
        f"request an ACM certificate in account {identity.account} and region {identity.region}, "
        "then set load_balancer.certificate to its ARN and load_balancer.host to its domain name",
    )


def _scheme(checks: Checklist, expected: Expected, scheme: str) -> None:
    """Add a FAIL if the created load balancer is not the kind that the configuration asks for."""
    internal = scheme == "internal"
    if internal != expected.load_balancer.internal:
        checks.fail(
            "scheme",
            f"the load balancer is {scheme}",
            "a load balancer's scheme can't be changed. Set load_balancer.internal = "
            f"{str(internal).lower()}, or create a second ECS service and migrate to it "
            "(docs/blue-green/adopting.md)",
        )


def _listeners(
    checks: Checklist,
    expected: Expected,
    facts: Facts,
    groups: Sequence[TargetGroupFacts],
    pending: PendingStacks,
) -> None:
    listeners = facts[read_listeners].value
    if facts[read_balancer].value is None or listeners is None:
        why = facts[read_listeners].unknown or because("the load balancer is missing or unreadable")
        checks.skip(why, _PRODUCTION, _TEST)
        return
    known = {one.arn: one.name for one in groups}
    for name, port, arn in (
        (_PRODUCTION, expected.load_balancer.listener_port, expected.adopt.production_listener),
        (_TEST, expected.load_balancer.test_listener_port, expected.adopt.test_listener),
    ):
        found = listener_on(listeners, port, arn)
        if found is None and pending.service and not arn:
            checks.skip(pending.service, name)
        elif found is None:
            ports = ", ".join(str(one.port) for one in listeners)
            others = (
                (f"found listeners on {ports}") if ports else ("the load balancer has no listeners")
            )
            fix = f"correct [adopt] or the port. {expected.advise_if_deleted()}"
            checks.fail(name, f"no listener on port {port}; {others}", fix)
            checks.missing.add((LISTENER, str(port)))
        elif fix := _wrong_protocol(expected, name == _TEST, found):
            checks.fail(name, f"{found.protocol} on port {found.port}", fix)
        else:
            idle = () if name == _TEST else _idle(found, groups, facts[read_service].value)
            shifting = bool(facts[read_active].value)
            by_rule = expected.engine.shifts_by_rule(expected)
            must_match = name == _TEST and expected.engine.needs_matching_listeners and not shifting
            required = _find_serving_group(expected, listeners, groups) if must_match else ""
            _listener(
                checks, name, found, known, shifting, idle, by_rule=by_rule, required_group=required
            )
    _left_behind(checks, expected, listeners, known)


def _find_serving_group(
    expected: Expected, listeners: Sequence[Listener], groups: Sequence[TargetGroupFacts]
) -> str:
    """Return the ARN of the serving target group, or an empty string if that's unclear.

    The production listener may be wrong too, so it only decides if both groups have targets.
    """
    production, _ = our_listeners(expected, listeners)
    candidates = [
        group.arn
        for group in groups
        if any(not state.startswith("draining") for state in group.targets.values())
    ]
    if len(candidates) > 1 and production:
        candidates = [arn for arn in candidates if production.route.weights.get(arn)]
    return candidates[0] if len(candidates) == 1 else ""


def _left_behind(
    checks: Checklist, expected: Expected, listeners: Sequence[Listener], known: Mapping[str, str]
) -> None:
    """Add a FAIL for each further listener that sends requests to one of the two groups."""
    moved = our_listeners(expected, listeners)
    if None in moved:  # then a port may be wrong, which has its own FAIL
        return
    for one in listeners:
        used = one.route.used_groups | _find_other_groups(one)
        if one not in moved and (ours := join_sorted(known[arn] for arn in used & known.keys())):
            seen = f"{one.arn.partition(':listener/')[2] or one.arn} forwards to {ours}"
            checks.fail(f"listener on port {one.port}", seen, LEFT_BEHIND)


def _wrong_protocol(expected: Expected, is_test: bool, found: Listener) -> str:
    """What to do if the listener speaks another protocol than the configuration says; empty:
    nothing. An adopted production listener may speak HTTPS although the configuration says HTTP."""
    wanted = expected.load_balancer.scheme.upper()
    if found.protocol == wanted:
        return ""
    if wanted == "HTTPS":
        return (
            f"{_CORRECT}. To use unencrypted HTTP, which can be read and modified in transit, set "
            "load_balancer.plain_http = true"
        )
    if is_test or not expected.adopt.production_listener:
        return (
            "remove load_balancer.plain_http and set load_balancer.host, or redeploy the stack. "
            "Otherwise, the hooks will send plain HTTP to this listener"
        )
    return ""


def listener_on(listeners: Sequence[Listener], port: int, arn: str = "") -> Listener | None:
    """The listener with this ARN, or, without an ARN, the one on this port."""
    return next((one for one in listeners if (one.arn == arn if arn else one.port == port)), None)


def our_listeners(expected: Expected, listeners: Sequence[Listener]) -> tuple[Listener | None, ...]:
    """Find the production listener and the test listener."""
    ports, adopt = expected.load_balancer, expected.adopt
    return (
        listener_on(listeners, ports.listener_port, adopt.production_listener),
        listener_on(listeners, ports.test_listener_port, adopt.test_listener),
    )


def _idle(
    found: Listener, groups: Sequence[TargetGroupFacts], service: ServiceDescription | None
) -> Sequence[str]:
    """Names of the groups that get requests but have no healthy target, although tasks run and no
    target is new."""
    if service is None or service.primary is None or not service.primary.running:
        return ()
    return [
        one.name
        for one in groups
        if found.route.weights.get(one.arn)
        and not any(state.split(":")[0] in ("healthy", "initial") for state in one.targets.values())
    ]


def _listener(
    checks: Checklist,
    name: str,
    found: Listener,
    known: Mapping[str, str],
    shifting: bool,
    idle: Sequence[str],
    *,
    by_rule: bool,
    required_group: str,
) -> None:
    """Check that a listener sends all requests to one of the two groups. Only a deployment splits
    them, by weights: of the default action, or of a rule. If ``required_group`` (an ARN) is set,
    the listener must use that group."""
    used = {arn: weight for arn, weight in found.route.weights.items() if weight}
    foreign = used.keys() - known.keys() if known else set()
    shown = ", ".join(
        f"{known.get(arn, arn.rpartition('targetgroup/')[2])} {weight}"
        for arn, weight in sorted(used.items())
    )
    seen = f"port {found.port} → {shown or 'nothing'}"
    action = "the listener rule" if by_rule else "the listener's default action"
    if by_rule and found.route.is_default:  # the default action may belong to another service
        action = "the service's listener rule or default action"
    forward = f"set {action} to forward to the live target group with weight 100"
    other, remove = ("a listener rule"), "delete the rule (`aws elbv2 delete-rule`)"
    if by_rule:
        other, remove = (
            "another rule or the default action",
            ("keep only one rule that forwards to these target groups"),
        )
    ruled = join_sorted(known[arn] for arn in _find_other_groups(found) & known.keys())
    if ruled and not by_rule and not used.keys() & known.keys():
        checks.fail(name, f"{seen}; only non-default rules forward to {ruled}", SHARED_LISTENER)
    elif foreign:
        fix = (
            f"{forward}. Deployments fail if a listener uses a target group other than blue or "
            "green"
        )
        checks.fail(name, seen, fix)
    elif ruled:
        checks.fail(
            name,
            f"{seen}; {other} forwards to {ruled}",
            f"{remove}. Deployments update only {action}, so requests that match the extra rule "
            "would reach an empty target group",
        )
    elif not used or (len(used) > 1 and not shifting):
        checks.fail(
            name,
            seen,
            f"{forward}. Traffic should be split between target groups only during a deployment",
        )
    elif idle:
        checks.fail(
            name,
            f"{seen}; {join_sorted(idle)} has no healthy targets, so requests fail with HTTP 503",
            f'{forward}. If neither group has healthy targets, see the "healthy targets" check '
            "below",
        )
    elif required_group and required_group not in used:
        checks.fail(
            name,
            f"{seen}, but the serving tasks are in {known[required_group]}",
            f"{forward}. Deployments fail until both listeners use that group. `quorumshift "
            "status` prints the command",
        )
    elif any(map(_keeps_clients, found.route.actions)):
        command = "modify-listener" if found.route.is_default else "modify-rule"
        fix = f"set the forward action's stickiness duration to 1 second (`aws elbv2 {command}`)"
        checks.fail(
            name,
            f"{seen}, with target group stickiness",
            f"{fix}. A longer duration keeps clients on the blue tasks",
        )
    else:
        checks.ok(name, seen)


def _groups(checks: Checklist, expected: Expected, groups: Sequence[TargetGroupFacts]) -> None:
    bad = [one for one in groups if one.kind != "ip"]
    checks.require(
        not bad,
        "target groups",
        "; ".join(f"{one.name} has target type {one.kind}, port {one.port}" for one in groups),
        "create new target groups with target type ip, which awsvpc tasks require. An existing "
        "group's type can't be changed",
    )
    _protocol(checks, expected, groups)
    delay = expected.load_balancer.deregistration_delay_seconds
    for one in groups:
        _health_check(checks, expected, one)
        checks.require(
            one.delay <= delay or bool(expected.adopt.blue_target_group),
            f"deregistration delay of {one.name}",
            f"{one.delay} s",
            f"set deregistration_delay.timeout_seconds to {delay} to match the configuration file "
            "(`aws elbv2 modify-target-group-attributes`). This is how long connections to the "
            "blue tasks take to drain",
        )


def _protocol(checks: Checklist, expected: Expected, groups: Sequence[TargetGroupFacts]) -> None:
    """Add a FAIL if the hooks' requests would not get through. ``HTTP2`` carries gRPC too."""
    grpc = expected.load_balancer.grpc
    if wrong := [one for one in groups if (one.protocol != "HTTP1") != grpc]:
        checks.fail(
            "protocol version",
            "; ".join(f"{one.name} uses {one.protocol}" for one in wrong),
            f"set load_balancer.grpc = {str(not grpc).lower()}, or use different target groups. "
            f"The hooks send {'gRPC' if grpc else 'HTTP/1.1'}, and a target group's protocol "
            "version can't be changed",
        )


def _health_check(checks: Checklist, expected: Expected, group: TargetGroup) -> None:
    name = f"health check of {group.name}"
    # ECS registers each task with its container's port, whatever the group's own port is.
    has = group.health_port or expected.service.port
    seen = f"{group.health_path} on port {has}"
    port, path = expected.service.health
    otherwise = ". Otherwise, correct service.health_path and service.health_port"
    if group.protocol == "GRPC":
        if expected.adopt.blue_target_group:  # no key says which method its owner has chosen
            checks.ok(name, seen)
            return
        port, path, otherwise = expected.service.port, GRPC_HEALTH_METHOD, ""
    elif expected.adopt.blue_target_group and (
        group.health_protocol == "HTTPS" or not accepts_only_2xx(group.health_codes)
    ):
        _foreign_health_check(checks, expected, group, has)
        return
    fix = (
        f"ECS stops tasks that fail the health check. Only if every running task responds to "
        f"{path} on port {port}, change the target group to match{otherwise}"
    )
    if not expected.adopt.blue_target_group:
        fix = (
            f"quorumshift.toml expects {path} on port {port}. If you edited the file, update the "
            "stacks, which test the new check on the running tasks first. If the target group was "
            "changed manually, make the file match it or undo that change"
        )
    checks.require((group.health_path, has) == (path, port), name, seen, fix)


def _foreign_health_check(
    checks: Checklist, expected: Expected, group: TargetGroup, port: int
) -> None:
    """Compare an adopted health check with the hooks' request: ``service.health_path`` by HTTP,
    expecting 200 to 299. If the check is of another kind, the two may differ."""
    ours = expected.service.health
    if group.health_protocol == "HTTPS":
        how, fits = ("over HTTPS"), ours[0] != port
    else:
        how = f"expecting {group.health_codes}"
        fits = accepts_any_2xx(group.health_codes) or ours != (port, group.health_path)
    checks.require(
        fits,
        f"health check of {group.name}",
        f"{group.health_path} on port {port}, {how}",
        "point service.health_path and service.health_port at a plain HTTP endpoint that returns "
        "200 to 299. The hooks use it to check each task",
    )


def _healthy(
    checks: Checklist, groups: Sequence[TargetGroupFacts], service: ServiceDescription | None
) -> None:
    """Check the targets' health. Only one group serves; the other is empty between deployments."""
    name = "healthy targets"
    if service is None:
        checks.skip(because("the ECS service is missing or unreadable"), name)
        return
    if service.primary is None or service.primary.running < service.desired:
        checks.skip(because("not all tasks are running"), name)
        return
    healthy = max((one.healthy for one in groups), default=0)
    failing = [
        f"{address} in {one.name} is {state}"
        for one in groups
        for address, state in one.targets.items()
        if state.split(":")[0] not in _NOT_FAILING
    ]
    checks.require(
        healthy >= service.desired and not failing,
        name,
        f"{healthy} of {service.desired}" + (f"; {join_sorted(failing)}" if failing else ""),
        "check the health check's path and port, the security groups, and the task's log",
    )


def check_setup_listeners(
    checks: Checklist, name: str, expected: Expected, facts: Facts, setup: DeploymentSetup, fix: str
) -> None:
    """Check that an engine's setup names the configured listeners."""
    listeners = facts[read_listeners].value
    if listeners is None:
        checks.skip(because("the listeners are missing or unreadable"), name)
        return
    ports = expected.load_balancer.listener_port, expected.load_balancer.test_listener_port
    both = {"production": setup.production, "test": setup.test}.items()
    wrong = []
    for (kind, has), port, wanted in zip(
        both, ports, our_listeners(expected, listeners), strict=True
    ):
        if not has:
            wrong.append(f"no {kind} listener")
        elif wanted is None or has != {wanted.arn}:
            wrong.append(
                f"the {kind} listener doesn't match the configured listener on port {port}"
            )
    checks.require(
        not wrong,
        name,
        "; ".join(wrong) or f"production {ports[0]}, test {ports[1]}",
        f"{fix}. The AfterAllowTestTraffic hook needs a separate test listener. "
        f"{expected.advise_if_deleted('a listener or rule')}",
    )


def check_setup_targets(
    checks: Checklist, name: str, facts: Facts, setup: DeploymentSetup, fix: str
) -> None:
    """Check that an engine's setup names the configured target groups."""
    targets = facts[read_targets].value
    if targets is None:
        checks.skip(because("the target groups are missing or unreadable"), name)
        return
    names = frozenset(one.name for one in targets)
    checks.require(
        setup.targets == names,
        name,
        join_sorted(setup.targets) or "none",
        f"expected target groups {join_sorted(names)}. Correct [adopt], or {fix}",
    )
