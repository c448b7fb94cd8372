"""Runs a few simulated deployments and rollbacks for each engine, as part of the quick suite.

``alarm@30+300`` fires an alarm at second 30, for 300 seconds (see ``faults.py``). ``ends`` gives
the executions' final states, and ``wrong`` lists invariant violations.
"""

import pytest

from tests.crash.campaign import run
from tests.crash.faults import read


@pytest.mark.parametrize("engine", ["codedeploy", "ecs"])
@pytest.mark.parametrize(
    ("faults", "outcome"),
    [("", "Deployed"), ("alarm@30+300", "RolledBack"), ("stop:deployment@30", "RolledBack")],
    ids=["good version", "alarm", "manual stop"],
)
def test_blue_green_deployment_succeeds_unless_an_alarm_or_a_stop_rolls_it_back(
    engine, faults, outcome
):
    result = run(read(faults), engine=engine)
    assert (result.ends["deploy/one"], result.wrong) == (outcome, ())
