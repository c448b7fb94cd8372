"""The hook ``BeforeInstall``, as CodeDeploy calls it."""

from __future__ import annotations

from tasks.hooks import before_install
from tests.tasks.aws import MemoryAws
from tests.tasks.test_hooks import EVENT, evidence, no_after_an_error


def test_before_install_locks_the_votes_of_a_healthy_cluster(aws: MemoryAws) -> None:
    before_install.handler(EVENT, None)
    assert aws.answers == [("hook-1", "Succeeded")]
    assert len(aws.service.locked) == 2
    left = evidence(aws)
    assert left["name"] == "BeforeInstall"
    assert left["evidence"]["leader"] == "b1"
    assert left["evidence"]["locked"] == sorted(aws.service.locked)


def test_before_install_refuses_a_cluster_without_one_of_its_voters(aws: MemoryAws) -> None:
    aws.service.kill("b3")
    before_install.handler(EVENT, None)
    assert aws.answers == [("hook-1", "Failed")]
    assert "b3" in evidence(aws)["reason"]
    assert aws.service.locked == set()


def test_an_error_becomes_a_no_in_its_name(aws: MemoryAws) -> None:
    assert no_after_an_error(aws, before_install)["name"] == "BeforeInstall"
