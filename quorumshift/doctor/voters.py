"""What can cost the quorum between deployments: a lost zone, Fargate Spot, rebalancing, scaling, a
health check that needs a quorum itself."""

from __future__ import annotations

import re
from collections import Counter

from quorumshift.doctor.checks import Checklist, Group, because, listed
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.facts import Facts, ServiceFacts
from quorumshift.doctor.stage import AGAIN, Stage
from quorumshift.domain.cluster.observation import quorum
from quorumshift.domain.deployment.appspec import SPOT

_ZONES, _SPOT, _REBALANCING, _FEWEST = "zones", "Spot", "rebalancing", "fewest tasks"
_OF_ONE_ETCD = ("serializable=true", "/livez")
"""In the paths under which an etcd says how it is itself, without a quorum. etcd 3.5.1 takes
``serializable=true`` and still needs a quorum."""


def voters(expected: Expected, facts: Facts, stage: Stage) -> Group:
    """The group ``voters``."""
    checks = Checklist("voters")
    _zones(checks, facts, stage)
    found = facts.service.value
    if found is None:
        why = stage.service or facts.service.unknown or because("there is no service")
        checks.skip(why, _SPOT, _REBALANCING)
    else:
        _spot(checks, expected, found)
        _rebalancing(checks, expected, found)
    _fewest_tasks(checks, expected, facts)
    _scheduled(checks, expected, facts)
    _health_check(checks, expected)
    _container_health(checks, expected, facts)
    return checks.group()


def _health_check(checks: Checklist, expected: Expected) -> None:
    """Whether etcd's own health check fails without a quorum, if ECS and the load balancer ask it.
    ECS would then end every task, and with them all that could be recovered (etcd,
    ``server/etcdserver/api/etcdhttp/health.go``)."""
    port, path = expected.service.health
    also = ", and the path of both target groups," if expected.adopt.blue_target_group else ""
    if (expected.raft.dialect, expected.raft.port) == ("etcd", port):
        checks.require(
            any(each in path for each in _OF_ONE_ETCD),
            "health check",
            path,
            f"set service.health_path{also} to /health?serializable=true (etcd 3.5.3 or newer): "
            "this one fails on every node when the quorum is lost, and ECS then ends all tasks, "
            "with the data",
        )


def _container_health(checks: Checklist, expected: Expected, facts: Facts) -> None:
    """The same for the health checks in an adopted revision. ``etcdctl endpoint health`` reads a
    key, which needs a quorum."""
    if not (expected.adopt.service and expected.raft.dialect == "etcd" and facts.definition.value):
        return
    asks = re.compile(rf"endpoint\W+health|:{expected.raft.port}/(health|readyz)\b")
    for one in facts.definition.value.containers:
        command = one.health_command
        alone = any(each in command for each in _OF_ONE_ETCD)
        if asks.search(command) and not (alone or one.optional):
            checks.ng(
                f"health check of {one.name}",
                "it fails on every node when the quorum is lost, and ECS then ends all tasks",
                "register and deploy a revision that runs `etcdctl endpoint status`, or requests "
                "/health?serializable=true",
            )


def _zones(checks: Checklist, facts: Facts, stage: Stage) -> None:
    """Whether a quorum is left without any one zone."""
    if facts.seen.value is None:
        checks.skip(stage.deployment or because("the voters are not known"), _ZONES)
        return
    running = facts.active.value or facts.seen.value.busy
    if running:
        checks.skip(because(f"deployment {running} moves the votes"), _ZONES)
        return
    placed = [node for node in facts.seen.value.cluster.voters if node.task]
    if not placed or not all(node.zone for node in placed):
        checks.skip(because("the zones of the voters are not known"), _ZONES)
        return
    zones = Counter(node.zone for node in placed)
    needed = quorum(len(placed))
    crowded = [zone for zone, count in zones.items() if len(placed) - count < needed]
    checks.require(
        not crowded,
        _ZONES,
        ", ".join(f"{count} in {zone}" for zone, count in sorted(zones.items())),
        f"the loss of {listed(crowded)} would cost the quorum: give the tasks subnets in three "
        "zones, and replace one of these voters (`quorumshift replace`), or deploy again",
    )


def _spot(checks: Checklist, expected: Expected, found: ServiceFacts) -> None:
    """Whether a quorum is left if AWS takes back all Spot capacity."""
    providers = found.primary.providers if found.primary else found.providers
    if not providers.get(SPOT):
        checks.ok(_SPOT, "no task runs on it")
        return
    base = found.primary.on_demand_base if found.primary else 0
    wanted = expected.raft.policy.wanted_voters(found.desired)
    seats = found.desired if wanted is None else wanted
    fix = (
        f"have its owner give FARGATE a base of {seats} in its capacity provider strategy"
        if expected.adopt.service
        else f"set service.on_demand_base to {seats}, and create the service again"
    )
    checks.require(
        base >= quorum(seats),
        _SPOT,
        f"{base} tasks always run on demand, and {quorum(seats)} of {seats} voters are the quorum",
        f"AWS can take back all Spot capacity at once: {fix}, because a deployment keeps the "
        "providers that the service has",
    )


def _rebalancing(checks: Checklist, expected: Expected, found: ServiceFacts) -> None:
    """Rebalancing is safe only while every vote is locked: then ECS moves only other tasks."""
    if not found.rebalancing:
        checks.skip(because("ECS does not tell"), _REBALANCING)
        return
    locked = expected.raft.reconcile
    wanted = "ENABLED" if locked else "DISABLED"
    reason = (
        "votes are locked, so ECS only moves tasks without one, and fills a zone that was lost"
        if locked
        else "with raft.reconcile = false votes are not locked, so ECS would end voters"
    )
    checks.require(
        found.rebalancing == wanted,
        _REBALANCING,
        found.rebalancing,
        f"`aws ecs update-service {expected.which} --availability-zone-rebalancing {wanted}`: "
        f"{reason}",
    )


def _fewest_tasks(checks: Checklist, expected: Expected, facts: Facts) -> None:
    """Whether scaling in leaves as many tasks as there must be voters."""
    least, scaling = expected.raft.minimum_voters, expected.configuration.scaling
    fewest = facts.scaling.value
    if facts.scaling.unknown:
        checks.skip(facts.scaling.unknown, _FEWEST)
        return
    if fewest is None and not scaling.enabled:
        checks.ok(_FEWEST, "the service does not scale by itself")
        return
    fewest = scaling.minimum if fewest is None else fewest
    where = "`aws application-autoscaling register-scalable-target --min-capacity`"
    fix = where if expected.adopt.service else f"scaling.minimum, and {AGAIN}"
    checks.require(
        fewest >= least,
        _FEWEST,
        f"scaling leaves {fewest}, and raft.minimum_voters is {least}",
        f"votes never go below the minimum, so ECS could not scale in: set at least {least} with "
        f"{fix}",
    )


def _scheduled(checks: Checklist, expected: Expected, facts: Facts) -> None:
    """A scheduled action sets new limits, which the present ones do not show."""
    name, least = "scheduled scaling", expected.raft.minimum_voters
    if facts.scheduled.unknown:
        checks.skip(facts.scheduled.unknown, name)
    elif actions := facts.scheduled.value:
        low = [f"{action} leaves {tasks}" for action, tasks in actions.items() if tasks < least]
        checks.require(
            not low,
            name,
            f"{listed(low) or f'at least {min(actions.values())}'}; raft.minimum_voters is {least}",
            f"give it at least {least} (`aws application-autoscaling put-scheduled-action`), or "
            "delete it: the Raft cluster's data is on its tasks",
        )
