"""Runs the real 0.4.0 CLI, taken from git, against the current guard in the simulated AWS account.

``static`` has one service per node, and ``double`` has one shared service. With ``outside``,
another tool deploys, and with ``hold``, a failed deployment is held instead of rolled back.
``bad:voter@0+60`` crashes a new node after 60 seconds as a voter. See tests/crash/rolling/world.py.
"""

import importlib
import re
import subprocess
from unittest import mock

import pytest

from quorumshift.cli.service import Service
from tests.crash.rolling.invariants import OLD
from tests.crash.rolling.scheduler import FIRST_GROUP, OTHER_GROUP
from tests.crash.rolling.world import FIRST
from tests.docs.blocks import ROOT
from tests.engines.rolling.terminal import terminal

pytestmark = pytest.mark.slow

RELEASE = "fe861c22"
PACKAGE = "quorumshift_0_4_0"
MODULE_NAME = re.compile(r'(?<=from )quorumshift\b|(?<=")quorumshift(?=\.(cli|engines|servers)\b)')


@pytest.fixture(scope="module")
def run_old(tmp_path_factory):
    """Import the old package under another name, so that both releases can share one simulation."""
    folder = tmp_path_factory.mktemp("release")
    archive = ["git", "archive", f"--prefix={PACKAGE}/", f"{RELEASE}:quorumshift"]
    packed = subprocess.check_output(archive, cwd=ROOT)
    subprocess.run(["tar", "-x", "-C", folder], input=packed, check=True)
    for path in folder.rglob("*.py"):
        path.write_text(MODULE_NAME.sub(PACKAGE, path.read_text()))

    def run(cli, command):
        main = importlib.import_module(f"{PACKAGE}.cli.main").main
        with (
            mock.patch(f"{PACKAGE}.cli.service.Service.account", Service.account),
            mock.patch("tests.engines.rolling.terminal.main", main),
        ):
            cli.run(0, command)

    with pytest.MonkeyPatch.context() as patch:
        patch.syspath_prepend(folder)
        yield run


def list_security_groups(cli):
    return [cli.world.service.security_groups[task.set] for task in cli.world.service.staying]


def change_network(cli, revision=OLD):
    """Start a deployment that moves the tasks from ``FIRST_GROUP`` to ``OTHER_GROUP``."""
    cli.wait(610)  # one run of the periodic reconciler
    cli.world.update_all(revision, security_group=OTHER_GROUP)
    cli.wait(120)
    assert OTHER_GROUP in list_security_groups(cli)


@pytest.mark.parametrize("shape", ["static", "double"])
@pytest.mark.parametrize("new_revision", [False, True], ids=["network", "network and revision"])
def test_stop_rolls_back_a_network_change(run_old, tmp_path, shape, new_revision):
    with terminal(f"{shape},outside", tmp_path) as cli:
        change_network(cli, cli.world.register(FIRST) if new_revision else OLD)
        run_old(cli, "stop --no-wait")
        cli.wait(900)
        assert list_security_groups(cli) == [FIRST_GROUP] * 3
        assert cli.world.aws.attributes[-1]["event"] == "rolled-back"  # the last notification


def test_stop_rolls_back_a_held_network_change(run_old, tmp_path):
    """No execution runs during a hold, so the old CLI calls ECS itself, with only the revision."""
    with terminal("static,outside,hold", tmp_path, "bad:voter@0+60") as cli:
        change_network(cli, cli.world.register(FIRST))
        cli.until_ended()
        run_old(cli, "stop --no-wait")
        cli.wait(900)
        assert cli.message("restored")
        assert list_security_groups(cli) == [FIRST_GROUP] * 3


def test_network_change_can_be_rolled_back_after_the_old_cli_paused_the_guard(run_old, tmp_path):
    with terminal("static,outside", tmp_path) as cli:
        change_network(cli)
        run_old(cli, "pause")
        cli.run(3, "stop")  # exit code 3: rolled back
        assert list_security_groups(cli) == [FIRST_GROUP] * 3
