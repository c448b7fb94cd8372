"""Tests host and bridge networking on EC2, and voters that share an instance or a zone.

Setups (see ``packages/guard/guard_tests/crash/world.py``): ``static`` (one service per node at
0/100, static membership) and ``double`` (one service at 100/200). Old tasks are at 10.0.0.x, and
new ones at 10.1.0.x. Revision 11 is the old one, and new ones start at 12.

In ``world``, ``first`` is the first ``deploy`` execution (``ended.at`` is its final state).
"""

import urllib.request
from dataclasses import replace
from datetime import UTC, datetime

import pytest

from awsstage.testing.instances import OnInstances
from awsstage.testing.service import PORT, engine, prepare_sample_service
from guard_tests.crash.ecs import RollingAws
from guard_tests.crash.world import RollingWorld
from guard_tests.simulations.scenarios import HOUR, cluster, list_deploy_executions, list_voters
from quorumshift.adapters.aws.client import Client
from quorumshift.adapters.aws.ecs.instances import EcsInstances
from quorumshift.adapters.aws.ecs.placements import EcsPlacements
from quorumshift.adapters.connection import endpoint
from quorumshift.adopt.drafting import draft_running_service
from quorumshift.adopt.reading import read_running_service
from quorumshift.config import load
from quorumshift.domain.ecs.task_definitions import parse_definition
from quorumshift_guard.aws.fleet import Fleet
from quorumshift_guard.service_requirements import check_service_requirements
from tests.crash.world import BEGAN

pytestmark = pytest.mark.extended

__all__ = ["cluster", "engine"]


@pytest.mark.slow
@pytest.mark.parametrize(("mode", "port"), [("host", PORT), ("bridge", 18098), ("bridge", 0)])
def test_node_is_discovered_at_its_instance_address_and_host_port(
    world, engine, mode, port, tmp_path
):
    # Three tasks need three instances with a fixed host port. With a dynamic one (0), they share
    # two.
    on = OnInstances(prepare_sample_service(world, engine), 2 + bool(port))
    name = on.stage.name
    on.create(mode, 3, port)
    on.running(3)

    def ask(service):
        return Client(lambda: world.client(service))

    instances = EcsInstances(ask("ecs"), ask("ec2"), name)
    fleet = Fleet(ask("ecs"), name, [name], "app", locate=lambda t: instances.address(t, PORT))
    roster, (each,) = fleet.build_roster(fleet.read_services(), deploying=False)
    assert len({task.address for task in roster.tasks}) == 3
    assert {endpoint(t.address)[0] for t in roster.tasks} == {one.address for one in on.instances}
    for task in roster.tasks:
        with urllib.request.urlopen(
            "http://{}:{}/health".format(*endpoint(task.address, PORT))
        ) as answer:
            assert answer.status == 200
    assert each.surges == (not port)  # whether a new task can start next to the old one
    assert len({task.instance for task in roster.tasks}) == 2 + bool(port)
    if port:  # no instance is free, so its task stays
        on.drain(on.stage.tasks()[0])
    assert sum(
        one.draining for one in EcsPlacements(ask("ecs"), name, [name]).placements()
    ) == bool(port)
    file = tmp_path / "quorumshift.toml"
    file.write_text(draft_running_service(read_running_service(ask, name, [name])))
    adopt, network = load(file).adopt, on.stage.network["awsvpcConfiguration"]
    assert {*adopt.private_subnets} == {*network["subnets"]}
    assert [adopt.tasks_security_group] == network["securityGroups"]
    on.stage.end()


@pytest.mark.parametrize(
    ("shape", "mode", "ports", "low", "said"),
    [
        # Container port: host port (0 is dynamic).
        ("static", "bridge", {2379: 0, 2380: 2380}, 0, ""),
        ("static", "bridge", {2380: 2380}, 0, "no container maps port 2379"),
        ("static", "host", {}, 0, ""),
        ("double", "host", {}, 66, ""),
        # With fixed host ports, ECS must be allowed to stop one of the three tasks first.
        ("double", "host", {}, 100, "minimumHealthyPercent to 66"),
        ("double", "bridge", {2379: 2379, 2380: 0}, 66, "2380 maps to a different host port"),
    ],
)
def test_host_port_settings_that_prevent_node_replacement_are_reported(
    shape, mode, ports, low, said
):
    world = RollingWorld(engine=f"rolling:{shape}")
    settings = replace(world.settings, raft_port=2379, raft_peer_port=2380)
    service = world.aws._described(settings.ecs_services[0])
    service["deploymentConfiguration"]["minimumHealthyPercent"] = low
    mappings = [{"containerPort": own, "hostPort": port} for own, port in ports.items()]
    container = {"name": settings.container, "portMappings": mappings}
    found = check_service_requirements(
        settings,
        service,
        parse_definition({"networkMode": mode, "containerDefinitions": [container]}),
    )
    text = "; ".join(f"{one.seen}: {one.fix}" for one in found if one.name == "host ports")
    assert said in text
    assert bool(text) == bool(said)


def set_task_placement(monkeypatch, key, places):
    """Set the DescribeTasks field ``key`` from ``places``, which is keyed by address. Every other
    task gets a unique value."""
    describe_task = RollingAws._task

    def task(aws, ecs_task):
        return {
            **describe_task(aws, ecs_task),
            key: places.get(ecs_task.address, f"own/{ecs_task.address}"),
        }

    monkeypatch.setattr(RollingAws, "_task", task)


def test_new_voter_is_chosen_on_an_instance_without_a_remaining_voter(cluster, monkeypatch):
    shared = {"10.0.0.1": "i/a", "10.0.0.3": "i/b", "10.0.0.2": "i/b", "10.1.0.1": "i/a"}
    set_task_placement(monkeypatch, "containerInstanceArn", shared)
    cli = cluster("double")
    cli.somebody_deploys()
    cli.until(lambda: list_voters(cli, ":12"))
    cli.wait(20)
    # 10.0.0.2 is replaced first. 10.1.0.1 is passed over, because it shares 10.0.0.1's instance.
    assert {task.address for task in list_voters(cli)} == {"10.0.0.1", "10.0.0.3", "10.1.0.2"}


@pytest.mark.parametrize(("crowded", "count"), [(True, 1), (False, 0)])
def test_guard_redeploys_once_if_locks_block_rebalancing_two_voters_in_one_zone(
    cluster, monkeypatch, crowded, count
):
    set_task_placement(
        monkeypatch, "availabilityZone", dict.fromkeys(["10.0.0.1", "10.0.0.2"][: 1 + crowded], "a")
    )
    usual = RollingAws._described
    event = {
        "message": "(service sample) was unable to AZ Rebalance because ecs-svc/1 was unable to "
        "scale in due to (reason 2 tasks under protection)",
        "createdAt": datetime.fromtimestamp(BEGAN, UTC),
    }
    monkeypatch.setattr(RollingAws, "_described", lambda *of: {**usual(*of), "events": [event]})
    cli = cluster("double")
    cli.wait(2 * HOUR)
    assert len(list_deploy_executions(cli)) == count
    if crowded:
        assert (
            "arn:10.0.0.1 and arn:10.0.0.2 are in the same Availability Zone"
            in cli.world.first.given  # the execution's input
        )
        assert cli.world.first.ended.at == "Deployed"
