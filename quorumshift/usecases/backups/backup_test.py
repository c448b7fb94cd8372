"""Has an idle new task test-restore the latest backup, before it gets any traffic."""

from collections.abc import Sequence
from dataclasses import dataclass

from quorumshift.domain.cluster.observation import ClusterObservation, Colour, RaftRole
from quorumshift.domain.deployment.progress import Deployment
from quorumshift.domain.errors import QuorumshiftError
from quorumshift.domain.snapshots.occasions import list_default_candidates
from quorumshift.domain.snapshots.restore_test import (
    RestoreReply,
    RestoreStatus,
    RestoreVerdict,
    compute_test_seconds,
    judge_restore,
    skip_test,
)
from quorumshift.domain.snapshots.retention import SavedSnapshot
from quorumshift.logs import logger
from quorumshift.ports.raft import RestoreTester, TestedSnapshots
from quorumshift.ports.system import Clock


@dataclass(frozen=True, slots=True)
class BackupTest:
    """Tests the snapshot that ``recover`` would choose, which is normally the deployment's own.
    ``store`` is ``None`` if snapshots are off, and ``is_required`` is ``raft.checksums``."""

    store: TestedSnapshots | None
    tester: RestoreTester
    clock: Clock
    is_required: bool

    def run(
        self, deployment: Deployment, cluster: ClusterObservation, deadline: float
    ) -> RestoreVerdict:
        """Return whether the green tasks may have the data, by ``deadline`` (epoch seconds)."""
        if self.store is None:
            return skip_test("snapshots are off")
        if deployment.accepts_data_loss:
            return skip_test("of --accept-data-loss")
        try:
            backups = list_default_candidates(self.store.newest_first())
        except QuorumshiftError as error:
            unlisted = RestoreReply(RestoreStatus.UNAVAILABLE, str(error).rstrip("."))
            return self._judge(deployment, "", unlisted, None)
        if not backups:
            return skip_test("there is none")
        backup = backups[0]
        green = [node.address for node in cluster.nodes if node.colour is Colour.GREEN]
        new = self._test(self.store, backup, green, deadline)
        running = None
        # A snapshot that doesn't even load might crash a voter, which blame alone isn't worth.
        has_loaded = new.status is RestoreStatus.RESTORED
        if has_loaded and new.misses_original and (followers := list_old_followers(cluster)):
            running = self._test(self.store, backup, followers[:1], deadline)
        verdict = self._judge(deployment, backup.location, new, running)
        if verdict.is_proven:
            try:
                self.store.record_test_restore(backup.location)
            except QuorumshiftError as error:  # only `status` and `snapshot` need the record
                logger.warning("Could not record the test restore: %s", error)
        return verdict

    def _test(
        self,
        store: TestedSnapshots,
        backup: SavedSnapshot,
        addresses: Sequence[str],
        deadline: float,
    ) -> RestoreReply:
        """Test the backup on the first of these nodes that is willing to."""
        address = next((one for one in addresses if not self.tester.probe(one)), addresses[0])
        seconds = min(compute_test_seconds(backup.size), deadline - self.clock.now())
        return self.tester.test(address, store.read(backup.location), seconds, backup.size)

    def _judge(
        self, deployment: Deployment, backup: str, new: RestoreReply, running: RestoreReply | None
    ) -> RestoreVerdict:
        return judge_restore(
            backup,
            new,
            running,
            is_required=self.is_required,
            is_urgent=deployment.is_urgent,
            is_rollback=deployment.is_rollback,
        )


def find_missing_endpoint(tester: RestoreTester, cluster: ClusterObservation) -> str:
    """Say which endpoint of ``raft.checksums`` a voter lacks, or return an empty string."""
    for node in cluster.voters:
        if node.report and node.report.lacks_checksum:
            return f"{node.address} does not implement POST /raft/checksum"
        refusal = tester.probe(node.address) if node.report else None
        if refusal and refusal.status is RestoreStatus.MISSING:
            return refusal.problem
    return ""


def list_old_followers(cluster: ClusterObservation) -> list[str]:
    """Return the running release's followers, or none if the cluster can't spare one. The test
    needs memory for a second copy of the data."""
    if not all(node.report for node in cluster.voters):
        return []
    return [
        node.address
        for node in cluster.nodes
        if node.colour is Colour.BLUE and node.role is RaftRole.VOTER
        if node.report and node.report.leader != node.raft_id and not node.server.full
    ]
