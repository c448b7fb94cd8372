"""The hook ``AfterInstall``, as CodeDeploy calls it."""

from __future__ import annotations

from tasks.hooks import after_install, before_install
from tests.tasks.aws import MemoryAws
from tests.tasks.site import Site
from tests.tasks.test_hooks import EVENT, evidence, no_after_an_error


def test_after_install_checks_every_green_task(aws: MemoryAws, site: Site) -> None:
    after_install.handler(EVENT, None)
    assert aws.answers == [("hook-1", "Succeeded")]
    assert site.asked == [f"http://g{number}:8080/health" for number in (1, 2, 3)]


def test_after_install_says_which_task_does_not_answer(aws: MemoryAws, site: Site) -> None:
    site.broken = "g2"
    after_install.handler(EVENT, None)
    assert aws.answers == [("hook-1", "Failed")]
    assert "http://g2:8080/health" in evidence(aws)["reason"]


def test_after_install_refuses_a_green_task_that_votes(aws: MemoryAws, site: Site) -> None:
    raft = aws.service.raft
    raft.admit("g1", ["b1"])
    aws.service.roster(None)
    aws.service.clock.sleep(1)
    raft.promote("4", ["b1"])
    after_install.handler(EVENT, None)
    assert aws.answers == [("hook-1", "Failed")]
    assert "g1 took a vote" in evidence(aws)["reason"]


def test_if_green_votes_too_early_a_quorum_is_locked_before_the_no(
    aws: MemoryAws, site: Site
) -> None:
    """After the no, CodeDeploy ends green at once, and three of six voters are no quorum."""
    raft = aws.service.raft
    before_install.handler(EVENT, None)
    for address, raft_id in (("g1", "4"), ("g2", "5"), ("g3", "6")):
        raft.admit(address, ["b1"])
        aws.service.roster(None)
        aws.service.clock.sleep(6)
        raft.promote(raft_id, ["b1"])
    after_install.handler(EVENT, None)
    assert aws.answers[-1] == ("hook-1", "Failed")
    assert len(aws.service.voters()) == 6
    staying = {"b1", "b2", "b3"} | (aws.service.locked & {"g1", "g2", "g3"})
    assert len(staying) >= 4, aws.service.locked


def test_after_install_refuses_too_few_tasks(aws: MemoryAws, site: Site) -> None:
    aws.service.kill("g3")
    after_install.handler(EVENT, None)
    assert evidence(aws)["reason"] == "2 of 3 green tasks run and are healthy"


def test_an_error_becomes_a_no_in_its_name(aws: MemoryAws) -> None:
    assert no_after_an_error(aws, after_install)["name"] == "AfterInstall"
