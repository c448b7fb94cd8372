"""A fake of a server's snapshot API and of the S3 bucket, for the simulations of both modes."""

from quorumshift.domain.errors import SnapshotFailed
from quorumshift.domain.snapshots.retention import format_snapshot_timestamp
from tests.crash.aws import when

HOUR, DAYS_KEPT = 3600, 2


class FakeSnapshots:
    """Fakes both the server's snapshot API and the S3 bucket.

    - ``entries``: added to every node's log index. Lower it to simulate data loss.
    - ``seconds``: how long a snapshot takes.
    - ``refuses``: whether the server refuses snapshots.
    - ``files``: the bucket's objects, by key.
    """

    def __init__(self):
        self.entries, self.seconds, self.refuses = 1000, 0, False
        self.files, self.hub = {}, None
        self.content = b"data"

    def write_for(self, seconds):
        """Let time pass while clients write."""
        for _ in range(seconds // 60):
            self.entries += 1
            self.wait(60)

    def snapshot(self, address, seconds):
        if self.refuses:
            raise SnapshotFailed(f"no snapshot was saved: {address} refused it")
        self.hub.sleep(self.seconds)
        return [self.content]

    def upload(self, name, pieces):
        size = len(b"".join(pieces))
        self.files[name] = {"Key": name, "Size": size, "LastModified": when(self.hub.now)}
        return size

    def backdate(self, name, hours):
        """Make a scheduled snapshot this much older, and return its new key."""
        timestamp = format_snapshot_timestamp(self.hub.now - 3600 * hours)
        older = f"{name.rpartition('/')[0]}/{timestamp}.db"
        self.files[older] = self.files.pop(name) | {"Key": older}
        return older

    def list_objects_v2(self, Bucket):
        return {"Contents": [*self.files.values()]}

    def delete_object(self, Bucket, Key):
        del self.files[Key]
