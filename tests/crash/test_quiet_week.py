"""Tests that an idle blue/green service stays cheap for a week, and keeps its voters locked."""

import pytest

from tests.crash.quiet_week import MOST, quiet_week

pytestmark = pytest.mark.slow


def test_idle_week_stays_within_the_invocation_budget_and_runs_no_state_machine() -> None:
    """``Keep`` is the periodic reconciler, ``MOST`` is the budget for all Lambda invocations, and
    ``wrong`` lists invariant violations. The reconciler runs six times an hour."""
    week = quiet_week()
    assert week.wrong == ()
    assert week.calls["Keep"] == 7 * 24 * 6
    assert sum(week.calls.values()) <= MOST
    assert week.transitions == 0
