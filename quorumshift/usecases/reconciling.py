"""Between deployments: moves votes to the tasks, resumes stopped handovers, and replaces nodes.

When a crash, a Spot interruption or a retirement stops a task, its vote stays: it counts for the
quorum and never answers. The task that ECS starts instead has no vote. The handover's planner
repairs that, within the serving task set. It cannot help if a voter is unreachable though its task
runs, or if the observation is inconsistent. The operator is notified if that lasts until the settle
deadline.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from quorumshift.domain.cluster.observation import ClusterObservation, Colour, Replacement
from quorumshift.domain.cluster.policy import Capabilities, Policy
from quorumshift.domain.cluster.replacement import ReplacementProgress, leaving_node, progress_of
from quorumshift.domain.cluster.state import (
    SAME_CAUSE_SECONDS,
    SAME_PROBLEM_SECONDS,
    find_lost_quorum,
    fingerprint,
)
from quorumshift.domain.handover.between_deployments import votes_belong_to
from quorumshift.domain.handover.memory import IterationDecision
from quorumshift.domain.handover.steps import LONGEST_SECONDS, PlanDecision
from quorumshift.domain.recovery.rollback import EndedHandover, Recovery, recovery_of
from quorumshift.logs import logger
from quorumshift.ports.deployments import DeploymentReader, Handovers
from quorumshift.ports.tasks import AutoScaling, ServiceSize
from quorumshift.usecases.handover import Handover
from quorumshift.usecases.hooks import HookInvocation

if TYPE_CHECKING:
    from quorumshift.usecases.bootstrap import Bootstrapper


@dataclass(frozen=True, slots=True)
class Reconciled:
    """The result of one reconciliation."""

    started: str
    """The name of the execution that was started; empty: none is needed, or one runs already."""
    reason: str
    """Why it was started, or why not."""
    alarming: bool = False
    """Whether the operator must know the reason."""
    blocked: bool = False
    """Whether votes should move, and cannot."""


@dataclass(frozen=True, slots=True)
class Reconciler:
    """Starts a handover when votes and tasks differ. ``bootstrapper``: runs first, if there is
    one."""

    handover: Handover
    handovers: Handovers
    capabilities: Capabilities
    policy: Policy
    bootstrapper: Bootstrapper | None = None

    def reconcile(self) -> Reconciled:
        """Start an execution of ``handover`` if a vote is not where a task is. Without a quorum the
        execution waits for it to come back, and otherwise notifies the operator."""
        if self.bootstrapper:
            if missing := self.bootstrapper.ensure():
                return Reconciled("", missing)
            if not self.policy.reconcile:  # task events come only for the bootstrap
                return Reconciled(
                    "", "raft.reconcile is false, and the cluster is already bootstrapped"
                )
        if busy := self.handover.busy():
            return Reconciled("", votes_belong_to(busy))
        state = self.handover.observe(None)
        if self.bootstrapper and (lost := self.bootstrapper.report_loss(state.cluster)):
            return Reconciled("", lost)
        # Imported late: the watchdog and most periodic runs never plan.
        from quorumshift.domain.handover.iteration import next_iteration

        found = next_iteration(
            state, Colour.BLUE, None, None, self.capabilities, self.policy, between_deployments=True
        )
        if found.decision is IterationDecision.DONE:
            return Reconciled("", found.reason)
        if found.plan.decision is PlanDecision.BLOCKED and not find_lost_quorum(state.cluster):
            alarming = bool(voters_without_task(state.cluster) or state.cluster.unsupported)
            return Reconciled("", found.reason, alarming=alarming, blocked=True)
        if self.handovers.running():
            return Reconciled("", "another execution is already updating the voters")
        troubled = found.problem_since is not None
        cause = fingerprint(state.cluster, SAME_PROBLEM_SECONDS if troubled else SAME_CAUSE_SECONDS)
        return Reconciled(self.handovers.reconcile(cause), found.reason)


def voters_without_task(cluster: ClusterObservation) -> tuple[str, ...]:
    """Addresses of the voters whose task has stopped."""
    return tuple(node.address for node in cluster.voters if node.task is None)


@dataclass(frozen=True, slots=True)
class HandoverResumer:
    """Resumes a handover that somebody stopped, or finds that its hook must be failed instead."""

    deployments: DeploymentReader
    handovers: Handovers

    def after(self, ended: EndedHandover, hook: HookInvocation) -> Recovery:
        """Resume the handover if that makes sense, and return what was decided.

        If CodeDeploy waits for a result it must get one, so every error here ends in ``ANSWER``.
        Raises only if nobody waits.
        """
        try:
            return self._after(ended, hook)
        except Exception as error:
            if not hook.execution:
                raise
            logger.error("Could not resume the handover: %s: %s", type(error).__name__, error)
            return Recovery.ANSWER

    def _after(self, ended: EndedHandover, hook: HookInvocation) -> Recovery:
        deployment = self.deployments.describe(hook.deployment) if hook.execution else None
        found = recovery_of(ended, deployment, LONGEST_SECONDS)
        if found is not Recovery.RESUME:
            return found
        if self.handovers.resume(hook.deployment, ended.execution):
            return found
        return recovery_of(replace(ended, stopped=False), deployment, LONGEST_SECONDS)


@dataclass(frozen=True, slots=True)
class NodeReplacer:
    """Replaces a node without a deployment.

    It raises the desired count by one, and records which task leaves. The votes then follow the
    tasks, as always between deployments, and leave that one out. Whoever sees that it has left
    restores the desired count: the command, or the periodic reconciler if the command has died.
    """

    size: ServiceSize
    scaling: AutoScaling

    def begin(self, replacement: Replacement) -> None:
        """Raise the desired count by one, and have the node leave. Idempotent.

        The record comes first: with it the periodic reconciler puts everything back, whatever
        happens next.
        """
        self.size.remember(replacement)
        self.scaling.suspend(scaling_name(replacement))
        self.size.change(replacement.tasks, replacement.tasks + 1)

    def follow(
        self, ours: Replacement, seen: ClusterObservation, policy: Policy
    ) -> ReplacementProgress | None:
        """Like :meth:`finish_if_over`, for whoever has begun ``ours``.

        A missing record does not mean that the node has left: ECS may not show it yet, or the
        periodic reconciler has given up. Then the task alone shows the progress.
        """
        if seen.replacement and seen.replacement.task == ours.task:
            return self.finish_if_over(seen, policy)
        return progress_of(ours, replace(seen, replacement=ours), policy)

    def finish_if_over(
        self, seen: ClusterObservation, policy: Policy
    ) -> ReplacementProgress | None:
        """Finish the replacement if the node has left, or if it took too long. Returns
        its progress; ``None``: no node is replaced."""
        found = seen.replacement
        if found is None:
            return None
        progress = progress_of(found, seen, policy)
        if progress is not ReplacementProgress.MOVING:
            # The count first: then ECS itself stops the task that is not locked, and starts none.
            self.size.change(found.tasks + 1, found.tasks)
            if progress is ReplacementProgress.LEFT and leaving_node(seen) is not None:
                self.size.stop(found.task, "replaced by the operator (quorumshift replace)")
            self.scaling.resume(scaling_name(found))
            self.size.forget(found)
        return progress


def scaling_name(replacement: Replacement) -> str:
    """Return the name under which a replacement suspends automatic scaling."""
    return f"replace-{replacement.task}"
