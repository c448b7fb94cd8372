"""Builds the use cases that save snapshots and test them."""

from functools import cached_property
from typing import TYPE_CHECKING

from quorumshift.wiring import Wiring

if TYPE_CHECKING:
    from quorumshift.adapters.aws.snapshot_bucket import SnapshotBucket
    from quorumshift.engines.blue_green.backups import BackupLog
    from quorumshift.ports.raft import CutOffs
    from quorumshift.usecases.backups.backup_test import BackupTest
    from quorumshift.usecases.backups.snapshots import SnapshotSaver


class BackupWiring:
    """The snapshots, their bucket, and the record of the scheduled ones."""

    def __init__(self, shared: Wiring) -> None:
        self.shared = shared

    @cached_property
    def snapshots(self) -> SnapshotSaver:
        from quorumshift.usecases.backups.snapshots import SnapshotSaver

        shared = self.shared
        source = shared.server_kind.snapshots(shared.settings, shared.access)
        return SnapshotSaver(shared.observer, source, self.bucket, shared.policy, self.cut_offs)

    @property
    def bucket(self) -> SnapshotBucket:
        from quorumshift.adapters.aws.snapshot_bucket import SnapshotBucket

        return SnapshotBucket(self.shared.client("s3"), self.shared.settings.snapshots)

    @property
    def cut_offs(self) -> CutOffs | None:
        from quorumshift.adapters.aws.snapshot_bucket import BucketFile
        from quorumshift.domain.snapshots.occasions import CUT_OFFS_KEY

        shared = self.shared
        if not (
            shared.settings.snapshots
            and shared.settings.raft_secure
            and shared.server_kind.has_cut_offs
        ):
            return None
        file = BucketFile(shared.client("s3"), shared.settings.snapshots, CUT_OFFS_KEY)
        return shared.server_kind.cut_offs(shared.settings, shared.access, file)

    @property
    def backup_log(self) -> BackupLog:
        from quorumshift.engines.blue_green.backups import BackupLog

        return BackupLog(self.shared.storage, self.shared.clock)

    @property
    def backup_test(self) -> BackupTest | None:
        from quorumshift.usecases.backups.backup_test import BackupTest

        shared = self.shared
        if not shared.restore_tester:
            return None
        store = self.bucket if shared.settings.snapshots else None
        return BackupTest(
            store, shared.restore_tester, shared.clock, shared.settings.requires_checksums
        )
