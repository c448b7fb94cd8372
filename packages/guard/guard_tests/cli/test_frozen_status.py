"""Compares the output of a guard's ``status`` in each situation with ``frozen_status/``.

Scripts rely on which JSON keys are present, which a schema can't check. After changing the output
on purpose, run ``python -m guard_tests.cli.test_frozen_status`` and review the difference.
"""

import tempfile
from pathlib import Path

import pytest

from guard_tests.simulations.observe_only import open_observe_only_terminal
from guard_tests.simulations.terminal import terminal
from tests.cli.simulated.frozen_status import lose_quorum, record, record_situations

FROZEN = Path(__file__).with_name("frozen_status")


def show_guard(folder):
    with terminal("static", folder) as cli:
        yield record(cli, "idle")
        cli.run(0, "deploy --image v2 --yes --no-wait")
        cli.wait(240)
        cli.run(0, "pause --reason lunch")
        yield record(cli, "paused during a deployment")
        cli.run(0, "resume --no-wait --yes")
        cli.until_ended()
        lose_quorum(cli)
        cli.run(0, "unlock node-1 --reason outage --yes")
        yield record(cli, "no quorum, and one node unlocked")


def show_held_deployment(folder):
    with terminal("static,outside,hold", folder, "bad:voter@0+60") as cli:
        cli.somebody_deploys()
        cli.until_ended()
        yield record(cli, "held")


def show_observer(folder):
    with open_observe_only_terminal(folder) as cli:
        yield record(cli, "idle")
        lose_quorum(cli)
        yield record(cli, "no quorum")


MODES = {
    "guard": show_guard,
    "held": show_held_deployment,
    "observer": show_observer,
}


@pytest.mark.extended
@pytest.mark.parametrize("mode", MODES)
def test_status_prints_what_is_frozen(mode, tmp_path):
    assert record_situations(MODES[mode], tmp_path) == (FROZEN / f"{mode}.txt").read_text("utf-8")


if __name__ == "__main__":
    for mode in MODES:
        with tempfile.TemporaryDirectory() as folder:
            (FROZEN / f"{mode}.txt").write_text(
                record_situations(MODES[mode], Path(folder)), "utf-8"
            )
