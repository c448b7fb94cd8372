"""Between deployments: moves votes to the tasks, resumes stopped handovers, and replaces nodes.

When a crash, a Spot interruption or a retirement stops a task, its vote stays: it counts for the
quorum and never answers. The task that ECS starts instead has no vote. The handover's planner
repairs that, within the serving task set. It cannot help if a voter is unreachable though its task
runs, or if the observation is inconsistent. The operator is notified if that lasts until the settle
deadline.
"""

from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from quorumshift.domain.cluster.observation import ClusterObservation, Colour, Replacement
from quorumshift.domain.cluster.policy import Capabilities, Policy
from quorumshift.domain.cluster.replacement import (
    ReplacementProgress,
    assess_replacement,
    find_leaving_node,
)
from quorumshift.domain.cluster.state import (
    SAME_CAUSE_SECONDS,
    SAME_PROBLEM_SECONDS,
    find_lost_quorum,
    fingerprint,
)
from quorumshift.domain.deployment.rollback import EndedHandover, Recovery, choose_handover_recovery
from quorumshift.domain.handover.between_deployments import votes_belong_to
from quorumshift.domain.handover.memory import IterationDecision
from quorumshift.domain.handover.steps import LONGEST_SECONDS, PlanDecision
from quorumshift.logs import logger
from quorumshift.ports.deployments import DeploymentReader, Handovers
from quorumshift.ports.tasks import AutoScaling, ServiceSize
from quorumshift.usecases.cluster.handover import Handover
from quorumshift.usecases.deployment.hooks import HookInvocation

if TYPE_CHECKING:
    from quorumshift.usecases.cluster.bootstrap import Bootstrapper


@dataclass(frozen=True, slots=True)
class ReconcileResult:
    """The result of one reconciliation."""

    started: str
    """The name of the new execution, or empty if none is needed or one is already running."""
    reason: str
    """Why it was started, or why not."""
    needs_alert: bool = False
    """Whether the operator must know the reason."""
    blocked: bool = False
    """Whether votes should move, and cannot."""


@dataclass(frozen=True, slots=True)
class Reconciler:
    """Starts a handover when the voters and tasks differ. If there's a ``bootstrapper``, it runs
    first."""

    handover: Handover
    handovers: Handovers
    capabilities: Capabilities
    policy: Policy
    bootstrapper: Bootstrapper | None = None

    def reconcile(self) -> ReconcileResult:
        """Start a handover if the voters don't match the running tasks and no deployment is active.

        If the quorum is lost, the handover waits for it to return, and notifies the operator if it
        doesn't.
        """
        if self.bootstrapper:
            if bootstrap_problem := self.bootstrapper.ensure_bootstrapped():
                return ReconcileResult(started="", reason=bootstrap_problem)
            if not self.policy.reconcile:  # task events come only for the bootstrap
                return ReconcileResult(
                    started="",
                    reason="raft.reconcile is false, and the cluster is already bootstrapped",
                )
        if active := self.handover.find_active_deployment():
            return ReconcileResult(started="", reason=votes_belong_to(active))
        state = self.handover.observe(deployment=None)
        if self.bootstrapper and (loss_reason := self.bootstrapper.report_loss(state.cluster)):
            return ReconcileResult(started="", reason=loss_reason)
        # Imported late: the watchdog and most periodic runs never plan.
        from quorumshift.domain.handover.iteration import next_iteration

        iteration = next_iteration(
            state,
            Colour.BLUE,  # between deployments, the serving tasks count as blue
            last=None,
            last_result=None,
            capabilities=self.capabilities,
            policy=self.policy,
            between_deployments=True,
        )
        if iteration.decision is IterationDecision.DONE:
            return ReconcileResult(started="", reason=iteration.reason)
        if iteration.plan.decision is PlanDecision.BLOCKED and state.cluster.restore:
            # That is intended. If the restore is overdue, the periodic reconciler reports a gap.
            return ReconcileResult(started="", reason=iteration.reason)
        # ``unsupported`` lists the reasons why no change can be made, however long we wait.
        if iteration.plan.decision is PlanDecision.BLOCKED and not find_lost_quorum(state.cluster):
            needs_alert = bool(list_voters_without_task(state.cluster) or state.cluster.unsupported)
            return ReconcileResult(
                started="", reason=iteration.reason, needs_alert=needs_alert, blocked=True
            )
        if self.handovers.running():
            return ReconcileResult(
                started="", reason="another execution is already updating the voters"
            )
        # An unchanged cluster gets a new key every ten minutes, or daily if it has a problem that
        # no step solves.
        has_problem = iteration.problem_since is not None
        deduplication_key = fingerprint(
            state.cluster, SAME_PROBLEM_SECONDS if has_problem else SAME_CAUSE_SECONDS
        )
        return ReconcileResult(self.handovers.reconcile(deduplication_key), iteration.reason)


def list_voters_without_task(cluster: ClusterObservation) -> tuple[str, ...]:
    """Return the addresses of the voters whose task has stopped."""
    return tuple(node.address for node in cluster.voters if node.task is None)


@dataclass(frozen=True, slots=True)
class HandoverResumer:
    """Resumes a handover that somebody stopped, or finds that its hook must be failed instead.

    ``hook.execution`` is the ID of the hook invocation that awaits the handover's result, if any.
    ``LONGEST_SECONDS`` is a handover's time limit.
    """

    deployments: DeploymentReader
    handovers: Handovers

    def try_to_resume(self, ended: EndedHandover, hook: HookInvocation) -> Recovery:
        """Resume an interrupted handover if appropriate, and return what was decided.

        If CodeDeploy is waiting for the hook, any error returns ``Recovery.ANSWER``, which tells
        the caller to fail the hook. Otherwise, the error is raised.
        """
        try:
            return self._decide_and_resume(ended, hook)
        except Exception as error:
            if not hook.execution:
                raise
            logger.error("Could not resume the handover: %s: %s", type(error).__name__, error)
            return Recovery.ANSWER

    def _decide_and_resume(self, ended: EndedHandover, hook: HookInvocation) -> Recovery:
        """Decide how to recover from an ended handover, and resume it if that's the decision.

        If it can't be resumed, decide again as though it had failed instead of being stopped.
        """
        deployment = self.deployments.describe(hook.deployment) if hook.execution else None
        decision = choose_handover_recovery(ended, deployment, LONGEST_SECONDS)
        if decision is not Recovery.RESUME:
            return decision
        if self.handovers.resume(hook.deployment, ended.execution):
            return decision
        return choose_handover_recovery(replace(ended, stopped=False), deployment, LONGEST_SECONDS)


@dataclass(frozen=True, slots=True)
class NodeReplacer:
    """Replaces a node without a deployment.

    It raises the desired count by one, and records which task is leaving. The reconciler then moves
    the votes to the other tasks. Once the node has left, ``quorumshift replace`` resets the
    desired count, or the periodic reconciler does if that command was interrupted.

    ``replacement.tasks`` is the original desired count.
    """

    size: ServiceSize
    scaling: AutoScaling

    def begin(self, replacement: Replacement) -> None:
        """Start replacing a node: record it, suspend auto scaling, and raise the desired count by
        one.

        This is idempotent. The record comes first, so that the periodic reconciler can undo the
        rest after a crash.
        """
        self.size.remember(replacement)
        self.scaling.suspend(build_suspension_name(replacement))
        self.size.change(replacement.tasks, replacement.tasks + 1)

    def follow(
        self, replacement: Replacement, cluster: ClusterObservation, policy: Policy
    ) -> ReplacementProgress | None:
        """Return the progress of the replacement that the caller began, and finish it if it's over.

        A missing record does not mean that the node has left: ECS may not show it yet, or the
        periodic reconciler has given up. Then the task alone shows the progress.
        """
        if cluster.replacement and cluster.replacement.task == replacement.task:
            return self.finish_if_over(cluster, policy)
        return assess_replacement(replacement, replace(cluster, replacement=replacement), policy)

    def finish_if_over(
        self, cluster: ClusterObservation, policy: Policy
    ) -> ReplacementProgress | None:
        """Reset the desired count and resume auto scaling once the node has left or the replacement
        has timed out.

        Returns the replacement's progress, or ``None`` if no node is being replaced.
        """
        replacement = cluster.replacement
        if replacement is None:
            return None
        progress = assess_replacement(replacement, cluster, policy)
        if progress is not ReplacementProgress.MOVING:
            # Lower the count first, so that ECS stops the unlocked task and doesn't replace it.
            self.size.change(replacement.tasks + 1, replacement.tasks)
            if progress is ReplacementProgress.LEFT and find_leaving_node(cluster) is not None:
                self.size.stop(replacement.task, "replaced by the operator (quorumshift replace)")
            self.scaling.resume(build_suspension_name(replacement))
            self.size.forget(replacement)
        return progress


def build_suspension_name(replacement: Replacement) -> str:
    """Return the name under which a replacement suspends automatic scaling."""
    return f"replace-{replacement.task}"
