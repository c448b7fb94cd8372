"""Tests that ``init --from-service`` backs up the nodes that have no volumes."""

import pytest

from guard_tests.simulations.accounts import RollingAccount
from guard_tests.simulations.configuration_files import NODES, file
from quorumshift.adopt.backups import explain_missing_backup
from quorumshift.config import load

__all__ = ["file"]

pytestmark = pytest.mark.extended


def test_snapshots_are_turned_on_for_nodes_without_volumes(file):
    assert RollingAccount("ledger").init(file, "main/ledger")[0] == 0
    assert load(file).raft.daily_snapshot_days == 30
    assert explain_missing_backup(load(file), has_volumes=False) == ""


def test_snapshots_are_only_suggested_for_nodes_with_volumes(file):
    assert RollingAccount(*NODES).init(file, f"main/{','.join(NODES)}")[0] == 0
    assert explain_missing_backup(load(file), has_volumes=True) == ""
    assert "set raft.snapshot_days" in explain_missing_backup(load(file), has_volumes=False)
    file.write_text(file.read_text().replace("# snapshot_days", "snapshot_days"))
    assert load(file).raft.daily_snapshot_days == 30
