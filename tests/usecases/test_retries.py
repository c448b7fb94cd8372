"""Tests ``RetryBudget``, which retries transient errors while the Lambda invocation has time left.

The fake clock starts at 1000 s.
"""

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
class FlakyCall:
    """A call that raises a transient error for the first ``tries`` attempts. ``asked`` counts them
    all."""

    tries: int
    asked: int = 0

    def __call__(self) -> str:
        self.asked += 1
        if self.asked <= self.tries:
            raise Transient(f"no reply to try {self.asked}")
        return "done"


def test_retry_budget_is_the_invocations_remaining_time_minus_a_reserve() -> None:
    assert (
        RetryBudget.from_lambda_context(Context(900), Clock()).until == 1000 + 900 - RESERVE_SECONDS
    )


def test_a_call_is_not_retried_without_a_lambda_context() -> None:
    clock, silent = Clock(), FlakyCall(9)
    with pytest.raises(Transient, match="try 1"):
        RetryBudget.from_lambda_context(None, clock).call(silent)
    assert (silent.asked, clock.time) == (1, 1000)


def test_a_transient_error_is_logged_and_retried_after_a_pause(
    capsys: pytest.CaptureFixture[str],
) -> None:
    clock, silent = Clock(), FlakyCall(3)
    assert RetryBudget(clock, until=2000).call(silent) == "done"
    assert clock.time == 1000 + 3 * RETRY_PAUSE_SECONDS
    assert "no reply to try 3" in capsys.readouterr().err


@pytest.mark.parametrize(("seconds", "tries"), [(0, 1), (10, 1), (11, 2), (30, 3), (31, 4)])
def test_no_retry_starts_at_or_after_the_deadline(seconds: float, tries: int) -> None:
    """The attempts are 10 s apart (``RETRY_PAUSE_SECONDS``)."""
    clock, silent = Clock(), FlakyCall(99)
    with pytest.raises(Transient, match=f"try {tries}"):
        RetryBudget(clock, until=1000 + seconds).call(silent)
    assert silent.asked == tries


def test_a_refused_change_is_not_retried() -> None:
    asked = []

    def refused() -> None:
        asked.append(1)
        raise ChangeRefused("never")

    with pytest.raises(ChangeRefused):
        RetryBudget(Clock(), until=2000).call(refused)
    assert len(asked) == 1
