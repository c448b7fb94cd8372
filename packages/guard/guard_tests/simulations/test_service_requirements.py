"""Tests the requirements for deploying a service one node at a time, and how failures are
reported."""

import itertools
import re
from dataclasses import replace

import pytest

from guard_tests.simulations.accounts import EFS, RollingAccount, mount_volume
from quorumshift import registry
from quorumshift.adapters.aws.client import Client
from quorumshift.config.deployment import Deployment
from quorumshift.doctor.checks import CheckState, QueryResult
from quorumshift.domain.cluster.observation import MemberListSource, RaftRole, quorum
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.ecs.task_definitions import parse_definition
from quorumshift.domain.errors import DeploymentRefused
from quorumshift.wiring import Wiring
from quorumshift_guard.service_requirements import check_service_requirements
from quorumshift_guard.tasks import register_task_definition as state
from tests.doctor.accounts import build_expected, fit
from tests.doctor.golden_files import run_check_group
from tests.domain.cluster_builder import cluster
from tests.sample import SETTINGS

NODES = ("a", "b", "c")
MANAGED = replace(SETTINGS, engine="rolling", dialect="etcd", container="app", cluster="main")
STATIC = replace(MANAGED, services=NODES, membership="static")
SELF_VOTING = replace(MANAGED, raft_waits_with="JOIN=off")
"""New nodes become voters automatically, because the revision doesn't set ``JOIN=off``."""
DEFINITION = parse_definition(RollingAccount().definition)


def check_percentages(settings, tasks, low, high, **service_fields):
    """Return the finding for this desired count, ``minimumHealthyPercent`` and
    ``maximumPercent``."""
    limits = {"minimumHealthyPercent": low, "maximumPercent": high}
    service = {"desiredCount": tasks, "deploymentConfiguration": limits, **service_fields}
    return check_service_requirements(settings, service, DEFINITION)[0]


@pytest.mark.parametrize(
    ("settings", "tasks", "low", "high", "says"),
    [
        # ECS rounds the minimum task count up, and the maximum down. An empty message means safe.
        (MANAGED, 3, 100, 200, ""),
        (MANAGED, 3, 100, 134, ""),
        # 133% of 3 rounds down to 3, which leaves no room for a new task.
        (MANAGED, 3, 100, 133, "never finish .* to 100 and maximumPercent to 134"),
        (MANAGED, 3, 66, 100, ""),
        (MANAGED, 3, 67, 100, "3 to 3 tasks; ECS cannot start or stop"),
        (SELF_VOTING, 3, 100, 166, ""),  # one extra task; 167% allows two
        (
            SELF_VOTING,
            3,
            100,
            167,
            "become voters automatically.* to 100 and maximumPercent to 134",
        ),
        (replace(MANAGED, services=NODES), 1, 100, 200, ""),
        (replace(SELF_VOTING, services=NODES), 1, 100, 200, "to 0 and maximumPercent to 100"),
        (STATIC, 1, 0, 199, ""),  # still one task; 200% allows a twin
        (STATIC, 1, 0, 200, "with the same member ID .* to 0 and maximumPercent to 100 [(]"),
        (STATIC, 1, 1, 100, "never finish .* to 0 and maximumPercent to 100 [(]"),
    ],
)
def test_unsafe_percentages_block_a_deployment_using_ecs_rounding(settings, tasks, low, high, says):
    finding = check_percentages(settings, tasks, low, high)
    assert finding.blocks_deployment == bool(says)
    assert re.search(says, f"{finding.seen} {finding.fix}")


def test_accepted_and_suggested_percentages_leave_the_locked_voters_a_quorum():
    limits = itertools.product(range(1, 10), ("all", "3"), (0, 50, 100), range(100, 310, 7))
    for tasks, voters, low, high in limits:
        settings = replace(SELF_VOTING, policy=Policy(voters=voters))
        if fix := check_percentages(settings, tasks, low, high).fix:
            low, high = map(int, re.findall(r"\d+", fix))  # check the suggested percentages instead
            assert not check_percentages(settings, tasks, low, high).fix
        locked, new = settings.policy.wanted_voters(tasks) or tasks, tasks * high // 100 - tasks
        assert locked >= quorum(locked + min(new, tasks))


def test_dialect_with_automatic_promotion_is_blocked_at_100_200(monkeypatch):
    kind = registry.server_kind("etcd")
    able = replace(kind.full_capabilities, automatic_promotion=True)
    monkeypatch.setattr(kind, "full_capabilities", able)
    assert check_percentages(MANAGED, 3, 100, 200).blocks_deployment


def test_fix_for_static_percentages_also_disables_zone_rebalancing():
    finding = check_percentages(STATIC, 1, 100, 200, availabilityZoneRebalancing="ENABLED")
    assert "availabilityZoneRebalancing to DISABLED" in finding.fix


@pytest.mark.parametrize(
    ("dialect", "volume", "how", "result"),
    [
        ("etcd", EFS, {}, "passes"),
        ("etcd", {"dockerVolumeConfiguration": {"scope": "shared", "driver": "ebs"}}, {}, "passes"),
        # This volume and the next exist on only one instance. The two after them end with the task.
        ("etcd", {"dockerVolumeConfiguration": {"scope": "shared"}}, {}, "warns"),
        ("etcd", {"host": {"sourcePath": "/data"}}, {}, "warns"),
        ("etcd", {"host": {}}, {}, "refuses"),
        ("etcd", {"configuredAtLaunch": True}, {}, "refuses"),
        ("etcd", EFS, {"readOnly": True}, "refuses"),
        ("etcd", EFS, {"sourceVolume": "other"}, "refuses"),  # EFS isn't what is mounted
        ("http", {}, {}, "warns"),  # the server's needs are unknown
        ("snaketron", {}, {}, "passes"),  # patched below to rejoin with an empty disk
    ],
)
def test_static_member_needs_a_persistent_volume_depending_on_its_dialect(
    dialect, volume, how, result, monkeypatch
):
    monkeypatch.setattr(registry.server_kind("snaketron"), "rejoins_on_empty_disk", True)
    account = RollingAccount(*NODES)
    mount_volume(definition := account.definitions["a"], volume, **how)
    _, disk = check_service_requirements(
        replace(STATIC, dialect=dialect), account.services["a"], parse_definition(definition)
    )
    assert ("refuses" if disk.blocks_deployment else "warns" if disk.unsure else "passes") == result


def test_deployment_is_refused_if_a_service_or_the_new_revision_is_unsafe(monkeypatch):
    account, registered = RollingAccount(*NODES), []
    account.add("new")  # its task definition has no volume
    w = Wiring(STATIC, lambda name, *_: Client(lambda: account.api(name)))

    def register(name):
        found = {"to": account.definitions[name]["taskDefinitionArn"]}
        event = {"request": {"deploymentConfig": "rolling"}}
        monkeypatch.setattr(state, "deployments", lambda _: w.deployments)
        monkeypatch.setattr(state, "wiring", lambda: w)
        monkeypatch.setattr(
            state, "register_for_one_service", lambda *_: registered.append(name) or found
        )
        return state.handler(event, None)

    assert register("a")["to"].endswith("/a:7")  # every fake task definition is revision 7
    with pytest.raises(DeploymentRefused, match=r"service a .* can lose committed writes"):
        register("new")
    account.percentages("c", 100, 100)
    with pytest.raises(DeploymentRefused, match=r"service c .* maximumPercent to 100"):
        register("b")
    assert registered == ["a", "new"]  # "b" was refused before it was registered


def find_failed_raft_checks(observation):
    expected = build_expected(deployment=Deployment(engine="rolling"))
    group = run_check_group(
        "Raft", expected, fit(observation=QueryResult(ClusterState(observation, stopped=False)))
    )
    return {check.name: check.seen for check in group.checks if check.state is CheckState.FAIL}


def test_doctor_reports_a_voter_outside_the_guarded_services():
    observation = cluster()
    first, *rest = observation.nodes
    assert find_failed_raft_checks(observation) == {}
    # A voter that responds but has no task runs outside the guarded service, `app`.
    outside = replace(observation, nodes=(replace(first, task=None), *rest))
    assert (
        find_failed_raft_checks(outside)["members"]
        == f"found voters running outside app: {first.address}"
    )
    stopped = replace(observation, nodes=(replace(first, task=None, report=None), *rest))
    assert "members" not in find_failed_raft_checks(stopped)
    # With both desired tasks running, the silent third voter can't belong to this service.
    assert "members" in find_failed_raft_checks(replace(stopped, desired=2))


def test_doctor_reports_that_no_task_responds():
    observation = cluster()
    mute = (
        replace(one, raft_id=None, report=None, role=RaftRole.NON_MEMBER)
        for one in observation.nodes
    )
    found = find_failed_raft_checks(
        replace(observation, nodes=tuple(mute), membership=MemberListSource.UNKNOWN)
    )
    assert found["server"] == "no task responded to etcd requests on port 2379"


def test_efs_is_not_recommended_for_nats():
    findings = check_service_requirements(
        replace(STATIC, dialect="nats"), {"desiredCount": 1}, DEFINITION
    )
    (fix,) = (finding.fix for finding in findings if "persistent volume" in finding.fix)
    assert "EFS" not in fix


def test_the_server_is_checked_if_it_maps_its_ports_as_a_range():
    containers = [
        {"name": "app", "image": "app:v1"},
        {
            "name": "server",
            "image": "zookeeper:3.4",
            "portMappings": [{"containerPortRange": "2181-3888"}],
        },
    ]
    definition = parse_definition({"networkMode": "awsvpc", "containerDefinitions": containers})
    settings = replace(STATIC, dialect="zookeeper", raft_port=2181, raft_peer_port=2888)
    findings = check_service_requirements(settings, {"desiredCount": 1}, definition)
    assert "the image is ZooKeeper 3.4" in [one.seen for one in findings if one.blocks_deployment]
