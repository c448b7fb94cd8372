"""Checks the VPC, the subnets, their routes to AWS, and the security groups.

A connection needs a rule that allows it in the security groups of both sides; the replies need none
(Amazon VPC User Guide, "Security group rules").
"""

from __future__ import annotations

import ipaddress
import json
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import dataclass

from quorumshift import registry
from quorumshift.config import Configuration
from quorumshift.config.keys import MANAGED
from quorumshift.doctor.checks import (
    NOT_CREATED,
    Checklist,
    FixSnippet,
    PendingStacks,
    because,
    check,
    join_numbers,
    join_sorted,
)
from quorumshift.doctor.deployment import read_functions
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.fix_snippets import (
    build_endpoint_routes_fix,
    build_gateway_endpoints_fix,
    build_https_egress_fix,
    build_https_ingress_fix,
    build_ingress_fix,
    build_interface_endpoints_fix,
    build_private_dns_fix,
    combine_fixes,
)
from quorumshift.doctor.queries import Facts, read_identity
from quorumshift.doctor.service import get_task_placement, read_instances
from quorumshift.doctor.traffic import read_balancer
from quorumshift.doctor.vpc import (
    Endpoint,
    SecurityGroup,
    SecurityGroupRule,
    Subnet,
    has_outbound_route,
    read_endpoints,
    read_security_groups,
    read_subnets,
    read_surroundings,
    read_vpc,
)
from quorumshift.domain.ecs.services import NetworkPlacement
from quorumshift.function_specs import build_configured_specs

LEAST_ZONES = 3
"""With three zones, no zone has a majority of three voters that are spread evenly."""
_OF_TASKS = frozenset({"ecr.api", "ecr.dkr", "logs", "s3", "secretsmanager"})
"""The VPC endpoints for a task's image, log and secrets."""
_GATEWAYS = {"s3", "dynamodb"}
"""Their endpoints go into route tables."""
_ENDPOINT_NAMES = {"cloudwatch": "monitoring", "ecr": "ecr.api"}
_HTTPS = 443
_TASKS, _FUNCTIONS, _BALANCER = "tasks", "functions", "load balancer"
_CONNECTIONS = (
    ("load balancer → tasks", _BALANCER, _TASKS),
    ("functions → tasks", _FUNCTIONS, _TASKS),
    ("tasks ↔ tasks", _TASKS, _TASKS),
)
_ANYWHERE = "0.0.0.0/0"
_TCP = ("-1", "tcp", "6")
"""The protocols of a rule that include TCP; -1 means all."""
_Wrong = tuple[str, str, FixSnippet]
"""What was seen, its fix, and that fix to paste."""


@dataclass(frozen=True, slots=True)
class Side:
    """One end of a connection: its security groups, and the address ranges that it may have."""

    groups: frozenset[str]
    cidrs: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class _Network:
    """Where tasks, functions and load balancer are, and the subnets and security groups by id."""

    places: Mapping[str, NetworkPlacement]
    subnets: Mapping[str, Subnet]
    groups: Mapping[str, SecurityGroup]


@check("network")
def check_network(
    checks: Checklist, expected: Expected, facts: Facts, pending: PendingStacks
) -> None:
    """Check that tasks and functions can reach AWS, each other and the load balancer."""
    places = _places(expected, facts)
    if not places:
        why = because("no ECS service, Lambda function or load balancer could be read")
        checks.skip(pending.service or why, "VPC", "zones", "ways out", "security groups")
        return
    _vpc(checks, expected, facts)
    fix = f"correct adopt.private_subnets. {expected.advise_if_deleted()}"
    subnets = checks.require_value(facts[read_subnets], "subnets", "no subnets found", fix)
    if subnets is None:
        checks.skip(because("the subnets are missing or unreadable"), "zones", "ways out")
    else:
        used = {one for place in places.values() for one in place.subnets}
        wanted = used | {*expected.adopt.subnets}
        _exist(checks, expected, "subnets", wanted, subnets)
        _addresses(checks, wanted, subnets)
        _zones(checks, _peers(facts) if facts.services else [places.get(_TASKS)], subnets)
        for name in (_TASKS, _FUNCTIONS):
            if name in places:
                _route_to_aws(checks, expected, facts, name, places[name], subnets)
    used = {one for place in places.values() for one in place.groups}
    groups = checks.require_value(
        facts[read_security_groups],
        "security groups",
        "no security groups found",
        f"correct the security groups in [adopt]. {expected.advise_if_deleted()}",
        "" if used else pending.service or because("no security groups are configured"),
    )
    if groups is not None:
        _exist(
            checks, expected, "security groups", used | {*expected.adopt.security_groups}, groups
        )
    if groups is None or subnets is None:
        why = because("the subnets or security groups are missing or unreadable")
        checks.skip(why, *(name for name, *_ in _needed_connections(expected)))
    else:
        _connections(checks, expected, facts, _Network(places, subnets, groups), pending)


def _places(expected: Expected, facts: Facts) -> dict[str, NetworkPlacement]:
    """Where each side is, or where it will be as ``[adopt]`` says."""
    adopt = expected.adopt
    places: dict[str, NetworkPlacement] = {}
    if adopt.private_subnets:
        for name, group in (
            (_TASKS, adopt.tasks_security_group),
            (_FUNCTIONS, adopt.functions_security_group),
        ):
            places[name] = NetworkPlacement(adopt.private_subnets, (group,) if group else ())
    if placement := get_task_placement(facts):
        places[_TASKS] = placement
    if not expected.configuration.reaches_nodes:
        places.pop(_FUNCTIONS, None)
    observe = facts[read_functions].get(expected.observe)
    if observe is not None and observe.value and observe.value.placement:
        places[_FUNCTIONS] = observe.value.placement
    if balancer := facts[read_balancer].value:
        places[_BALANCER] = balancer.placement
    return places


def _peers(facts: Facts) -> list[NetworkPlacement]:
    """Where the tasks of each of ``cluster.services`` are; empty unless all are known."""
    found = list(filter(None, map(get_task_placement, facts.services.values())))
    return found if len(found) == len(facts.services) else []


def _needed_connections(expected: Expected) -> list[tuple[str, str, str]]:
    there = {
        _BALANCER: expected.is_blue_green,
        _FUNCTIONS: expected.configuration.reaches_nodes,
    }
    return [one for one in _CONNECTIONS if there.get(one[1], True)]


def _vpc(checks: Checklist, expected: Expected, facts: Facts) -> None:
    adopted, subnets = expected.adopt.vpc, facts[read_subnets].value or {}
    if adopted:
        fix = "correct adopt.vpc. To list your VPCs, run `aws ec2 describe-vpcs`"
        if checks.require_value(facts[read_vpc], "VPC", f"{adopted} not found", fix) is None:
            return
    vpcs = {one.vpc for one in subnets.values()}
    vpcs |= {one.vpc for one in (facts[read_security_groups].value or {}).values()}
    if balancer := facts[read_balancer].value:
        vpcs.add(balancer.vpc)
    if vpcs or adopted:
        checks.require(
            vpcs <= {adopted} if adopted else len(vpcs) == 1,
            "VPC",
            join_sorted(vpcs) or adopted,
            "correct [adopt] so that the subnets, security groups and load balancer are all in "
            f"{adopted or 'one VPC'}",
        )


def _exist(
    checks: Checklist, expected: Expected, name: str, wanted: set[str], found: Mapping[str, object]
) -> None:
    """Add a FAIL if some of the ids do not exist."""
    if missing := wanted - found.keys():
        checks.fail(
            name,
            f"{join_sorted(missing)} not found",
            f"correct [adopt]. {expected.advise_if_deleted()}",
        )


def _addresses(checks: Checklist, wanted: set[str], found: Mapping[str, Subnet]) -> None:
    """Add a FAIL if some of the subnets have no IPv4 addresses."""
    if without := join_sorted(one for one in wanted & found.keys() if not found[one].cidr):
        checks.fail(
            "addresses",
            f"{without} only has IPv6 addresses",
            "use subnets with IPv4 addresses. quorumshift and the nodes communicate over IPv4",
        )


def _zones(
    checks: Checklist, places: Sequence[NetworkPlacement | None], subnets: Mapping[str, Subnet]
) -> None:
    if not any(places):
        checks.skip(because("the tasks' subnets are unknown"), "zones")
        return
    zones = {subnets[one].zone for at in places if at for one in at.subnets if one in subnets}
    checks.require(
        len(zones) >= LEAST_ZONES,
        "zones",
        f"tasks in {join_sorted(zones) or 'none'}",
        f"use subnets in {LEAST_ZONES} Availability Zones. With only {len(zones)}, a zone outage "
        "can take down a majority of the voters",
    )


def _route_to_aws(
    checks: Checklist,
    expected: Expected,
    facts: Facts,
    who: str,
    place: NetworkPlacement,
    subnets: Mapping[str, Subnet],
) -> None:
    """Check that tasks (for images and secrets) and functions can reach AWS. A function has no
    public address, so an internet gateway is no use to it (AWS Lambda Developer Guide, "Enable
    internet access for VPC-connected Lambda functions")."""
    if who == _TASKS and expected.in_place:  # they run, and nothing of ours is in them
        return
    name = f"way out of {who}"
    mine = [subnets[one] for one in place.subnets if one in subnets]
    public = place.public_ip and who == _TASKS
    without = [one for one in mine if not has_outbound_route(one, public=public)]
    if (endpoints := facts[read_endpoints]).unknown and without:
        checks.skip(endpoints.unknown, name)
        return
    needed = _OF_TASKS if who == _TASKS else endpoints_of_functions(expected.configuration)
    if who == _FUNCTIONS and facts[read_instances].value:
        needed |= {"ec2"}
    found, groups = endpoints.value or {}, facts[read_security_groups].value or {}
    if without and (lacking := needed - found.keys()):
        seen = (
            "cannot reach the AWS APIs: "
            f"no usable route and no VPC endpoint for {join_sorted(lacking)}"
        )
        moves = who == _FUNCTIONS and expected.in_place
        fix, paste = _way_out(facts, mine, lacking, may_move=moves)
        checks.fail(name, f"{join_sorted(one.id for one in without)} {seen}", fix, paste)
        return
    # Private DNS sends everybody in the VPC to an endpoint, whatever the routes say.
    used = {one: found[one] for one in needed & found.keys() if without or found[one].private_dns}
    own, rest = side(place, subnets), facts[read_surroundings].value
    wrong = [
        *_unrouted(used, without),
        *_shut(used, own, Side(frozenset(), rest.ranges) if rest else None, groups),
        *_no_way_out(own, groups, by_routes=bool(needed - used.keys())),
    ]
    if wrong:
        seen, fixes, pastes = zip(*wrong, strict=True)
        checks.fail(name, "; ".join(seen), "; ".join(fixes), combine_fixes(*pastes))
    elif limited := join_sorted(api for api, one in used.items() if one.is_limited):
        fix = (
            f"check that the policy allows the API calls that the {who} make "
            "(docs/reference/permissions.md)"
        )
        checks.warn(name, f"the VPC endpoint for {limited} has a restrictive policy", fix)
    else:
        way = ("VPC endpoints") if without else join_sorted(one.gateway for one in mine)
        checks.ok(name, f"AWS APIs are reachable through {way}")


def _unrouted(used: Mapping[str, Endpoint], without: Sequence[Subnet]) -> Iterator[_Wrong]:
    """A gateway endpoint serves only the subnets whose route table has it."""
    for api, one in sorted(used.items()):
        if one.tables is not None and (lacking := {s.table for s in without} - one.tables):
            seen = f"route table {join_sorted(lacking)} has no route to the {api} endpoint"
            yield (
                seen,
                ("associate the endpoint with the route table"),
                build_endpoint_routes_fix(one.id, lacking),
            )


def _shut(
    used: Mapping[str, Endpoint],
    own: Side,
    everybody: Side | None,
    groups: Mapping[str, SecurityGroup],
) -> Iterator[_Wrong]:
    """An endpoint that gets private DNS must first admit ``everybody`` in the VPC."""
    closed_to: dict[str, set[str]] = {}
    for one in (one for one in used.values() if one.groups and one.groups <= groups.keys()):
        rules = [rule for each in one.groups for rule in groups[each].inbound]
        callers = own if one.private_dns else everybody or own
        if not allows(rules, callers, _HTTPS):
            shut = (c for c in callers.cidrs if not allows(rules, Side(frozenset(), (c,)), _HTTPS))
            closed_to.setdefault(min(one.groups), set()).update(shut)
    for group, ranges in sorted(closed_to.items()):
        fix = f"allow inbound TCP {_HTTPS} on {group} from {join_sorted(ranges)}"
        yield (
            f"VPC endpoint security group {group} blocks traffic from {join_sorted(ranges)}",
            fix,
            build_https_ingress_fix(group, ranges),
        )
    if unnamed := {api: one.id for api, one in used.items() if not one.private_dns}:
        fix = (
            "enable private DNS once the endpoint's security group allows traffic from the whole "
            "VPC"
        )
        paste = build_private_dns_fix(unnamed.values()) if everybody else ((), ())
        yield (
            (f"private DNS is disabled on the VPC endpoint for {join_sorted(unnamed)}"),
            fix,
            paste,
        )


def _no_way_out(
    own: Side, groups: Mapping[str, SecurityGroup], *, by_routes: bool
) -> Iterator[_Wrong]:
    """``by_routes``: some API has no endpoint, so its addresses may be any."""
    if not (own.groups and own.groups <= groups.keys()):
        return
    rules = [rule for one in own.groups for rule in groups[one].outbound]
    anywhere = allows(rules, Side(frozenset(), (_ANYWHERE,)), _HTTPS)
    if not (anywhere if by_routes else any(_concerns(rule, _HTTPS) for rule in rules)):
        fix = f"allow outbound TCP {_HTTPS} in that security group"
        yield (
            (f"security group {join_sorted(own.groups)} blocks outbound HTTPS"),
            fix,
            build_https_egress_fix(min(own.groups)),
        )


def _way_out(
    facts: Facts, mine: Sequence[Subnet], lacking: AbstractSet[str], *, may_move: bool
) -> tuple[str, FixSnippet]:
    """The fix for subnets without a route to AWS. Subnets that have one cost nothing more."""
    rest = facts[read_surroundings].value
    if may_move and rest and len(rest.with_nat) > 1:
        keys = f"adopt.private_subnets = {json.dumps(rest.with_nat)}"
        return (f"move the Lambda functions to subnets with a NAT gateway by setting {keys}"), (
            (),
            (),
        )
    fix = (
        "add a 0.0.0.0/0 route from these subnets to a NAT gateway, or create the VPC endpoints. "
        "An internet gateway only works for tasks with a public IP address"
    )
    fix += "".join(f". The {one} gateway endpoint is free" for one in sorted(lacking & _GATEWAYS))
    if rest is None:  # without its ranges, an endpoint would shut the rest of the VPC out
        return fix, ((), ())
    where = facts[read_identity].required.region, mine[0].vpc
    in_zone = {one.zone: one.id for one in mine}
    return fix, combine_fixes(
        build_interface_endpoints_fix(*where, rest.ranges, in_zone.values(), lacking - _GATEWAYS),
        build_gateway_endpoints_fix(*where, {one.table for one in mine}, lacking & _GATEWAYS),
    )


def endpoints_of_functions(configuration: Configuration) -> frozenset[str]:
    """Return the VPC endpoints of the APIs that the functions in the VPC call."""
    inside = [spec for spec in build_configured_specs(configuration).values() if spec.reaches_nodes]
    called = {action.partition(":")[0] for spec in inside for action in spec.actions}
    if not configuration.is_blue_green:
        called.discard("ecr")  # without it a rollback pins every tag, and still works
    one_service = configuration.membership == MANAGED and not configuration.cluster.services
    only_if = {
        "application-autoscaling": one_service,
        "cloudwatch": configuration.alarms.own or configuration.compares_metrics,
        "lambda": configuration.check_functions(pre_deploy=False),
        "s3": configuration.raft.snapshot_days,
        "secretsmanager": configuration.secrets_of_functions,
    }
    called |= {api for api, applies in only_if.items() if applies}
    return frozenset(_ENDPOINT_NAMES.get(api, api) for api in called - {"iam"})


def _called_ports(expected: Expected) -> set[int]:
    """Return the tasks' ports that the Lambda functions connect to."""
    kind = registry.server_kind(expected.raft.dialect)
    return {
        *((expected.raft.peer_port,) if kind.calls_peer_port else ()),
        *expected.engine.tried_ports(expected),
        *expected.raft.control_ports,
        *expected.configuration.snapshot_ports,
        *(expected.adopt.host_range or (expected.raft.port,)),
    }


def _connections(
    checks: Checklist, expected: Expected, facts: Facts, known: _Network, pending: PendingStacks
) -> None:
    ends = {name: side(place, known.subnets) for name, place in known.places.items()}
    raft, served = expected.raft, expected.engine.tried_ports(expected)
    called = _called_ports(expected)
    added = called - _called_ports(expected.before_update)
    if added and not expected.adopt.functions_security_group:  # the stack manages these rules
        checks.skip(NOT_CREATED, "functions → tasks")
        called -= added
    only_peers = expected.in_place and not raft.launcher
    ports = {
        "load balancer → tasks": served,
        "functions → tasks": called,
        "tasks ↔ tasks": {
            *expected.configuration.peer_ports,
            *(() if only_peers else (raft.port,)),
        },
    }
    for name, source, target in _needed_connections(expected):
        if source not in ends or target not in ends:
            lacking = join_sorted({source, target} - ends.keys())
            checks.skip(because(f"no subnets were found for the {lacking}"), name)
            continue
        admitted = {expected.adopt.tasks_security_group, *expected.adopt.other_security_groups}
        is_new = source == _FUNCTIONS and expected.per_node and not ends[source].groups
        if is_new and (own := ends[target].groups) and not own & admitted:
            seen = (
                f"the stack wouldn't open security group {join_sorted(own)} to the Lambda functions"
            )
            checks.fail(name, seen, f'add "{min(own)}" to adopt.other_security_groups')
            continue
        if not (ends[source].groups and ends[target].groups):
            checks.skip(
                pending.deployment
                or because("the source or destination security group doesn't exist yet"),
                name,
            )
            continue
        peers = [side(one, known.subnets) for one in _peers(facts) if source == _TASKS]
        if ends[target] in peers:
            peers.remove(ends[target])
        _connection(checks, name, peers or [ends[source]], ends[target], ports[name], known)
    if expected.is_blue_green:
        _test_listener(checks, expected, facts, known, pending)


def _connection(
    checks: Checklist,
    name: str,
    sources: Sequence[Side],
    target: Side,
    ports: Collection[int],
    known: _Network,
) -> None:
    each = (closed(one, target, ports, known.groups) for one in sources)
    if not (blocked := list(dict.fromkeys(text for one in each for text in one))):
        checks.ok(name, f"open ports: {join_numbers(ports) or 'none'}")
        return
    inbound = [r for one in target.groups if one in known.groups for r in known.groups[one].inbound]
    shut = {
        (min(one.groups), port)
        for one in sources
        for port in ports
        if one.groups and not allows(inbound, one, port)
    }
    fix = (
        "add rules that allow traffic between these security groups (`aws ec2 "
        "authorize-security-group-ingress` or `-egress`)"
    )
    checks.fail(
        name, f"port {'; '.join(blocked)}", fix, build_ingress_fix(min(target.groups), shut)
    )


def _test_listener(
    checks: Checklist, expected: Expected, facts: Facts, known: _Network, pending: PendingStacks
) -> None:
    """Check that the functions can reach the test listener. An internet-facing load balancer
    resolves to public addresses even in the VPC, so it sees their NAT gateway's address."""
    name, balancer = "functions → test listener", facts[read_balancer].value
    if balancer is None or _FUNCTIONS not in known.places:
        checks.skip(because("the Lambda functions or the load balancer could not be found"), name)
        return
    adopt, internal = expected.adopt, balancer.scheme == "internal"
    by_stack = not adopt.functions_security_group if internal else adopt.outgoing_addresses
    if by_stack and pending.deployment:  # a rule added by hand would make the stack fail
        checks.skip(pending.deployment, name)
        return
    functions = side(known.places[_FUNCTIONS], known.subnets)
    port = expected.load_balancer.test_listener_port
    subnets = (known.subnets.get(one) for one in known.places[_FUNCTIONS].subnets)
    public = [address for one in subnets if one for address in one.public_addresses]
    addresses = public or adopt.outgoing_addresses
    guards = (known.groups.get(one) for one in balancer.placement.groups)
    rules = [rule for one in guards if one for rule in one.inbound]
    if internal:
        source, opened = join_sorted(functions.groups), allows(rules, functions, port)
    elif not addresses:
        why = "the Lambda functions' public IP address is unknown"
        checks.skip(because(why), name)
        return
    else:
        source = join_sorted(addresses)
        peer = Side(frozenset(), tuple(f"{one}/32" for one in addresses))
        opened = allows(rules, peer, port)
    checks.require(
        opened,
        name,
        f"port {port} is open to {source}" if opened else f"port {port} is closed to {source}",
        f"allow {source} on port {port} in the load balancer's security group. The "
        "AfterAllowTestTraffic hook sends its requests to that port",
    )


def side(placement: NetworkPlacement, subnets: Mapping[str, Subnet]) -> Side:
    """Build one end of a connection from its placement."""
    known = (subnets[one].cidr for one in placement.subnets if one in subnets and subnets[one].cidr)
    return Side(frozenset(placement.groups), tuple(known))


def closed(
    source: Side, target: Side, ports: Iterable[int], groups: Mapping[str, SecurityGroup]
) -> list[str]:
    """The ports that the groups block, a short text for each; empty if all are open."""
    found = []
    inbound = [rule for one in target.groups if one in groups for rule in groups[one].inbound]
    outbound = [rule for one in source.groups if one in groups for rule in groups[one].outbound]
    for port in sorted(set(ports)):
        if not allows(inbound, source, port):
            found.append(f"{port} blocked inbound on {', '.join(sorted(target.groups))}")
        if not allows(outbound, target, port):
            found.append(f"{port} blocked outbound on {', '.join(sorted(source.groups))}")
    return found


def allows(rules: Sequence[SecurityGroupRule], peer: Side, port: int) -> bool:
    """Whether the rules allow TCP on ``port`` with ``peer``, whichever of its addresses it uses.

    A prefix list counts as a match, because its addresses are not read.
    """
    fits = [rule for rule in rules if _concerns(rule, port)]
    if any(rule.groups & peer.groups or rule.lists for rule in fits):
        return True
    ranges = [cidr for rule in fits for cidr in rule.cidrs]
    if _ANYWHERE in ranges:
        return True
    return bool(peer.cidrs) and all(_is_within(cidr, ranges) for cidr in peer.cidrs)


def _is_within(cidr: str, ranges: Iterable[str]) -> bool:
    """Whether one of ``ranges`` contains the whole of ``cidr``."""
    network = ipaddress.ip_network(cidr)
    others = (ipaddress.ip_network(one, strict=False) for one in ranges)
    return any(
        network.version == other.version and network.subnet_of(other)  # ty: ignore[invalid-argument-type] # of one version
        for other in others
    )


def _concerns(rule: SecurityGroupRule, port: int) -> bool:
    return rule.protocol in _TCP and (rule.first == -1 or rule.first <= port <= rule.last)
