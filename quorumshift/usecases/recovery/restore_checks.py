"""Checks that a restore can work, before anything changes."""

import contextlib
import shlex
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace

from quorumshift.domain.cluster.launchers import (
    REBUILD_ADVICE,
    Launchers,
    describe_outdated,
    why_cannot_overwrite,
)
from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.errors import SnapshotFailed, Transient
from quorumshift.domain.recovery.overwrite import refuse_overwrite
from quorumshift.domain.recovery.quorum_recovery import RecoveryDecision, RecoveryPlan
from quorumshift.domain.snapshots.integrity import is_intact
from quorumshift.domain.snapshots.occasions import (
    CompletedRestore,
    RestoreChoice,
    list_default_candidates,
    list_own_snapshots,
)
from quorumshift.domain.snapshots.refusals import (
    explain_wrong_hash,
    why_no_default,
    why_over_quota,
    why_too_new,
)
from quorumshift.domain.snapshots.restore_test import (
    SPOILED_MANUAL,
    Checksums,
    RestoreStatus,
    SnapshotHeader,
    checksums_differ,
    compute_test_seconds,
)
from quorumshift.domain.snapshots.retention import HOUR_SECONDS, SavedSnapshot, parse_saved_at
from quorumshift.domain.text import as_sentence
from quorumshift.logs import logger
from quorumshift.ports.raft import RestoreInspector, RestoreTester, SnapshotStore
from quorumshift.ports.system import Journal
from quorumshift.usecases.backups.backup_test import list_old_followers


@dataclass(frozen=True, slots=True)
class RestoreChecks:
    """``raft`` is ``None`` if the snapshots are opaque. ``fetch_launchers`` takes the tasks'
    addresses. It's ``None`` for an image without our launcher. ``choices`` records the restores of
    snapshots that the operator named. It's kept outside the bucket, because it's needed when a
    snapshot couldn't be saved there. ``completed`` records every restore that has succeeded.
    ``fetch_restored`` takes the restored task's address. It and ``tester`` are ``None`` unless the
    team writes the server."""

    raft: RestoreInspector | None
    snapshots: SnapshotStore
    fetch_launchers: Callable[[Sequence[str]], Launchers] | None = None
    choices: Journal[RestoreChoice] | None = None
    completed: Journal[CompletedRestore] | None = None
    fetch_restored: Callable[[str], Checksums] | None = None
    tester: RestoreTester | None = None

    def record_choice(self, choice: RestoreChoice) -> None:
        """Record a restore before it replaces any data. A failure must not prevent the restore."""
        try:
            if self.choices:
                self.choices.write(choice)
        except Exception as error:  # noqa: BLE001 # the snapshot after the restore also settles it
            logger.warning("The restore was not recorded: %s", error)

    def record_completion(self, restore: CompletedRestore) -> None:
        try:
            if self.completed:
                self.completed.write(restore)
        except Exception as error:  # noqa: BLE001 # only `history` reads it
            logger.warning("The restore will be missing from the history: %s", error)

    def why_lossy(
        self, snapshot: SavedSnapshot, cluster: ClusterObservation, seconds: float
    ) -> str:
        """Have a follower test-restore a snapshot that is about to become the only copy of the
        cluster's data. Return why it isn't complete, or an empty string, even if the test can't
        run within ``seconds``."""
        if not (self.tester and (followers := list_old_followers(cluster))):
            return ""
        seconds = min(seconds, compute_test_seconds(snapshot.size))
        pieces = self.snapshots.read(snapshot.location)
        reply = self.tester.test(followers[0], pieces, seconds, snapshot.size)
        if not (reply.misses_original or reply.status is RestoreStatus.CRASHED):
            return ""
        symptom = reply.problem or "the loaded data has a different checksum"
        return (
            f"The running version can't restore {snapshot.location} correctly ({symptom}), so some "
            "data may exist only in the tasks' memory. To keep that data, first follow "
            f"{SPOILED_MANUAL}."
        )

    def explain_data_loss(self, snapshot: SavedSnapshot, address: str) -> str:
        """Return a warning if the task didn't get the data that the snapshot was taken from. By
        then the cluster is serving, so a check that can't run is no error."""
        if not (restored := self.fetch_restored(address) if self.fetch_restored else {}):
            return ""
        try:
            header = next(self.snapshots.read(snapshot.location), b"")
        except (SnapshotFailed, Transient) as error:
            logger.warning("The restored data was not compared with the original: %s", error)
            return ""
        if not (
            isinstance(header, SnapshotHeader) and checksums_differ(header.checksums, restored)
        ):
            return ""
        return (
            "DATA IS MISSING OR WRONG: the restored data has a different checksum than the cluster "
            f"had when {snapshot.location} was taken. Either the version that saved it left data "
            "out, or the running version misreads it. If it's misread, deploy a fix and restore "
            "it again with `quorumshift recover --snapshot`. Otherwise, an earlier snapshot may "
            "have the missing data."
        )

    def review(
        self, plan: RecoveryPlan, cluster: ClusterObservation, *, is_default: bool
    ) -> RecoveryPlan:
        """Return a refusal if the plan's snapshot can't work, or else the plan with any warning
        about the launchers. ``is_default`` means that the operator didn't name the snapshot."""
        if is_default and plan.all_lost and plan.decision is RecoveryDecision.WAIT:
            # Before stopping a task, the operator should know which copy will be left.
            choice = self._why_no_default()
            return replace(plan, reason=f"{plan.reason} {choice}".strip())
        if plan.snapshot is None or plan.unfinished:  # an unfinished restore has to end either way
            return plan
        addresses = [node.address for node in cluster.nodes if node.task]
        launchers = self.fetch_launchers(addresses) if self.fetch_launchers else {}
        if plan.overwrites and launchers and (why := why_cannot_overwrite(launchers, plan.address)):
            return refuse_overwrite(why)
        versions = [node.report.release for node in cluster.nodes if node.report]
        versions += [launcher.server_version for launcher in launchers.values() if launcher]
        try:
            why = self._why_no_default() if is_default else ""
            if self.raft and not why:
                saved_by = self.raft.read_snapshot_version(self._open(plan.snapshot))
                why = why_too_new(plan.snapshot, saved_by, versions)
                if not why and (is_open := self._why_open(self.raft, plan, plan.snapshot)):
                    why = self.why_damaged(plan.snapshot) or is_open  # it may only look open
        except SnapshotFailed as error:
            why = as_sentence(str(error))
        # After a total loss, a cluster that only serves reads beats none.
        if self.raft and plan.overwrites:
            why = why or why_over_quota(plan.snapshot, self.raft.fetch_quota(plan.address))
        if why:
            return replace(refuse_overwrite(why), all_lost=plan.all_lost, needs_choice=True)
        if outdated := describe_outdated(launchers):  # nobody can deploy one without a quorum
            warning = (
                f"Note that {outdated}. It may repeat an earlier restore's revisions and cluster "
                "ID, and it can't back out of a snapshot that etcd can't open. The restore doesn't "
                f"require an update. To update it, {REBUILD_ADVICE.format(server='etcd')}."
            )
            return replace(plan, reason=f"{plan.reason} {warning}")
        return plan

    def why_damaged(self, snapshot: SavedSnapshot) -> str:
        """Read the whole snapshot, and return why it can't be restored, or an empty string."""
        try:
            if is_intact(self.snapshots.read(snapshot.location)):
                return ""
            first_bytes = self._open(snapshot)(0, 2)
            return explain_wrong_hash(snapshot, first_bytes, self.snapshots.newest_first())
        except SnapshotFailed as error:
            return as_sentence(str(error))

    def _why_no_default(self) -> str:
        snapshots = self.snapshots.newest_first()
        latest = next(iter(list_default_candidates(snapshots)), None)
        if not (self.choices and latest):
            return why_no_default(snapshots)
        try:
            # Any earlier restore had ended before the latest snapshot began.
            choice = next(self.choices.newest_first(parse_saved_at(latest) - HOUR_SECONDS), None)
        except Exception as error:  # noqa: BLE001 # the operator can still name a snapshot
            return why_no_default(snapshots) or (
                f"Cannot check whether a restore has discarded the latest snapshot's data "
                f"({error}). To restore it anyway, run `quorumshift recover --snapshot "
                f"{shlex.quote(latest.location)}`."
            )
        return why_no_default(snapshots, choice)

    def find_used_revision(self) -> int:
        """Return a revision that a restore must stay above, or 0 if the clock does. The latest
        snapshot shows that even if the cluster is gone. Raises ``Transient``."""
        for snapshot in list_own_snapshots(self.snapshots.newest_first())[:1]:
            with contextlib.suppress(SnapshotFailed):  # it may not be the one to restore
                return self.raft.read_used_revision(self._open(snapshot)) if self.raft else 0
        return 0

    def _why_open(self, raft: RestoreInspector, plan: RecoveryPlan, snapshot: SavedSnapshot) -> str:
        """Refuse a snapshot that would turn authentication off."""
        if not raft.is_open_after_restore(self._open(snapshot)):
            return ""
        problem = (
            f"{snapshot.location} has authentication turned off, so anyone who can reach the "
            "restored cluster could read and write its data."
        )
        if plan.overwrites and raft.requires_login(plan.address):
            return (
                f"{problem} Choose a later snapshot. To restore this one anyway, first run "
                "`etcdctl auth disable`, and add your users again afterwards."
            )
        latest = next(iter(list_own_snapshots(self.snapshots.newest_first())), snapshot)
        if not plan.overwrites and not raft.is_open_after_restore(self._open(latest)):
            return f"{problem} Restore the latest snapshot first, with `quorumshift recover`."
        return ""

    def _open(self, snapshot: SavedSnapshot) -> Callable[[int, int], bytes]:
        """Return a function that reads a range of the snapshot, given its offset and size."""

        def read(start: int, size: int) -> bytes:
            is_in_file = size > 0 and start < snapshot.size
            return self.snapshots.read_range(snapshot.location, start, size) if is_in_file else b""

        return read
