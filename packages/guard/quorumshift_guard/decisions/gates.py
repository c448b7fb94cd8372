"""Finds the *gate*: the rule that holds back all nodes. ``rules`` defines the gates and their
order.

A gate is *closed* while it holds. ``history.checked`` lists the new voters that have been checked.
"""

from collections.abc import Collection, Iterator
from dataclasses import dataclass, replace

from quorumshift.domain.cluster.observation import Node
from quorumshift.domain.deployment.approval import HANDOVER, TRAFFIC, ApprovalPoint, find_approval
from quorumshift.domain.rules import Gate, Rule
from quorumshift_guard.decisions import baking, node_history, verdict
from quorumshift_guard.decisions.rules import GATES, RULES, During
from quorumshift_guard.model.observation import GuardSettings, Observation
from quorumshift_guard.model.poll_state import PollState
from quorumshift_guard.model.record import DeploymentRecord, RecordStatus
from quorumshift_guard.model.services import find_unfinished_deployments


@dataclass(frozen=True, slots=True)
class GateContext:
    """The facts about a deployment that the gates' conditions use."""

    observation: Observation
    poll: PollState
    record: DeploymentRecord | None
    """The deployment that the execution tracks or, outside an execution, any unfinished
    deployment."""
    why_baking: str = ""

    @property
    def during(self) -> During:
        """Which gates apply."""
        if not (self.record and self.poll.deployment.id):
            return During.IDLE
        return During.ROLLBACK if self.record.rolls_back else During.DEPLOYMENT

    @property
    def nodes_left(self) -> int:
        """How many tasks are outdated."""
        return self.poll.history.outdated_count

    @property
    def why_bad(self) -> str:
        """The evidence against the version."""
        fault = self.poll.history.fault
        return fault.cause if fault else ""

    @property
    def unlock_text(self) -> str:
        """Who has unlocked which nodes."""
        unlock = self.observation.unlock
        return unlock.text if unlock else ""

    @property
    def held_deployment(self) -> str:
        """The id of the deployment, if it is held."""
        record = self.record
        return record.id if record and record.is_still_held(self.observation.services) else ""

    @property
    def why_not_followed(self) -> str:
        """Why no execution is tracking ECS's deployment yet, or an empty string."""
        if self.record and self.during is not During.IDLE:
            if self.record.status is not RecordStatus.RUNNING:
                return ""
            not_yet_visible = self.record.targets.keys() - self.poll.history.targets.keys()
            return "The deployment is not visible in ECS yet." if not_yet_visible else ""
        has_mixed_versions = (
            find_unfinished_deployments(self.observation.services) or self.nodes_left
        )
        return (
            "Waiting for a Step Functions execution to start tracking the deployment."
            if has_mixed_versions
            else ""
        )

    @property
    def is_stable(self) -> bool:
        """Whether the same voters have been healthy for long enough."""
        seconds = self.observation.at - self.poll.history.steady_since
        return seconds >= self.observation.analysis.policy.stabilisation_seconds

    @property
    def unchecked(self) -> list[Node]:
        """The healthy new nodes that have not been checked."""
        history = self.poll.history
        new = node_history.new_nodes(self.observation, self.record, history) if self.record else ()
        healthy = self.observation.analysis.health.healthy
        return [node for node in new if node in healthy and node.task not in history.checked]

    @property
    def why_no_snapshot(self) -> str:
        """Why the deployment lacks the snapshot that it needs."""
        return self.record.lacks_snapshot.rstrip(". ") if self.record else ""

    @property
    def paused_by(self) -> str:
        """Who has paused the deployment."""
        return self.record.paused_by if self.record else ""

    @property
    def unapproved(self) -> list[ApprovalPoint]:
        """The approvals that are due and missing: one before the first node, and one after it."""
        required = self.record.metadata.approve if self.record else ()
        # The names come from blue/green. Here, TRAFFIC precedes the first node.
        due = (TRAFFIC, HANDOVER) if self.poll.history.checked else (TRAFFIC,)
        return [point for point in due if point.name in required and not self._is_approved(point)]

    def _is_approved(self, point: ApprovalPoint) -> bool:
        answer = find_approval(self.poll.checks, point).answer
        return bool(answer and answer.passed)

    @property
    def is_frozen(self) -> bool:
        """Whether a freeze applies to the deployment."""
        return bool(self.record and verdict.is_frozen(self.observation, self.record))


def find_gate(
    observation: Observation, poll: PollState, record: DeploymentRecord, settings: GuardSettings
) -> tuple[PollState, Gate | None]:
    """Return the gate that holds an execution's nodes, and the poll with the bake's progress."""
    gates = list(closed_gates(GateContext(observation, poll, record), record.skips))
    if not any(map(stops_bake, gates)):
        history, bake = baking.advance(observation, poll, record, settings)
        poll = replace(poll, history=history)
        if bake:
            # List the gates again, now including the bake. ``leader`` is the node to make leader.
            first, *later = closed_gates(
                GateContext(observation, poll, record, bake.why), record.skips
            )
            gates = [replace(first, leader=bake.leader), *later]
    if not gates:
        return poll, None
    gate = gates[0]
    if RULES[gate.rule].spares_broken and (
        exempt := baking.find_exempt_tasks(observation, poll, record)
    ):
        # This gate lets broken nodes through, so a later one that holds them takes its place.
        stricter = (other for other in gates if not RULES[other.rule].spares_broken)
        gate = next(stricter, replace(gate, exempt=exempt))
    # Waiting for a person or a freeze doesn't count towards the node timeout.
    if RULES[gate.rule].until_deadline:
        poll = replace(poll, history=replace(poll.history, progress_at=poll.at))
    return poll, gate


def closed_gates(context: GateContext, skips: Collection[Rule]) -> Iterator[Gate]:
    """Yield the gates that hold, in the order of the table.

    ``checks`` holds even if it is skipped, because its action also notes that a node is done. That
    action then leaves the team's own checks out.
    """
    during = context.during
    for rule, row in GATES.items():
        is_skipped = rule in skips and rule is not Rule.CHECKS
        if during in row.during and not is_skipped and row.holds(context):
            yield Gate(rule, row.sentence(context))


def stops_bake(gate: Gate) -> bool:
    """Whether the gate precedes the ``baking`` rule. A bake can't start or finish while such a gate
    is closed."""
    order = list(GATES)
    return order.index(gate.rule) < order.index(Rule.BAKING)


def approval_to_ask(context: GateContext) -> ApprovalPoint | None:
    """Return the first missing approval, unless the operator has been asked for it."""
    point = context.unapproved[0]
    is_stored = find_approval(context.poll.checks, point).invocation_id is not None
    return None if is_stored and point.name in context.poll.history.notified else point
