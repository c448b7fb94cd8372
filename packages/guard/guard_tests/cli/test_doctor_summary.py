"""Tests how ``doctor`` summarizes the checks that it skips before a guard is installed."""

import pytest

from guard_tests.cli.unguarded_account import UnguardedAccount
from tests.cli.running import run_in_account


@pytest.mark.extended
def test_doctor_summarizes_routine_skips(tmp_path):
    account, file = UnguardedAccount(), tmp_path / "quorumshift.toml"
    account.draft(file)
    brief = run_in_account(account, file, "doctor")[1]
    assert brief.count("not installed yet") == 1
    assert "not allowed" in brief
    assert "schedule.enabled" not in brief  # the reason why the schedule check doesn't apply
    for option in ("--all", "--output=json"):
        assert "schedule.enabled" in run_in_account(account, file, "doctor", option)[1]
