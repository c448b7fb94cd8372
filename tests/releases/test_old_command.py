"""Runs the real 0.4.0 CLI, taken from git, against today's guard in the simulated AWS account."""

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

    def run(at, command):
        main = importlib.import_module(f"{PACKAGE}.cli.main").main
        with (
            mock.patch(f"{PACKAGE}.cli.service.Service.account", Service.account),
            mock.patch("tests.engines.rolling.terminal.main", main),
        ):
            at.run(0, command)

    with pytest.MonkeyPatch.context() as patch:
        patch.syspath_prepend(folder)
        yield run


def security_groups(at):
    return [at.world.service.security_groups[task.set] for task in at.world.service.staying]


def change_network(at, revision=OLD):
    at.wait(610)
    at.world.update_all(revision, security_group=OTHER_GROUP)
    at.wait(120)
    assert OTHER_GROUP in security_groups(at)


@pytest.mark.parametrize("shape", ["static", "double"])
@pytest.mark.parametrize("new_revision", [False, True], ids=["network", "network and revision"])
def test_stop_rolls_back_a_network_change(run_old, tmp_path, shape, new_revision):
    with terminal(f"{shape},outside", tmp_path) as at:
        change_network(at, at.world.register(FIRST) if new_revision else OLD)
        run_old(at, "stop --no-wait")
        at.wait(900)
        assert security_groups(at) == [FIRST_GROUP] * 3
        assert at.world.aws.attributes[-1]["event"] == "rolled-back"


def test_stop_rolls_back_a_held_network_change(run_old, tmp_path):
    """No execution runs during a hold, so the old CLI calls ECS itself, with only the revision."""
    with terminal("static,outside,hold", tmp_path, "bad:voter@0+60") as at:
        change_network(at, at.world.register(FIRST))
        at.until_ended()
        run_old(at, "stop --no-wait")
        at.wait(900)
        assert at.message("restored")
        assert security_groups(at) == [FIRST_GROUP] * 3


def test_a_network_change_can_be_rolled_back_after_an_old_pause(run_old, tmp_path):
    with terminal("static,outside", tmp_path) as at:
        change_network(at)
        run_old(at, "pause")
        at.run(3, "stop")
        assert security_groups(at) == [FIRST_GROUP] * 3
