"""A restored revision is above every earlier one, and short enough for Lua wherever it can be."""

from datetime import UTC, datetime

import pytest

from quorumshift.servers.etcd.restored_revisions import choose_revision_bump

NOW = datetime(2027, 1, 5, tzinfo=UTC).timestamp()
RESTORED_BY_0_10_0 = int(NOW - 86_400) * 1_000_000


def restore(revision, now=NOW, used=0):
    return revision + choose_revision_bump(revision, now, used)


@pytest.mark.parametrize("year", [2027, 2056])
def test_lua_can_send_a_restored_revision(year):
    revision = restore(55, datetime(year, 12, 31, tzinfo=UTC).timestamp()) + 1_234_567
    assert int(float(f"{revision:.14g}")) == revision


def test_a_later_restore_of_the_same_snapshot_passes_a_busy_cluster():
    assert restore(55, NOW + 60) > restore(55) + 60 * 50_000


@pytest.mark.parametrize(
    ("revision", "used"),
    [(RESTORED_BY_0_10_0, 0), (55, RESTORED_BY_0_10_0)],
    ids=["a snapshot from after that restore", "a snapshot from before it"],
)
def test_a_service_that_0_10_0_restored_stays_above_its_revisions(revision, used):
    assert RESTORED_BY_0_10_0 + 86_400 * 50_000 < restore(revision, used=used) < 2**53


def test_a_revision_that_is_ahead_of_the_clock_still_rises_and_stays_short():
    assert 9 * 10**13 < restore(9 * 10**13) < 10**14
