"""Green behind the test listener, as the hooks see it."""

from __future__ import annotations

from typing import Any

import pytest

from quorumshift.ports.traffic import LoadSeen, Reply, StatusSeen
from tests.adapters.aws.api import Api
from tests.tasks.aws import MemoryAws


class Site:
    """A probe that is answered with one of two replies."""

    def __init__(self, aws: MemoryAws) -> None:
        self.aws = aws
        self.asked: list[str] = []
        self.broken = ""
        self.host = ""
        self.bears = LoadSeen(200, (), 84)
        self.status_is = 200

    def load(self, url: str, requests: int, seconds: int) -> LoadSeen:
        self.asked.append(f"{requests} in {seconds} s: {url}")
        return self.bears

    def get(self, url: str) -> Any:
        self.asked.append(url)
        return Reply(self.broken not in url or not self.broken, f"GET {url}")

    websocket = get

    def status(self, url: str, seconds: float) -> StatusSeen:
        self.asked.append(url)
        return StatusSeen(self.status_is, f"GET {url}: {self.status_is}")


def site_of(aws: MemoryAws, monkeypatch: pytest.MonkeyPatch) -> Site:
    """A listener that leads to green, and a probe that asks nobody."""
    site = Site(aws)

    def probe(host: str) -> Site:
        site.host = host
        return site

    monkeypatch.setattr("quorumshift.adapters.http_probe.HttpProbe", probe)
    aws.apis["elbv2"] = Api(
        "elbv2",
        describe_listeners={
            "Listeners": [
                {
                    "Port": 9090,
                    "LoadBalancerArn": "arn:lb",
                    "DefaultActions": [{"Type": "forward", "TargetGroupArn": "arn:two"}],
                }
            ]
        },
        describe_target_health=lambda **_: {
            "TargetHealthDescriptions": [
                {"Target": {"Id": address}, "TargetHealth": {"State": "healthy"}}
                for address in ("g1", "g2", "g3")
            ]
        },
    )
    return site
