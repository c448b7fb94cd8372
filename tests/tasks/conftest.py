"""The handlers over the crash matrix's world, one call at a time."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from quorumshift.ports.traffic import LoadSeen, Reply, StatusSeen
from tests.crash.scripted import Stepped

BY_ECS = pytest.mark.parametrize("world", ["ecs"], indirect=True)
ENGINES = pytest.mark.parametrize("world", ["codedeploy", "ecs"], indirect=True)


@pytest.fixture
def world(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[Stepped]:
    """Three blue voters, and no deployment yet."""
    made = Stepped(getattr(request, "param", "codedeploy"))
    with made.patched():
        yield made
        monkeypatch.undo()  # first, or it would put the world's patches back
    made.hub.close()


class Site:
    """The probe. ``broken``: a part of the URLs that fail."""

    def __init__(self) -> None:
        self.asked: list[str] = []
        self.broken = self.host = ""
        self.bears = LoadSeen(200, (), 84)

    def __call__(self, host: str) -> Site:
        self.host = host
        return self

    def load(self, url: str, requests: int, seconds: int) -> LoadSeen:
        self.asked.append(f"{requests} in {seconds} s: {url}")
        return self.bears

    def get(self, url: str) -> Reply:
        self.asked.append(url)
        return Reply(self.broken not in url or not self.broken, f"GET {url}")

    websocket = get

    def status(self, url: str, seconds: float) -> StatusSeen:
        self.asked.append(url)
        return StatusSeen(200, f"GET {url}: 200")


@pytest.fixture
def site(world: Stepped, monkeypatch: pytest.MonkeyPatch) -> Site:
    monkeypatch.setattr("quorumshift.adapters.http_probe.HttpProbe", made := Site())
    return made
