"""Tests the ``Observe`` function's queries. The events are literal, because other releases send
them."""

from quorumshift.wiring import Wiring
from tasks.wiring import wiring
from tests.crash.scripted import BLUE


def test_variables_returns_the_settings(world):
    response = world.call("Observe", {"variables": True})
    assert response["variables"]["QUORUMSHIFT_SERVICE"] == "sample"


def test_launchers_asks_every_task_unless_the_image_has_no_launcher(world, monkeypatch):
    assert world.call("Observe", {"launchers": True}) == {}
    monkeypatch.setattr(Wiring, "fetch_launchers", staticmethod(dict.fromkeys))
    assert world.call("Observe", {"launchers": True}) == {"launchers": dict.fromkeys(BLUE)}


def test_try_client_secret_logs_in_with_the_events_secret(world, monkeypatch):
    def refuse(_kind, _settings, _access, secret, addresses):
        return f"{len(addresses)} nodes refused {secret['username']}"

    monkeypatch.setattr(type(wiring().server_kind), "try_client_secret", refuse)
    response = world.call("Observe", {"tryClientSecret": {"username": "app"}})
    assert response == {"tryClientSecret": "3 nodes refused app"}


def test_revisions_in_use_includes_the_serving_revision(world):
    response = world.call("Observe", {"revisionsInUse": {}})
    assert wiring().definitions.live() in response["revisionsInUse"]


def test_try_health_check_sends_the_check_to_every_task(world, probe, monkeypatch):
    monkeypatch.setattr("quorumshift.adapters.http_probe.HttpProbe", lambda: probe)
    check = {"port": 8080, "path": "/ready", "timeoutSeconds": 2}
    statuses = world.call("Observe", {"tryHealthCheck": check})["tryHealthCheck"]
    assert list(statuses.values()) == [200] * 3
    assert set(probe.requests) == {f"http://{address}:8080/ready" for address in statuses}
