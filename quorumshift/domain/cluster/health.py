"""Decides whether the cluster is healthy, and whether the tasks of one colour may stop.

A node is the leader only if it is in the highest term seen, and a majority of the voters follow it.
A node that claims to lead in a lower term is a stale leader. Two claims in one term mean *wait*:
etcd reports the term of the last *applied* entry, so for some milliseconds a new leader and the old
one may show the same term.

A voter is healthy if it answered in time, is in the leader's term, and is only a few entries behind
the leader (dissertation, sections 3.4 and 3.10).

The cluster is healthy if it has a leader, takes writes, and has enough healthy voters for the
policy's tolerance. Missing information never results in *proceed*, and an observation without nodes
results in *abort*.

A *complaint* says why a node is unhealthy, and is worded to follow its address: "did not respond".
A *limited* node runs software that can add members, but can't list or remove them, or transfer
leadership.

An observation lists its own problems as sentences: ``unknown`` for unreadable or inconsistent data,
``unsupported`` for those that waiting can't fix, and ``incomplete`` for other Raft groups that lack
replicas.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum

from quorumshift.domain.cluster.observation import (
    REFUSED_SNAPSHOT,
    ClusterObservation,
    Colour,
    MemberListSource,
    Node,
    NodeCapabilities,
    RaftRole,
    quorum,
)
from quorumshift.domain.cluster.policy import (
    UNNAMED_CONTRACT,
    LimitedContract,
    Policy,
)
from quorumshift.domain.cluster.replica_consistency import Agreement, Comparison
from quorumshift.domain.serialization import OPTIONAL
from quorumshift.domain.text import and_list, comma_list, format_count

_TRUSTED_SOURCES = (MemberListSource.CONFIRMED, MemberListSource.DECLARED)
_INFERRED_LIST_WARNING = (
    "The member list is inferred (raft.allow_inferred is set), so it may not include members that "
    "did not respond."
)


@dataclass(frozen=True, slots=True)
class ClusterHealth:
    """The cluster's leader, and the health of each voter."""

    term: int | None
    """The highest term that a member reports, or ``None`` if there is no such report."""
    leader: Node | None
    """The node that a majority of the voters follow."""
    why_leaderless: str
    """A sentence that explains a missing leader, or an empty string."""
    healthy: tuple[Node, ...]
    """The healthy voters; empty without a leader."""
    complaints: dict[str, str]
    """What is wrong with each unhealthy voter, by address; empty without a leader."""

    def tolerance(self, voters: int) -> int:
        """Return how many more of the ``voters`` can fail. A negative result means no quorum."""
        return len(self.healthy) - quorum(voters)


def evaluate_health(observation: ClusterObservation, policy: Policy) -> ClusterHealth:
    """Find the leader that a majority follows, and the voters that are healthy under it."""
    if observation.declared:
        return _evaluate_readiness(observation.voters)
    members = [node for node in observation.nodes if node.role is not RaftRole.NON_MEMBER]
    terms = [node.report.term for node in members if node.report]
    if not terms:
        return ClusterHealth(
            term=None, leader=None, why_leaderless="No member responded.", healthy=(), complaints={}
        )
    term = max(terms)
    claimed_leaders = [node for node in members if _follows(node, node, term)]
    if len(claimed_leaders) > 1:
        addresses = comma_list(node.address for node in claimed_leaders)
        why_leaderless = (
            f"{len(claimed_leaders)} nodes claim to be the leader in term {term} ({addresses}). "
            "This can happen briefly during an election. If it persists, check which of them "
            "belongs to a different cluster."
        )
        return ClusterHealth(
            term, leader=None, why_leaderless=why_leaderless, healthy=(), complaints={}
        )
    if not claimed_leaders:
        why_leaderless = _explain_unreachable_voters(observation) or _describe_election(
            members, term
        )
        return ClusterHealth(
            term, leader=None, why_leaderless=why_leaderless, healthy=(), complaints={}
        )
    leader = claimed_leaders[0]
    voters = observation.voters
    followers = [node for node in voters if _follows(node, leader, term)]
    if leader.role is not RaftRole.VOTER or len(followers) < quorum(len(voters)):
        unreachable = [node.address for node in voters if node.report is None]
        why = (
            f"no response from {comma_list(unreachable)}"
            if unreachable
            else "an election may be in progress"
        )
        why_leaderless = (
            f"{leader.address} is the leader in term {term}, but only {len(followers)} of "
            f"{len(voters)} voters are following it ({why})."
        )
        return ClusterHealth(
            term, leader=None, why_leaderless=why_leaderless, healthy=(), complaints={}
        )
    complaints = {
        node.address: text
        for node in voters
        if (text := why_member_unhealthy(node, leader, voters, policy))
    }
    healthy = tuple(node for node in voters if node.address not in complaints)
    return ClusterHealth(term, leader, why_leaderless="", healthy=healthy, complaints=complaints)


def _evaluate_readiness(nodes: Sequence[Node]) -> ClusterHealth:
    """Evaluate a declared server, whose nodes are healthy if they report that they're ready. No
    leader is required, and the nodes have no real Raft term."""
    reasons = {
        node.address: node.report.unhealthy_reason if node.report else "did not respond"
        for node in nodes
    }
    ready = tuple(node for node in nodes if not reasons[node.address])
    # A declared node's report always has term 0.
    leader = next((node for node in ready if _follows(node, node, 0)), None)
    return ClusterHealth(
        term=None,
        leader=leader,
        why_leaderless="",
        healthy=ready,
        complaints={address: why for address, why in reasons.items() if why},
    )


def describe_readiness(observation: ClusterObservation, health: ClusterHealth) -> str:
    """Say how many declared nodes are ready, and why the others are not."""
    total = max(len(observation.voters), observation.desired)
    complaints = (f" {address} {why}." for address, why in sorted(health.complaints.items()))
    return f"{len(health.healthy)} of {total} nodes are ready.{''.join(complaints)}"


def list_claimed_leaders(observation: ClusterObservation) -> tuple[Node, ...]:
    """Return the members that claim to lead in the highest term seen."""
    members = [node for node in observation.nodes if node.role is not RaftRole.NON_MEMBER]
    term = max((node.report.term for node in members if node.report), default=0)
    return tuple(node for node in members if _follows(node, node, term))


def why_member_unhealthy(node: Node, leader: Node, voters: Sequence[Node], policy: Policy) -> str:
    """Return the complaint about a member under this leader, or an empty string if it's healthy."""
    report = node.report
    if node.stopping:
        return "is being stopped by AWS"
    if node.refused_snapshot:
        return REFUSED_SNAPSHOT
    if node.server.stuck:
        return node.server.stuck.complaint
    if report is None:
        # ``other_cluster`` is the complaint about a node that answered for a different cluster.
        return node.other_cluster or "did not respond"
    if leader.report is None:
        raise ValueError(f"the leader {leader.address} did not report its status")
    if report.unhealthy_reason:
        return report.unhealthy_reason
    if report.term != leader.report.term:
        return f"is in term {report.term} while the leader is in term {leader.report.term}"
    if report.leader != leader.raft_id:
        return "is not following the leader"
    # ``learns`` means that the node still believes it's a learner.
    if report.learns and node.role is RaftRole.VOTER:
        return "has not yet applied its promotion to voter"
    lag = measure_lag(node, leader)
    if lag > policy.trailing_entries:
        return f"is {lag:,} log entries behind (limit {policy.trailing_entries:,})"
    listed_voter_ids = frozenset(voter.raft_id for voter in voters if voter.raft_id is not None)
    if report.voters is not None and report.voters != listed_voter_ids:
        return "reports voters that do not match the member list"
    return ""


def measure_lag(node: Node, leader: Node) -> int:
    """Return how many log entries a member is behind the leader. Both must have responded."""
    if node.report is None or leader.report is None:
        raise ValueError(f"{node.address} or {leader.address} did not respond")
    return max(0, leader.report.last_index - node.report.last_index)


def list_membership_problems(
    observation: ClusterObservation, policy: Policy, contract: LimitedContract = UNNAMED_CONTRACT
) -> tuple[str, ...]:
    """Return a sentence for each reason not to trust the member list.

    ``contract`` supplies the wording for messages about limited nodes.
    """
    reasons = tuple(observation.unknown)
    if observation.membership in _TRUSTED_SOURCES or _accepts_inferred_list(observation, policy):
        return reasons
    if observation.membership is MemberListSource.UNKNOWN and reasons:  # already explained
        return reasons
    if observation.membership is MemberListSource.INFERRED and list_limited_nodes(observation):
        return (*reasons, " ".join(explain_missing_list(observation, contract)))
    source = {
        MemberListSource.LOCAL: "it comes from a single member and may be out of date",
        MemberListSource.INFERRED: "it is inferred, because this service cannot list its members",
        MemberListSource.UNKNOWN: "no node returned it",
    }[observation.membership]
    return (*reasons, f"The member list was not confirmed by a quorum: {source}.")


def describe_server_alarms(observation: ClusterObservation) -> tuple[str, ...]:
    """Return a sentence for each alarm that the voters report, such as etcd's ``NOSPACE``."""
    reporters_by_alarm: dict[str, list[str]] = {}
    for node in observation.voters:
        for alarm in node.report.alarms if node.report else ():
            reporters_by_alarm.setdefault(alarm, []).append(node.address)
    return tuple(
        f"The cluster is rejecting some writes: {alarm} (reported by {comma_list(addresses)})."
        for alarm, addresses in reporters_by_alarm.items()
    )


def is_member_list_unconfirmable(
    observation: ClusterObservation, health: ClusterHealth, policy: Policy
) -> bool:
    """Whether waiting cannot confirm the member list: the leader cannot list its members, and the
    policy does not allow an inferred list."""
    return (
        observation.membership is MemberListSource.INFERRED
        and not policy.allow_inferred
        and health.leader is not None
        and is_limited(health.leader)
    )


def describe_foreign_nodes(nodes: Iterable[Node]) -> str:
    """Describe the nodes that belong to another cluster, with advice, or return an empty string."""
    return ", ".join(f"{node.address} {node.other_cluster}" for node in nodes if node.other_cluster)


def _explain_unreachable_voters(observation: ClusterObservation) -> str:
    """Name the unreachable voters of a cluster with a proven quorum, or return an empty string."""
    if all(node.report for node in observation.nodes if node.task):
        return ""  # every task responded, so the missing voters aren't behind a network fault
    unreachable = [node.address for node in observation.voters if node.report is None]
    if not (unreachable and observation.has_proven_quorum):
        return ""
    return (
        f"A quorum confirmed the member list, but {comma_list(unreachable)} did not respond, so "
        "the leader cannot be verified."
    )


def _describe_election(members: Sequence[Node], term: int) -> str:
    """Report that ``term`` has no leader, and name any node that still claims an earlier term."""
    stale_leaders = [
        f"{node.address} (term {node.report.term})"
        for node in members
        if node.report and node.report.leader == node.raft_id
    ]
    text = f"There is no leader in term {term}; an election is in progress."
    return f"{text} Previous leader: {comma_list(stale_leaders)}." if stale_leaders else text


def _accepts_inferred_list(observation: ClusterObservation, policy: Policy) -> bool:
    return observation.membership is MemberListSource.INFERRED and policy.allow_inferred


def _follows(node: Node, leader: Node, term: int) -> bool:
    """Whether ``node`` follows ``leader`` in ``term``. A leader follows itself."""
    report = node.report
    return report is not None and report.term == term and report.leader == leader.raft_id


class Decision(StrEnum):
    """The outcome of a health check.

    ``PROCEED``: known to be safe. ``WAIT``: not known yet; poll until the deadline. ``ABORT``:
    known to be unsafe.
    """

    PROCEED = "proceed"
    WAIT = "wait"
    ABORT = "abort"


@dataclass(frozen=True, slots=True)
class HealthEvidence:
    """The figures behind a verdict. Nodes are identified by address, and sorted."""

    term: int | None
    """The highest term seen."""
    leader: str | None
    """The leader that a majority follows."""
    voters: tuple[str, ...]
    """All voters."""
    learners: tuple[str, ...]
    """All learners."""
    quorum: int
    """How many voters must agree, or 0 if that isn't known."""
    healthy: tuple[str, ...]
    """The healthy voters."""
    unhealthy: tuple[str, ...]
    """The other voters."""
    tolerance: int | None
    """How many more voters can fail, or ``None`` if there is no leader to compare them with."""
    lag: int | None
    """How many log entries the slowest healthy voter is behind the leader."""
    membership: MemberListSource
    """How the member list was obtained."""
    at: float
    """When this was observed, in epoch seconds."""
    is_changing: bool = field(default=False, metadata=OPTIONAL)
    """Whether fewer than a quorum of the voters count as healthy only because the poll overlapped a
    membership change."""


@dataclass(frozen=True, slots=True)
class Verdict:
    """Whether the cluster is healthy, and why."""

    decision: Decision
    """What to do."""
    reasons: tuple[str, ...]
    """At least one sentence that explains the decision, even if it's *proceed*."""
    evidence: HealthEvidence
    """The figures behind the decision."""
    copies: Comparison | None = None
    """Whether the members' copies of the data agree, or ``None`` if they weren't compared."""

    @property
    def sentence(self) -> str:
        """All reasons as one text."""
        return " ".join(self.reasons)


def assess_health(
    observation: ClusterObservation, policy: Policy, contract: LimitedContract = UNNAMED_CONTRACT
) -> Verdict:
    """Decide whether one observation shows a healthy cluster. Never raises."""
    health = evaluate_health(observation, policy)
    evidence = build_health_evidence(observation, health)
    if _explain_membership_change(observation, health, policy):
        evidence = replace(evidence, is_changing=True)
    decision, reasons = _decide_health(observation, health, policy, contract)
    return Verdict(decision, reasons, evidence)


def assess_stability(
    first: ClusterObservation,
    second: ClusterObservation,
    policy: Policy,
    contract: LimitedContract = UNNAMED_CONTRACT,
) -> Verdict:
    """Decide whether the cluster has stayed healthy across two observations.

    The verdict is *wait* if the leader, the term or the voters have changed, or if the observations
    are less than ``stabilisation_seconds`` apart. A tenth less is accepted, because clocks are
    adjusted.
    """
    earlier, later = assess_health(first, policy, contract), assess_health(second, policy, contract)
    if later.decision is not Decision.PROCEED:
        return later
    if earlier.decision is not Decision.PROCEED:
        reason = (
            f"The cluster is healthy now, but was unhealthy {_format_interval(first, second)} ago:"
        )
        return Verdict(Decision.WAIT, (reason, *earlier.reasons), later.evidence)
    before, after = earlier.evidence, later.evidence
    reasons = []
    if (before.leader, before.term) != (after.leader, after.term) and not second.declared:
        reasons.append(
            f"The leader changed from {before.leader} (term {before.term}) to {after.leader} (term "
            f"{after.term}) since the last poll. Wait for the cluster to stabilize."
        )
    if before.voters != after.voters:
        reasons.append(
            f"The voters changed from {comma_list(before.voters)} to {comma_list(after.voters)} "
            "since the last poll. Wait for the cluster to stabilize."
        )
    if second.at - first.at < 0.9 * policy.stabilisation_seconds:
        reasons.append(
            f"The cluster has been observed for only {_format_interval(first, second)} "
            f"({policy.stabilisation_seconds:g} s required), so another poll is needed."
        )
    if reasons:
        return Verdict(Decision.WAIT, tuple(reasons), after)
    return later


def apply_data_comparison(verdict: Verdict, copies: Comparison) -> Verdict:
    """Amend a *proceed* verdict with a comparison of the members' data. It becomes *abort* if the
    copies differ, and *wait* if they can't be compared right now."""
    # This is true if the copies agree, or if the server can never compare them.
    if copies.allows_any_removal:
        return replace(verdict, reasons=(*verdict.reasons, copies.sentence), copies=copies)
    decision = Decision.ABORT if copies.agreement is Agreement.DIFFER else Decision.WAIT
    return Verdict(decision, (copies.sentence,), verdict.evidence, copies)


def build_health_evidence(observation: ClusterObservation, health: ClusterHealth) -> HealthEvidence:
    """Collect the evidence for a verdict from one observation."""
    voters = observation.voters
    # A declared server reports no log or quorum, so it has no lag or tolerance.
    leader = None if observation.declared else health.leader
    lags = [measure_lag(node, leader) for node in health.healthy] if leader else []
    return HealthEvidence(
        term=health.term,
        leader=health.leader.address if health.leader else None,
        voters=tuple(sorted(node.address for node in voters)),
        learners=tuple(
            sorted(node.address for node in observation.nodes if node.role is RaftRole.LEARNER)
        ),
        quorum=0 if observation.declared else quorum(len(voters)),
        healthy=tuple(sorted(node.address for node in health.healthy)),
        unhealthy=tuple(sorted(health.complaints)),
        tolerance=health.tolerance(len(voters)) if leader else None,
        lag=max(lags, default=None),
        membership=observation.membership,
        at=observation.at,
    )


def _decide_health(
    observation: ClusterObservation,
    health: ClusterHealth,
    policy: Policy,
    contract: LimitedContract,
) -> tuple[Decision, tuple[str, ...]]:
    """Return the decision and its reasons, based on alarms, the voters and the member list.

    Problems with the member list normally take precedence, because the voter count depends on it.
    """
    if not observation.nodes:
        text = (
            "No nodes were found for this service. Check that its tasks are running, then try "
            "again."
        )
        return Decision.ABORT, (text,)
    if blockers := (*observation.unsupported, *describe_server_alarms(observation)):
        return Decision.ABORT, blockers
    decision, reasons = _assess_voters(observation, health, policy)
    problems = list_membership_problems(observation, policy, contract)
    if not problems:
        if decision is Decision.PROCEED and observation.incomplete:
            return Decision.WAIT, observation.incomplete
        return decision, reasons
    if decision is Decision.ABORT and observation.membership is MemberListSource.CONFIRMED:
        return decision, (*reasons, *problems)  # certain, despite the other problems
    waiting_helps = not is_member_list_unconfirmable(observation, health, policy)
    return Decision.WAIT if waiting_helps else Decision.ABORT, problems


def _assess_voters(
    observation: ClusterObservation, health: ClusterHealth, policy: Policy
) -> tuple[Decision, tuple[str, ...]]:
    """Decide whether enough voters are healthy, assuming that the member list is right."""
    voters = observation.voters
    if observation.declared:
        all_ready = len(health.healthy) >= max(len(voters), observation.desired)
        return Decision.PROCEED if all_ready else Decision.WAIT, (
            describe_readiness(observation, health),
        )
    if not voters:
        return Decision.ABORT, ("The member list has no voters. Fix the membership first.",)
    if health.leader is None:
        return _assess_without_leader(observation, health)
    reasons = []
    if len(voters) < policy.minimum_voters:
        count = "1 voter" if len(voters) == 1 else f"{len(voters)} voters"
        reasons.append(
            f"The cluster has {count} ({comma_list(node.address for node in voters)}), but "
            f"raft.minimum_voters is {policy.minimum_voters}. Add voters, then try again."
        )
    tolerance = health.tolerance(len(voters))
    if tolerance >= policy.tolerance and not reasons:
        summary = _describe_healthy_cluster(voters, health, tolerance, policy)
        inferred = observation.membership is MemberListSource.INFERRED
        return Decision.PROCEED, (summary, _INFERRED_LIST_WARNING) if inferred else (summary,)
    # If every voter is healthy, a second reason would only repeat the advice to add voters.
    if tolerance < policy.tolerance and (health.complaints or not reasons):
        # Don't report a lost quorum if the voters merely disagree about the member list.
        membership_change = _explain_membership_change(observation, health, policy)
        shortage = membership_change or _describe_voter_shortage(voters, health, tolerance, policy)
        if not reasons and _may_recover(voters, policy):
            return Decision.WAIT, (shortage,)
        reasons.append(shortage)
    return Decision.ABORT, tuple(reasons)


def _assess_without_leader(
    observation: ClusterObservation, health: ClusterHealth
) -> tuple[Decision, tuple[str, ...]]:
    """Wait for an election if a quorum of the voters responded, and abort otherwise."""
    voters = observation.voters
    unreachable = [node.address for node in voters if node.report is None]
    if len(voters) - len(unreachable) >= quorum(len(voters)):
        return Decision.WAIT, (health.why_leaderless,)
    if why := _explain_unreachable_voters(observation):
        return Decision.ABORT, (f"{why} Check the network path to those voters, then try again.",)
    text = (
        f"{len(unreachable)} of {len(voters)} voters did not respond ({comma_list(unreachable)}), "
        f"so there is no quorum ({quorum(len(voters))} required). Bring those voters back, then "
        "try again."
    )
    return Decision.ABORT, (text,)


def _may_recover(voters: Sequence[Node], policy: Policy) -> bool:
    """Whether the tolerance would be reached if every voter that answers became healthy."""
    answering = sum(node.report is not None for node in voters)
    return answering - quorum(len(voters)) >= policy.tolerance


def _explain_membership_change(
    observation: ClusterObservation, health: ClusterHealth, policy: Policy
) -> str:
    """Explain a quorum that seems to be lost only because the voters' member lists differ.

    A poll reads the nodes and the member list separately, so a promotion in between affects all of
    them. Returns an empty string unless a majority of every reported list is otherwise healthy.
    """
    voters, leader = observation.voters, health.leader
    if observation.declared or leader is None or health.tolerance(len(voters)) >= 0:
        return ""

    def other_complaint(node: Node) -> str:
        """Return the complaint about a node, ignoring its view of the membership."""
        report = replace(node.report, voters=None, learns=False) if node.report else None
        return why_member_unhealthy(replace(node, report=report), leader, voters, policy)

    working_ids = {node.raft_id for node in observation.nodes if not other_complaint(node)}
    reported_lists = [node.report.voters for node in voters if node.report and node.report.voters]
    listed_ids = frozenset(node.raft_id for node in voters)
    if any(len(working_ids & ids) < quorum(len(ids)) for ids in (listed_ids, *reported_lists)):
        return ""
    complaints = (f" {node.address} {why}." for node in voters if (why := other_complaint(node)))
    return (
        f"{len(working_ids & listed_ids)} of {len(voters)} voters are in sync with the leader, but "
        "the member lists differ, which is normal briefly during a membership "
        f"change.{''.join(complaints)}"
    )


def _describe_voter_shortage(
    voters: Sequence[Node], health: ClusterHealth, tolerance: int, policy: Policy
) -> str:
    """Explain why the failure tolerance is lower than the policy requires."""
    total = len(voters)
    required = f"(raft.tolerance is {policy.tolerance})"
    consequence = (
        f"the cluster can tolerate {format_count(tolerance, 'failure')}"
        if tolerance >= 0
        else "the quorum is lost"
    )
    if not health.complaints:
        return (
            f"All {total} voters are healthy, but {consequence} {required}. Add voters, then try "
            "again."
        )
    unreachable = [node.address for node in voters if node.report is None]
    if len(unreachable) == len(health.complaints):
        pronoun = "it" if len(unreachable) == 1 else "them"
        return (
            f"{len(unreachable)} of {total} voters did not respond ({comma_list(unreachable)}), so "
            f"{consequence} {required}. Bring {pronoun} back, then try again."
        )
    complaints = "; ".join(f"{address} {text}" for address, text in health.complaints.items())
    unhealthy = len(health.complaints)
    verb = "is" if unhealthy == 1 else "are"
    return (
        f"{unhealthy} of {total} voters {verb} unhealthy ({complaints}), so {consequence} "
        f"{required}."
    )


def _describe_healthy_cluster(
    voters: Sequence[Node], health: ClusterHealth, tolerance: int, policy: Policy
) -> str:
    leader = health.leader.address if health.leader else "none"
    return (
        f"{len(health.healthy)} of {len(voters)} voters are healthy (leader {leader}, term "
        f"{health.term}). The cluster can tolerate {format_count(tolerance, 'failure')} "
        f"({policy.tolerance} required)."
    )


def _format_interval(first: ClusterObservation, second: ClusterObservation) -> str:
    return f"{second.at - first.at:.1f} s"


def assess_termination(
    observation: ClusterObservation, stopping: Colour, policy: Policy
) -> Verdict:
    """Decide whether every task of the colour ``stopping`` may stop now. The verdict is *proceed*
    only if the quorum and the required tolerance would remain.

    A stopped task's member stays in the member list, so the quorum is based on all current voters.
    The evidence lists only the remaining voters as healthy.
    """
    health = evaluate_health(observation, policy)
    evidence = build_health_evidence(observation, health)
    problems = list_membership_problems(observation, policy)
    if not observation.nodes:
        return Verdict(Decision.ABORT, ("No nodes were found for this service.",), evidence)
    if blockers := (*observation.unsupported, *describe_server_alarms(observation)):
        return Verdict(Decision.ABORT, blockers, evidence)
    if problems or health.leader is None:
        return Verdict(Decision.WAIT, problems or (health.why_leaderless,), evidence)
    voters = observation.voters
    stopping_colours = (stopping, Colour.NONE)  # nodes of neither colour may stop at any time
    staying = [node for node in health.healthy if node.colour not in stopping_colours and node.task]
    tolerance = len(staying) - quorum(len(voters))
    evidence = replace(
        evidence, healthy=tuple(node.address for node in staying), tolerance=tolerance
    )
    effect = (
        f"Stopping {stopping} would leave {len(staying)} of {len(voters)} voters healthy "
        f"({comma_list(evidence.healthy)}; {evidence.quorum} required)"
    )
    reasons = []
    if tolerance < 0:
        reasons.append(
            f"{effect}, so the quorum would be lost. Keep the {stopping} tasks running until the "
            "handover has finished."
        )
    elif tolerance < policy.tolerance:
        reasons.append(
            f"{effect}. The cluster could then tolerate {format_count(tolerance, 'failure')}, but "
            f"raft.tolerance is {policy.tolerance}."
        )
    if len(staying) < policy.minimum_voters:
        reasons.append(
            f"Stopping {stopping} would leave {format_count(len(staying), 'healthy voter')}, but "
            f"raft.minimum_voters is {policy.minimum_voters}."
        )
    if health.leader.colour is stopping:
        reasons.append(
            f"The leader {health.leader.address} is a {stopping} task. Transfer leadership first."
        )
    if reasons:
        return Verdict(Decision.ABORT, tuple(reasons), evidence)
    safe_reason = (
        f"{effect}. The leader is {health.leader.address} and the cluster could tolerate "
        f"{format_count(tolerance, 'failure')}, so it is safe to stop {stopping}."
    )
    return Verdict(Decision.PROCEED, (safe_reason,), evidence)


def is_limited(node: Node) -> bool:
    """Whether the node reported limited capabilities; ``False`` while it is unreachable."""
    return node.report is not None and node.report.capabilities is NodeCapabilities.LIMITED


def list_limited_nodes(observation: ClusterObservation) -> tuple[str, ...]:
    """Return the addresses of the nodes that reported limited capabilities."""
    return tuple(node.address for node in observation.nodes if is_limited(node))


def find_fully_capable_nodes(observation: ClusterObservation) -> frozenset[str]:
    """Return the addresses of the nodes that, as leader, can remove members and transfer
    leadership.

    All tasks of a task set run the same image, so an unreachable node counts as limited if another
    node of its colour is. Otherwise it counts as fully capable, or the first node could never be
    admitted. That's safe, because a node only votes or leads after it has responded.
    """
    limited_colours = {node.colour for node in observation.nodes if is_limited(node)}
    return frozenset(
        node.address
        for node in observation.nodes
        if not (is_limited(node) if node.report else node.colour in limited_colours)
    )


def explain_missing_list(
    observation: ClusterObservation, contract: LimitedContract
) -> tuple[str, str]:
    """Return why limited nodes make the member list unreliable, and the advice for the operator."""
    nodes = list_limited_nodes(observation)
    verb = "uses" if len(nodes) == 1 else "use"
    missing = f"({', '.join(contract.lacks)} missing)"
    return (
        f"{and_list(nodes)} {verb} {contract.name}, which does not return the member list "
        f"{missing}. The list is inferred and cannot be verified.",
        "First deploy a version that returns the member list, with raft.allow_inferred set for "
        f"that deployment only. See {contract.page}.",
    )
