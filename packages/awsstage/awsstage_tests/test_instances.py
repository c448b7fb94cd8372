"""Tests ECS tasks on container instances: network modes, host ports and draining."""

import urllib.request

import pytest
from botocore.exceptions import ClientError
from moto import mock_aws

from awsstage.testing.instances import OnInstances
from awsstage.testing.service import PORT, engine, prepare_sample_service, until

pytestmark = pytest.mark.slow

__all__ = ["engine"]


@pytest.fixture
def on(world, engine):
    """A cluster of two container instances. ``on.create(mode, count, port)`` creates its service,
    ``on.stage``. Host port 0 means a dynamic port."""
    cluster = OnInstances(prepare_sample_service(world, engine), 2)
    yield cluster
    cluster.stage.end()


@pytest.mark.parametrize(("mode", "port"), [("host", PORT), ("bridge", 18099), ("bridge", 0)])
def test_tasks_listen_on_their_instance_and_a_static_port_allows_one_per_instance(on, mode, port):
    on.create(mode, 3, port)
    tasks = on.running(2 if port else 3)
    assert bool(port) == bool(on.stage.events("unable to place"))
    for task in tasks:
        assert (task["attachments"], task["launchType"]) == ([], "EC2")
        (binding,) = task["containers"][0]["networkBindings"]
        # Dynamic ports come from the ephemeral range.
        assert binding["hostPort"] == port or (not port and binding["hostPort"] >= 32768)
        url = f"http://{on.address_of(task)}:{binding['hostPort']}/health"
        with urllib.request.urlopen(url) as answer:
            assert answer.status == 200


@pytest.mark.parametrize("protects", [True, False])
def test_draining_replaces_tasks_and_termination_stops_even_a_protected_task(
    on, engine, protects, monkeypatch
):
    """``protects`` sets whether task protection keeps a task on a draining instance."""
    monkeypatch.setattr(engine.uncertain, "protects_draining", protects)
    on.create("bridge", 2, 0)
    first, second = on.running(2)
    on.stage.protect([first["taskArn"]])
    spare = on.add()
    on.drain(first, second)
    until(lambda: second["taskArn"] in on.stopped())
    if protects:
        assert first["taskArn"] not in on.stopped()
        engine.terminate(on.instance_of(first))
    until(lambda: first["taskArn"] in on.stopped())
    assert "DRAINING" in on.stopped()[second["taskArn"]]
    assert ("terminated" if protects else "DRAINING") in on.stopped()[first["taskArn"]]
    assert {one["containerInstanceArn"] for one in on.running(2)} == {spare.arn}


def test_a_sixth_unfinished_deployment_is_refused(on):
    on.create("bridge", 4, 0)
    kept = set()  # one protected task keeps each deployment from finishing
    for _ in range(4):
        new = until(lambda: [t for t in on.stage.tasks() if _is_in_primary_deployment(on, t)])
        kept.add(new[0]["taskArn"])
        on.stage.protect([new[0]["taskArn"]])
        on.stage.update(forceNewDeployment=True)
    with pytest.raises(ClientError, match="5 active deployments exist"):
        on.stage.update(forceNewDeployment=True)
    on.stage.protect(sorted(kept), on=False)
    until(lambda: len(on.stage.described()["deployments"]) < 5)
    on.stage.update(forceNewDeployment=True)


def _is_in_primary_deployment(on, task):
    return task["startedBy"] == on.stage.described()["deployments"][0]["id"]


def test_instances_erased_by_a_moto_reset_do_not_block_a_later_service(world, engine):
    """``mock_aws`` clears all of moto's state in the process, including the simulator's."""
    OnInstances(prepare_sample_service(world, engine), 1)
    with mock_aws():
        pass
    later = OnInstances(prepare_sample_service(world, engine), 1)
    later.create("host", 1, PORT)
    assert len(later.running(1)) == 1
    later.stage.end()
