"""The hook ``AfterAllowTestTraffic``, as CodeDeploy calls it."""

from __future__ import annotations

import pytest

from quorumshift.ports.traffic import LoadSeen
from tasks.hooks import after_allow_test_traffic
from tests.tasks.aws import MemoryAws
from tests.tasks.site import Site
from tests.tasks.test_hooks import EVENT, evidence, no_after_an_error


def of_each_green(*paths: str) -> list[str]:
    return [f"http://{task}:8080{path}" for task in ("g1", "g2", "g3") for path in paths]


@pytest.mark.parametrize("broken", ["http://g1:8080/health", "http://g3:8080/ws"])
def test_blue_cannot_answer_for_a_broken_green(aws: MemoryAws, site: Site, broken: str) -> None:
    """The listener answers all the time, as it does while it still leads to blue."""
    site.broken = broken
    after_allow_test_traffic.handler(EVENT, None)
    assert aws.answers == [("hook-1", "Failed")]
    assert evidence(aws)["reason"] == f"blue answers, and green does not: GET {broken}"


def test_test_traffic_is_answered_by_green_and_its_websockets(aws: MemoryAws, site: Site) -> None:
    after_allow_test_traffic.handler(EVENT, None)
    assert aws.answers == [("hook-1", "Succeeded")]
    assert site.host == "play.example.com"
    listener = ["https://lb.example:9090/health"] * 9 + ["https://lb.example:9090/ws"]
    assert site.asked == [*of_each_green("/health", "/ws"), *listener]


def test_a_service_with_only_websockets_is_tested_with_websockets(
    aws: MemoryAws, site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    """SnakeTron answers its health check on a port that the load balancer does not forward to."""
    monkeypatch.setenv("QUORUMSHIFT_TRIAL_PATH", "")
    after_allow_test_traffic.handler(EVENT, None)
    assert aws.answers == [("hook-1", "Succeeded")]
    assert site.asked == of_each_green("/ws") + ["https://lb.example:9090/ws"] * 9
    assert "9 WebSockets were answered by 3 green tasks" in evidence(aws)["reason"]


def test_test_traffic_that_fails_or_goes_elsewhere_is_refused(aws: MemoryAws, site: Site) -> None:
    site.broken = "/ws"
    after_allow_test_traffic.handler(EVENT, None)
    assert "1 of 10 failed: GET https://lb.example:9090/ws" in evidence(aws)["reason"]
    aws.evidence.clear()
    aws.service.kill("g3")
    after_allow_test_traffic.handler(EVENT, None)
    assert "leads to g1, g2, g3, green is g1, g2" in evidence(aws)["reason"]
    assert [status for _, status in aws.answers] == ["Failed", "Failed"]


@pytest.mark.parametrize(
    ("bears", "answer", "says"),
    [
        (LoadSeen(200, (), 84), "Succeeded", "200 requests in 5 s: 0 failed, 99 % were answered"),
        (LoadSeen(200, (), 501), "Failed", "within 501 ms (allowed: 500 ms)"),
        (LoadSeen(200, ("GET /: 500",), 84), "Failed", "1 failed, 99 % were answered within 84"),
    ],
)
def test_green_must_bear_the_load_that_the_team_asks_for(
    aws: MemoryAws,
    site: Site,
    monkeypatch: pytest.MonkeyPatch,
    bears: LoadSeen,
    answer: str,
    says: str,
) -> None:
    for name, value in (("REQUESTS", "200"), ("SECONDS", "5"), ("P99_MS", "500")):
        monkeypatch.setenv(f"QUORUMSHIFT_TRIAL_{name}", value)
    site.bears = bears
    after_allow_test_traffic.handler(EVENT, None)
    assert aws.answers == [("hook-1", answer)]
    assert site.asked[-1] == "200 in 5 s: https://lb.example:9090/health"
    assert says in evidence(aws)["reason"]


def test_an_error_becomes_a_no_in_its_name(aws: MemoryAws) -> None:
    assert no_after_an_error(aws, after_allow_test_traffic)["name"] == "AfterAllowTestTraffic"
