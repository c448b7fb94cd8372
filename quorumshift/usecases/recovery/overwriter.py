"""Replaces the data of a working cluster with a snapshot.

``domain/recovery/overwrite.py`` describes the steps, and the terms *mark*, *fence*, *holder* and
*target*.
"""

import contextlib
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace

from quorumshift.domain.cluster.observation import ClusterObservation, MemberListSource, Node
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.cluster.unfinished_restore import UNINSTALL, Fence
from quorumshift.domain.errors import ChangeRefused, SnapshotFailed, Transient
from quorumshift.domain.recovery.overwrite import (
    STOPPED_BY_RECOVER,
    HasData,
    ShrinkAction,
    choose_shrink_step,
    is_quorum_gone,
    list_old_tasks,
    why_not_leading,
)
from quorumshift.domain.snapshots.retention import SavedSnapshot
from quorumshift.domain.text import as_sentence, quote_argument
from quorumshift.ports.deployments import Deployments, ExecutionSequence
from quorumshift.ports.raft import Fencing, MemberRestart, SnapshotStore
from quorumshift.ports.system import Clock
from quorumshift.ports.tasks import TaskDiscovery
from quorumshift.usecases.backups.snapshots import SnapshotSaver
from quorumshift.usecases.cluster.observer import PAUSE, Observer, retry_until

_SLOWEST_START_BYTES_PER_SECOND = 10_000_000
"""A server reads its whole database when it starts, so a larger snapshot gets more time."""
_TASK_STOP_SECONDS = 480.0
"""How long a stopped task may run: the load balancer's default deregistration delay of five
minutes, ECS's longest stop timeout of two, and a minute for ECS to report it."""
_FALLBACK_SAVE_SECONDS = 15.0
"""How long saving the holder's data may delay its return after a failed restore."""
_STOP_REASON = f"{STOPPED_BY_RECOVER}: {{}}"
_LOST_WRITES = " Any writes that the restored cluster at {} had acknowledged are lost."


class RestoreFailed(Exception):
    """The snapshot wasn't restored, and the cluster has its previous data. The message says why."""


@dataclass(frozen=True, slots=True)
class Overwriter:
    """Carries out a restore onto a working cluster, or continues an interrupted one.

    ``stop_task``: stops an ECS task, given its ARN and a reason.
    ``why_busy``: describes a deployment or execution in progress, or returns an empty string.
    ``before_new_cluster``: is called just before a new cluster may start.
    ``before_fence``: is called at the same moment, to record that the data is being discarded.
    """

    observer: Observer
    discovery: TaskDiscovery
    raft: Fencing
    tasks: MemberRestart
    snapshots: SnapshotStore
    saver: SnapshotSaver
    stop_task: Callable[[str, str], None]
    why_busy: Callable[[], str]
    clock: Clock
    policy: Policy
    before_new_cluster: Callable[[], None] | None = None
    before_fence: Callable[[], None] | None = None

    def overwrite(self, snapshot: SavedSnapshot, undo: str, deadline: float) -> tuple[Fence, bool]:
        """Restore the snapshot by ``deadline`` (epoch seconds). ``undo`` is the location of the
        safety snapshot. Return the fence, and whether that snapshot has the old cluster's last
        writes, which it lacks only if the holder's task has stopped.

        Raises ``RestoreFailed`` once the previous data is back. After any other error, the restore
        is unfinished, and another call continues it.
        """
        fence = _get_fence(self._observe())
        # A target that an earlier run started may have acknowledged writes since then.
        may_stop_target = fence is None or self._is_empty(fence.target)
        problem = ""
        try:
            if fence is None:
                fence, problem = self._fence_and_upload(snapshot, undo, deadline)
            elif may_stop_target:
                pieces = self.snapshots.read(snapshot.location)
                problem = self._upload(fence.target, snapshot.size, pieces, deadline)
            # The target starts by itself, so this prolongs the outage only if it fails. It can't
            # wait, because a login to the new cluster would replace the only token that a fenced
            # etcd accepts.
            is_starting = may_stop_target and not problem
            brief = min(deadline, self.clock.now() + _FALLBACK_SAVE_SECONDS)
            unsaved = self._save_old_data(fence, deadline if is_starting else brief)
            cluster = self._wait_until_target_leads(fence, snapshot, problem)
            if unsaved and _get_task(cluster, fence.holder):
                unsaved = self._save_old_data(fence, deadline, retries=True)
                cluster = self._wait_until_target_leads(fence, snapshot, problem)
            old_tasks = list_old_tasks(cluster, self._read_data(cluster), fence)
            # Those calls can take seconds, and stopping the holder can't be undone.
            self._wait_until_target_leads(fence, snapshot, problem)
        except RestoreFailed as failure:
            why = self._bring_old_data_back(fence, str(failure), may_stop_target=may_stop_target)
            raise RestoreFailed(why) from None
        if unsaved and (task := _get_task(cluster, fence.holder)):
            raise Transient(
                f"The snapshot was restored, but the old cluster's last writes could not be saved "
                f"from {fence.holder}, so its task keeps running. To try again, follow "
                f"`quorumshift status`. To give those writes up, stop task {task}. {unsaved}"
            )
        self._stop_old_tasks(old_tasks, fence.holder)
        return fence, not unsaved

    def stop_writes(self, location: str, deadline: float) -> None:
        """Fence the cluster for ``uninstall``, and save its data over the final snapshot at
        ``location``. Raises like :meth:`overwrite`."""
        fence = _get_fence(self._observe())
        try:
            if fence is None:
                leader, target = self._shrink(UNINSTALL)
                fence = self._fence(UNINSTALL, target, location, leader)
            if unsaved := self._save_old_data(fence, deadline, retries=True):
                raise RestoreFailed(unsaved)
        except (ChangeRefused, RestoreFailed) as failure:
            why = self._bring_old_data_back(fence, str(failure), may_stop_target=False)
            raise RestoreFailed(why) from None

    def _save_old_data(self, fence: Fence, deadline: float, *, retries: bool = False) -> str:
        """Replace the fence's snapshot with the holder's data, and return the error or an empty
        string. Every command that was printed for that location thus restores the last writes."""

        def save() -> None:
            # A new task could have the holder's address, and the restored data.
            restore = self.raft.observe([fence.holder]).restore
            if restore is None or restore.fence != fence:
                raise Transient(f"{fence.holder} did not respond as the old cluster's last member")
            key = fence.undo.split("/", 3)[-1]  # without s3://BUCKET/
            self.saver.save_from(fence.holder, key, max(deadline - self.clock.now(), PAUSE))

        last_try = self.clock.now() + (self.policy.settle_deadline_seconds if retries else 0)
        try:
            retry_until(save, self.clock, min(deadline, last_try))
        except (SnapshotFailed, Transient) as error:
            return as_sentence(str(error))
        return ""

    def _fence_and_upload(
        self, snapshot: SavedSnapshot, undo: str, deadline: float
    ) -> tuple[Fence, str]:
        """Shrink and fence the cluster, and send the snapshot to the target. Return the fence, and
        the upload's error or an empty string.

        The launcher looks for a quorum only after the last byte. So the cluster is fenced just
        before the last piece, and keeps accepting writes during the transfer.
        """
        leader, target = self._shrink(snapshot.location)
        fences = []

        def fence_cluster() -> None:
            fences.append(self._fence(snapshot.location, target, undo, leader))

        pieces = _call_before_last(self.snapshots.read(snapshot.location), fence_cluster)
        problem = self._upload(target, snapshot.size, pieces, deadline)
        if not fences:
            raise RestoreFailed(problem)
        return fences[0], problem

    def _shrink(self, location: str) -> tuple[str, str]:
        """Mark the cluster, and remove every member but the leader. Return the addresses of the
        leader and the target."""
        deadline = self.clock.now() + 2 * self.policy.settle_deadline_seconds
        was_marked = False
        voters: Sequence[Node] = ()
        while True:
            cluster = self._observe()
            voters = cluster.voters or voters
            if is_quorum_gone(cluster, voters):  # waiting would only delay its recovery
                raise Transient("The quorum was lost before the snapshot could be restored")
            # Look for deployments after the mark exists, because any later one sees the mark.
            is_newly_marked = cluster.restore and not was_marked
            if is_newly_marked and (why := retry_until(self.why_busy, self.clock, deadline)):
                raise RestoreFailed(why)
            was_marked = cluster.restore is not None  # an election may end a mark
            step = choose_shrink_step(cluster, self._read_data(cluster), self.policy)
            problem = step.subject if step.action is ShrinkAction.WAIT else ""
            try:
                if step.action is ShrinkAction.FENCE:
                    return step.leader, step.subject
                if step.action is ShrinkAction.MARK:
                    self.raft.mark_restore(location, step.leader, int(self.clock.now()))
                elif step.action is ShrinkAction.REMOVE:
                    self.raft.remove(step.subject, [step.leader])
            except (ChangeRefused, Transient) as error:
                problem = as_sentence(str(error))
            if self.clock.now() >= deadline:
                raise RestoreFailed(f"The cluster could not be reduced to one node. {problem}")
            if problem:
                self.clock.sleep(PAUSE)

    def _fence(self, location: str, target: str, undo: str, leader: str) -> Fence:
        """Stop the cluster's writes, and return the fence as the leader reports it. Raises
        ``ChangeRefused`` unless the leader shows that it has lost its quorum for good."""
        for prepare in filter(None, (self.before_fence, self.before_new_cluster)):
            prepare()
        fence, problem = Fence(target, undo, int(self.clock.now())), ""
        try:
            self.raft.fence(location, fence, leader)
        except (ChangeRefused, Transient) as error:  # after a lost reply, it may have worked
            problem = str(error)
        view = self.raft.observe([leader])
        found = view.restore.fence if view.restore else None
        if not found or found != replace(fence, holder=leader, holder_id=found.holder_id):
            raise ChangeRefused(f"The cluster's writes could not be stopped. {problem}")
        return found

    def _upload(self, target: str, size: int, pieces: Iterable[bytes], deadline: float) -> str:
        """Send the snapshot to the target, and return the error or an empty string. After an error,
        only the target can tell whether it's starting a cluster."""
        try:
            self.tasks.restore(target, size, pieces, deadline - self.clock.now())
        except (ChangeRefused, SnapshotFailed, Transient) as error:
            return as_sentence(str(error).strip())
        return ""

    def _wait_until_target_leads(
        self, fence: Fence, snapshot: SavedSnapshot, problem: str
    ) -> ClusterObservation:
        """Wait for the restored member, and return its cluster. ``problem`` is the upload's error,
        if there was one."""
        target = fence.target
        start_seconds = snapshot.size / _SLOWEST_START_BYTES_PER_SECOND
        deadline = self.clock.now() + self.policy.settle_deadline_seconds + start_seconds
        while True:
            cluster = self._observe()
            if not (why := why_not_leading(cluster, fence, self.policy)):
                return cluster
            if not _get_task(cluster, target):
                raise RestoreFailed(f"The task at {target} stopped while it loaded the snapshot.")
            if self._is_empty(target) or self.clock.now() >= deadline:
                raise RestoreFailed(problem or f"{why} Check the logs of the task at {target}.")
            self.clock.sleep(PAUSE)

    def _stop_old_tasks(self, tasks: Sequence[str], holder: str) -> None:
        """Stop the holder, and wait until ECS shows that, so that the reconciler can begin."""
        deadline = self.clock.now() + self.policy.settle_deadline_seconds
        reason = _STOP_REASON.format("its data was replaced with a snapshot")
        for task in tasks:
            self._stop(task, reason)
        while self._observe().restore:
            if self.clock.now() >= deadline:
                raise Transient(f"ECS has not begun to stop the task at {holder}")
            self.clock.sleep(PAUSE)

    def _bring_old_data_back(self, fence: Fence | None, why: str, *, may_stop_target: bool) -> str:
        """Undo the fence and the mark, as far as they exist. ``why`` says what has failed. Return
        it together with what was lost."""
        try:
            if fence := fence or _get_fence(self._observe()):
                if fence.target != UNINSTALL:
                    self._end_target(fence.target, may_stop=may_stop_target)
                    if not self._is_empty(fence.target):  # nothing shows whether it served clients
                        why += _LOST_WRITES.format(fence.target)
                self.tasks.restart_alone(fence.holder, fence.holder_id)
            self.remove_mark()
        except (ChangeRefused, Transient) as error:
            raise Transient(f"{why} The previous data is not back yet: {error}") from None
        return why

    def _end_target(self, target: str, *, may_stop: bool) -> None:
        """Wait until no cluster can run at the target's address, stopping its task if necessary."""
        deadline = self.clock.now() + _TASK_STOP_SECONDS
        stopped = ""
        while not self._is_empty(target):
            roster = retry_until(lambda: self.discovery.roster(None), self.clock, deadline)
            running = next((task.arn for task in roster.tasks if task.address == target), "")
            if not running and target not in roster.stopping:
                return
            if running and not may_stop:
                raise ChangeRefused(
                    f"{target} may have accepted writes since an earlier run restored it. If it "
                    f"can't be repaired, stop task {running} and run this command again"
                )
            if running and not stopped:
                self._stop(running, _STOP_REASON.format("it could not restore the snapshot"))
                stopped = running
            if self.clock.now() >= deadline:
                raise Transient(f"the task at {target} has not stopped")
            self.clock.sleep(PAUSE)

    def remove_mark(self) -> None:
        """Wait until the old cluster has a quorum, and remove the mark if it has one."""
        deadline = self.clock.now() + self.policy.settle_deadline_seconds
        while True:
            cluster = self._observe()
            if cluster.membership is MemberListSource.CONFIRMED:
                if cluster.restore is None:
                    return
                with contextlib.suppress(ChangeRefused, Transient):
                    self.raft.unmark_restore([node.address for node in cluster.voters])
            if self.clock.now() >= deadline:
                raise Transient("the old cluster has not regained its quorum")
            self.clock.sleep(PAUSE)

    def _observe(self) -> ClusterObservation:
        deadline = self.clock.now() + self.policy.settle_deadline_seconds
        return retry_until(lambda: self.observer.observe(deployment=None), self.clock, deadline)

    def _stop(self, task: str, reason: str) -> None:
        deadline = self.clock.now() + self.policy.settle_deadline_seconds
        retry_until(lambda: self.stop_task(task, reason), self.clock, deadline)

    def _read_data(self, cluster: ClusterObservation) -> HasData:
        return self.tasks.have_data([node.address for node in cluster.nodes if node.task])

    def _is_empty(self, address: str) -> bool:
        return self.tasks.have_data([address])[address] is False


def describe_deployment_activity(executions: ExecutionSequence, deployments: Deployments) -> str:
    """Describe the execution or deployment that a restore must wait for, or return an empty string.

    An execution counts even while it only builds, because it may already have checked the cluster.
    """
    if name := executions.last("RUNNING").name:
        argument = quote_argument(name)
        return (
            f"Execution {name} is running. Wait for it (`quorumshift watch {argument}`) or stop it "
            f"(`quorumshift stop {argument}`), then try again."
        )
    if deployment := deployments.active():
        return (
            f"Deployment {deployment} has not ended. Run `quorumshift status` to see how to end "
            "it, then try again."
        )
    return ""


def _get_fence(cluster: ClusterObservation) -> Fence | None:
    return cluster.restore.fence if cluster.restore else None


def _get_task(cluster: ClusterObservation, address: str) -> str | None:
    """Return the ARN of the task at this address, unless it's stopping."""
    node = cluster.node(address)
    return node.task if node else None


def _call_before_last(pieces: Iterable[bytes], action: Callable[[], None]) -> Iterator[bytes]:
    """Yield the pieces, and call ``action`` when all but the last have been consumed."""
    held = b""
    for piece in filter(None, pieces):
        if held:
            yield held
        held = piece
    action()
    yield held
