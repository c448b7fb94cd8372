"""Checks the members' copies of the data before a handover step gives a vote or takes one away."""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from quorumshift.domain.cluster.health import evaluate_health
from quorumshift.domain.cluster.observation import ClusterObservation, Colour, Node, RaftRole
from quorumshift.domain.cluster.policy import Capabilities, Policy
from quorumshift.domain.cluster.replica_consistency import (
    Agreement,
    Comparison,
    build_unsupported_comparison,
    why_alarm_blocks_removal,
)
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.deployment.approval import has_blue_failed
from quorumshift.domain.deployment.progress import Deployment
from quorumshift.domain.handover.bad_copies import has_bad_copy
from quorumshift.domain.handover.memory import StepResult
from quorumshift.domain.handover.steps import Step, StepKind
from quorumshift.domain.snapshots.restore_test import OVERRIDE, RestoreReply, RestoreStatus
from quorumshift.ports.raft import RestoreTester
from quorumshift.ports.system import Clock
from quorumshift.usecases.cluster.observer import Observer

ROLLBACK_TEST_SECONDS = 180.0
"""How long an old task may take to load the new version's snapshot. The step must still fit into
the ``Act`` function's timeout, and a stop has to wait for the test."""
_RETRY_PAUSES = (5.0, 10.0)
_REMOVALS = (StepKind.REMOVE, StepKind.END)
_PASSED = StepResult(refused="")


@dataclass(frozen=True, slots=True)
class CopyChecks:
    """``tester`` is ``None`` unless the team writes the server. It's also ``None`` if the team
    declines backups, whose endpoint the test needs. ``requires_checksums`` is
    ``raft.checksums``."""

    observer: Observer
    capabilities: Capabilities
    clock: Clock
    policy: Policy
    tester: RestoreTester | None = None
    requires_checksums: bool = False

    def check(self, step: Step, state: ClusterState, *, rolling_back: bool = False) -> StepResult:
        """Refuse to promote a learner with a bad copy, or to remove a healthy voter whose copy is
        still needed. A rollback is refused only the first, and only for a proven difference."""
        node = state.cluster.node(step.address)
        if not (node and node.task):
            return _PASSED
        if step.kind is StepKind.PROMOTE and self.capabilities.has_own_snapshots:
            return self._check_learner(node, state, rolling_back=rolling_back)
        if step.kind in _REMOVALS and not rolling_back:
            return self._check_removal(node, state)
        return _PASSED

    def _check_learner(
        self, learner: Node, state: ClusterState, *, rolling_back: bool
    ) -> StepResult:
        cluster = state.cluster
        health = evaluate_health(cluster, self.policy)
        # If every voter is stopping, any copy is better than none.
        if not (health.leader and health.healthy) or (state.stopped and state.accepts_data_loss):
            return _PASSED
        source = health.leader if health.leader in health.healthy else health.healthy[0]
        # Include every voter, because an old one may not know the log entry that this appends.
        comparison = self._compare([*health.healthy, learner], state)
        differs = comparison.agreement is Agreement.DIFFER
        if differs and state.accepts_data_loss and not rolling_back:
            if not (green := _select_green(health.healthy)):
                return _PASSED
            source = source if source in green else green[0]
            comparison = self._compare([*green, learner], state)
        if has_bad_copy(comparison, learner.address, source.address, rolling_back=rolling_back):
            reason = (
                f"The data on {learner.address} differs from that on {source.address}, so it was "
                f"not promoted ({comparison.readings[0]})."
            )
            return StepResult(reason, copies_differ=True)
        if rolling_back:
            return _PASSED
        is_unread = any(learner.address in reading.unread for reading in comparison.readings)
        if is_unread or (comparison.agreement is Agreement.UNKNOWN and not comparison.spare):
            return StepResult(comparison.sentence)
        return self._check_comparability(comparison, state)

    def _check_removal(self, node: Node, state: ClusterState) -> StepResult:
        cluster = state.cluster
        healthy = evaluate_health(cluster, self.policy).healthy
        if node not in healthy:
            return _PASSED
        # This is an alarm that the server itself has raised, not a CloudWatch alarm.
        if alarm := why_alarm_blocks_removal(cluster, node):
            return StepResult(alarm)
        comparison, green = self._compare(healthy, state), _select_green(healthy)
        if comparison.agreement is Agreement.DIFFER and state.accepts_data_loss and green:
            comparison = self._compare(green, state)
        if comparison.can_spare(node.address):
            return self._check_comparability(comparison, state)
        reason = comparison.explain_version_fault([other.address for other in green])
        differs = comparison.agreement is Agreement.DIFFER
        return StepResult(reason or comparison.sentence, copies_differ=differs)

    def _compare(self, nodes: Sequence[Node], state: ClusterState) -> Comparison:
        comparison = self.observer.compare_nodes(nodes)
        if comparison is None:
            return replace(
                build_unsupported_comparison(), lacking=tuple(node.address for node in nodes)
            )
        # These members are spare because their checksums are invalid, which no wait would change.
        is_stuck = comparison.agreement is Agreement.UNKNOWN and comparison.spare
        if is_stuck and (state.is_urgent or state.accepts_data_loss):
            return build_unsupported_comparison("some checksums are invalid")
        return comparison

    def _check_comparability(self, comparison: Comparison, state: ClusterState) -> StepResult:
        """Refuse or report a new version whose copies can't be compared with the old ones."""
        nodes = [node for node in state.cluster.nodes if node.role is not RaftRole.NON_MEMBER]
        blue = {node.address for node in nodes if node.colour is Colour.BLUE}
        blue_lacks = not blue.isdisjoint(comparison.lacking)
        is_uncompared = comparison.agreement is Agreement.UNSUPPORTED or blue_lacks
        is_mixed = blue and _select_green(nodes)
        if not (self.capabilities.has_own_snapshots and is_mixed and is_uncompared):
            return _PASSED
        why = comparison.what if not comparison.readings else "the old checksums are invalid"
        if any(node.address in blue and node.server.halted_at for node in nodes):
            why = "the old tasks had halted"
        is_excused = state.is_rollback or state.accepts_data_loss
        if not self.requires_checksums or blue_lacks or is_excused:
            note = f"The new tasks' data was not compared with the old tasks', because {why}."
            return StepResult(refused="", uncompared=note)
        reason = (
            f"The new version's data can't be compared with the old version's, because {why}. Have "
            f"it compute the old version's checksum too. To continue anyway, use {OVERRIDE}"
        )
        return StepResult(reason, copies_differ=True)

    def is_rollback_test_due(self, step: Step, cluster: ClusterObservation) -> bool:
        """Whether this step of a handover to green leaves no blue voter."""
        blue = {node.address for node in cluster.voters if node.colour is Colour.BLUE}
        is_last = step.kind in _REMOVALS and blue <= {step.address}
        return is_last and self.capabilities.has_own_snapshots

    def test_rollback(self, deployment: Deployment, cluster: ClusterObservation) -> StepResult:
        """Have an old task that has left the cluster load the new version's snapshot. Once the last
        old voter has left, a rollback depends on that."""
        if deployment.irreversible or has_blue_failed(deployment, cluster):
            return _PASSED
        reply = self._send_snapshot(cluster)
        has_crashed = reply.status is RestoreStatus.CRASHED
        if reply.misses_original or (has_crashed and not deployment.is_urgent):
            symptom = reply.problem or "it gets different data from them"
            problem = f"The old version can't read the new version's snapshots: {symptom}."
            if deployment.accepts_data_loss:
                return StepResult(refused="", rollback_test=problem)
            advice = "A rollback would get stuck. If that is intended, deploy with --irreversible"
            if deployment.is_urgent:
                advice += " or --accept-data-loss"  # `quorumshift rollback` has only this one
            return StepResult(f"{problem} {advice}", copies_differ=True)
        if reply.is_compared:
            return StepResult(refused="", rollback_test="")
        why = reply.problem or "the two versions have no checksum in common"
        note = f"It was not checked that the old version can read the new snapshots, because {why}."
        is_excused = deployment.is_urgent or deployment.accepts_data_loss
        if reply.status is RestoreStatus.UNAVAILABLE and self.requires_checksums and not is_excused:
            advice = "Deploy again, or use --irreversible if you don't need to roll back"
            return StepResult(f"{note} {advice}", copies_differ=True)
        return StepResult(refused="", rollback_test=note)

    def _send_snapshot(self, cluster: ClusterObservation) -> RestoreReply:
        """Stream a green voter's snapshot to a blue non-member, and retry if that can't run."""
        health = evaluate_health(cluster, self.policy)
        green = _select_green(health.healthy)
        idle = [
            node.address
            for node in cluster.nodes
            if node.colour is Colour.BLUE and node.ready and node.role is RaftRole.NON_MEMBER
            if not node.server.full
        ]
        if not self.tester:
            return RestoreReply(RestoreStatus.MISSING, "snapshots are off")
        # A failed voter must lose its vote without delay.
        if not any(node.colour is Colour.BLUE for node in health.healthy):
            return RestoreReply(RestoreStatus.MISSING, "the last old voter had failed")
        if not (green and idle):
            return RestoreReply(RestoreStatus.MISSING, "no old task was free to run the test")
        # Without leadership transfer, the last blue voter still leads.
        source = health.leader if health.leader in green else green[0]
        deadline = self.clock.now() + ROLLBACK_TEST_SECONDS
        for attempt, pause in enumerate((0.0, *_RETRY_PAUSES)):
            self.clock.sleep(pause)
            seconds = deadline - self.clock.now()
            reply = self.tester.test_copy(source.address, idle[attempt % len(idle)], seconds)
            if reply.status is not RestoreStatus.UNAVAILABLE:
                break
            if self.clock.now() + max(_RETRY_PAUSES) >= deadline:
                why = f"the test takes more than {ROLLBACK_TEST_SECONDS / 60:.0f} minutes"
                return RestoreReply(RestoreStatus.TOO_LARGE, why)
        return reply


def _select_green(nodes: Sequence[Node]) -> list[Node]:
    return [node for node in nodes if node.colour is Colour.GREEN]
