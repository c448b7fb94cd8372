"""A call that AWS does not answer is tried again while there is time."""

from __future__ import annotations

from dataclasses import dataclass

import pytest

from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.usecases.retries import RESERVE_SECONDS, RETRY_PAUSE_SECONDS, RetryBudget
from tests.usecases.fake_clock import Clock


@dataclass
class Context:
    """An invocation that has ``seconds`` left."""

    seconds: float

    def get_remaining_time_in_millis(self) -> int:
        return int(self.seconds * 1000)


@dataclass
class Silent:
    """A call that gets no answer for the first ``tries``."""

    tries: int
    asked: int = 0

    def __call__(self) -> str:
        self.asked += 1
        if self.asked <= self.tries:
            raise Transient(f"no reply to try {self.asked}")
        return "done"


def test_it_lasts_as_long_as_the_invocation_but_for_a_reserve() -> None:
    assert (
        RetryBudget.from_lambda_context(Context(900), Clock()).until == 1000 + 900 - RESERVE_SECONDS
    )


def test_without_an_invocation_there_is_one_try() -> None:
    clock, silent = Clock(), Silent(9)
    with pytest.raises(Transient, match="try 1"):
        RetryBudget.from_lambda_context(None, clock).call(silent)
    assert (silent.asked, clock.time) == (1, 1000)


def test_it_is_tried_again_after_a_pause_until_it_is_answered(
    capsys: pytest.CaptureFixture[str],
) -> None:
    clock, silent = Clock(), Silent(3)
    assert RetryBudget(clock, until=2000).call(silent) == "done"
    assert clock.time == 1000 + 3 * RETRY_PAUSE_SECONDS
    assert "no reply to try 3" in capsys.readouterr().err


@pytest.mark.parametrize(("seconds", "tries"), [(0, 1), (10, 1), (11, 2), (30, 3), (31, 4)])
def test_no_try_begins_when_its_time_is_over(seconds: float, tries: int) -> None:
    clock, silent = Clock(), Silent(99)
    with pytest.raises(Transient, match=f"try {tries}"):
        RetryBudget(clock, until=1000 + seconds).call(silent)
    assert silent.asked == tries


def test_what_was_answered_with_no_is_not_tried_again() -> None:
    asked = []

    def refused() -> None:
        asked.append(1)
        raise ChangeRefused("never")

    with pytest.raises(ChangeRefused):
        RetryBudget(Clock(), until=2000).call(refused)
    assert len(asked) == 1
