"""Provides a simulated guard that saves scheduled snapshots."""

import contextlib
import io
import json
from dataclasses import replace
from unittest import mock

from guard_tests.crash.world import RollingWorld
from guard_tests.simulations import terminal
from quorumshift.adapters.aws.snapshot_bucket import SnapshotBucket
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


@contextlib.contextmanager
def open_terminal_with_snapshots(folder, shape="static", schedule_seconds=60):
    """Yield a ``Terminal`` and its ``FakeSnapshots``. The snapshot schedule fires immediately, and
    then every ``schedule_seconds``."""
    data, make_settings, observe = (
        FakeSnapshots(),
        RollingWorld._make_settings,
        RollingWorld._observe,
    )

    def settings(world, engine):
        overrides = {"snapshots": "snapshots", "daily_snapshot_days": DAYS_KEPT}
        return replace(make_settings(world, engine), **overrides)

    def extend_log(report):
        last, applied = report.last_index + data.entries, report.applied_index + data.entries
        return replace(report, last_index=last, applied_index=applied)

    def observe_extended_logs(world, addresses):
        view = observe(world, addresses)
        return replace(
            view, reports={address: extend_log(report) for address, report in view.reports.items()}
        )

    def fire():
        cli.world.functions.send("SaveSnapshot", {"daily": True})
        data.hub.after(schedule_seconds, fire)

    def invoke(**request):
        if not request["FunctionName"].endswith("-save-snapshot"):
            return invoke_others(**request)
        try:
            reply = cli.world.functions.call("SaveSnapshot", json.loads(request["Payload"]))
        except Exception as error:  # noqa: BLE001 # Lambda reports any error in its reply
            failure = json.dumps({"errorMessage": str(error)}).encode()
            return {"Payload": io.BytesIO(failure), "FunctionError": "Unhandled"}
        return {"Payload": io.BytesIO(json.dumps(reply).encode())}

    keys = f"[raft]\nsnapshot_days = {DAYS_KEPT}"
    with (
        mock.patch.multiple(RollingWorld, _make_settings=settings, _observe=observe_extended_logs),
        mock.patch.object(
            terminal, "_CONFIGURATION", terminal._CONFIGURATION.replace("[raft]", keys)
        ),
        mock.patch.object(SnapshotBucket, "_upload", data.upload),
        mock.patch(
            "quorumshift.wiring.backups.BackupWiring.bucket", SnapshotBucket(data, "snapshots")
        ),
        mock.patch("quorumshift.servers.etcd.client.EtcdSnapshots.snapshot", data.snapshot),
        terminal.terminal(shape, folder) as cli,
    ):
        data.hub, operations = cli.world.hub, cli.world.aws.operations
        data.wait = cli.wait
        function = {"Environment": {"Variables": cli.world.settings.environment()}}
        operations["lambda"]["get_function"] = lambda **_: {"Configuration": function}
        invoke_others, operations["lambda"]["invoke"] = operations["lambda"]["invoke"], invoke
        operations["s3"] = {"list_objects_v2": data.list_objects_v2}
        data.hub.after(0, fire)
        yield cli, data
