"""Compares the output of ``status``, in each mode and situation, with ``frozen_status/``.

Scripts rely on which JSON keys are present, which a schema can't check. After changing the output
on purpose, run ``python -m tests.cli.test_frozen_status`` and review the difference.
"""

import json
import re
import tempfile
from pathlib import Path
from unittest import mock

import pytest

from guard_tests.simulations.observe_only import open_observe_only_terminal
from guard_tests.simulations.terminal import terminal
from tests.docs import scenarios
from tests.docs.shell import open_shell

FROZEN = Path(__file__).with_name("frozen_status")
OTHER_DOCUMENTS = ("cluster", "execution", "last", "nodes", "serving")
"""These have their own tests, so only their presence is recorded."""
TIMES = re.compile(r"\d+:\d\d(:\d\d)?(?=Z|:| UTC)|(?<=T)\d{6}(?=Z)|\d{10}\.\d+")
"""The simulated time depends on how many calls the commands have made."""


def record(cli, situation):
    page, _ = cli._run(0, "status")
    status = cli.json(0, "status")
    status |= {key: "..." for key in OTHER_DOCUMENTS if status[key]}
    return f"# {situation}\n{page}{json.dumps(status, sort_keys=True)}\n"


def lose_quorum(cli):
    scenarios.suspend_invariants(cli)
    scenarios.hang(cli, *scenarios.voter_tasks(cli)[:2])


def show_blue_green(folder):
    with open_shell("codedeploy", folder, "") as cli:
        cli.world.aws.source.tags.update(v2=scenarios.V2)
        yield record(cli, "idle")
        cli.run(0, "deploy --image v2 --no-wait")
        cli.until(lambda: cli.world.service.production.get("green") == 50)
        yield record(cli, "shifting traffic")
        cli.until_ended()
        lose_quorum(cli)
        cli.world.service.lead({"blue": 100})
        yield record(cli, "no quorum, and misrouted")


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
    "blue-green": show_blue_green,
    "guard": show_guard,
    "held": show_held_deployment,
    "observer": show_observer,
}


def record_mode(mode, folder):
    with (
        mock.patch("getpass.getuser", return_value="operator"),
        mock.patch("socket.gethostname", return_value="laptop"),
    ):
        return TIMES.sub("TIME", "\n".join(MODES[mode](folder)))


@pytest.mark.extended
@pytest.mark.parametrize("mode", MODES)
def test_status_prints_what_is_frozen(mode, tmp_path):
    assert record_mode(mode, tmp_path) == (FROZEN / f"{mode}.txt").read_text("utf-8")


if __name__ == "__main__":
    for mode in MODES:
        with tempfile.TemporaryDirectory() as folder:
            (FROZEN / f"{mode}.txt").write_text(record_mode(mode, Path(folder)), "utf-8")
