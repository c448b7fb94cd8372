"""A deployment that is the service's no more, and the one that follows it or takes its place, whole
and step by step: the rendered machines with the real handlers, over a service in memory."""

from __future__ import annotations

from collections.abc import Callable, Iterator

import pytest

import tasks.wiring
from quorumshift.domain.rollout.rollout import Progress
from quorumshift.ports.traffic import Reply
from tests.sample import SETTINGS
from tests.workflows.two_deployments import TwoDeployments
from workflows.rendered import machine

LONGEST = 400


class Answers:
    """A probe to which every task answers."""

    def get(self, url: str) -> Reply:
        return Reply(True, url)

    websocket = get


@pytest.fixture
def aws(monkeypatch: pytest.MonkeyPatch) -> Iterator[TwoDeployments]:
    """Handlers called from here on see this AWS and this cluster, and its clock."""
    memory = TwoDeployments()
    for name, value in SETTINGS.environment().items():
        monkeypatch.setenv(name, value)
    monkeypatch.setattr(tasks.wiring, "client", memory.client)
    monkeypatch.setattr(
        "quorumshift.adapters.raft.control.raft_control", lambda *_: memory.service.raft
    )
    monkeypatch.setattr("quorumshift.adapters.clock.SystemClock", lambda: memory.service.clock)
    monkeypatch.setattr("quorumshift.adapters.http_probe.HttpProbe", lambda **_: Answers())
    tasks.wiring.wiring.cache_clear()
    yield memory
    tasks.wiring.wiring.cache_clear()


def until(aws: TwoDeployments, holds: Callable[[], bool]) -> None:
    for _ in range(LONGEST):
        if holds():
            return
        aws.go_on()
    raise AssertionError({name: walk.ended for name, walk in aws.walks.items()})


def progress(aws: TwoDeployments, deployment: str) -> Progress | None:
    return aws.known[deployment].rollout.progress if deployment in aws.known else None


def ends(aws: TwoDeployments) -> dict[str, str]:
    return {name: walk.ended.at for name, walk in aws.walks.items() if walk.ended}


def well(aws: TwoDeployments, tasks: set[str]) -> None:
    """Only these tasks run and vote, and nothing is locked any more."""
    assert set(aws.service.tasks) == tasks
    assert aws.service.voters() == tasks
    assert aws.service.cluster.leads()
    assert aws.service.locked == aws.service.voters()


@pytest.mark.slow
@pytest.mark.parametrize("offset", range(10))
def test_a_second_deployment_does_not_disturb_the_first(aws: TwoDeployments, offset: int) -> None:
    """The poll that would have seen the success fails; another deployment is started meanwhile,
    so many rounds later."""
    failed: list[str] = []

    def breaks(state: str) -> None:
        if state == "PollDeployment" and progress(aws, "d-1") is Progress.SUCCEEDED and not failed:
            failed.append(state)
            raise ValueError("nobody answered")

    aws.broken = breaks
    aws.begin("one", machine("deploy"), {})
    until(aws, lambda: bool(failed))
    for _ in range(offset):
        aws.go_on()
    aws.broken = lambda state: None
    aws.begin("two", machine("deploy"), {})
    until(aws, lambda: len(ends(aws)) == len(aws.walks))
    assert ends(aws) == {
        "one": "Deployed",
        "d-1-green": "HandedOver",
        "two": "Deployed",
        "d-2-green": "HandedOver",
    }
    well(aws, {"h1", "h2", "h3"})
    subjects = [subject for subject, _ in aws.messages]
    assert not [said for said in subjects if "rolling back" in said], subjects
    assert aws.service.deeds == []


REPLACE = {"whenBusy": "replace", "image": "v3", "initiator": "ada@laptop"}


def text(aws: TwoDeployments, subject: str) -> str:
    """The message with this subject."""
    (found,) = [message for said, message in aws.messages if said == f"sample: {subject}"]
    return found


@pytest.mark.slow
@pytest.mark.parametrize("offset", range(0, 400, 12))
def test_a_deployment_takes_the_place_of_another(aws: TwoDeployments, offset: int) -> None:
    """Whenever it is asked for: the first one is stopped, its votes go home, and only then does the
    second one begin. What cannot be stopped any more ends first."""
    aws.begin("one", machine("deploy"), {})
    until(aws, lambda: "d-1" in aws.known)
    for _ in range(offset):
        aws.go_on()
    first = progress(aws, "d-1")
    aws.begin("two", machine("deploy"), REPLACE)
    until(aws, lambda: "d-2" in aws.known)
    assert progress(aws, "d-1") is not Progress.RUNNING
    assert progress(aws, "d-10") is not Progress.RUNNING  # its rollback
    until(aws, lambda: len(ends(aws)) == len(aws.walks))
    assert ends(aws)["two"] == "Deployed"
    well(aws, {"h1", "h2", "h3"})
    if progress(aws, "d-1") is Progress.SUCCEEDED:
        assert ends(aws)["one"] == "Deployed"
        return
    assert first is Progress.RUNNING
    assert ends(aws)["one"] == "RolledBack"
    why = "the execution two of ada@laptop deploys image v3 instead"
    assert why in text(aws, "rolled back (StoppedForAnother)")
    assert "replaces:    d-1, which was stopped to make room" in text(aws, "deployed")


def test_of_two_that_want_the_place_one_gets_it(aws: TwoDeployments) -> None:
    aws.begin("one", machine("deploy"), {})
    until(aws, lambda: "d-1" in aws.known)
    for name in ("two", "three"):
        aws.begin(name, machine("deploy"), REPLACE)
    until(aws, lambda: len(ends(aws)) == len(aws.walks))
    assert sorted([ends(aws)["two"], ends(aws)["three"]]) == ["Deployed", "Failed"]
    assert "d-3" not in aws.known
    said = text(aws, "failed (DeploymentActive)")
    assert "deployment d-2 of" in said
    assert "It began while this execution was waiting" in said
    well(aws, {"h1", "h2", "h3"})
