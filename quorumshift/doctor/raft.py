"""Checks the Raft cluster.

The ``Raft`` group checks whether the cluster could be deployed now. The ``voters`` group checks
whether its quorum survives a zone outage, Fargate Spot interruptions, rebalancing and scaling.

*Observe* is the Lambda function that queries the nodes. ``expected.per_node`` means that each node
has its own ECS service. ``expected.in_place`` means that quorumshift only guards the service, which
its owner deploys.

In a query, ``aws("ecs")`` returns a client, and ``aws[query]`` another query's result, as
``facts[query]`` does in a check. A result has a ``value``, is ``absent``, or has the reason why
it's ``unknown``.

``pending.service`` and ``pending.deployment`` hold a reason to skip a check if that CloudFormation
stack doesn't exist yet. ``checks.require_value`` returns a result's value, or else records a FAIL
(a SKIP if the result is unknown or there is a reason to skip) and returns ``None``.
``expected.why_new(setting)`` returns a reason to skip if the next stack update changes that
setting.

``read_active`` and ``state.busy`` give the ID of a deployment in progress. ``cluster.declared`` is
set for a declared server. A *snapshot* is a backup of the cluster's data.
"""

from collections import Counter
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from typing import Any

from quorumshift import registry
from quorumshift.adapters.aws.client import paginate
from quorumshift.adapters.aws.ecs.scaling import ServiceScaling
from quorumshift.doctor.checks import Checklist, PendingStacks, because, check, join_sorted
from quorumshift.doctor.deployment import read_active, read_functions
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.queries import Aws, Facts, query
from quorumshift.doctor.resource_types import BUCKET, describe_resource
from quorumshift.doctor.service import read_service
from quorumshift.domain.cluster.health import Decision, assess_health
from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    MemberListSource,
    quorum,
)
from quorumshift.domain.cluster.policy import Capabilities, Policy
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.ecs.services import SPOT, ServiceDescription
from quorumshift.domain.errors import ObservationFailed
from quorumshift.domain.handover.steps import PlanDecision
from quorumshift.domain.outage_risks import count_voters, quorum_depends_on_spot
from quorumshift.domain.reconciler.gaps import (
    MEMBERSHIP_UNKNOWN,
    QUORUM_LOST,
    apply_deployed_lock_minutes,
    find_gaps,
)
from quorumshift.domain.text import format_count
from quorumshift.report.read.handover_simulation import Objective, assume_green_tasks

_RESPONSE_CHECK = "every node answers"
_MEMBER_LIST_CHECK = "member list"
_HEALTH_CHECK = "health"
_HANDOVER_CHECK = "handover"
_ZONES_CHECK = "zones"
_SPOT_CHECK = "Spot"
_REBALANCING_CHECK = "rebalancing"
_MIN_TASKS_CHECK = "fewest tasks"
_SPOT_RISK = (
    "AWS can reclaim all Spot capacity at once, and deployments don't change a service's capacity "
    "providers"
)


@query("lambda:InvokeFunction", absent=["ResourceNotFoundException"])
def _invoke_observe(aws: Aws) -> ClusterState | str:
    """Invoke Observe, and return the cluster's state, or the error message if Observe ran and
    failed."""
    try:
        return aws.observe.observe(aws[read_active].value or None)
    except ObservationFailed as error:
        if error.__cause__ is not None:  # AWS refused the call, or could not be reached
            raise
        return str(error)


@query()
def read_observation(aws: Aws) -> ClusterState | None:
    """Return the cluster's state as Observe reported it, or ``None`` if Observe is missing or
    failed."""
    state_or_error = aws[_invoke_observe].unwrap()
    return None if isinstance(state_or_error, str) else state_or_error


@query()
def read_failure(aws: Aws) -> str | None:
    """Return Observe's error message if it ran and failed, or else ``None``."""
    state_or_error = aws[_invoke_observe].value
    return state_or_error if isinstance(state_or_error, str) else None


@query("s3:GetBucketPublicAccessBlock")
def read_snapshots(aws: Aws) -> bool | None:
    """Read whether the snapshot bucket blocks all public access.

    Encryption needs no check, because S3 encrypts every new object (Amazon S3 User Guide,
    "Protecting data with server-side encryption").
    """
    observe = aws[read_functions][aws.expected.observe].unwrap()
    if observe is None or not observe.snapshots:
        return None
    blocks = describe_resource(aws, BUCKET, observe.snapshots)
    return None if blocks is None else bool(blocks) and all(blocks.values())


@query("application-autoscaling:DescribeScalableTargets", per_service=True)
def read_scaling(aws: Aws) -> int | None:
    """Read the service's auto scaling minimum, or ``None`` if it doesn't use auto scaling."""
    cluster = aws.expected.names.cluster
    service = aws.expected.ecs_service
    return ServiceScaling(aws("application-autoscaling"), cluster, service).read_min_capacity()


@query("application-autoscaling:DescribeScheduledActions", per_service=True)
def read_scheduled(aws: Aws) -> Mapping[str, int]:
    """Map each scheduled scaling action that may still run to the lowest capacity limit that it
    sets."""
    actions = paginate(
        aws("application-autoscaling").describe_scheduled_actions,
        "ScheduledActions",
        "NextToken",
        ServiceNamespace="ecs",
        ResourceId=f"service/{aws.expected.names.cluster}/{aws.expected.ecs_service}",
    )
    return {
        str(action["ScheduledActionName"]): min(action["ScalableTargetAction"].values())
        for action in actions
        if action.get("ScalableTargetAction") and not _has_expired(action)
    }


def _has_expired(action: Mapping[str, Any]) -> bool:
    """Whether a scheduled action will never run again. A one-time ``at(…)`` schedule is in local
    time, so it gets an extra day."""
    now = datetime.now(UTC)
    schedule = str(action["Schedule"])
    if schedule.startswith("at("):
        return schedule < f"at({now - timedelta(days=1):%Y-%m-%dT%H:%M:%S})"
    return bool(action.get("EndTime", now) < now)


@check("Raft")
def check_raft(checks: Checklist, expected: Expected, facts: Facts, pending: PendingStacks) -> None:
    """Check that the nodes respond, that a deployment could start, and that the voters are
    protected.

    The engine's health checks are skipped during a deployment. This also checks the snapshot
    bucket, and fails if the operator hasn't confirmed a guessed server type.
    """
    if expected.raft.guessed:
        if registry.server_kind(expected.raft.dialect).is_called(expected.configuration):
            method = "with `quorumshift raft check`"
        else:  # quorumshift sends no requests to these nodes
            method = "against the server's documentation"
        fix = f"verify the [raft] settings {method}, then remove raft.guessed"
        checks.fail(
            "guess", "`init` guessed the server type, and you haven't confirmed it yet", fix
        )
    if expected.raft.snapshot_days:
        new_bucket_reason = expected.why_new(lambda config: bool(config.raft.snapshot_days))
        observe = facts[read_functions].get(expected.observe)
        is_name_unknown = observe is not None and observe.absent
        no_name_reason = (
            because("Observe, which has its name, is missing") if is_name_unknown else ""
        )
        _check_snapshot_bucket(
            checks, facts, pending.deployment or new_bucket_reason or no_name_reason
        )
    state = facts[read_observation].value
    engine_check_names = expected.engine.judged  # the checks that ``judge_cluster`` adds
    if failure := facts[read_failure].value:
        checks.fail(
            "look",
            failure,
            "check the Observe Lambda function's log. If it couldn't reach any node, check the "
            "security groups",
        )
    if state is None:
        observe = facts[read_functions].get(expected.observe)
        if observe is None or observe.absent:
            cause = "the Observe Lambda function doesn't exist"
        else:
            cause = "the Observe Lambda function failed"
        reason = pending.deployment or facts[read_observation].unknown or because(cause)
        checks.skip(reason, _RESPONSE_CHECK, _MEMBER_LIST_CHECK, *engine_check_names)
        return
    if not state.cluster.nodes:
        checks.fail(
            _RESPONSE_CHECK,
            "no nodes were found",
            "resolve the ECS service problems reported above first",
        )
        checks.skip(because("no nodes were found"), _MEMBER_LIST_CHECK, *engine_check_names)
        return
    deployment_id = facts[read_active].value or state.busy
    busy_reason = ""
    if deployment_id:
        busy_reason = because(f"deployment {deployment_id} is in progress (see `quorumshift plan`)")
    check_nodes(
        checks, state.cluster, registry.server_kind(expected.raft.dialect).manual, busy_reason
    )
    if busy_reason:
        checks.skip(busy_reason, *engine_check_names)
    else:
        expected.engine.judge_cluster(checks, expected, state.cluster)
    _check_protection_gaps(checks, state, expected.raft.policy)


def _check_protection_gaps(checks: Checklist, state: ClusterState, policy: Policy) -> None:
    """Add a FAIL for each gap in the quorum's protection, except those that the member list check
    already reports.

    The locks are assessed against the duration that the deployed Lambda functions use.
    ``state.unguarded`` is the ID of a deployment that runs without our hooks, if there is one.
    """
    for gap in find_gaps(
        state.cluster, apply_deployed_lock_minutes(policy, state), state.unguarded
    ):
        if gap.code not in (QUORUM_LOST, MEMBERSHIP_UNKNOWN):
            checks.fail("guard", gap.cause, gap.advice)


def _check_snapshot_bucket(checks: Checklist, facts: Facts, pending_reason: str) -> None:
    """Check that the snapshot bucket exists and blocks public access."""
    name = "bucket for snapshots"
    missing = "S3 bucket not found"
    is_private = checks.require_value(
        facts[read_snapshots], name, missing, checks.advise_if_missing(), pending_reason
    )
    if is_private is not None:
        finding = "public access is blocked" if is_private else "public access is not fully blocked"
        checks.require(
            is_private,
            name,
            finding,
            "turn on Block Public Access for the bucket in the S3 console",
        )


def check_nodes(
    checks: Checklist, cluster: ClusterObservation, manual: str, busy_reason: str = ""
) -> None:
    """Check that every member responds and that the member list is confirmed, and report any
    warnings about the server's settings.

    ``manual`` is the server kind's page in the manual. If ``busy_reason`` explains why a node may
    be briefly unreachable, such a node causes a SKIP instead of a FAIL.
    """
    members = [node for node in cluster.nodes if node.raft_id is not None]
    unreachable = [node.address for node in members if node.report is None]
    non_members = len(cluster.nodes) - len(members)
    non_member_note = f"; non-member tasks: {non_members}" if non_members else ""
    if unreachable and busy_reason:
        checks.skip(busy_reason, _RESPONSE_CHECK)
    elif not members:
        checks.skip(because("no task is known to be a member"), _RESPONSE_CHECK)
    else:
        finding = (
            f"{join_sorted(unreachable)} did not respond"
            if unreachable
            else f"all {len(members)} members responded"
        )
        fix = (
            "restart the node. If its task is permanently gone, remove the member from the cluster"
        )
        checks.require(not unreachable, _RESPONSE_CHECK, finding + non_member_note, fix)
    membership = cluster.membership.value
    if cluster.declared:
        checks.skip(
            "the guard checks each node's readiness instead, and doesn't compare the nodes' data",
            _MEMBER_LIST_CHECK,
        )
    else:
        checks.require(
            cluster.membership is MemberListSource.CONFIRMED,
            _MEMBER_LIST_CHECK,
            " ".join((f"{membership}.", *cluster.unknown)) if cluster.unknown else membership,
            "if fewer than a quorum of voters respond, see docs/guides/recovery.md. If the "
            f"nodes respond without a member list, see {manual}",
        )
    for warning, fix in cluster.warnings.items():
        checks.warn("server settings", warning, fix)


def check_healthy(
    checks: Checklist, cluster: ClusterObservation, dialect: Capabilities, policy: Policy
) -> None:
    """Check that the cluster is healthy enough for a deployment to start."""
    # ``limited_contract`` supplies the wording for nodes with limited capabilities.
    verdict = assess_health(cluster, policy, dialect.limited_contract)
    fix = (
        "resolve the problem above. If an election is in progress, run `quorumshift verify` to "
        "wait for it"
    )
    checks.require(verdict.decision is Decision.PROCEED, _HEALTH_CHECK, verdict.sentence, fix)


def check_health_and_handover(
    checks: Checklist,
    cluster: ClusterObservation,
    dialect: Capabilities,
    policy: Policy,
    *,
    list_steps: bool = False,
) -> None:
    """Check that a deployment could start, and that a handover to simulated green tasks can be
    planned. With ``list_steps``, the result includes the handover's steps."""
    check_healthy(checks, cluster, dialect, policy)
    cluster_with_green, _ = assume_green_tasks(cluster, Colour.GREEN)
    plan = Objective(goal=Colour.GREEN, dialect=dialect, policy=policy).plan(cluster_with_green)
    min_tolerance = min((row.tolerance for row in plan.path), default=None)
    step_count = len(plan.path) - 1  # the first row is the starting state
    possible = plan.decision is not PlanDecision.BLOCKED and step_count > 0
    summary = (
        f"possible in {step_count} step{'' if step_count == 1 else 's'}, with a minimum failure "
        f"tolerance of {min_tolerance}"
    )
    if list_steps:
        summary += ": " + ", ".join(row.step.kind for row in plan.path if row.step)
    checks.require(
        possible,
        _HANDOVER_CHECK,
        summary if possible else plan.sentence,
        "resolve the problem above. Run `quorumshift plan` for details",
    )


@check("voters")
def check_voters(
    checks: Checklist, expected: Expected, facts: Facts, pending: PendingStacks
) -> None:
    """Check for risks to the quorum between deployments: voter placement, Fargate Spot, zone
    rebalancing and auto scaling."""
    _check_voter_placement(checks, facts, pending)
    service = facts[read_service].value
    if service is None:
        reason = (
            pending.service
            or facts[read_service].unknown
            or because("the ECS service doesn't exist")
        )
        checks.skip(reason, _SPOT_CHECK, _REBALANCING_CHECK)
    elif expected.per_node:
        _check_spot_per_node(checks, facts)
    else:
        _check_spot(checks, expected, service)
        if not expected.in_place:  # a guard always locks the voters, so either setting is safe
            _check_rebalancing(checks, expected, service)
    _check_scaling_minimum(checks, expected, facts)
    _check_scheduled_scaling(checks, expected, facts)


def _check_voter_placement(checks: Checklist, facts: Facts, pending: PendingStacks) -> None:
    """Check that a quorum survives the loss of any one Availability Zone or EC2 instance. A zone or
    instance is *critical* if the other voters aren't a quorum."""
    state = facts[read_observation].value
    if state is None:
        checks.skip(
            pending.deployment or because("the member list could not be read"), _ZONES_CHECK
        )
        return
    deployment_id = facts[read_active].value or state.busy
    if deployment_id:
        checks.skip(because(f"deployment {deployment_id} is replacing the voters"), _ZONES_CHECK)
        return
    voters = [node for node in state.cluster.voters if node.task]
    if state.cluster.declared or not voters or not all(node.zone for node in voters):
        checks.skip(because("the voters' Availability Zones are unknown"), _ZONES_CHECK)
        return
    zones = Counter(node.zone for node in voters)
    quorum_size = quorum(len(voters))
    critical = [zone for zone, count in zones.items() if len(voters) - count < quorum_size]
    checks.require(
        not critical,
        _ZONES_CHECK,
        ", ".join(f"{count} in {zone}" for zone, count in sorted(zones.items())),
        f"an outage in {join_sorted(critical)} would break the quorum. Use subnets in three "
        "zones, then replace a voter in that zone (`quorumshift replace`) or redeploy",
    )
    if instances := Counter(node.instance for node in voters if node.instance):
        critical = [
            instance for instance, count in instances.items() if len(voters) - count < quorum_size
        ]
        checks.require(
            not critical,
            "instances",
            f"{len(voters)} voters on {format_count(len(instances), 'instance')}",
            f"losing {join_sorted(critical)} would break the quorum. Add an instance, then move a "
            "voter to it with `quorumshift replace`. The distinctInstance placement constraint "
            "keeps a service's tasks on separate instances",
        )


def _check_spot(checks: Checklist, expected: Expected, service: ServiceDescription) -> None:
    """Check that a quorum survives if AWS reclaims all Spot capacity."""
    providers = service.primary.providers if service.primary else service.providers
    if not providers.get(SPOT):
        checks.ok(_SPOT_CHECK, "no tasks run on Fargate Spot")
        return
    base = service.primary.on_demand_base if service.primary else 0
    voters = count_voters(expected.raft.policy, service.desired)
    fix = (
        f"set the FARGATE base to {voters} in the service's capacity provider strategy"
        if expected.adopt.service
        else f"set service.on_demand_base to {voters} and recreate the service"
    )
    checks.require(
        not quorum_depends_on_spot(providers, base, voters),
        _SPOT_CHECK,
        _describe_on_demand_base(base, voters),
        f"{fix}. {_SPOT_RISK}",
    )


@check("configuration")
def check_spot_before_creation(
    checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks
) -> None:
    """Check the configured Spot capacity of a service that the stacks have yet to create.

    This isn't in the ``voters`` group, because failures there don't stop ``install``. A disposable
    environment only gets a warning, as a stack update also lets its quorum depend on Spot.
    """
    service = expected.service
    will_be_created = facts[read_service].absent and not expected.adopt.service
    if not (will_be_created and service.capacity_providers.get(SPOT)):
        return
    voters = count_voters(expected.raft.policy, service.desired_count)
    checks.require_or_warn(
        not quorum_depends_on_spot(service.capacity_providers, service.on_demand_base, voters),
        _SPOT_CHECK,
        _describe_on_demand_base(service.on_demand_base, voters),
        f"set service.on_demand_base to {voters} before you create the service. {_SPOT_RISK}",
        lenient=not expected.configuration.environment.is_kept,
    )


def _describe_on_demand_base(base: int, voters: int) -> str:
    return f"the on-demand base is {base}, and a quorum needs {quorum(voters)} of {voters} voters"


def _check_spot_per_node(checks: Checklist, facts: Facts) -> None:
    """Check that a quorum of the single-node services keeps running if AWS reclaims all Spot
    capacity. A service with an on-demand base never runs its only task on Spot."""
    services = {
        name: service_facts[read_service].value for name, service_facts in facts.services.items()
    }
    on_spot = [
        name
        for name, service in services.items()
        if service and service.primary and service.primary.providers.get(SPOT)
        if not service.primary.on_demand_base
    ]
    quorum_size = quorum(len(services))
    checks.require(
        len(services) - len(on_spot) >= quorum_size,
        _SPOT_CHECK,
        f"{join_sorted(on_spot)} may run on Fargate Spot"
        if on_spot
        else "no tasks run on Fargate Spot",
        f"run at least {quorum_size} services on On-Demand capacity, because AWS can reclaim all "
        "Spot capacity at once",
    )


def _check_rebalancing(checks: Checklist, expected: Expected, service: ServiceDescription) -> None:
    """Check that zone rebalancing is enabled if voters stay locked between deployments, and
    disabled otherwise, because ECS could then stop a voter."""
    if not service.rebalancing:
        checks.skip(because("ECS did not report the rebalancing setting"), _REBALANCING_CHECK)
        return
    voters_are_locked = expected.raft.reconcile
    required_setting = "ENABLED" if voters_are_locked else "DISABLED"
    reason = (
        "Rebalancing spreads the tasks across zones again after an outage. It moves only "
        "non-voting tasks, because voters are locked"
        if voters_are_locked
        else "With raft.reconcile = false, voters aren't locked, so rebalancing could stop them"
    )
    checks.require(
        service.rebalancing == required_setting,
        _REBALANCING_CHECK,
        service.rebalancing,
        f"run `aws ecs update-service {expected.cli_options} --availability-zone-rebalancing "
        f"{required_setting}`. {reason}",
    )


def _get_min_tasks(expected: Expected) -> tuple[int, str]:
    """Return the minimum number of tasks that the service must keep, and an explanation for the
    report. A server without a voting quorum needs two."""
    if expected.per_node:
        return 1, "each node's service needs 1 task"
    if not expected.configuration.counts_votes:
        return 2, "the cluster needs at least 2 tasks"
    min_tasks = expected.raft.minimum_voters
    return min_tasks, f"raft.minimum_voters is {min_tasks}"


def _check_scaling_minimum(checks: Checklist, expected: Expected, facts: Facts) -> None:
    """Check that auto scaling can't go below the required number of tasks. If AWS has no scaling
    target yet, use the configured minimum."""
    min_tasks, rule = _get_min_tasks(expected)
    scaling = expected.configuration.scaling
    scaling_minimum = facts[read_scaling].value
    if facts[read_scaling].unknown:
        checks.skip(facts[read_scaling].unknown, _MIN_TASKS_CHECK)
        return
    if scaling_minimum is None and not scaling.enabled:
        checks.ok(_MIN_TASKS_CHECK, "the service doesn't use auto scaling")
        return
    scaling_minimum = scaling.minimum if scaling_minimum is None else scaling_minimum
    command = "`aws application-autoscaling register-scalable-target --min-capacity`"
    fix = command if expected.adopt.service else f"scaling.minimum, and {checks.redeploy}"
    checks.require(
        scaling_minimum >= min_tasks,
        _MIN_TASKS_CHECK,
        f"the auto scaling minimum is {scaling_minimum}, and {rule}",
        f"raise the minimum to at least {min_tasks} with {fix}. The required voters stay locked, "
        "so ECS can't scale in any further",
    )


def _check_scheduled_scaling(checks: Checklist, expected: Expected, facts: Facts) -> None:
    """Check that no scheduled scaling action allows too few tasks. The current scaling limits don't
    show what these actions will set."""
    name = "scheduled scaling"
    min_tasks, rule = _get_min_tasks(expected)
    if facts[read_scheduled].unknown:
        checks.skip(facts[read_scheduled].unknown, name)
    elif actions := facts[read_scheduled].value:
        problems = [
            f"{action} allows scaling in to {tasks}"
            for action, tasks in actions.items()
            if tasks < min_tasks
        ]
        lowest_note = f"the lowest scheduled capacity is {min(actions.values())}"
        checks.require(
            not problems,
            name,
            f"{join_sorted(problems) or lowest_note}; {rule}",
            f"raise the scheduled action's capacity to at least {min_tasks} (`aws "
            "application-autoscaling put-scheduled-action`), or delete the action. Scaling in "
            "stops tasks that hold the cluster's data",
        )
