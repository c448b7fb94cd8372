"""Recovers a cluster that has lost its quorum, or replaces a working cluster's data on request.

Recovery prefers a surviving node's data to a snapshot, which is older. It restarts the server
through a port on the running task, because a new revision's tasks would have empty disks. The
Lambda function sends the snapshot to the task, so that no task needs access to the bucket.
"""

import contextlib
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import cast

from quorumshift.domain.cluster.degraded import explain_rejected_writes, suggest_override
from quorumshift.domain.cluster.health import evaluate_health
from quorumshift.domain.cluster.observation import ClusterObservation, MemberListSource
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.deployment.progress import DeploymentStatus
from quorumshift.domain.errors import ChangeRefused, SnapshotFailed, Transient
from quorumshift.domain.recovery.overwrite import (
    WITHOUT_UNDO,
    HasData,
    plan_continuation,
    plan_overwrite,
    plan_resumption,
    refuse_overwrite,
)
from quorumshift.domain.recovery.quorum_recovery import (
    Recovered,
    RecoveryDecision,
    RecoveryPlan,
    WriteStop,
    plan_restore,
    wait_for_empty_deployment,
)
from quorumshift.domain.recovery.supervised import plan_around_stuck_nodes, plan_skip
from quorumshift.domain.snapshots.occasions import (
    CompletedRestore,
    RestoreChoice,
    build_restored_snapshot_key,
    find_unsettled_safety_snapshot,
    list_default_candidates,
)
from quorumshift.domain.snapshots.retention import SavedSnapshot
from quorumshift.ports.deployments import Deployments
from quorumshift.ports.raft import CutOffs, MemberRestart, SnapshotStore, SupervisedRestart
from quorumshift.ports.system import Clock
from quorumshift.usecases.backups.snapshots import SnapshotSaver
from quorumshift.usecases.cluster.bootstrap import Bootstrapper
from quorumshift.usecases.cluster.observer import PAUSE, Observer, retry_until
from quorumshift.usecases.recovery.overwriter import Overwriter, RestoreFailed
from quorumshift.usecases.recovery.restore_checks import RestoreChecks
from quorumshift.usecases.repairs.reconcile import Reconciler

_AFTER_RESTORE_SECONDS = 30.0
"""Seconds reserved after a restore, to check that the member leads and have the others join."""


@dataclass(frozen=True, slots=True)
class QuorumRecovery:
    """Plans and carries out the recovery of a lost quorum.

    ``restart``: restarts a member as a single-node cluster, or is ``None`` if the service can't.
    ``snapshots``: ``None`` if the service saves no snapshots.
    ``bootstrapper``: ``None`` if the service bootstraps itself.
    ``overwriter``: ``None`` if a snapshot can't replace the data of a working cluster.
    ``find_empty_deployment``: returns the ID of a running deployment that started without a
    cluster, if any. It's ``None`` for an engine that has no such deployments.
    ``checks``: ``None`` unless the service can restore snapshots.
    ``saver``: saves the restored data, or is ``None`` if the service saves no snapshots.
    ``before_change``: is called with the confirmed plan, once nothing can refuse it.
    ``cut_offs``: ``None`` unless quorumshift manages the server's users.
    """

    observer: Observer
    restart: MemberRestart | None
    snapshots: SnapshotStore | None
    reconciler: Reconciler
    clock: Clock
    policy: Policy
    bootstrapper: Bootstrapper | None = None
    overwriter: Overwriter | None = None
    find_empty_deployment: Callable[[], str] | None = None
    checks: RestoreChecks | None = None
    saver: SnapshotSaver | None = None
    before_change: Callable[[RecoveryPlan], None] | None = None
    cut_offs: CutOffs | None = None
    snapshot_location: str = ""
    """The location of the snapshot to restore. If it's empty, the default snapshot is used."""
    may_overwrite: bool = False
    """Whether the operator wants that snapshot restored even though the cluster has its data."""
    undo_location: str = ""
    """The location of the safety snapshot, which must exist before any data is overwritten."""
    accepts_data_loss: bool = False
    """Whether the operator gives up data that this snapshot lacks, or that a stuck node has."""

    def plan(self) -> RecoveryPlan:
        """Plan the recovery, without changing anything. Raises ``Transient``."""
        return self.preview().plan

    def preview(self) -> Recovered:
        """Return the plan, and any reason why the cluster rejects writes despite its quorum.

        ECS keeps replacing tasks that cannot join, and a new task is unreachable for a moment. So
        this polls until all answer, or the deadline passes.
        """
        deadline = self.clock.now() + self.policy.settle_deadline_seconds
        while True:
            cluster = self.observer.observe(deployment=None)
            plan = self._plan_from(cluster)
            if self.checks:
                plan = self.checks.review(plan, cluster, is_default=not self.snapshot_location)
            if plan.decision is RecoveryDecision.NOTHING:
                return Recovered(plan, rejects_writes=explain_rejected_writes(cluster))
            if not plan.starting or self.clock.now() >= deadline:
                return Recovered(self._name_cut_offs(plan))
            self.clock.sleep(PAUSE)

    def _name_cut_offs(self, plan: RecoveryPlan) -> RecoveryPlan:
        if not (self.cut_offs and plan.snapshot) or plan.unfinished:
            return plan
        text = self.cut_offs.preview(plan.address if plan.overwrites else "")
        return replace(plan, costs=(*plan.costs, text)) if text else plan

    def _plan_from(self, cluster: ClusterObservation) -> RecoveryPlan:
        """Plan the recovery for one observation. It prefers finishing a restore, then a surviving
        voter's data, then a snapshot, and then an empty cluster."""
        if restore := cluster.restore:
            if restore.is_uninstall:
                return plan_resumption(cluster, restore, self.policy)
            if not (self.may_overwrite and self.snapshot_location == restore.snapshot):
                text = restore.explain(restore.advice)
                return RecoveryPlan(RecoveryDecision.WAIT, text, unfinished=restore)
            # If the snapshot has been deleted, the restore fails and brings the old data back.
            deleted = SavedSnapshot(restore.snapshot, saved_at="an unknown time", size=0)
            return plan_continuation(cluster, self._find(restore.snapshot) or deleted, self.policy)
        running = [node.address for node in cluster.nodes if node.task or node.stopping]
        data = self.restart.have_data(running) if self.restart else None
        plan = plan_around_stuck_nodes(
            cluster,
            data,
            accepts_data_loss=self.accepts_data_loss,
            prefers_snapshot=bool(self.snapshot_location),
        )
        if plan.decision is RecoveryDecision.NOTHING and self.restart:
            plan = self._plan_skip(cluster) or plan
        if plan.decision is RecoveryDecision.NOTHING and self.overwriter:
            snapshot = self._find(self.snapshot_location) if self.may_overwrite else None
            if snapshot is None:
                return replace(plan, can_overwrite=True)
            if why := self.overwriter.why_busy():
                return refuse_overwrite(why)
            plan = plan_overwrite(
                cluster, data or {}, snapshot, self.policy, accepts_data_loss=self.accepts_data_loss
            )
            why = self.overwriter.raft.why_cannot_fence(plan.address) if plan.overwrites else ""
            return refuse_overwrite(why) if why else plan
        if not plan.all_lost:
            has_state = plan.decision is RecoveryDecision.RESTART and not plan.loads_bad_snapshot
            return replace(plan, can_be_saved=has_state and self.snapshots is not None)
        if data and plan.retires:
            data = {**data, **dict.fromkeys(plan.retires, False)}
        plan = self._plan_after_total_loss(plan, cluster, data)
        if self.find_empty_deployment is None:
            return plan
        if deployment := self.find_empty_deployment():
            return wait_for_empty_deployment(deployment)
        if plan.confirmation_key:
            return plan
        return replace(plan, reason=suggest_override(plan.reason, cluster, self.policy))

    def _plan_skip(self, cluster: ClusterObservation) -> RecoveryPlan | None:
        """Plan to leave out a halting command, unless the operator wants a snapshot instead, or a
        deployment may be about to apply it."""
        if self.snapshot_location:
            return None
        plan = plan_skip(cluster, self.policy, accepts_data_loss=self.accepts_data_loss)
        if plan and self.overwriter and (why := self.overwriter.why_busy()):
            return RecoveryPlan(RecoveryDecision.WAIT, f"The cluster has halted. {why}")
        return plan

    def _plan_after_total_loss(
        self, plan: RecoveryPlan, cluster: ClusterObservation, data: HasData | None
    ) -> RecoveryPlan:
        """Amend the plan to restore a snapshot or, if there is none, to bootstrap anew."""
        saved = self.snapshots.newest_first() if self.snapshots else ()
        if self.snapshots and data is not None:
            named = [snapshot for snapshot in saved if snapshot.location == self.snapshot_location]
            candidates = named if self.snapshot_location else list_default_candidates(saved)
            snapshot = next(iter(candidates), None)
            was_restoring = find_unsettled_safety_snapshot(saved) is not None
            plan = plan_restore(plan, cluster, data, snapshot, was_restoring=was_restoring)
        if self.bootstrapper is None:
            return plan
        return self.bootstrapper.plan(plan, cluster, has_snapshot=bool(saved))

    def _find(self, location: str) -> SavedSnapshot | None:
        saved = self.snapshots.newest_first() if self.snapshots and location else ()
        return next((snapshot for snapshot in saved if snapshot.location == location), None)

    def recover(self, confirmation_key: str, seconds: float) -> Recovered:
        """Carry out the recovery that the operator agreed to, then have the other tasks join.

        ``confirmation_key`` identifies the agreed plan, and nothing changes unless a new
        observation leads to the same plan. A quorum counts as lost only if a second observation, a
        stabilisation period later, agrees. ``seconds`` is the caller's remaining time, which limits
        a restore.

        Raises ``ChangeRefused`` if the task refuses, ``SnapshotFailed``, and ``Transient`` if the
        task doesn't respond or become the leader in time.
        """
        restore_deadline = self.clock.now() + seconds - _AFTER_RESTORE_SECONDS
        plan = self.plan()
        if not confirmation_key or plan.confirmation_key != confirmation_key:
            return Recovered(plan)
        new_snapshot = None if plan.unfinished else plan.snapshot
        if new_snapshot and self.checks and (why := self.checks.why_damaged(new_snapshot)):
            return Recovered(replace(refuse_overwrite(why), all_lost=plan.all_lost))
        if plan.overwrites and plan.snapshot and self.overwriter:
            return self._overwrite(self.overwriter, plan, plan.snapshot, restore_deadline)
        self.clock.sleep(self.policy.stabilisation_seconds)
        plan = self.plan()
        if plan.confirmation_key != confirmation_key:
            return Recovered(plan)
        if self.before_change:
            self.before_change(plan)
        if plan.snapshot:
            self._record_choice()
        if self.bootstrapper and plan.decision is RecoveryDecision.BOOTSTRAP:
            self.bootstrapper.start_over(plan)
        elif self.restart and (plan.unfinished is None or plan.unfinished.fence):
            self._start_single_node_cluster(self.restart, plan, restore_deadline)
        if plan.snapshot:
            return self._finish_restore(Recovered(plan, done=True), restore_deadline)
        if self.overwriter and plan.decision is RecoveryDecision.RESTART:
            self.overwriter.remove_mark()  # of an uninstall, or a restore that lost the quorum
        return self._regrow(Recovered(plan, done=True))

    def _overwrite(
        self, overwriter: Overwriter, plan: RecoveryPlan, snapshot: SavedSnapshot, deadline: float
    ) -> Recovered:
        """Replace the cluster's data with the snapshot, or bring the previous data back."""
        if plan.can_be_saved and (why := self._why_no_undo()):
            return Recovered(refuse_overwrite(why))
        needs_test = plan.can_be_saved and not self.accepts_data_loss
        if needs_test and (why := self._why_lossy(self.undo_location, deadline)):
            return Recovered(refuse_overwrite(f"{why} {WITHOUT_UNDO}"))
        if self.before_change:
            self.before_change(plan)
        overwriter = replace(overwriter, before_fence=self._record_choice)
        try:
            fence, has_last_writes = overwriter.overwrite(snapshot, self.undo_location, deadline)
        except RestoreFailed as failure:
            return self._regrow(Recovered(plan, failure=str(failure)))
        result = Recovered(
            replace(plan, address=fence.target), done=True, undo=self._find(fence.undo)
        )
        if not has_last_writes:
            caution = (
                f"The task at {fence.holder} stopped during the restore, so the safety snapshot "
                "may lack the last writes that the old cluster accepted."
            )
            result = replace(result, caution=caution)
        return self._finish_restore(result, deadline)

    def stop_writes(self, location: str, seconds: float) -> WriteStop:
        """Stop the cluster's writes for ``uninstall``, and save its data over the final snapshot at
        ``location``. Without a location, only report whether that's possible. Raises
        ``Transient``."""
        if self.overwriter is None:
            return WriteStop()
        deadline = self.clock.now() + seconds - _AFTER_RESTORE_SECONDS
        cluster = self.observer.observe(deployment=None)
        restore, leader = cluster.restore, evaluate_health(cluster, self.policy).leader
        if restore and not restore.is_uninstall:
            return WriteStop(is_possible=True, failure=restore.explain(restore.advice))
        if leader and (why := self.overwriter.raft.why_cannot_fence(leader.address)):
            return WriteStop(failure=why)
        if location and not restore and (why := self._why_lossy(location, deadline)):
            return WriteStop(is_possible=True, failure=why)
        try:
            if location:
                self.overwriter.stop_writes(location, deadline)
        except RestoreFailed as failure:
            with contextlib.suppress(Transient):  # the periodic reconciler regrows it too
                self.reconciler.reconcile()
            return WriteStop(is_possible=True, failure=f"{failure} The cluster accepts writes.")
        stopped_for = restore.fence.undo if restore and restore.fence else location
        return WriteStop(is_possible=True, location=stopped_for)

    def _why_lossy(self, location: str, deadline: float) -> str:
        """See ``RestoreChecks.why_lossy``. Most of the time is kept for what follows the test."""
        if not (self.checks and self.checks.tester and (snapshot := self._find(location))):
            return ""
        cluster = self.observer.observe(deployment=None)
        return self.checks.why_lossy(snapshot, cluster, (deadline - self.clock.now()) / 3)

    def _why_no_undo(self) -> str:
        """Read the safety snapshot back, and return why it can't be trusted, or an empty string."""
        if (safety := self._find(self.undo_location)) is None:
            return "No safety snapshot of the current data exists."
        if self.checks is None or self.checks.why_damaged(safety):
            return f"The safety snapshot {safety.location} could not be verified. Try again."
        return ""

    def _record_choice(self) -> None:
        """Record the snapshot that the operator named, so that no later recovery returns to the
        discarded data by default, even if the restored data is never saved."""
        if self.checks and self.snapshot_location:
            self.checks.record_choice(RestoreChoice(self.snapshot_location, self.clock.now()))

    def _finish_restore(self, result: Recovered, deadline: float) -> Recovered:
        """Test a write, and have the other tasks join. If the operator chose the snapshot, save the
        restored data too, so that the latest snapshot isn't the data that they discarded."""
        address = result.plan.address
        if self.cut_offs:
            result = replace(result, kept_out=self.cut_offs.confirm(address))
        inspector = self.checks.raft if self.checks else None
        write_error = inspector.try_write(address) if inspector else ""
        result = self._regrow(result)
        if self.checks and result.plan.snapshot:
            self.checks.record_completion(CompletedRestore(result.plan.snapshot, self.clock.now()))
            data_loss = self.checks.explain_data_loss(result.plan.snapshot, address)
            result = replace(result, data_loss=data_loss)
        if write_error and not result.rejects_writes:
            text = f"A test write to {address} failed ({write_error}). Check the task's logs."
            result = replace(result, rejects_writes=text)
        if self.saver and self.snapshot_location:
            now = self.clock.now()
            try:
                self.saver.save(build_restored_snapshot_key(now), deadline - now, address)
            except (SnapshotFailed, Transient) as error:
                settled_by = self.clock.now() + self.policy.settle_deadline_seconds
                retry_until(self._observe_quorum, self.clock, settled_by)  # that may be the cause
                text = (
                    "If every task is lost before the next snapshot, pass the same --snapshot "
                    f"again, because the restored data could not be saved: {error}."
                )
                result = replace(result, caution=f"{result.caution} {text}".strip())
        return result

    def _regrow(self, result: Recovered) -> Recovered:
        """Have the other tasks join, and add how they will and whether writes are rejected."""
        deadline = self.clock.now() + self.policy.settle_deadline_seconds
        reconcile_result = retry_until(self.reconciler.reconcile, self.clock, deadline)
        cluster = retry_until(self._observe_quorum, self.clock, deadline)
        return replace(
            result, next=reconcile_result.reason, rejects_writes=explain_rejected_writes(cluster)
        )

    def _observe_quorum(self) -> ClusterObservation:
        """Observe the recovered cluster. Raises ``Transient`` unless it still has its quorum."""
        cluster = self.observer.observe(deployment=None)
        if cluster.membership_unknown:
            raise Transient(
                "The cluster started, but no longer responds. Any writes that it had acknowledged "
                "may be lost"
            )
        return cluster

    def _start_single_node_cluster(
        self, restart: MemberRestart, plan: RecoveryPlan, restore_deadline: float
    ) -> None:
        """Restart the chosen node as the only voter, from its own data or a snapshot, and wait for
        it."""
        supervised = cast("SupervisedRestart", restart)  # no other server is halted or stuck
        for address in plan.retires:
            supervised.retire(address)
        if plan.skips or plan.loads_bad_snapshot:
            supervised.restart_alone(
                plan.address,
                plan.raft_id,
                skip=plan.skips,
                accepts_data_loss=self.accepts_data_loss,
            )
        elif plan.snapshot is None:
            restart.restart_alone(plan.address, plan.raft_id)
        elif self.snapshots is not None:
            chunks = self.snapshots.read(plan.snapshot.location)
            seconds_left = restore_deadline - self.clock.now()
            restart.restore(plan.address, plan.snapshot.size, chunks, seconds_left)
        # This retries AWS errors itself: a second invocation would find a quorum and do nothing.
        self._wait_until_only_voter(restart, plan)

    def _wait_until_only_voter(self, restart: MemberRestart, plan: RecoveryPlan) -> None:
        """Wait until the restarted node is the only voter. Raises ``Transient`` after the
        deadline, and ``ChangeRefused`` if the task has given up on the snapshot."""
        deadline = self.clock.now() + self.policy.settle_deadline_seconds
        while True:
            cluster = retry_until(
                lambda: self.observer.observe(deployment=None), self.clock, deadline
            )
            if _is_only_voter(cluster, plan.address):
                return
            if plan.snapshot and restart.have_data([plan.address])[plan.address] is False:
                raise ChangeRefused(
                    f"{plan.address} could not start from {plan.snapshot.location}, and is empty "
                    "again. Check the task's logs, or choose another snapshot with --snapshot"
                )
            if self.clock.now() >= deadline:
                advice = " ".join(cluster.unsupported) or "Check the task's logs."
                raise Transient(
                    f"{plan.address} is restarting as a single-node cluster but has not become the "
                    f"leader yet. {advice} Then run `quorumshift recover` again"
                )
            self.clock.sleep(PAUSE)


def _is_only_voter(cluster: ClusterObservation, address: str) -> bool:
    """Return whether the confirmed member list has ``address`` as its only voter."""
    confirmed = cluster.membership is MemberListSource.CONFIRMED
    return confirmed and [node.address for node in cluster.voters] == [address]


def find_running_empty_deployment(deployments: Deployments) -> str:
    """Return the ID of the running deployment if it started without a cluster, or an empty string.

    Its rollback doesn't count, because that may wait forever for tasks that can't start.
    """
    if not (active := deployments.active()):
        return ""
    deployment = deployments.describe_briefly(active)
    is_running = deployment.progress is DeploymentStatus.RUNNING and not deployment.undoes
    return active if is_running and deployment.starts_empty else ""
