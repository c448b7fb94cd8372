"""Load balancer, listeners and target groups."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from quorumshift.config.load_balancer import GRPC_HEALTH_METHOD, passes_success, passes_success_only
from quorumshift.doctor.checks import Checklist, Group, because, listed
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.facts import Facts, Listener, ServiceFacts, TargetGroup
from quorumshift.doctor.stage import AGAIN, Stage
from quorumshift.domain.deployment.existing_service import LEFT_BEHIND, SHARED_LISTENER

_NOT_ILL = ("healthy", "initial", "draining", "unused")
"""States of a target that is well, new, about to leave, or without requests."""
_CORRECT = f"correct [adopt], or {AGAIN}"
_PRODUCTION, _TEST = "production listener", "test listener"


def traffic(expected: Expected, facts: Facts, stage: Stage) -> Group:
    """The group ``traffic``."""
    checks = Checklist("traffic")
    adopt, names = expected.adopt, expected.names
    balancer = checks.value(
        facts.balancer,
        "load balancer",
        f"there is no {adopt.load_balancer or names.balancer}",
        _CORRECT,
        "" if adopt.load_balancer else stage.service,
    )
    if balancer is not None:
        checks.require(
            balancer.state == "active" and balancer.kind == "application",
            "load balancer",
            f"{balancer.kind}, {balancer.scheme}, {balancer.state}",
            "wait until it is active; it must be an Application Load Balancer, because traffic "
            "cannot move in steps behind a Network Load Balancer",
        )
        if not adopt.load_balancer:
            _scheme(checks, expected, balancer.scheme)
    blue, green = adopt.blue_target_group or names.blue, adopt.green_target_group or names.green
    groups = checks.value(
        facts.targets,
        "target groups",
        f"{blue} and {green} do not both exist",
        _CORRECT,
        "" if adopt.blue_target_group else stage.service,
    )
    _listeners(checks, expected, facts, groups or (), stage)
    if groups is None:
        checks.skip(because("the target groups are not known"), "health check", "healthy targets")
        return checks.group()
    _groups(checks, expected, groups)
    _healthy(checks, groups, facts.service.value)
    return checks.group()


def _scheme(checks: Checklist, expected: Expected, scheme: str) -> None:
    """Add an NG if the created load balancer is not the kind that the configuration asks for."""
    internal = scheme == "internal"
    if internal != expected.load_balancer.internal:
        checks.ng(
            "scheme",
            f"the load balancer is {scheme}",
            f"set load_balancer.internal = {str(internal).lower()}, or create a second service "
            "beside this one and move to it (docs/adopting.md): a scheme cannot be changed",
        )


def _listeners(
    checks: Checklist, expected: Expected, facts: Facts, groups: Sequence[TargetGroup], stage: Stage
) -> None:
    if facts.balancer.value is None or facts.listeners.value is None:
        why = facts.listeners.unknown or because("the load balancer is not known")
        checks.skip(why, _PRODUCTION, _TEST)
        return
    known = {one.arn: one.name for one in groups}
    for name, port, arn in (
        (_PRODUCTION, expected.load_balancer.listener_port, expected.adopt.production_listener),
        (_TEST, expected.load_balancer.test_listener_port, expected.adopt.test_listener),
    ):
        found = listener_on(facts.listeners.value, port, arn)
        if found is None and stage.service and not arn:
            checks.skip(stage.service, name)
        elif found is None:
            ports = ", ".join(str(one.port) for one in facts.listeners.value)
            others = f"the listeners are on {ports}" if ports else "there are no listeners"
            checks.ng(name, f"none on port {port}; {others}", _CORRECT)
        elif fix := _wrong_protocol(expected, name == _TEST, found):
            checks.ng(name, f"{found.protocol} on port {found.port}", fix)
        else:
            idle = () if name == _TEST else _idle(found, groups, facts.service.value)
            shifting = bool(facts.active.value)
            _listener(checks, name, found, known, shifting, idle, by_rule=expected.by_rule)
    _left_behind(checks, expected, facts.listeners.value, known)


def _left_behind(
    checks: Checklist, expected: Expected, listeners: Sequence[Listener], known: Mapping[str, str]
) -> None:
    """Add an NG for each further listener that sends requests to one of the two groups."""
    ports, adopt = expected.load_balancer, expected.adopt
    moved = (
        listener_on(listeners, ports.listener_port, adopt.production_listener),
        listener_on(listeners, ports.test_listener_port, adopt.test_listener),
    )
    if None in moved:  # then a port may be wrong, which has its own NG
        return
    for one in listeners:
        used = {*one.ruled, *(arn for arn, weight in one.weights.items() if weight)}
        if one not in moved and (ours := listed(known[arn] for arn in used & known.keys())):
            seen = f"{one.arn.partition(':listener/')[2] or one.arn} forwards to {ours}"
            checks.ng(f"listener on port {one.port}", seen, LEFT_BEHIND)


def _wrong_protocol(expected: Expected, is_test: bool, found: Listener) -> str:
    """What to do if the listener speaks another protocol than the configuration says; empty:
    nothing. An adopted production listener may speak HTTPS although the configuration says HTTP."""
    wanted = expected.load_balancer.scheme.upper()
    if found.protocol == wanted:
        return ""
    if wanted == "HTTPS":
        return (
            f"{_CORRECT}; if it should speak HTTP, which everybody on the way can read and change, "
            "set load_balancer.plain_http = true"
        )
    if is_test or not expected.adopt.production_listener:
        return (
            "remove load_balancer.plain_http and give load_balancer.host, or deploy the stack "
            "again: the hooks would send HTTP requests to it"
        )
    return ""


def listener_on(listeners: Sequence[Listener], port: int, arn: str = "") -> Listener | None:
    """The listener with this ARN, or, without an ARN, the one on this port."""
    return next((one for one in listeners if (one.arn == arn if arn else one.port == port)), None)


def _idle(
    found: Listener, groups: Sequence[TargetGroup], service: ServiceFacts | None
) -> Sequence[str]:
    """Names of the groups that get requests but have no healthy target, although tasks run and no
    target is new."""
    if service is None or service.primary is None or not service.primary.running:
        return ()
    return [
        one.name
        for one in groups
        if found.weights.get(one.arn)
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
) -> None:
    """Between deployments each listener sends all requests to one of the two groups. A deployment
    sets weights while it shifts traffic: of the default action, or of a rule if ECS deploys."""
    used = {arn: weight for arn, weight in found.weights.items() if weight}
    foreign = used.keys() - known.keys() if known else set()
    shown = ", ".join(
        f"{known.get(arn, arn.rpartition('targetgroup/')[2])} {weight}"
        for arn, weight in sorted(used.items())
    )
    seen = f"port {found.port} → {shown or 'nothing'}"
    action = "its rule" if by_rule else "its default action"
    forward = f"let {action} forward to the target group that serves, with weight 100"
    other, remove = "one of its rules", "delete the rule (`aws elbv2 delete-rule`)"
    if by_rule:
        other, remove = "another rule or the default action", "let only one forward there"
    ruled = listed(known[arn] for arn in found.ruled & known.keys())
    if ruled and not by_rule and not used.keys() & known.keys():
        checks.ng(name, f"{seen}; only its rules forward to {ruled}", SHARED_LISTENER)
    elif foreign:
        fix = f"{forward}: a deployment fails if a listener uses a group that is not one of the two"
        checks.ng(name, seen, fix)
    elif ruled:
        checks.ng(
            name,
            f"{seen}; {other} forwards to {ruled}",
            f"{remove}: a deployment only changes {action}, so "
            "users whom the rule sends would reach an empty group",
        )
    elif not used or (len(used) > 1 and not shifting):
        checks.ng(name, seen, f"{forward}: no deployment is shifting its traffic")
    elif idle:
        checks.ng(
            name,
            f"{seen}; {listed(idle)} has no healthy target, so requests are answered with 503",
            f"{forward}; if no group has healthy targets, see healthy targets below",
        )
    elif found.sticky:
        fix = "set the stickiness of its forward action to 1 second (`aws elbv2 modify-listener`)"
        checks.ng(name, f"{seen}, sticky to the group", f"{fix}: it keeps users on blue")
    else:
        checks.ok(name, seen)


def _groups(checks: Checklist, expected: Expected, groups: Sequence[TargetGroup]) -> None:
    bad = [one for one in groups if one.kind != "ip"]
    checks.require(
        not bad,
        "target groups",
        "; ".join(f"{one.name} of type {one.kind}, port {one.port}" for one in groups),
        "create new ones of type ip, which tasks in awsvpc mode need: the type cannot be changed",
    )
    _protocol(checks, expected, groups)
    delay = expected.load_balancer.deregistration_delay_seconds
    for one in groups:
        _health_check(checks, expected, one)
        checks.require(
            one.delay <= delay or bool(expected.adopt.blue_target_group),
            f"deregistration delay of {one.name}",
            f"{one.delay} s",
            f"set deregistration_delay.timeout_seconds to {delay}, as the configuration says (`aws "
            "elbv2 modify-target-group-attributes`): blue's last users wait that long",
        )


def _protocol(checks: Checklist, expected: Expected, groups: Sequence[TargetGroup]) -> None:
    """Add an NG if the hooks' requests would not get through. ``HTTP2`` carries gRPC too."""
    grpc = expected.load_balancer.grpc
    if wrong := [one for one in groups if (one.protocol != "HTTP1") != grpc]:
        checks.ng(
            "protocol version",
            "; ".join(f"{one.name} speaks {one.protocol}" for one in wrong),
            f"set load_balancer.grpc = {str(not grpc).lower()}, or use other target groups: the "
            f"hooks send {'gRPC' if grpc else 'HTTP/1.1'}, and a group's version cannot be changed",
        )


def _health_check(checks: Checklist, expected: Expected, group: TargetGroup) -> None:
    name = f"health check of {group.name}"
    # ECS registers each task with its container's port, whatever the group's own port is.
    has = str(expected.service.port) if group.health_port == "traffic-port" else group.health_port
    seen = f"{group.health_path} on {has}"
    port, path = expected.service.health
    otherwise = ", or correct service.health_path and service.health_port"
    if group.protocol == "GRPC":
        if expected.adopt.blue_target_group:  # no key says which method its owner has chosen
            checks.ok(name, seen)
            return
        port, path, otherwise = expected.service.port, GRPC_HEALTH_METHOD, ""
    elif expected.adopt.blue_target_group and (
        group.health_secured or not passes_success_only(group.health_codes)
    ):
        _foreign_health_check(checks, expected, group, int(has))
        return
    checks.require(
        (group.health_path, has) == (path, str(port)),
        name,
        seen,
        f"set it to {path} on {port} (`aws elbv2 modify-target-group --health-check-path … "
        f"--health-check-port …`){otherwise}",
    )


def _foreign_health_check(
    checks: Checklist, expected: Expected, group: TargetGroup, port: int
) -> None:
    """The hooks request ``service.health_path`` by HTTP, and want 200 to 299. If the owner's check
    is of another kind, the two may differ."""
    ours = expected.service.health
    if group.health_secured:
        how, fits = "by HTTPS", ours[0] != port
    else:
        how = f"for {group.health_codes}"
        fits = passes_success(group.health_codes) or ours != (port, group.health_path)
    checks.require(
        fits,
        f"health check of {group.name}",
        f"{group.health_path} on {port}, {how}",
        "set service.health_path and service.health_port to where a task answers plain HTTP with "
        "200 to 299: the hooks request that",
    )


def _healthy(
    checks: Checklist, groups: Sequence[TargetGroup], service: ServiceFacts | None
) -> None:
    """Only one of the groups serves. The other one is empty between deployments."""
    name = "healthy targets"
    if service is None:
        checks.skip(because("the service is not known"), name)
        return
    if service.primary is None or service.primary.running < service.desired:
        checks.skip(because("not all tasks are running"), name)
        return
    healthy = max((one.healthy for one in groups), default=0)
    ill = [
        f"{address} of {one.name} is {state}"
        for one in groups
        for address, state in one.targets.items()
        if state.split(":")[0] not in _NOT_ILL
    ]
    checks.require(
        healthy >= service.desired and not ill,
        name,
        f"{healthy} of {service.desired}" + (f"; {listed(ill)}" if ill else ""),
        "find out why the health check fails: its path, its port, the security groups above, or "
        "the task's log",
    )
