"""Tests that a rehearsal reports lost data or a lost quorum in its output and exit code.

``GOOD`` is a result without losses. ``GrpcClient`` takes the acknowledged, failed and lost writes,
the missed watch events, and whether its lease survived. ``Overwrites(9)`` means nine reads.
"""

import itertools
from dataclasses import replace
from types import SimpleNamespace
from unittest import mock

import pytest

from quorumshift.domain.recovery.quorum_recovery import Recovered, RecoveryDecision, RecoveryPlan
from quorumshift_rehearsal import recovering
from quorumshift_rehearsal.command.exit_codes import choose_exit_code
from quorumshift_rehearsal.counting.failures import (
    Overwrites,
    Restore,
    WriteTimes,
    count_restored_writes,
)
from quorumshift_rehearsal.result import (
    GrpcClient,
    Outcome,
    Quorum,
    list_losses,
    list_restore_losses,
)
from quorumshift_rehearsal.views.outcome import as_text
from tests.report.sample_results import GOOD


@pytest.mark.parametrize("outcome", [Outcome.DEPLOYED, Outcome.ROLLED_BACK])
@pytest.mark.parametrize(
    ("changed", "says"),
    [
        ({"writes": replace(GOOD.writes, lost=3)}, "acknowledged writes lost: 3"),
        ({"quorum": Quorum(0.4, False)}, "seconds without a quorum: 0.4"),
        ({"overwrites": Overwrites(9, stale_reads=2)}, "stale reads: 2"),
        ({"overwrites": Overwrites(9, lost_updates=1)}, "lost updates: 1"),
        ({"grpc": GrpcClient(9, 0, 0, 4, True)}, "watch events missed: 4"),
        ({"grpc": GrpcClient(9, 0, 0, 0, False)}, "expired: 1"),
    ],
)
def test_each_kind_of_loss_is_printed_and_exits_with_code_5(changed, says, outcome):
    result = replace(GOOD, outcome=outcome, **changed)
    result = replace(result, losses=list_losses(result))
    assert choose_exit_code(result) == 5
    assert says in as_text(result)


def test_failed_grpc_requests_do_not_count_as_a_loss():
    """The client had nine acknowledged writes and two failed ones."""
    assert list_losses(replace(GOOD, grpc=GrpcClient(9, 2, 0, 0, True))) == ()


WRITES = {
    "before the request": WriteTimes(1.0, 1.1),
    "before the snapshot": WriteTimes(2.1, 2.2),
    "last in the snapshot": WriteTimes(2.3, 2.6),
    "concurrent with that": WriteTimes(2.2, 2.5),
    "after the snapshot": WriteTimes(3.0, 3.1),
    "restored cluster": WriteTimes(3.9, 5.0),
}


@pytest.mark.parametrize(
    ("missing", "count"),
    [
        ("before the request", 1),
        ("before the snapshot", 1),
        ("concurrent with that", 0),
        ("restored cluster", 1),
    ],
)
def test_a_restore_may_lose_only_the_old_clusters_writes_after_the_snapshot(missing, count):
    lost = {"after the snapshot", missing}
    restore = count_restored_writes(WRITES, lost, snapshot_at=2.0, restored_at=4.0)
    assert restore == Restore(before_snapshot=2, lost=count)
    result = replace(GOOD, restore=restore, losses=list_restore_losses(restore))
    assert choose_exit_code(result) == (5 if count else 0)
    assert ("from before the snapshot were read back" in as_text(result)) == (not count)


def test_a_write_that_could_not_be_read_back_does_not_date_the_snapshot():
    lost = {"last in the snapshot"}
    assert count_restored_writes(WRITES, lost, 2.0, 4.0, were_all_read=False).lost == 0


def test_a_write_that_is_acknowledged_before_the_recovery_returns_is_not_excused(monkeypatch):
    def restore(confirmation_key):
        writes["early"] = WriteTimes(next(seconds), next(seconds))
        return SimpleNamespace(done=True)

    seconds, writes = itertools.count(1), {}
    plan = RecoveryPlan(RecoveryDecision.RESTORE, "")
    function = SimpleNamespace(plan=lambda: Recovered(plan), recover=restore)
    monkeypatch.setattr(recovering, "RecoverFunction", lambda *_: function)
    monkeypatch.setattr(recovering, "wait_for", lambda *_: None)
    monkeypatch.setattr(recovering, "time", SimpleNamespace(time=lambda: next(seconds)))
    restored_at = recovering.recover(mock.Mock(), None, plan.decision, lambda _: None)
    assert count_restored_writes(writes, {"early"}, 0, restored_at).lost == 1
