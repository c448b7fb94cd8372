"""Tests that a rehearsal reports lost data or a lost quorum in its output and exit code.

``GOOD`` is a result without losses. ``GrpcClient`` takes the acknowledged, failed and lost writes,
the missed watch events, and whether its lease survived. ``Overwrites(9)`` means nine reads.
"""

from dataclasses import replace

import pytest

from quorumshift_rehearsal.command.exit_codes import choose_exit_code
from quorumshift_rehearsal.counting.failures import Overwrites, Restore, count_restored_writes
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


@pytest.mark.parametrize(("lost", "count"), [("before", 1), ("between", 0), ("after", 1)])
def test_a_restore_may_lose_only_the_writes_between_the_snapshot_and_itself(lost, count):
    acknowledged_at = {"before": 1.0, "between": 3.0, "after": 5.0}
    restore = count_restored_writes(acknowledged_at, {lost}, snapshot_at=2.0, restored_at=4.0)
    assert restore == Restore(before_snapshot=1, lost=count)
    result = replace(GOOD, restore=restore, losses=list_restore_losses(restore))
    assert choose_exit_code(result) == (5 if count else 0)
    assert ("from before the snapshot were read back" in as_text(result)) == (not count)
