"""The rules of the canary analysis; ``tests/tasks/test_analysis.py`` has whole deployments."""

from __future__ import annotations

import pytest

from quorumshift.domain.deployment.analysis import (
    Analysis,
    Comparison,
    LastGood,
    Share,
    has_passed,
    judge,
    moved,
)
from quorumshift.domain.deployment.checks import Answer
from quorumshift.domain.deployment.progress import Deployment, HookResult, Progress, Traffic


def said(percent: float, *, passed: bool = True, name: str = "Metrics") -> HookResult:
    return HookResult(name, passed, "", {"greenPercent": percent})


def test_only_its_own_yes_with_all_users_lets_the_votes_move() -> None:
    others = (said(50), said(100, passed=False), said(100, name="AllowTraffic"))
    assert not has_passed(others)
    assert has_passed((*others, said(100)))


def test_it_is_over_after_any_no_and_after_the_last_yes() -> None:
    found = (None, said(50), said(50, passed=False), said(100))
    assert [Analysis(0, found=one).is_over for one in found] == [False, False, True, True]


def test_each_step_is_kept_with_the_first_and_the_last_look_at_it() -> None:
    analysis = Analysis(0)
    for look, green in enumerate((0, 1, 1, 20, 50, 50, 50), start=1):
        rollout = Deployment("d-1", Progress.RUNNING, traffic=Traffic(100 - green, green))
        analysis = moved(analysis, rollout, 1000 + look, look)
    shares = (Share(1, 1002, 1003, 2), Share(20, 1004, 1004, 4), Share(50, 1005, 1007, 5))
    assert analysis == Analysis(1001, shares)


HOLDS = "green.n < percent"


def at_ten(
    *values: float, waited: int = 0, good: LastGood | None = None
) -> tuple[Answer, LastGood]:
    """A value a minute since green has 10 %; three in a row decide, and the last is not whole."""
    series = {"green.n": {60.0 * at: value for at, value in enumerate(values, start=1)}}
    analysis = Analysis(0, (Share(10, 60, 6000, 0),), {"n": good} if good else {})
    return judge(Comparison("n", HOLDS, 3), series, analysis, waited)


def test_an_answer_shows_the_last_minute_of_its_row() -> None:
    shown = f"{HOLDS}, with green.n = {{}}, percent = 10".format
    assert at_ten(1, 2, 3, 99, waited=7) == (Answer(True, shown(3)), LastGood(180, 7))
    assert at_ten(11, 12, 13, 0)[0] == Answer(False, f"not true for 3 min: {shown(13)}")
    late, _ = at_ten(1, 12, 3, 0, waited=660, good=LastGood(0, 0))
    assert late == Answer(False, f"no yes within 11 min, which counts as no: last seen: {shown(3)}")


def test_only_a_newer_good_row_gives_a_check_more_time() -> None:
    assert at_ten(1, 1, 1, 1, waited=9, good=LastGood(180, 7))[1] == LastGood(180, 7)
    assert at_ten(1, 1, 1, 1, 1, waited=9, good=LastGood(180, 7))[1] == LastGood(240, 9)


@pytest.mark.parametrize(
    ("percent", "began", "ok"), [(100, 60, True), (100, 120, False), (50, 120, None)]
)
def test_only_the_last_step_needs_a_whole_row_of_its_own_in_time(
    percent: int, began: int, ok: bool | None
) -> None:
    analysis = Analysis(0, (Share(10, 0, 0, 0), Share(percent, began, 600, 0)))
    series = {"green.n": dict.fromkeys((60.0, 120.0, 180.0), 1)}
    assert judge(Comparison("n", HOLDS, 2), series, analysis, 600)[0].ok is ok


def test_a_minute_at_which_a_step_was_still_seen_is_not_judged_by_the_next() -> None:
    analysis = Analysis(0, (Share(10, 60, 120, 0), Share(50, 180, 180, 0)))
    series = {"green.n": dict.fromkeys((60.0, 120.0, 180.0), 20)}
    assert judge(Comparison("n", HOLDS, 2), series, analysis, 0)[0].ok is False
