"""Provides the ``cluster`` fixture, and helpers that drive and inspect a simulated guard.

``OLD`` and ``NEW`` are the three tasks' revision numbers before and after a deployment.
``terminal.py`` explains the setups and faults.
"""

import contextlib
from dataclasses import replace
from types import SimpleNamespace

import pytest

from guard_tests.crash.world import FIRST, TAG_OF_IMAGE
from guard_tests.simulations.terminal import terminal
from quorumshift_guard.cli import wait
from tests.crash import machines

DEPLOY = f"deploy --image sha256:{'a' * 64} --yes"
OLD, NEW = ["11"] * 3, ["12"] * 3
HOUR = 3600
BOTH_SHAPES = pytest.mark.parametrize("shape", ["double", "static"])
"""Runs a test with one shared service, and with one service per node."""


@pytest.fixture
def cluster(tmp_path):
    """Return a function that opens a ``Terminal``. The test fails if it breaks an invariant or
    loses the quorum, even where the simulation has a known exception."""
    with contextlib.ExitStack() as stack:

        def open_(shape, faults=""):
            cli = stack.enter_context(terminal(shape, tmp_path, faults))
            stack.callback(lambda: assert_quorum(cli))
            return cli

        yield open_


def assert_quorum(cli):
    assert not cli.world.watcher.is_lost


def list_subjects(cli):
    """Return each notification's subject, without the guard's name."""
    return [subject.partition(": ")[2] for _, subject, _ in cli.world.aws.messages]


def list_voters(cli, revision=""):
    """Return the working voters' tasks. ``revision`` filters them by a suffix such as ``:11``."""
    return [task for task in cli.world.watcher.voting() if task.set.revision.endswith(revision)]


def get_node(cli, task):
    return cli.world.cluster.at(task.address)


def list_old_followers(cli):
    return [
        task
        for task in list_voters(cli, ":11")
        if get_node(cli, task).raft_id != cli.world.cluster.leader
    ]


def hang_task(cli, task):
    """Make the task's node stop responding, while the task keeps running."""
    get_node(cli, task).up = False
    cli.world.service.touch()


def change_reports(cli, change):
    """Pass every status that a node reports through ``change``."""
    observe = cli.world._observe

    def changed(addresses):
        view = observe(addresses)
        return replace(
            view, reports={address: change(report) for address, report in view.reports.items()}
        )

    cli.world._observe = changed


def deploy_until_baking(cli):
    """Start an external deployment, wait for its bake to start, and return the canary's task."""
    cli.somebody_deploys()
    cli.until(lambda: cli.world.first.state == "Baking")
    return list_voters(cli, ":12")[0]


CRASHES = "bad:voter@0+60"
"""A fault: each new node crashes 60 seconds after it becomes a voter."""


def list_voter_digests(cli):
    return [cli.world.service.digest(task.set) for task in list_voters(cli)]


def push_and_deploy(cli, name):
    """Push an image and deploy it externally. Wait for the outcome, and return the image's
    digest."""
    earlier_count = len(list_subjects(cli))
    cli.world.update_all(cli.world.register(name))
    final_subjects = ("deployed", "rolled back", "held")
    cli.until(
        lambda: any(
            subject.startswith(final_subjects) for subject in list_subjects(cli)[earlier_count:]
        )
    )
    cli.until_ended()
    return cli.world.aws.source.tags[TAG_OF_IMAGE]


def list_deploy_executions(cli):
    return [
        execution
        for execution in cli.world.machines.all.values()
        if execution.machine == machines.DEPLOY
    ]


def list_alerts(cli, severity="critical"):
    """Return the alerts of this severity in order, each as ``EVENT open`` or, for a resolved
    notification, ``EVENT over``."""
    sent = (sent for sent in cli.world.aws.attributes if sent["severity"] == severity)
    return [f"{message['event']} {message['state']}" for message in sent if "state" in message]


def install_apply_tool(cli, monkeypatch, *, deploys=True, lasts=10, code=0):
    """Fake the tool that ``wait apply`` runs. It updates every service if ``deploys`` is true, and
    exits with ``code`` after ``lasts`` seconds."""

    def run(words, **_):
        assert words == ["apply"]
        if deploys:
            cli.world.update_all(cli.world.register(FIRST))
        cli.world.hub.sleep(lasts)
        return SimpleNamespace(returncode=code)

    monkeypatch.setattr(wait, "subprocess", SimpleNamespace(run=run))
