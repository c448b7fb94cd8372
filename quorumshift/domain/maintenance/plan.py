"""Finds the voters that AWS is going to stop, and decides whether to replace them now.

With a single service, all the nodes are replaced in one deployment, starting with any on a draining
instance.

With one service per node, the guard restarts the services one at a time. For a retirement, it
leaves up to four hours between restarts, so that a slow-developing fault shows up on one node
before it reaches the rest. The gap shrinks if the deadline is near. There's no gap in the last six
hours before the deadline, or for a node that's unhealthy or draining.

After a failed replacement, the next one waits for a day, and as long as new tasks are failing. In
the last 48 hours before the deadline, it waits only an hour, even if new tasks are still failing,
and a single hung voter is replaced first. For ``wrong-zone``, it waits a day after any replacement.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.cluster.naming import replace_addresses_with_names
from quorumshift.domain.cluster.observation import quorum
from quorumshift.domain.handover.cluster_analysis import ClusterAnalysis
from quorumshift.domain.maintenance.notices import Retirement, retirements_of
from quorumshift.domain.recovery.periodic import EVERY_SECONDS
from quorumshift.domain.request.request import LONGEST_DESCRIPTION, MAINTENANCE
from quorumshift.domain.rules import Gate, ReplacementReason, Rule
from quorumshift.domain.text import and_list

DUE = "due"
"""How the name of an execution begins that replaces due nodes. Also a key of its request, and the
journal of the plans."""
RECENT_SECONDS = 2 * EVERY_SECONDS
"""For so long a plan counts. While a node is due, each periodic run stores a new one."""
URGENT_SECONDS = 48 * 3600.0
"""So long before its deadline a node waits for no freeze or approval any more. Managed draining
waits no longer than that (ECS Developer Guide, "Managed instance draining")."""
_BACKOFF_SECONDS = {False: 24 * 3600.0, True: 3600.0}
"""Whether it is urgent → the pause after a replacement that did not succeed."""
_SPACING_SECONDS = 4 * 3600.0
"""The longest gap between two restarts for a retirement."""
_RESERVE_SECONDS = 6 * 3600.0
"""Restarts aren't spaced out this close to the deadline."""


@dataclass(frozen=True, slots=True)
class Placement:
    """A running task (its ARN). ``created``: epoch seconds. ``draining``: its instance is.
    ``unbalanced``: ECS says that protected tasks keep it from rebalancing the service."""

    task: str
    service: str
    created: float
    draining: bool = False
    unbalanced: bool = False


@dataclass(frozen=True, slots=True)
class DueVoter:
    """A voter that AWS is going to stop."""

    address: str
    """Its address."""
    task: str
    """The ARN of its task."""
    service: str
    """The ECS service of its task."""
    due: ReplacementReason
    """Why: ``retiring``, ``draining`` or ``wrong-zone``."""
    deadline: float | None
    """From when AWS stops it, in epoch seconds; ``None``: at any time, or never."""

    def is_urgent(self, now: float) -> bool:
        """Whether its deadline allows no more waiting."""
        if self.due is ReplacementReason.WRONG_ZONE:
            return False
        return self.deadline is None or self.deadline - now <= URGENT_SECONDS


@dataclass(frozen=True, slots=True)
class Circumstances:
    """What may hold a replacement up, besides the cluster itself."""

    enabled: bool
    """``deployment.replace_due_nodes``."""
    held: bool = False
    """A deployment is held."""
    busy: bool = False
    """A deployment or an execution is under way."""
    frozen: str = ""
    """Why nothing new is deployed now."""
    needs_approval: bool = False
    failed_at: float | None = None
    """When the last execution ended, if it was to replace due nodes and did not succeed."""
    replaced_at: float | None = None
    """When the last such execution ended, whatever has run since. Only ``wrong-zone`` waits."""
    failing: bool = False
    """Tasks that have started lately fail."""


@dataclass(frozen=True, slots=True)
class DuePlan:
    """The voters that AWS is going to stop, and what the guard does about them."""

    at: float
    """When this was decided, in epoch seconds."""
    nodes: tuple[DueVoter, ...]
    """In the order of their turns."""
    rule: Rule | None = None
    """The rule that holds the first one; ``None``: its service is deployed again now."""
    why: str = ""
    """What that rule waits for, as a sentence."""

    @property
    def is_urgent(self) -> bool:
        """Whether a deadline allows no more waiting."""
        return any(one.is_urgent(self.at) for one in self.nodes)

    def description(self, names: Mapping[str, str]) -> dict[str, str]:
        """Return the keys of a request that say why it is made. ``names``: address → node."""
        why = replace_addresses_with_names(due_text(self.first), names)
        return {"description": why[:LONGEST_DESCRIPTION], "initiator": MAINTENANCE}

    def cause_to_report(self) -> str:
        """Return the cause under which the wait is reported: once, and daily when it is urgent.
        Empty: it is not. The cluster may only be restarting a node, so that must be urgent."""
        import hashlib  # only here: it loads OpenSSL, which is slow

        passes = self.rule is Rule.QUORUM_NEEDS_IT and not self.is_urgent
        if passes or self.rule is Rule.ONE_AT_A_TIME:
            return ""
        about = (sorted(node.task for node in self.nodes), self.is_urgent and self.at // 86_400)
        return f"due-{self.rule}-{hashlib.sha256(str(about).encode()).hexdigest()[:16]}"

    def is_recent(self, now: float) -> bool:
        """Whether it still counts."""
        return now - self.at <= RECENT_SECONDS

    def is_too_late(self, node_seconds: float) -> bool:
        """Whether AWS may come first: time is short and only the operator can help, or the nodes
        need longer than is left. ``node_seconds``: how long one may take."""
        stuck = self.is_urgent and self.rule not in (None, Rule.ONE_AT_A_TIME)
        return stuck or not self.has_time(0, node_seconds)

    def has_time(self, seconds: float, node_seconds: float) -> bool:
        """Whether each node can be replaced before its deadline, after a wait of ``seconds``."""
        return all(
            one.deadline is None or one.deadline >= self.at + seconds + turn * node_seconds
            for turn, one in enumerate(self.nodes, 1)
        )

    @property
    def text(self) -> str:
        """Which nodes are due, and which rule holds them."""
        now = f"{self.why} (rule: {self.rule})" if self.rule else "Replacement is in progress."
        return f"{due_text(self.nodes)} {now}"

    @property
    def first(self) -> tuple[DueVoter, ...]:
        """The nodes of the service whose turn it is."""
        return tuple(one for one in self.nodes if one.service == self.nodes[0].service)


def plan_due(
    facts: ClusterAnalysis,
    placements: Sequence[Placement],
    notices: Sequence[Retirement],
    circumstances: Circumstances,
) -> DuePlan:
    """Return the voters that are due, and the rule that holds them. Never raises."""
    now, health = facts.observation.at, facts.health
    healthy, leader = {node.task for node in health.healthy}, health.leader and health.leader.task
    nodes = sorted(
        [*_due_voters(facts, placements, notices)] or _in_wrong_zone(facts, placements),
        key=lambda one: (one.task in healthy, one.deadline or 0, one.task == leader, one.address),
    )
    gate = None
    if nodes:
        gate = _gate(facts, nodes, circumstances) or _spacing(facts, nodes, placements)
    return DuePlan(now, tuple(nodes), gate.rule if gate else None, gate.why if gate else "")


def _due_voters(
    facts: ClusterAnalysis, placements: Iterable[Placement], notices: Sequence[Retirement]
) -> Iterator[DueVoter]:
    """ECS replaces the other tasks by itself, and the quorum does not need them."""
    voters = {node.task: node.address for node in facts.observation.voters}
    for one in placements:
        if one.task not in voters:
            continue
        if one.draining:
            yield DueVoter(
                voters[one.task], one.task, one.service, ReplacementReason.DRAINING, None
            )
        elif its := retirements_of(notices, arn_suffix(one.task), one.service, one.created):
            deadline = min(its, key=lambda notice: notice.deadline or 0).deadline
            yield DueVoter(
                voters[one.task], one.task, one.service, ReplacementReason.RETIRING, deadline
            )


def _in_wrong_zone(facts: ClusterAnalysis, placements: Iterable[Placement]) -> list[DueVoter]:
    """The voters of a zone whose loss would cost the quorum. A deployment spreads the new tasks."""
    voters, blocked = facts.observation.voters, {p.task: p for p in placements if p.unbalanced}
    zones = Counter(node.zone for node in voters if node.zone)
    return [
        DueVoter(node.address, one.task, one.service, ReplacementReason.WRONG_ZONE, None)
        for node in voters
        if (one := blocked.get(str(node.task)))
        if len(voters) - zones[node.zone] < quorum(len(voters))
    ]


def _gate(facts: ClusterAnalysis, nodes: Sequence[DueVoter], given: Circumstances) -> Gate | None:
    seen, urgent = facts.observation, any(one.is_urgent(facts.observation.at) for one in nodes)
    if not given.enabled:
        why = (
            "deployment.replace_due_nodes is false. Run `quorumshift deploy` before AWS stops a "
            "node."
        )
        return Gate(Rule.DISABLED, f"Automatic replacement is off because {why}")
    if given.held:
        return Gate(
            Rule.HELD,
            "Nodes cannot be replaced while a deployment is held. Resolve the hold first.",
        )
    if given.busy or seen.replacement:
        return Gate(
            Rule.ONE_AT_A_TIME, "Waiting for the current deployment or replacement to finish."
        )
    if given.failed_at and seen.at < (again := given.failed_at + _BACKOFF_SECONDS[urgent]):
        why = f"The last replacement failed and will be retried by {_moment(again)}."
        return Gate(Rule.BACKOFF, f"{why} Run `quorumshift report` to see why.")
    if given.failing and not urgent:
        why = (
            "A task failed soon after starting, so node replacement is postponed until AWS's "
            "deadline is near."
        )
        return Gate(Rule.BACKOFF, f"{why} Run `quorumshift status` for next steps.")
    if nodes[0].due is ReplacementReason.WRONG_ZONE and (
        gate := _gate_without_deadline(seen.at, given)
    ):
        return gate
    if not urgent and (given.needs_approval or given.frozen):
        latest = _moment(min(one.deadline or 0 for one in nodes) - URGENT_SECONDS)
        if given.needs_approval:
            why = "deployment.approve is set, so run `quorumshift deploy` when you are ready."
            return Gate(
                Rule.APPROVAL, f"{why} Otherwise, replacement starts automatically at {latest}."
            )
        why = f"Replacement starts when the freeze ends, or at {latest} if that is sooner."
        return Gate(Rule.FREEZE, why)
    down = {node.task for node in seen.voters if node not in facts.health.healthy}
    whole = len(seen.voters) >= seen.desired_voters and down <= {nodes[0].task}
    if not (facts.known and whole) or seen.unsupported or seen.incomplete:
        why = "No node can be stopped safely right now. Run `quorumshift verify` to see why."
        return Gate(Rule.QUORUM_NEEDS_IT, why)
    return None


def _spacing(
    facts: ClusterAnalysis, nodes: Sequence[DueVoter], placements: Sequence[Placement]
) -> Gate | None:
    """Leave time between the restarts of two services, so that a latent fault hits only one node.

    The gap shrinks to fit the remaining restarts into half of the time before the reserve. An
    unhealthy node, or one that AWS may stop at any time, doesn't wait.
    """
    waiting = {node.service for node in nodes}
    started = [task.created for task in placements if task.service not in waiting]
    if not started or nodes[0].task not in {node.task for node in facts.health.healthy}:
        return None
    available = min(node.deadline or 0 for node in nodes) - _RESERVE_SECONDS - max(started)
    next_at = max(started) + min(_SPACING_SECONDS, available / 2 / len(waiting))
    if facts.observation.at >= next_at:
        return None
    why = f"Another node restarted recently, so the next restart waits until {_moment(next_at)}."
    return Gate(Rule.ONE_AT_A_TIME, why)


def _gate_without_deadline(now: float, given: Circumstances) -> Gate | None:
    if given.replaced_at and now < (again := given.replaced_at + _BACKOFF_SECONDS[False]):
        why = f"A replacement ran recently, so the next one waits until {_moment(again)}."
        return Gate(Rule.BACKOFF, why)
    if given.needs_approval:
        return Gate(
            Rule.APPROVAL,
            "deployment.approve is set, so run `quorumshift deploy` to replace the nodes.",
        )
    return Gate(Rule.FREEZE, "Replacement starts when the freeze ends.") if given.frozen else None


def due_text(nodes: Iterable[DueVoter]) -> str:
    """Say which nodes are due, why, and by when."""
    groups: dict[tuple[ReplacementReason, float | None], list[str]] = {}
    for one in nodes:
        groups.setdefault((one.due, one.deadline), []).append(one.address)
    return " ".join(_sentence(*key, sorted(addresses)) for key, addresses in groups.items())


def _sentence(due: ReplacementReason, deadline: float | None, addresses: list[str]) -> str:
    if due is ReplacementReason.WRONG_ZONE:
        return (
            f"{and_list(addresses)} are in the same Availability Zone, and ECS cannot rebalance "
            "locked tasks."
        )
    when = "at any time" if deadline is None else f"as early as {_moment(deadline)}"
    why = (
        "is retiring"
        if due is ReplacementReason.RETIRING
        else "is draining the instance that hosts"
    )
    return f"AWS {why} {and_list(addresses)}, and may stop {_them(addresses)} {when}."


def _them(addresses: Sequence[str]) -> str:
    return "it" if len(addresses) == 1 else "them"


def _moment(at: float) -> str:
    return f"{datetime.fromtimestamp(at, UTC):%Y-%m-%d %H:%M} UTC"
