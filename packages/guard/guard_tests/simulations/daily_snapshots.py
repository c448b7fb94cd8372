"""Provides a simulated guard that saves scheduled snapshots."""

import contextlib
import io
import json
from dataclasses import replace
from unittest import mock

from guard_tests.crash.world import RollingWorld
from guard_tests.simulations import terminal
from quorumshift.adapters.aws.snapshot_bucket import SnapshotBucket
from tests.crash.fake_snapshots import DAYS_KEPT, FakeSnapshots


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
