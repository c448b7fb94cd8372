"""Tests the guard's alerts about a filling database."""

import pytest

from guard_tests.simulations.terminal import terminal
from tests.crash.database_usage import GIB
from tests.crash.database_usage import percents as percents


@pytest.mark.extended
@pytest.mark.parametrize("shape", ["static", "static,observes"], ids=["guarded", "observing"])
def test_a_guard_alerts_and_status_gives_the_same_advice(tmp_path, percents, shape):
    advice = f'ETCD_QUOTA_BACKEND_BYTES = "{4 * GIB}"'
    with terminal(shape, tmp_path) as cli:
        assert "warnings" not in cli.json(0, "status")
        percents[2] = 85
        cli.wait(700)
        assert advice in cli.message("the database is nearly full")
        status = cli.run(0, "status")
        assert (status.count("uses 85% of its quota"), status.count(advice)) == (1, 1)
