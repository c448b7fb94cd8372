"""Tests installing a guard whose service's first tasks fail."""

from unittest.mock import Mock

import pytest

from quorumshift.install.changes import StackEnding
from quorumshift.install.stacks import Existing
from quorumshift_guard.cli import install as guard
from tests.install.miniature import UNLOCKED


@pytest.mark.parametrize(
    ("statuses", "is_unfinished"),
    [
        ({"service": "CREATE_IN_PROGRESS"}, True),
        ({"service": "ROLLBACK_COMPLETE"}, True),
        ({"service": "CREATE_COMPLETE"}, False),
        ({"service": "DELETE_IN_PROGRESS"}, False),
        ({}, False),
        ({"deployment": "CREATE_COMPLETE"}, False),
    ],
)
def test_a_rolling_service_is_unfinished_only_if_its_stack_was_never_created(
    monkeypatch, statuses, is_unfinished
):
    stacks = {
        f"orders-{part}": Existing("id", part, status, "", "", protected=False)
        for part, status in statuses.items()
    }
    monkeypatch.setattr(guard, "Installer", lambda *_: Mock(stacks=Mock(describe=stacks.get)))
    service = Mock(names=Mock(root="orders", stack="orders-deployment"))
    service.configuration.adopt.service = False
    assert guard.has_unfinished_service(service) is is_unfinished


@pytest.mark.parametrize("keep_failing", [True, False])
def test_a_new_guard_does_not_wait_to_lock_tasks_that_keep_failing(monkeypatch, keep_failing):
    wait = Mock(return_value=UNLOCKED)
    monkeypatch.setattr(guard, "wait_for_cluster", wait)
    monkeypatch.setattr(guard, "report_or_deploy_settings", lambda _: (0, ""))
    installer = Mock(options=Mock(dry_run=False), has_failing_new_service=lambda: keep_failing)
    installer.service.configuration.raft.secure = False
    assert guard._finish_guarded(installer, StackEnding.DONE, ()) == 1
    is_settled = wait.call_args.args[1]
    assert is_settled(UNLOCKED) is keep_failing
