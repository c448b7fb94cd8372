"""Runs a few simulated deployments and rollbacks for each engine, as part of the quick suite.

``alarm@30+300`` fires an alarm at second 30, for 300 seconds (see ``faults.py``), and ``bad:``
makes the new version faulty. A shape selects the service layout and options (see
``rolling/world.py``). ``ends`` gives the executions' final states, and ``wrong`` lists invariant
violations.

``static`` has one service per node, and ``double`` one shared service at 100/200. With ``outside``
another tool deploys, and ``unbaked`` disables the bake.
"""

import pytest

from guard_tests.crash.runs import ends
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


@pytest.mark.parametrize(
    ("shape", "faults", "outcome"),
    [
        pytest.param("static,outside", "", "Deployed", id="good version from another tool"),
        pytest.param("static,outside", "bad:crashes@0", "RolledBack", id="crashing version"),
        pytest.param("double,unbaked", "", "Deployed", id="good version in one service"),
        pytest.param("double,unbaked", "bad:alarm@0", "RolledBack", id="alarm"),
    ],
)
def test_rolling_deployment_keeps_a_good_version_and_rolls_back_a_bad_one(shape, faults, outcome):
    assert ends(shape, faults) == [outcome]
