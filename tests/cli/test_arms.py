"""Both arms of ``rehearse --baseline`` in one answer; what an arm does is in test_baseline.py."""

from __future__ import annotations

import pytest

from quorumshift.cli.main import build_parser
from quorumshift_rehearsal.command import arms
from quorumshift_rehearsal.deploying.modes import Way
from quorumshift_rehearsal.result import Result
from tests.report.matching import fitting
from tests.report.sample_results import BAD, GOOD

pytestmark = pytest.mark.extended

Arms = dict[str, tuple[int, Result | None]]


def compared(monkeypatch: pytest.MonkeyPatch, told: Arms) -> int:
    """The command's exit code, when its arms end so."""

    def arm(way: Way, _options: object) -> tuple[int, Result | None]:
        return told[way.name]

    monkeypatch.setattr(arms, "_run", arm)
    return arms.compare(build_parser().parse_args(["rehearse", "--baseline", "--output", "json"]))


def test_both_are_told_and_the_product_s_end_counts(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert compared(monkeypatch, {"baseline": (1, BAD), "quorumshift": (0, GOOD)}) == 0
    said = capsys.readouterr()
    told = fitting("rehearse", said.out)
    assert list(told) == ["baseline", "quorumshift"]
    assert told["baseline"]["quorum"]["lostAtEnd"]
    assert [line[:10] for line in said.err.splitlines()] == ["run 1 of 2", "run 2 of 2"]


def test_an_arm_without_a_result_ends_it(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert compared(monkeypatch, {"baseline": (1, None)}) == 1
    assert capsys.readouterr().out == ""
