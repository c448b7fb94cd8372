"""What follows from ``[[checks]]``."""

from __future__ import annotations

from quorumshift.config.tables.checks import OwnCheck, analysis_minutes


def test_the_votes_wait_for_the_slowest_check_of_metrics() -> None:
    quick, slow = (OwnCheck("a", holds="green.t < 1", minutes=many) for many in (1, 5))
    assert analysis_minutes((quick, slow)) == 13
    assert analysis_minutes((OwnCheck("b", path="/"),)) == 0
