"""Checks the Raft cluster: whether it could hand over its votes now (the group ``Raft``), and
whether its quorum survives the loss of a zone, Fargate Spot, rebalancing and scaling (``voters``).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from typing import Any

from botocore.exceptions import ClientError

from quorumshift import registry
from quorumshift.adapters.aws.client import aws_error_code, paginate
from quorumshift.adapters.aws.ecs.scaling import ServiceScaling
from quorumshift.doctor.checks import Checklist, PendingStacks, because, check, join_sorted
from quorumshift.doctor.deployment import read_active, read_functions
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.queries import Aws, Facts, query
from quorumshift.doctor.service import ServiceFacts, read_service
from quorumshift.domain.cluster.health import Decision, assess
from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    MemberListSource,
    quorum,
)
from quorumshift.domain.cluster.policy import Capabilities, Policy
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.deployment.appspec import SPOT
from quorumshift.domain.errors import ObservationFailed
from quorumshift.domain.handover.steps import PlanDecision
from quorumshift.domain.recovery.gaps import MEMBERSHIP_UNKNOWN, QUORUM_LOST, as_deployed, find_gaps
from quorumshift.domain.text import counted
from quorumshift.report.forecast import Objective, imagine_green

_ANSWERS, _LIST, _HEALTH, _HANDOVER = "every node answers", "member list", "health", "handover"
_ZONES, _SPOT, _REBALANCING, _FEWEST = "zones", "Spot", "rebalancing", "fewest tasks"


@query("lambda:InvokeFunction", absent=["ResourceNotFoundException"])
def _invoke_observe(aws: Aws) -> ClusterState | str:
    """Return what the function Observe reports, or how it failed."""
    try:
        return aws.observe.look(aws[read_active].value or None)
    except ObservationFailed as error:
        if error.__cause__ is not None:  # AWS refused the call, or could not be reached
            raise
        return str(error)


@query()
def read_observation(aws: Aws) -> ClusterState | None:
    """Observe the cluster once, through the function Observe."""
    found = aws[_invoke_observe].unwrap()
    return None if isinstance(found, str) else found


@query()
def read_failure(aws: Aws) -> str | None:
    """Read how the function Observe failed, if it was invoked and did."""
    found = aws[_invoke_observe].value
    return found if isinstance(found, str) else None


@query("s3:GetBucketPublicAccessBlock", absent=["NoSuchBucket"])
def read_snapshots(aws: Aws) -> bool | None:
    """Read whether the bucket for snapshots blocks public access. S3 itself encrypts every new
    object (Amazon S3 User Guide, "Protecting data with server-side encryption")."""
    observe = aws[read_functions][aws.expected.observe].value
    if observe is None or not observe.snapshots:
        return None
    try:
        found = aws("s3").get_public_access_block(Bucket=observe.snapshots)
    except ClientError as error:
        if aws_error_code(error) == "NoSuchPublicAccessBlockConfiguration":
            return False
        raise
    return all(found["PublicAccessBlockConfiguration"].values())


@query("application-autoscaling:DescribeScalableTargets", per_service=True)
def read_scaling(aws: Aws) -> int | None:
    """Read the service's minimum capacity in auto scaling; absent if it does not scale."""
    cluster, service = aws.expected.names.cluster, aws.expected.ecs_service
    return ServiceScaling(aws("application-autoscaling"), cluster, service).fewest_tasks()


@query("application-autoscaling:DescribeScheduledActions", per_service=True)
def read_scheduled(aws: Aws) -> Mapping[str, int]:
    """Read the lowest limit that each scheduled scaling action sets, if it may still run."""
    actions = paginate(
        aws("application-autoscaling").describe_scheduled_actions,
        "ScheduledActions",
        "NextToken",
        ServiceNamespace="ecs",
        ResourceId=f"service/{aws.expected.names.cluster}/{aws.expected.ecs_service}",
    )
    return {
        str(one["ScheduledActionName"]): min(one["ScalableTargetAction"].values())
        for one in actions
        if one.get("ScalableTargetAction") and not _is_over(one)
    }


def _is_over(action: Mapping[str, Any]) -> bool:
    """Whether a scheduled action is past. ``at(…)`` is in local time, so allow one more day."""
    now, schedule = datetime.now(UTC), str(action["Schedule"])
    if schedule.startswith("at("):
        return schedule < f"at({now - timedelta(days=1):%Y-%m-%dT%H:%M:%S})"
    return bool(action.get("EndTime", now) < now)


@check("Raft")
def check_raft(checks: Checklist, expected: Expected, facts: Facts, pending: PendingStacks) -> None:
    """Judge one observation of the cluster as a deployment would judge it."""
    if expected.raft.guessed:
        can_try = registry.server_kind(expected.raft.dialect).is_called(expected.configuration)
        how = "with `quorumshift raft check`" if can_try else ("against the server's documentation")
        fix = f"verify the [raft] settings {how}, then remove raft.guessed"
        checks.fail(
            "guess", "`init` guessed the server type, and you haven't confirmed it yet", fix
        )
    if expected.raft.snapshot_days:
        added = expected.why_new(lambda keys: bool(keys.raft.snapshot_days))
        _snapshots(checks, facts, pending.deployment or added)
    seen = facts[read_observation].value
    judged = expected.engine.judged
    if failure := facts[read_failure].value:
        checks.fail(
            "look",
            failure,
            "check the Observe Lambda function's log. If it couldn't reach any node, check the "
            "security groups",
        )
    if seen is None:
        observe = facts[read_functions].get(expected.observe)
        missing = observe is None or observe.value is None
        why = pending.deployment or facts[read_observation].unknown
        why = why or because(
            "the Observe Lambda function doesn't exist"
            if missing
            else "the Observe Lambda function failed"
        )
        checks.skip(why, _ANSWERS, _LIST, *judged)
        return
    if not seen.cluster.nodes:
        checks.fail(
            _ANSWERS, "no nodes were found", "resolve the ECS service problems reported above first"
        )
        checks.skip(because("no nodes were found"), _LIST, *judged)
        return
    running = facts[read_active].value or seen.busy
    moving = (
        because(f"deployment {running} is in progress (see `quorumshift plan`)") if running else ""
    )
    check_nodes(checks, seen.cluster, registry.server_kind(expected.raft.dialect).manual, moving)
    if moving:
        checks.skip(moving, *judged)
    else:
        expected.engine.judge_cluster(checks, expected, seen.cluster)
    _guard(checks, seen, expected.raft.policy)


def _guard(checks: Checklist, seen: ClusterState, policy: Policy) -> None:
    """Add a FAIL for each gap in the quorum's guard that the member list has not shown already."""
    for gap in find_gaps(seen.cluster, as_deployed(policy, seen), seen.unguarded):
        if gap.code not in (QUORUM_LOST, MEMBERSHIP_UNKNOWN):
            checks.fail("guard", gap.cause, gap.advice)


def _snapshots(checks: Checklist, facts: Facts, not_yet: str) -> None:
    name, missing = "bucket for snapshots", ("S3 bucket not found")
    closed = checks.value(facts[read_snapshots], name, missing, checks.redeploy, not_yet)
    if closed is not None:
        seen = ("public access is blocked") if closed else ("public access is not fully blocked")
        checks.require(
            closed, name, seen, "turn on Block Public Access for the bucket in the S3 console"
        )


def check_nodes(
    checks: Checklist, cluster: ClusterObservation, manual: str, moving: str = ""
) -> None:
    """Check that every node answers, and that the member list is confirmed. ``manual``: the server
    kind's page. ``moving``: why a node may be unreachable for a moment; empty: none may."""
    members = [node for node in cluster.nodes if node.raft_id is not None]
    unreachable = [node.address for node in members if node.report is None]
    non_members = len(cluster.nodes) - len(members)
    also = (f"; non-member tasks: {non_members}") if non_members else ""
    if unreachable and moving:
        checks.skip(moving, _ANSWERS)
    else:
        answers = (
            f"{join_sorted(unreachable)} did not respond"
            if unreachable
            else f"all {len(members)} members responded"
        )
        fix = (
            "restart the node. If its task is permanently gone, remove the member from the cluster"
        )
        checks.require(not unreachable, _ANSWERS, answers + also, fix)
    membership = cluster.membership.value
    if cluster.declared:
        checks.skip(
            "the guard checks each node's readiness instead, and doesn't compare the nodes' data",
            _LIST,
        )
    else:
        checks.require(
            cluster.membership is MemberListSource.CONFIRMED,
            _LIST,
            " ".join((f"{membership}.", *cluster.unknown)) if cluster.unknown else membership,
            "if fewer than a quorum of voters respond, see docs/reference/recovery.md. If the "
            f"nodes respond without a member list, see {manual}",
        )
    for seen, fix in cluster.warnings.items():
        checks.warn("server settings", seen, fix)


def check_healthy(
    checks: Checklist, cluster: ClusterObservation, dialect: Capabilities, policy: Policy
) -> None:
    """Check that a deployment would begin."""
    verdict = assess(cluster, policy, dialect.limited_contract)
    fix = (
        "resolve the problem above. If an election is in progress, run `quorumshift verify` to "
        "wait for it"
    )
    checks.require(verdict.decision is Decision.PROCEED, _HEALTH, verdict.sentence, fix)


def check_health(
    checks: Checklist,
    cluster: ClusterObservation,
    dialect: Capabilities,
    policy: Policy,
    *,
    path: bool = False,
) -> None:
    """Check that a deployment would begin, and could hand over the votes. ``path``: name the
    steps."""
    check_healthy(checks, cluster, dialect, policy)
    imagined, _ = imagine_green(cluster, Colour.GREEN)
    found = Objective(Colour.GREEN, dialect, policy).plan(imagined)
    least = min((row.tolerance for row in found.path), default=None)
    count = len(found.path) - 1
    possible = found.decision is not PlanDecision.BLOCKED and count > 0
    steps = (
        f"possible in {count} step{'' if count == 1 else 's'}, with a minimum failure tolerance "
        f"of {least}"
    )
    if path:
        steps += ": " + ", ".join(row.step.kind for row in found.path if row.step)
    checks.require(
        possible,
        _HANDOVER,
        steps if possible else found.sentence,
        "resolve the problem above. Run `quorumshift plan` for details",
    )


@check("voters")
def check_voters(
    checks: Checklist, expected: Expected, facts: Facts, pending: PendingStacks
) -> None:
    """Check what can cost the quorum between deployments."""
    _zones(checks, facts, pending)
    found = facts[read_service].value
    if found is None:
        why = (
            pending.service
            or facts[read_service].unknown
            or because("the ECS service doesn't exist")
        )
        checks.skip(why, _SPOT, _REBALANCING)
    elif expected.per_node:
        _spot_per_node(checks, facts)
    else:
        _spot(checks, expected, found)
        if not expected.in_place:  # there the votes are always locked, and the owner chooses
            _rebalancing(checks, expected, found)
    _fewest_tasks(checks, expected, facts)
    _scheduled(checks, expected, facts)


def _zones(checks: Checklist, facts: Facts, pending: PendingStacks) -> None:
    """Check that a quorum survives the loss of any one zone."""
    seen = facts[read_observation].value
    if seen is None:
        checks.skip(pending.deployment or because("the member list could not be read"), _ZONES)
        return
    running = facts[read_active].value or seen.busy
    if running:
        checks.skip(because(f"deployment {running} is replacing the voters"), _ZONES)
        return
    placed = [node for node in seen.cluster.voters if node.task]
    if seen.cluster.declared or not placed or not all(node.zone for node in placed):
        checks.skip(because("the voters' Availability Zones are unknown"), _ZONES)
        return
    zones = Counter(node.zone for node in placed)
    needed = quorum(len(placed))
    crowded = [zone for zone, count in zones.items() if len(placed) - count < needed]
    checks.require(
        not crowded,
        _ZONES,
        ", ".join(f"{count} in {zone}" for zone, count in sorted(zones.items())),
        f"an outage in {join_sorted(crowded)} would break the quorum. Use subnets in three zones, then "
        "replace a voter in that zone (`quorumshift replace`) or redeploy",
    )
    if instances := Counter(node.instance for node in placed if node.instance):
        crowded = [one for one, count in instances.items() if len(placed) - count < needed]
        checks.require(
            not crowded,
            "instances",
            f"{len(placed)} voters on {counted(len(instances), 'instance')}",
            f"losing {join_sorted(crowded)} would break the quorum. Add an instance, then move a voter "
            "to it with `quorumshift replace`. The distinctInstance placement constraint keeps a "
            "service's tasks on separate instances",
        )


def _spot(checks: Checklist, expected: Expected, found: ServiceFacts) -> None:
    """Check that a quorum survives if AWS reclaims all Spot capacity."""
    providers = found.primary.providers if found.primary else found.providers
    if not providers.get(SPOT):
        checks.ok(_SPOT, "no tasks run on Fargate Spot")
        return
    base = found.primary.on_demand_base if found.primary else 0
    wanted = expected.raft.policy.wanted_voters(found.desired)
    voters = found.desired if wanted is None else wanted
    fix = (
        f"set the FARGATE base to {voters} in the service's capacity provider strategy"
        if expected.adopt.service
        else f"set service.on_demand_base to {voters} and recreate the service"
    )
    checks.require(
        base >= quorum(voters),
        _SPOT,
        f"the on-demand base is {base}, and a quorum needs {quorum(voters)} of {voters} voters",
        f"{fix}. AWS can reclaim all Spot capacity at once, and deployments don't change a "
        "service's capacity providers",
    )


def _spot_per_node(checks: Checklist, facts: Facts) -> None:
    """The same with one service for each node."""
    services = {name: its[read_service].value for name, its in facts.services.items()}
    on_spot = [
        name
        for name, one in services.items()
        if one and one.primary and one.primary.providers.get(SPOT)
        if not one.primary.on_demand_base
    ]
    needed = quorum(len(services))
    checks.require(
        len(services) - len(on_spot) >= needed,
        _SPOT,
        f"{join_sorted(on_spot)} may run on Fargate Spot"
        if on_spot
        else "no tasks run on Fargate Spot",
        f"run at least {needed} services on On-Demand capacity, because AWS can reclaim all Spot "
        "capacity at once",
    )


def _rebalancing(checks: Checklist, expected: Expected, found: ServiceFacts) -> None:
    """Check that zone rebalancing is on exactly if votes are locked: then ECS moves no voter."""
    if not found.rebalancing:
        checks.skip(because("ECS did not report the rebalancing setting"), _REBALANCING)
        return
    locked = expected.raft.reconcile
    wanted = "ENABLED" if locked else "DISABLED"
    reason = (
        "Rebalancing spreads the tasks across zones again after an outage. It moves only "
        "non-voting tasks, because voters are locked"
        if locked
        else "With raft.reconcile = false, voters aren't locked, so rebalancing could stop them"
    )
    checks.require(
        found.rebalancing == wanted,
        _REBALANCING,
        found.rebalancing,
        f"run `aws ecs update-service {expected.cli_options} --availability-zone-rebalancing "
        f"{wanted}`. {reason}",
    )


def _least_tasks(expected: Expected) -> tuple[int, str]:
    """How many tasks the service must keep, and why."""
    least = expected.raft.minimum_voters if expected.configuration.counts_votes else 2
    return (
        (1, "each node's service needs 1 task")
        if expected.per_node
        else (least, f"raft.minimum_voters is {least}")
    )


def _fewest_tasks(checks: Checklist, expected: Expected, facts: Facts) -> None:
    """Check that scaling in leaves at least as many tasks as desired voters."""
    (least, rule), scaling = _least_tasks(expected), expected.configuration.scaling
    fewest = facts[read_scaling].value
    if facts[read_scaling].unknown:
        checks.skip(facts[read_scaling].unknown, _FEWEST)
        return
    if fewest is None and not scaling.enabled:
        checks.ok(_FEWEST, "the service doesn't use auto scaling")
        return
    fewest = scaling.minimum if fewest is None else fewest
    where = "`aws application-autoscaling register-scalable-target --min-capacity`"
    fix = where if expected.adopt.service else f"scaling.minimum, and {checks.redeploy}"
    checks.require(
        fewest >= least,
        _FEWEST,
        f"the auto scaling minimum is {fewest}, and {rule}",
        f"raise the minimum to at least {least} with {fix}. The required voters stay locked, so "
        "ECS can't scale in any further",
    )


def _scheduled(checks: Checklist, expected: Expected, facts: Facts) -> None:
    """Check the limits that scheduled scaling actions will set; the current ones hide them."""
    name, (least, rule) = "scheduled scaling", _least_tasks(expected)
    if facts[read_scheduled].unknown:
        checks.skip(facts[read_scheduled].unknown, name)
    elif actions := facts[read_scheduled].value:
        low = [
            f"{action} allows scaling in to {tasks}"
            for action, tasks in actions.items()
            if tasks < least
        ]
        checks.require(
            not low,
            name,
            f"{join_sorted(low) or f'the lowest scheduled capacity is {min(actions.values())}'}; {rule}",
            f"raise the scheduled action's capacity to at least {least} (`aws "
            "application-autoscaling put-scheduled-action`), or delete the action. Scaling in "
            "stops tasks that hold the cluster's data",
        )
