"""Decides what ``allowDegraded`` requires of a cluster, and when to recommend it.

A cluster is *degraded* if it has a quorum, but fewer healthy voters than the policy requires. The
override relaxes only the health checks. The handover to green keeps the configured policy, because
the planner already accepts a start below that policy as long as no step makes it worse.

The override also accepts a full database, and a service in which no task has data (see
``domain/deployment/empty_start.py``).
"""

from dataclasses import replace

from quorumshift.domain.cluster.alarms import (
    AlarmKind,
    classify_alarm,
    find_alarm_kinds,
    find_full_members,
)
from quorumshift.domain.cluster.health import (
    Decision,
    assess_health,
    describe_server_alarms,
    evaluate_health,
)
from quorumshift.domain.cluster.observation import ClusterObservation, Colour, Node
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.cluster.server_problems import warn_of_refused_writes

_FULL_DATABASE_SECTION = "recovery#the-database-is-full"
FULL_DATABASE_MANUAL = f"quorumshift manual {_FULL_DATABASE_SECTION}"
_OPTION = "--allow-degraded (allow-degraded in the GitHub action, allowDegraded in a request)"
_DEGRADED_ADVICE = (
    "The cluster still has a quorum, so if the old nodes cannot be fixed, deploy or roll back "
    f"with {_OPTION}."
)
_FULL_DATABASE_ADVICE = (
    "If the data needs a larger quota, raise it, update the stacks, and deploy with "
    "--apply-settings --allow-degraded. For the steps, and for how to disarm the alarm, see "
    f"{_FULL_DATABASE_SECTION} in the manual."
)
_OUTAGE_ADVICE = (
    f"If the serving revision cannot start, deploy another one with {_OPTION}, and then run "
    "`quorumshift recover`. That deployment starts only if no task has data."
)


def can_meet_policy(cluster: ClusterObservation, policy: Policy) -> bool:
    """Whether the service's desired count allows as many voters as the policy requires."""
    # A majority survives n failures only if there are at least 2n + 1 voters.
    return cluster.desired_voters >= max(policy.minimum_voters, 2 * policy.tolerance + 1)


def relax_for_old_nodes(cluster: ClusterObservation, policy: Policy) -> Policy:
    """Return a policy that requires only a quorum, unless green may be why voters are missing.

    The policy also stays as it is if the desired count is too low for green ever to meet it.
    """
    unhealthy = evaluate_health(cluster, policy).complaints
    has_unhealthy_green = any(
        node.colour is Colour.GREEN and node.address in unhealthy for node in cluster.voters
    )
    has_blue_voter = any(node.colour is Colour.BLUE for node in cluster.voters)
    if has_unhealthy_green or not has_blue_voter or not can_meet_policy(cluster, policy):
        return policy
    return replace(policy, tolerance=0, minimum_voters=1)


def is_degraded(cluster: ClusterObservation, policy: Policy) -> bool:
    """Whether the cluster fails the health check only because old nodes have failed."""
    if assess_health(cluster, policy).decision is Decision.PROCEED:
        return False
    return assess_health(cluster, relax_for_old_nodes(cluster, policy)).decision is Decision.PROCEED


def accepts_full_database(cluster: ClusterObservation) -> bool:
    """Whether the database is full, and ``allowDegraded`` accepts that.

    It doesn't if only green members raised the alarm, because the new quota may be too small.
    """
    green = {node.raft_id for node in cluster.nodes if node.colour is Colour.GREEN}
    return bool(find_full_members(cluster) - green)


def excuse_full_database(cluster: ClusterObservation) -> ClusterObservation:
    """Return the cluster without the alarms that ``allowDegraded`` accepts."""
    if not accepts_full_database(cluster):
        return cluster
    return replace(cluster, nodes=tuple(map(_without_no_space_alarms, cluster.nodes)))


def _without_no_space_alarms(node: Node) -> Node:
    if node.report is None:
        return node
    alarms = (one for one in node.report.alarms if classify_alarm(one) is not AlarmKind.NO_SPACE)
    return replace(node, report=replace(node.report, alarms=tuple(alarms)))


def is_acceptable(cluster: ClusterObservation, policy: Policy) -> bool:
    """Whether the cluster passes the health check with ``allowDegraded``."""
    excused = excuse_full_database(cluster)
    return assess_health(excused, relax_for_old_nodes(excused, policy)).decision is Decision.PROCEED


def has_members(cluster: ClusterObservation) -> bool:
    """Whether any Raft member responded, even for another cluster."""
    return any(node.raft_id or node.other_cluster for node in cluster.nodes)


def may_need_another_revision(cluster: ClusterObservation) -> bool:
    """Whether no member responds and some tasks aren't ready, so the revision may be broken."""
    return not has_members(cluster) and sum(node.ready for node in cluster.nodes) < cluster.desired


def has_only_blue_voters(cluster: ClusterObservation) -> bool:
    """Whether every voter that still has a task belongs to the serving task set."""
    return all(node.colour is Colour.BLUE for node in cluster.voters if node.task)


def suggest_override(text: str, cluster: ClusterObservation | None, policy: Policy) -> str:
    """Append a recommendation of ``allowDegraded`` to a refusal, if the override would help."""
    # Once green votes, a missing voter may have been one of green's.
    if cluster is None or any(node.colour is Colour.GREEN for node in cluster.voters):
        return text
    if not has_members(cluster):
        return f"{text} {_OUTAGE_ADVICE}" if may_need_another_revision(cluster) else text
    if accepts_full_database(cluster) and is_acceptable(cluster, policy):
        return f"{text} {_FULL_DATABASE_ADVICE}"
    return f"{text} {_DEGRADED_ADVICE}" if is_degraded(cluster, policy) else text


def explain_rejected_writes(cluster: ClusterObservation) -> str:
    """Return what blocks writes and what to do next, or an empty string if nothing does."""
    if warnings := warn_of_refused_writes(cluster):
        return f"{warnings[0].cause}. Next, {warnings[0].fix}."
    if find_alarm_kinds(cluster) != {AlarmKind.NO_SPACE}:
        return " ".join(describe_server_alarms(cluster))  # each description has its own remedy
    return (
        "The cluster rejects writes until you disarm its NOSPACE alarm, even if the database now "
        f"fits its quota. For the commands, run `{FULL_DATABASE_MANUAL}`."
    )
