"""Finds the voters that AWS is going to stop, and decides whether to replace them now.

Such a voter is *due*. A *gate* is a rule that postpones the replacement, with an explanation.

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

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.cluster.naming import replace_addresses_with_names
from quorumshift.domain.cluster.observation import ClusterObservation, quorum
from quorumshift.domain.cluster.warnings import UNCOMPARED, must_keep_copies
from quorumshift.domain.handover.cluster_analysis import ClusterAnalysis
from quorumshift.domain.maintenance.notices import Retirement, find_task_retirements
from quorumshift.domain.reconciler.periodic import RECONCILER_INTERVAL_SECONDS
from quorumshift.domain.request.request import MAINTENANCE, MAX_DESCRIPTION_LENGTH
from quorumshift.domain.rules import Gate, ReplacementReason, Rule
from quorumshift.domain.text import and_list

DUE = "due"
"""The name prefix of an execution that replaces due nodes. It's also a key in that execution's
request, and the name of the journal that stores the plans."""
MAX_PLAN_AGE_SECONDS = 2 * RECONCILER_INTERVAL_SECONDS
"""How long a stored plan is valid. While a node is due, each periodic run stores a new plan."""
URGENT_SECONDS = 48 * 3600.0
"""This close to its deadline, a node no longer waits for a freeze or an approval. It's also the
longest that managed draining waits (ECS Developer Guide, "Managed instance draining")."""
_BACKOFF_SECONDS = {False: 24 * 3600.0, True: 3600.0}
"""The wait after a failed replacement, keyed by whether the next one is urgent."""
_SPACING_SECONDS = 4 * 3600.0
"""The longest gap between two restarts for a retirement."""
_RESERVE_SECONDS = 6 * 3600.0
"""Restarts aren't spaced out this close to the deadline."""


@dataclass(frozen=True, slots=True)
class Placement:
    """A running task's ARN, service and creation time (in epoch seconds).

    ``draining``: the task's container instance is being drained.
    ``unbalanced``: ECS reports that protected tasks keep it from rebalancing the service.
    """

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
    """The earliest that AWS will stop the task, in epoch seconds. ``None`` means at any time or,
    for ``wrong-zone``, never."""

    def is_urgent(self, now: float) -> bool:
        """Whether AWS may stop the task within ``URGENT_SECONDS``."""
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
    """A description of the freeze in effect, or an empty string."""
    needs_approval: bool = False
    failed_at: float | None = None
    """When the last execution ended, if it was to replace due nodes and did not succeed."""
    replaced_at: float | None = None
    """When the last replacement ended, whatever has run since. It delays only ``wrong-zone``."""
    failing: bool = False
    """Recently started tasks are failing."""
    declines_backups: bool = False
    """``raft.snapshot_days`` is set to 0."""


@dataclass(frozen=True, slots=True)
class DuePlan:
    """The voters that AWS is going to stop, and what the guard does about them."""

    at: float
    """When this was decided, in epoch seconds."""
    nodes: tuple[DueVoter, ...]
    """The voters, in the order in which they'll be replaced."""
    rule: Rule | None = None
    """The rule that delays the first node, or ``None`` if its service is being redeployed now."""
    why: str = ""
    """What that rule waits for, as a sentence."""

    @property
    def is_urgent(self) -> bool:
        """Whether any node was close to its deadline when the plan was made."""
        return any(node.is_urgent(self.at) for node in self.nodes)

    def build_request_fields(self, names: Mapping[str, str]) -> dict[str, str]:
        """Return the description and initiator for the request that redeploys the next service.
        ``names`` maps addresses to node names."""
        reason = replace_addresses_with_names(describe_due_voters(self.next_nodes), names)
        return {"description": reason[:MAX_DESCRIPTION_LENGTH], "initiator": MAINTENANCE}

    def build_alert_key(self) -> str:
        """Return the deduplication key for an alert about the delay, or an empty string for no
        alert.

        The key changes with the rule and the tasks, and daily once the plan is urgent. Waiting for
        another replacement is never reported. Waiting for the quorum is reported only when urgent,
        because a node may just be restarting. Missing checksums have their own alert.
        """
        import hashlib  # only here: it loads OpenSSL, which is slow

        may_be_temporary = self.rule is Rule.QUORUM_NEEDS_IT and not self.is_urgent
        if may_be_temporary or self.rule in (Rule.ONE_AT_A_TIME, Rule.COPIES_UNKNOWN):
            return ""
        day_if_urgent = self.at // 86_400 if self.is_urgent else False
        identity = (sorted(node.task for node in self.nodes), day_if_urgent)
        return f"due-{self.rule}-{hashlib.sha256(str(identity).encode()).hexdigest()[:16]}"

    def is_recent(self, now: float) -> bool:
        """Whether this stored plan is new enough to rely on."""
        return now - self.at <= MAX_PLAN_AGE_SECONDS

    def is_too_late(self, node_seconds: float) -> bool:
        """Whether AWS may stop a node before it's replaced: either an urgent plan is blocked until
        the operator acts, or the replacements, at ``node_seconds`` each, would take too long."""
        stuck = self.is_urgent and self.rule not in (None, Rule.ONE_AT_A_TIME)
        return stuck or not self.has_time(seconds=0, node_seconds=node_seconds)

    def has_time(self, seconds: float, node_seconds: float) -> bool:
        """Whether every node meets its deadline if the replacements start after ``seconds``, and
        take ``node_seconds`` each."""
        return all(
            node.deadline is None or node.deadline >= self.at + seconds + position * node_seconds
            for position, node in enumerate(self.nodes, 1)
        )

    @property
    def text(self) -> str:
        """A message that says which nodes are due, and what their replacement is waiting for."""
        status = f"{self.why} (rule: {self.rule})" if self.rule else "Replacement is in progress."
        return f"{describe_due_voters(self.nodes)} {status}"

    @property
    def next_nodes(self) -> tuple[DueVoter, ...]:
        """The due nodes of the service that will be redeployed next."""
        return tuple(node for node in self.nodes if node.service == self.nodes[0].service)


def plan_due_replacements(
    analysis: ClusterAnalysis,
    placements: Sequence[Placement],
    notices: Sequence[Retirement],
    circumstances: Circumstances,
) -> DuePlan:
    """Return the due voters, and the rule that delays their replacement, if any. Never raises.

    Unhealthy nodes go first, then the earliest deadlines, and followers before the leader. Zone
    balance is considered only if no voter is retiring or draining.
    """
    now, health = analysis.observation.at, analysis.health
    healthy = {node.task for node in health.healthy}
    leader = health.leader and health.leader.task

    def replacement_order(node: DueVoter) -> tuple[bool, float, bool, str]:
        return node.task in healthy, node.deadline or 0, node.task == leader, node.address

    nodes = list(_find_due_voters(analysis, placements, notices))
    if not nodes:
        nodes = _find_wrong_zone_voters(analysis, placements)
    nodes.sort(key=replacement_order)
    if not nodes:
        return DuePlan(now, ())
    gate = _find_gate(analysis, nodes, circumstances)
    if gate is None:
        gate = _find_spacing_gate(analysis, nodes, placements)
    return DuePlan(now, tuple(nodes), gate.rule if gate else None, gate.why if gate else "")


def _find_due_voters(
    analysis: ClusterAnalysis, placements: Iterable[Placement], notices: Sequence[Retirement]
) -> Iterator[DueVoter]:
    """Yield each voter that's draining or retiring, with its earliest deadline. Other tasks are
    left to ECS, because the quorum doesn't need them."""
    addresses = {node.task: node.address for node in analysis.observation.voters}
    for placement in placements:
        task, service = placement.task, placement.service
        if task not in addresses:
            continue
        if placement.draining:
            yield DueVoter(
                addresses[task], task, service, ReplacementReason.DRAINING, deadline=None
            )
            continue
        retirements = find_task_retirements(notices, arn_suffix(task), service, placement.created)
        if retirements:
            # A missing deadline means "at any time", so it counts as the earliest.
            deadline = min(retirements, key=lambda notice: notice.deadline or 0).deadline
            yield DueVoter(addresses[task], task, service, ReplacementReason.RETIRING, deadline)


def _find_wrong_zone_voters(
    analysis: ClusterAnalysis, placements: Iterable[Placement]
) -> list[DueVoter]:
    """Return the voters that ECS can't rebalance, in a zone whose loss would cost the quorum. A
    deployment fixes that, because ECS spreads the new tasks."""
    voters = analysis.observation.voters
    blocked = {entry.task: entry for entry in placements if entry.unbalanced}
    zones = Counter(node.zone for node in voters if node.zone)
    return [
        DueVoter(
            node.address,
            placement.task,
            placement.service,
            ReplacementReason.WRONG_ZONE,
            deadline=None,
        )
        for node in voters
        if (placement := blocked.get(str(node.task)))
        if len(voters) - zones[node.zone] < quorum(len(voters))
    ]


def _find_gate(
    analysis: ClusterAnalysis, nodes: Sequence[DueVoter], circumstances: Circumstances
) -> Gate | None:
    """Return the first rule that postpones replacing ``nodes``, or ``None`` if there's none.

    Urgency overrides failing tasks, approvals and freezes. Even then, the cluster must be fully
    observed, and every voter except the first to be replaced must be healthy.
    """
    cluster = analysis.observation
    urgent = any(node.is_urgent(analysis.observation.at) for node in nodes)
    if not circumstances.enabled:
        why = (
            "deployment.replace_due_nodes is false. Run `quorumshift deploy` before AWS stops a "
            "node."
        )
        return Gate(Rule.DISABLED, f"Automatic replacement is off because {why}")
    if circumstances.held:
        return Gate(
            Rule.HELD,
            "Nodes cannot be replaced while a deployment is held. Resolve the hold first.",
        )
    if circumstances.busy or cluster.replacement:
        return Gate(
            Rule.ONE_AT_A_TIME, "Waiting for the current deployment or replacement to finish."
        )
    if circumstances.failed_at:
        retry_at = circumstances.failed_at + _BACKOFF_SECONDS[urgent]
        if cluster.at < retry_at:
            why = f"The last replacement failed and will be retried by {_format_time(retry_at)}."
            return Gate(Rule.BACKOFF, f"{why} Run `quorumshift report` to see why.")
    if circumstances.failing and not urgent:
        why = (
            "A task failed soon after starting, so node replacement is postponed until AWS's "
            "deadline is near."
        )
        return Gate(Rule.BACKOFF, f"{why} Run `quorumshift status` for next steps.")
    if nodes[0].due is ReplacementReason.WRONG_ZONE:
        gate = _find_wrong_zone_gate(cluster, circumstances)
        if gate:
            return gate
    if not urgent and (circumstances.needs_approval or circumstances.frozen):
        latest_start = _format_time(min(node.deadline or 0 for node in nodes) - URGENT_SECONDS)
        if circumstances.needs_approval:
            why = "deployment.approve is set, so run `quorumshift deploy` when you are ready."
            return Gate(
                Rule.APPROVAL,
                f"{why} Otherwise, replacement starts automatically at {latest_start}.",
            )
        why = f"Replacement starts when the freeze ends, or at {latest_start} if that is sooner."
        return Gate(Rule.FREEZE, why)
    down = {node.task for node in cluster.voters if node not in analysis.health.healthy}
    others_are_healthy = len(cluster.voters) >= cluster.desired_voters and down <= {nodes[0].task}
    if (
        not (analysis.is_plannable and others_are_healthy)
        or cluster.unsupported
        or cluster.incomplete  # the server's other Raft groups lack replicas
    ):
        why = "No node can be stopped safely right now. Run `quorumshift verify` to see why."
        return Gate(Rule.QUORUM_NEEDS_IT, why)
    return None


def _find_spacing_gate(
    analysis: ClusterAnalysis, nodes: Sequence[DueVoter], placements: Sequence[Placement]
) -> Gate | None:
    """Leave time between the restarts of two services, so that a latent fault hits only one node.

    The gap shrinks to fit the remaining restarts into half of the time before the reserve. An
    unhealthy node, or one that AWS may stop at any time, doesn't wait.
    """
    due_services = {node.service for node in nodes}
    # The newest task among the services that aren't due marks the last restart.
    start_times = [task.created for task in placements if task.service not in due_services]
    if not start_times or nodes[0].task not in {node.task for node in analysis.health.healthy}:
        return None
    seconds_left = min(node.deadline or 0 for node in nodes) - _RESERVE_SECONDS - max(start_times)
    next_at = max(start_times) + min(_SPACING_SECONDS, seconds_left / 2 / len(due_services))
    if analysis.observation.at >= next_at:
        return None
    why = (
        f"Another node restarted recently, so the next restart waits until {_format_time(next_at)}."
    )
    return Gate(Rule.ONE_AT_A_TIME, why)


def _find_wrong_zone_gate(cluster: ClusterObservation, circumstances: Circumstances) -> Gate | None:
    """Return the rule that postpones a zone rebalance, if any. A rebalance has no deadline, so it
    waits indefinitely for checksums, an approval or a freeze, and for a day after any
    replacement."""
    if must_keep_copies(cluster, declines_backups=circumstances.declines_backups):
        return Gate(
            Rule.COPIES_UNKNOWN, f"They are not replaced automatically, because {UNCOMPARED}."
        )
    if circumstances.replaced_at:
        next_at = circumstances.replaced_at + _BACKOFF_SECONDS[False]  # never urgent
        if cluster.at < next_at:
            why = (
                f"A replacement ran recently, so the next one waits until {_format_time(next_at)}."
            )
            return Gate(Rule.BACKOFF, why)
    if circumstances.needs_approval:
        return Gate(
            Rule.APPROVAL,
            "deployment.approve is set, so run `quorumshift deploy` to replace the nodes.",
        )
    return (
        Gate(Rule.FREEZE, "Replacement starts when the freeze ends.")
        if circumstances.frozen
        else None
    )


def describe_due_voters(nodes: Iterable[DueVoter]) -> str:
    """Describe the due nodes, with one sentence for each combination of reason and deadline."""
    groups: dict[tuple[ReplacementReason, float | None], list[str]] = {}
    for node in nodes:
        groups.setdefault((node.due, node.deadline), []).append(node.address)
    return " ".join(
        _describe_due_group(*key, sorted(addresses)) for key, addresses in groups.items()
    )


def _describe_due_group(
    due: ReplacementReason, deadline: float | None, addresses: list[str]
) -> str:
    if due is ReplacementReason.WRONG_ZONE:
        return (
            f"{and_list(addresses)} are in the same Availability Zone, and ECS cannot rebalance "
            "locked tasks."
        )
    when = "at any time" if deadline is None else f"as early as {_format_time(deadline)}"
    action = (
        "is retiring"
        if due is ReplacementReason.RETIRING
        else "is draining the instance that hosts"
    )
    return f"AWS {action} {and_list(addresses)}, and may stop {_choose_pronoun(addresses)} {when}."


def _choose_pronoun(addresses: Sequence[str]) -> str:
    return "it" if len(addresses) == 1 else "them"


def _format_time(at: float) -> str:
    return f"{datetime.fromtimestamp(at, UTC):%Y-%m-%d %H:%M} UTC"
