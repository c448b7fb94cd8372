"""``install --dry-run`` doesn't run the reconciler, which may lock or replace nodes."""

from unittest.mock import Mock

import pytest

from quorumshift.cli.commands.install import waiting
from quorumshift.install.changes import StackEnding
from quorumshift_guard.cli import install as guard
from tests.install.miniature import READY, UNLOCKED


@pytest.mark.parametrize("finish", [guard._finish_observe_only, guard._finish_guarded])
@pytest.mark.parametrize(("dry_run", "invocations"), [(True, 0), (False, 1)])
def test_up_to_date_guard_runs_its_reconciler_only_without_dry_run(
    monkeypatch, finish, dry_run, invocations
):
    invoke = Mock()
    for module in (guard, waiting):
        monkeypatch.setattr(module, "invoke_function", invoke)
    monkeypatch.setattr(waiting, "_read_status", lambda _: READY if invoke.called else UNLOCKED)
    monkeypatch.setattr(waiting.clock.SystemClock, "sleep", Mock())
    monkeypatch.setattr(guard, "read_cluster", Mock())
    monkeypatch.setattr(guard, "report_or_deploy_settings", lambda _: (0, ""))
    monkeypatch.setattr(guard, "estimate_deployment_time", Mock())
    monkeypatch.setattr(guard, "back_up_installation", lambda *_, **__: "")
    installer = Mock(options=Mock(dry_run=dry_run), has_failing_new_service=lambda: False)
    installer.service.configuration.raft.secure = False

    finish(installer, StackEnding.UNCHANGED, ())

    assert invoke.call_count == invocations
    installer.print_result.assert_called_once()
