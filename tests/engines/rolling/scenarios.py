"""TODO"""

from __future__ import annotations

import contextlib
from dataclasses import replace
from types import SimpleNamespace

import pytest

from quorumshift.cli.commands import wait
from tests.crash import machines
from tests.crash.rolling.world import FIRST, TAG_OF_IMAGE
from tests.engines.rolling.terminal import terminal

DEPLOY = f"deploy --image sha256:{'a' * 64} --yes"
OLD, NEW = ["11"] * 3, ["12"] * 3
HOUR = 3600
BOTH = pytest.mark.parametrize("shape", ["double", "static"])


@pytest.fixture
def cluster(tmp_path):
    """Opens a terminal. The judges of the matrix watch it, and no loss of the quorum is excused."""
    with contextlib.ExitStack() as stack:

        def open_(shape, faults=""):
            at = stack.enter_context(terminal(shape, tmp_path, faults))
            stack.callback(lambda: assert_quorum(at))
            return at

        yield open_


def assert_quorum(at):
    assert not at.world.watcher.is_lost


def subjects(at):
    return [subject.partition(": ")[2] for _, subject, _ in at.world.aws.messages]


def voters(at, revision=""):
    return [task for task in at.world.watcher.voting() if task.set.revision.endswith(revision)]


def node(at, task):
    return at.world.cluster.at(task.address)


def followers(at):
    return [one for one in voters(at, ":11") if node(at, one).raft_id != at.world.cluster.leader]


def hang(at, task):
    node(at, task).up = False
    at.world.service.touch()


def change_reports(at, change):
    """``change``: a report → the one that its node gives instead."""
    observe = at.world._observe

    def changed(addresses):
        view = observe(addresses)
        return replace(view, reports={key: change(one) for key, one in view.reports.items()})

    at.world._observe = changed


def until_it_bakes(at):
    at.somebody_deploys()
    at.until(lambda: at.world.first.state == "Baking")
    return voters(at, ":12")[0]


CRASHES = "bad:voter@0+60"


def digests(at):
    return [at.world.service.digest(task.set) for task in voters(at)]


def deploys(at, name):
    """A pipeline pushes an image, and deploys it. Returns when the guard has sent its last word."""
    told = len(subjects(at))
    at.world.update_all(at.world.register(name))
    ends = ("deployed", "rolled back", "held")
    at.until(lambda: any(one.startswith(ends) for one in subjects(at)[told:]))
    at.until_ended()
    return at.world.aws.source.tags[TAG_OF_IMAGE]


def executions(at):
    return [one for one in at.world.machines.all.values() if one.machine == machines.DEPLOY]


def troubles(at, severity="critical"):
    sent = (sent for sent in at.world.aws.attributes if sent["severity"] == severity)
    return [f"{message['event']} {message['state']}" for message in sent if "state" in message]


def applying(at, monkeypatch, *, deploys=True, lasts=10, code=0):
    """The team's tool updates its services, and ends after ``lasts`` seconds."""

    def run(words, **_):
        assert words == ["apply"]
        if deploys:
            at.world.update_all(at.world.register(FIRST))
        at.world.hub.sleep(lasts)
        return SimpleNamespace(returncode=code)

    monkeypatch.setattr(wait, "subprocess", SimpleNamespace(run=run))
