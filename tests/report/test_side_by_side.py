"""Tests the comparison of two rehearsal results: a baseline without quorumshift, and a run with it.

Players are simulated game clients with long-lived connections.

The figures in ``PAGE`` come from ``BAD`` and ``GOOD`` in sample_results.py.
"""

import json
from dataclasses import replace

from quorumshift.domain.serialization import from_json
from quorumshift_rehearsal.result import (
    Outcome,
    PlayersFound,
    Quorum,
    Requests,
    Result,
    Writes,
)
from quorumshift_rehearsal.views.side_by_side import as_json, as_text
from tests.report.sample_results import BAD, GOOD

BOTH = {"baseline": BAD, "quorumshift": GOOD}

PAGE = """\
baseline logs: /tmp/quorumshift-rehearsal-a
quorumshift logs: /tmp/quorumshift-rehearsal-b

                          baseline                quorumshift
serving                   version 2               version 2
requests sent             5,844                   7,488
requests failed           2,344                   0
p99 latency               10,899.8 ms             13.5 ms
writes acknowledged       1,752                   3,744
writes failed             1,172                   0
acknowledged, then lost   unknown                 0
acknowledged, unreadable  1,752                   0
longest write stall       10,980 ms               39 ms
time without quorum       24.4 s, not regained    0.0 s
time without a leader     24.4 s                  0.0 s
outcome                   Deployed                Deployed
baseline: the cluster never regained quorum, so all reads and writes fail"""


def test_comparison_prints_both_results_in_columns() -> None:
    assert as_text(BOTH) == PAGE


def test_player_statistics_add_rows_above_the_outcome() -> None:
    # Connected, reconnects, dropped connections, longest gap and long gaps, followed by the
    # acknowledged, refused, unanswered, lost and unreadable commands.
    happy = PlayersFound(300, 175, 0, 0.0, 0, 1914, 0, 0, 0, 0)
    angry = PlayersFound(112, 1_931, 1_902, 11.25, 243, 702, 12, 298, 0, 702)
    page = as_text(
        {"baseline": replace(BAD, players=angry), "quorumshift": replace(GOOD, players=happy)}
    )
    at = PAGE.index("\noutcome")
    rows = """
players connected         112                     300
connections dropped       1,902                   0
longest disconnection     11.25 s                 0.00 s
commands acknowledged     702                     1,914
commands unanswered       298                     0"""
    assert page == PAGE[:at] + rows + PAGE[at:]


def test_comparison_fits_80_columns_with_large_numbers() -> None:
    most = replace(
        BAD,
        requests=Requests(99_999, 99_999, 9_999.9, 99_999.9),
        writes=Writes(49_999, 1_234, 99_999.0, failed=49_999, unreadable=49_999),
        quorum=Quorum(9_999.9, lost_at_end=True),
    )
    page = as_text({"baseline": most, "quorumshift": most})
    assert max(len(line) for line in page.splitlines()) <= 80
    assert "unknown (at least 1,234)" in page  # 1,234 writes are lost, and others are unreadable


def test_comparison_shows_the_cause_of_a_rollback() -> None:
    undone = replace(GOOD, outcome=Outcome.ROLLED_BACK, cause="an alarm rang")
    page = as_text({"baseline": undone, "quorumshift": GOOD})
    assert "Rolled back" in page
    assert "baseline: an alarm rang" in page


def test_json_has_each_result_under_its_column_name() -> None:
    document = json.loads(as_json(BOTH))
    assert {name: from_json(Result, result) for name, result in document.items()} == BOTH
