"""VPC, subnets, routes to AWS, and which connections the security groups allow."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from quorumshift.doctor.checks import Checklist, Group, because, listed
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.facts import Facts
from quorumshift.doctor.network_facts import Placement, SecurityGroup, Subnet
from quorumshift.doctor.routes import Side, allows, closed, side
from quorumshift.doctor.stage import AGAIN, Stage

LEAST_ZONES = 3
"""With three zones, no zone has a majority of three voters that are spread evenly."""
ENDPOINTS = frozenset(
    {
        *("application-autoscaling", "codebuild", "codedeploy", "ecr.api", "ecr.dkr", "ecs"),
        *("elasticloadbalancing", "logs", "monitoring", "s3", "secretsmanager", "sns", "states"),
    }
)
"""The VPC endpoints that tasks (image, secrets, log) and functions need without a route to the
internet."""
_INTERNET_GATEWAY = "igw-"
_TASKS, _FUNCTIONS, _BALANCER = "tasks", "functions", "load balancer"
_CONNECTIONS = (
    ("load balancer → tasks", _BALANCER, _TASKS),
    ("functions → tasks", _FUNCTIONS, _TASKS),
    ("tasks ↔ tasks", _TASKS, _TASKS),
)


@dataclass(frozen=True, slots=True)
class _Network:
    """What is known of the network.

    ``places``: tasks, functions or load balancer → where they are.
    ``subnets``: id → subnet.
    ``groups``: id → security group.
    """

    places: Mapping[str, Placement]
    subnets: Mapping[str, Subnet]
    groups: Mapping[str, SecurityGroup]


def network(expected: Expected, facts: Facts, stage: Stage) -> Group:
    """The group ``network``."""
    checks = Checklist("network")
    places = _places(expected, facts)
    if not places:
        why = because("no service, functions or load balancer are known")
        checks.skip(stage.service or why, "VPC", "zones", "ways out", "security groups")
        return checks.group()
    _vpc(checks, expected, facts)
    fix = f"correct adopt.private_subnets, or {AGAIN}"
    subnets = checks.value(facts.network.subnets, "subnets", "there are none", fix)
    if subnets is None:
        checks.skip(because("the subnets are not known"), "zones", "ways out")
    else:
        used = {one for place in places.values() for one in place.subnets}
        wanted = used | {*expected.adopt.subnets}
        _exist(checks, "subnets", wanted, subnets)
        _addresses(checks, wanted, subnets)
        _zones(checks, places, subnets)
        for name in (_TASKS, _FUNCTIONS):
            if name in places:
                _way_out(checks, expected, facts, name, places[name], subnets)
    used = {one for place in places.values() for one in place.groups}
    groups = checks.value(
        facts.network.groups,
        "security groups",
        "there are none",
        f"correct the security groups in [adopt], or {AGAIN}",
        "" if used else stage.service or because("nothing names one"),
    )
    if groups is not None:
        _exist(checks, "security groups", used | {*expected.adopt.security_groups}, groups)
    if groups is None or subnets is None:
        why = because("subnets or security groups are not known")
        checks.skip(why, *(name for name, *_ in _CONNECTIONS))
    else:
        _connections(checks, expected, facts, _Network(places, subnets, groups), stage)
    return checks.group()


def _places(expected: Expected, facts: Facts) -> dict[str, Placement]:
    """Where each side is, or where it will be as ``[adopt]`` says."""
    adopt = expected.adopt
    places: dict[str, Placement] = {}
    if adopt.private_subnets:
        for name, group in (
            (_TASKS, adopt.tasks_security_group),
            (_FUNCTIONS, adopt.functions_security_group),
        ):
            places[name] = Placement(adopt.private_subnets, (group,) if group else ())
    primary = facts.service.value.primary if facts.service.value else None
    if primary is not None:
        places[_TASKS] = primary.placement
    observe = facts.functions.get(expected.observe)
    if observe is not None and observe.value and observe.value.placement:
        places[_FUNCTIONS] = observe.value.placement
    if facts.balancer.value is not None:
        places[_BALANCER] = facts.balancer.value.placement
    return places


def _vpc(checks: Checklist, expected: Expected, facts: Facts) -> None:
    adopted, subnets = expected.adopt.vpc, facts.network.subnets.value or {}
    if adopted:
        fix = "correct adopt.vpc; `aws ec2 describe-vpcs` lists them"
        if checks.value(facts.network.vpc, "VPC", f"there is no {adopted}", fix) is None:
            return
    vpcs = {one.vpc for one in subnets.values()}
    vpcs |= {one.vpc for one in (facts.network.groups.value or {}).values()}
    if facts.balancer.value is not None:
        vpcs.add(facts.balancer.value.vpc)
    if vpcs or adopted:
        checks.require(
            vpcs <= {adopted} if adopted else len(vpcs) == 1,
            "VPC",
            listed(vpcs) or adopted,
            "correct [adopt]: subnets, security groups and load balancer must be in "
            f"{adopted or 'one VPC'}",
        )


def _exist(checks: Checklist, name: str, wanted: set[str], found: Mapping[str, object]) -> None:
    """Add an NG if some of the ids do not exist."""
    if missing := wanted - found.keys():
        checks.ng(name, f"there is no {listed(missing)}", f"correct [adopt], or {AGAIN}")


def _addresses(checks: Checklist, wanted: set[str], found: Mapping[str, Subnet]) -> None:
    """Add an NG if some of the subnets have no IPv4 addresses."""
    if without := listed(one for one in wanted & found.keys() if not found[one].cidr):
        checks.ng(
            "addresses",
            f"{without} only has IPv6 addresses",
            "use subnets with IPv4 addresses, because the nodes are asked, and know each other, by "
            "these",
        )


def _zones(
    checks: Checklist, places: Mapping[str, Placement], subnets: Mapping[str, Subnet]
) -> None:
    tasks = places.get(_TASKS)
    if tasks is None:
        checks.skip(because("nobody knows where the tasks run"), "zones")
        return
    zones = {subnets[one].zone for one in tasks.subnets if one in subnets}
    checks.require(
        len(zones) >= LEAST_ZONES,
        "zones",
        f"tasks in {listed(zones) or 'none'}",
        f"give the tasks subnets in {LEAST_ZONES} zones: with {len(zones)}, the failure of one "
        "zone can end a majority of the voters",
    )


def _way_out(
    checks: Checklist,
    expected: Expected,
    facts: Facts,
    who: str,
    place: Placement,
    subnets: Mapping[str, Subnet],
) -> None:
    """Tasks pull images and read secrets, and functions call AWS. A function has no public address,
    so an internet gateway is no use to it (AWS Lambda Developer Guide, "Enable internet access for
    VPC-connected Lambda functions")."""
    name = f"way out of {who}"
    mine = [subnets[one] for one in place.subnets if one in subnets]
    public = place.public_ip and who == _TASKS
    without = [
        one.id
        for one in mine
        if not one.way or (one.way.startswith(_INTERNET_GATEWAY) and not public)
    ]
    if not without:
        checks.ok(name, f"through {listed(one.way for one in mine)}")
        return
    endpoints = facts.network.endpoints
    if endpoints.unknown:
        checks.skip(endpoints.unknown, name)
        return
    of_checks = {"lambda"} if expected.configuration.functions_of_checks else set()
    of_bootstrap = {"dynamodb"} if expected.raft.bootstrap_port else set()
    lacking = (ENDPOINTS | of_checks | of_bootstrap) - (endpoints.value or frozenset())
    checks.require(
        not lacking,
        name,
        "through the VPC's endpoints"
        if not lacking
        else f"{listed(without)} has no route to AWS, and no endpoint for {listed(lacking)}",
        "route 0.0.0.0/0 of these subnets to a NAT gateway, or add the VPC endpoints; an internet "
        "gateway only serves tasks with a public address",
    )


def _connections(
    checks: Checklist, expected: Expected, facts: Facts, known: _Network, stage: Stage
) -> None:
    ends = {name: side(place, known.subnets) for name, place in known.places.items()}
    served = {expected.service.port, expected.service.health[0]}
    ports = {
        "load balancer → tasks": served,
        "functions → tasks": {*served, expected.raft.port, *expected.raft.control_ports},
        "tasks ↔ tasks": {expected.raft.port, expected.raft.peer_port},
    }
    for name, source, target in _CONNECTIONS:
        if source not in ends or target not in ends:
            lacking = listed({source, target} - ends.keys())
            checks.skip(because(f"nobody knows the subnets of the {lacking}"), name)
            continue
        if not (ends[source].groups and ends[target].groups):
            checks.skip(because("one of their security groups does not exist yet"), name)
            continue
        shut = closed(ends[source], ends[target], ports[name], known.groups)
        checks.require(
            not shut,
            name,
            f"port {'; '.join(shut)}" if shut else f"ports {_numbers(ports[name])}",
            "add rules to these security groups (`aws ec2 authorize-security-group-ingress`, "
            "`-egress`) that allow the other side's group",
        )
    _test_listener(checks, expected, facts, known, stage)


def _test_listener(
    checks: Checklist, expected: Expected, facts: Facts, known: _Network, stage: Stage
) -> None:
    """The name of an internet-facing load balancer leads to its public addresses, also inside the
    VPC. So the load balancer sees the functions at the public address of their NAT gateway."""
    name, balancer = "functions → test listener", facts.balancer.value
    if balancer is None or _FUNCTIONS not in known.places:
        checks.skip(because("functions or load balancer are not known"), name)
        return
    adopt, internal = expected.adopt, balancer.scheme == "internal"
    by_stack = not adopt.functions_security_group if internal else adopt.outgoing_addresses
    if by_stack and stage.deployment:  # if a person added the rule, the stack could not
        checks.skip(stage.deployment, name)
        return
    functions = side(known.places[_FUNCTIONS], known.subnets)
    port = expected.load_balancer.test_listener_port
    subnets = (known.subnets.get(one) for one in known.places[_FUNCTIONS].subnets)
    outside = [address for one in subnets if one for address in one.outside]
    addresses = outside or adopt.outgoing_addresses
    guards = (known.groups.get(one) for one in balancer.placement.groups)
    rules = [rule for one in guards if one for rule in one.inbound]
    if internal:
        source, opened = listed(functions.groups), allows(rules, functions, port)
    elif not addresses:
        why = "the public address of the functions is not known"
        checks.skip(because(why), name)
        return
    else:
        source = listed(addresses)
        peer = Side(frozenset(), tuple(f"{one}/32" for one in addresses))
        opened = allows(rules, peer, port)
    checks.require(
        opened,
        name,
        f"port {port} for {source}" if opened else f"port {port} is closed to {source}",
        f"allow {source} on port {port} in the load balancer's security group: the hook "
        "AfterAllowTestTraffic sends its requests there",
    )


def _numbers(ports: Iterable[int]) -> str:
    return ", ".join(map(str, sorted(ports)))
