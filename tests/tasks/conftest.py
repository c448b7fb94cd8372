"""Fixtures for calling one Lambda handler at a time against simulated AWS and Raft.

*Blue* is the old version (tasks ``BLUE_1`` to ``BLUE_3``, revision 11), and *green* is the new one
(``GREEN_1`` to ``GREEN_3``, revision 12). A *lock* is ECS task protection. A *handover* is the
execution that moves the Raft votes from one version to the other. *Evidence* is the log of a
deployment's check results.

``world`` is a ``Stepped`` from ``tests/crash/scripted.py``. ``world.deploy(until_hook=hook)`` runs
a deployment until it waits for that lifecycle hook (by default, the last one), and
``world.invoke_hook()`` invokes the hook. ``world.run_state(state)`` runs one state's handler, and
``world.answer(call, response)`` stubs an AWS call.
"""

from collections.abc import Iterator

import pytest

from quorumshift.ports.traffic import LoadProbeResult, Reply, StatusProbeResult
from tests.crash.scripted import Stepped

ECS_ENGINE = pytest.mark.parametrize("world", ["ecs"], indirect=True)
BOTH_ENGINES = pytest.mark.parametrize("world", ["codedeploy", "ecs"], indirect=True)


@pytest.fixture
def world(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[Stepped]:
    """A service with three blue voters and no deployment."""
    simulation = Stepped(getattr(request, "param", "codedeploy"))
    with simulation.patched():
        yield simulation
        monkeypatch.undo()  # first, or it would put the world's patches back
    simulation.hub.close()


class FakeProbe:
    """Records HTTP requests. A request fails if its URL contains ``failing_url``."""

    def __init__(self) -> None:
        self.requests: list[str] = []
        self.failing_url = self.host = ""
        self.load_result = LoadProbeResult(200, (), 84)

    def __call__(self, host: str) -> FakeProbe:
        self.host = host
        return self

    def load(self, url: str, requests: int, seconds: int) -> LoadProbeResult:
        self.requests.append(f"{requests} in {seconds} s: {url}")
        return self.load_result

    def get(self, url: str) -> Reply:
        self.requests.append(url)
        return Reply(self.failing_url not in url or not self.failing_url, f"GET {url}")

    websocket = get

    def status(self, url: str, seconds: float) -> StatusProbeResult:
        self.requests.append(url)
        return StatusProbeResult(200, f"GET {url}: 200")


@pytest.fixture
def probe(world: Stepped, monkeypatch: pytest.MonkeyPatch) -> FakeProbe:
    monkeypatch.setattr("quorumshift.adapters.http_probe.HttpProbe", fake := FakeProbe())
    return fake
