"""The hook ``BeforeAllowTraffic``, as CodeDeploy calls it."""

from __future__ import annotations

from tasks.hooks import before_allow_traffic
from tests.sample import DIGEST, REPOSITORY
from tests.tasks.aws import MemoryAws
from tests.tasks.test_hooks import EVENT, evidence, no_after_an_error


def test_before_traffic_green_runs_the_digest_that_was_asked_for(aws: MemoryAws) -> None:
    aws.description = "new menu [quorumshift 0123456789ab r12]"
    before_allow_traffic.handler(EVENT, None)
    assert aws.answers == [("hook-1", "Succeeded")]


def test_before_traffic_another_digest_or_revision_is_refused(aws: MemoryAws) -> None:
    aws.description = "new menu [quorumshift 0123456789ab r13]"
    before_allow_traffic.handler(EVENT, None)
    assert evidence(aws)["reason"] == "green runs revision 12, asked for was 13"
    aws.evidence.clear()
    aws.description = "by hand"
    aws.digest = "sha256:" + "3" * 64
    before_allow_traffic.handler(EVENT, None)
    assert "runs sha256:333" in evidence(aws)["reason"]
    assert f"not {REPOSITORY}@{DIGEST}" in evidence(aws)["reason"]


def test_an_error_becomes_a_no_in_its_name(aws: MemoryAws) -> None:
    assert no_after_an_error(aws, before_allow_traffic)["name"] == "BeforeAllowTraffic"
