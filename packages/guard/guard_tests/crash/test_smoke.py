"""Runs a few simulated rolling deployments and rollbacks, as part of the quick suite.

``static`` has one service per node, and ``double`` one shared service at 100/200. With ``outside``
another tool deploys, ``unbaked`` disables the bake, and ``bad:`` makes the new version faulty.
"""

import pytest

from guard_tests.crash.runs import ends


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
