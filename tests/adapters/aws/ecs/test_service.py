"""Tests how ``EcsService`` reads the colours, addresses, health and locks of tasks from ECS.

``roster(deployment)`` lists the tasks, coloured relative to that deployment; ``None`` means no
deployment. Task set ``ecs-svc/1`` is blue, and ``ecs-svc/2`` is the green one of ``d-1``.
"""

from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from quorumshift.adapters.aws.client import Client
from quorumshift.adapters.aws.ecs.service import EcsService
from quorumshift.domain.cluster.observation import Colour, Replacement, Task
from quorumshift.domain.cluster.replacement import TAG as REPLACED
from quorumshift.domain.ecs.services import Capacity, NetworkPlacement
from quorumshift.domain.errors import MissingResource
from quorumshift.domain.handover.lock_record import TAG, LockRecord
from tests.adapters.aws.api import Api

ARN = "arn:aws:ecs:eu-west-1:123456789012:task/c/"
DEFINITION = "arn:aws:ecs:eu-west-1:123456789012:task-definition/sample:"
UNTIL = datetime(2026, 11, 22, 12, 0, tzinfo=UTC)
VPC = {"subnets": ["subnet-1"], "securityGroups": ["sg-1"], "assignPublicIp": "DISABLED"}


def make_task(number: int, task_set: str, **changes: Any) -> dict[str, Any]:
    detail = {"name": "privateIPv4Address", "value": f"10.0.0.{number}"}
    return {
        "taskArn": f"{ARN}{number}",
        "taskDefinitionArn": f"{DEFINITION}{'12' if task_set == 'ecs-svc/2' else '11'}",
        "startedBy": task_set,
        "lastStatus": "RUNNING",
        "healthStatus": "HEALTHY",
        "attachments": [{"type": "ElasticNetworkInterface", "details": [detail]}],
        "containers": [{"name": "app", "image": "sample:v2", "imageDigest": "sha256:2"}],
        **changes,
    }


BLUE: dict[str, Any] = {
    "id": "ecs-svc/1",
    "status": "PRIMARY",
    "stabilityStatus": "STEADY_STATE",
    "taskDefinition": f"{DEFINITION}11",
    "platformVersion": "1.3.0",
    "networkConfiguration": {"awsvpcConfiguration": VPC},
    "capacityProviderStrategy": [{"capacityProvider": "FARGATE_SPOT", "weight": 100, "base": 1}],
}
GREEN: dict[str, Any] = {
    "id": "ecs-svc/2",
    "status": "ACTIVE",
    "stabilityStatus": "STABILIZING",
    "startedBy": "CODE_DEPLOY",
    "externalId": "d-1",
}


def make_service(
    running: list[dict[str, Any]],
    stopped: list[dict[str, Any]] | None = None,
    sets: list[dict[str, Any]] | None = None,
    status: str = "ACTIVE",
    health_check: bool = True,
) -> tuple[EcsService, Api]:
    """Return the adapter and its fake ECS client. Only task 1 is protected, until ``UNTIL``."""
    tasks = {"RUNNING": running, "STOPPED": stopped or []}
    tasks_by_arn = {task["taskArn"]: task for task in running + (stopped or [])}
    check = {"healthCheck": {"command": ["CMD", "true"]}} if health_check else {}

    def list_tasks(desiredStatus: str, nextToken: str = "", **_: Any) -> dict[str, Any]:
        arns = [task["taskArn"] for task in tasks[desiredStatus]]
        if not nextToken and len(arns) > 2:  # two pages
            return {"taskArns": arns[:2], "nextToken": "more"}
        return {"taskArns": arns[2:] if nextToken else arns}

    api = Api(
        "ecs",
        describe_services={
            "services": [
                {
                    "status": status,
                    "desiredCount": 3,
                    "platformVersion": "LATEST",
                    "taskSets": [BLUE, GREEN] if sets is None else sets,
                }
            ]
        },
        list_tasks=list_tasks,
        describe_tasks=lambda tasks, **_: {"tasks": [tasks_by_arn[arn] for arn in tasks]},
        get_task_protection={
            "protectedTasks": [
                {"taskArn": f"{ARN}1", "protectionEnabled": True, "expirationDate": UNTIL},
                {"taskArn": f"{ARN}2", "protectionEnabled": False},
            ]
        },
        describe_task_definition={
            "taskDefinition": {"containerDefinitions": [{"name": "app", **check}]}
        },
    )
    return EcsService(Client(lambda: api), "c", "sample", "app"), api


def test_roster_reports_each_tasks_address_colour_and_lock() -> None:
    record = LockRecord(UNTIL.timestamp()).text()  # the value of a lock's tag
    first = {**make_task(1, "ecs-svc/1"), "tags": [{"key": TAG, "value": record}]}
    adapter, api = make_service([first, make_task(2, "ecs-svc/1"), make_task(4, "ecs-svc/2")])
    roster = adapter.roster("d-1")
    assert roster.tasks == (
        # After the colour come the task's readiness and its lock's expiry.
        Task(f"{ARN}1", "10.0.0.1", Colour.BLUE, True, UNTIL.timestamp(), containers=("app",)),
        Task(f"{ARN}2", "10.0.0.2", Colour.BLUE, True, containers=("app",)),
        Task(f"{ARN}4", "10.0.0.4", Colour.GREEN, True, containers=("app",)),
    )
    assert (roster.desired, roster.steady) == (3, False)  # GREEN is still STABILIZING
    assert len(api.asked("list_tasks")) == 3  # two pages of running tasks, and one of stopped


def test_stopping_tasks_are_listed_separately_until_they_have_stopped() -> None:
    """ECS lists such a task as stopped while it may still respond, as in a Spot interruption."""
    interrupted = make_task(2, "ecs-svc/1", desiredStatus="STOPPED", availabilityZone="eu-west-1a")
    adapter, _ = make_service(
        [
            make_task(1, "ecs-svc/1", desiredStatus="RUNNING", availabilityZone="eu-west-1b"),
            interrupted,
        ],
        stopped=[
            interrupted,
            make_task(3, "ecs-svc/1", desiredStatus="STOPPED", lastStatus="DEACTIVATING"),
            make_task(4, "ecs-svc/1", desiredStatus="STOPPED", lastStatus="STOPPED"),
        ],
    )
    roster = adapter.roster(None)
    assert [(one.address, one.zone) for one in roster.tasks] == [("10.0.0.1", "eu-west-1b")]
    assert roster.stopping == ("10.0.0.2", "10.0.0.3")


def test_never_locked_task_that_reuses_a_stopped_tasks_address_is_marked_as_successor() -> None:
    """Between deployments every voter is locked and tagged, so a task with neither is new."""
    record = [{"key": TAG, "value": LockRecord(1.0).text()}]
    ended = [
        {**make_task(number, "ecs-svc/1", lastStatus="STOPPED"), "taskArn": f"{ARN}{number}-before"}
        for number in (1, 2, 3)
    ]
    running = [
        make_task(1, "ecs-svc/1"),  # is locked
        make_task(2, "ecs-svc/1"),
        make_task(3, "ecs-svc/1", tags=record),
        make_task(4, "ecs-svc/1"),
    ]
    adapter, _ = make_service(
        running, stopped=[{**each, "desiredStatus": "STOPPED"} for each in ended]
    )
    assert [one.address for one in adapter.roster(None).tasks if one.successor] == ["10.0.0.2"]
    assert not any(one.successor for one in adapter.roster("d-1").tasks)


def test_task_being_replaced_is_marked_as_leaving_once_enough_others_are_ready() -> None:
    """The service's tag records that task 1 is being replaced in a service of two tasks."""
    record = {"key": REPLACED, "value": "task:1 tasks:2 since:1790000000"}
    first, *others = (make_task(number, "ecs-svc/1") for number in (1, 2, 3))
    adapter, api = make_service([first, *others])
    told = api.answers["describe_services"]
    api.answers["describe_services"] = {"services": [{**told["services"][0], "tags": [record]}]}
    roster = adapter.roster(None)
    assert [one.leaving for one in roster.tasks] == [True, False, False]
    assert roster.replacement == Replacement("1", 2, 1_790_000_000.0)
    assert not any(one.leaving for one in adapter.roster("d-1").tasks), "a deployment replaces all"
    others[0]["healthStatus"] = "UNHEALTHY"
    assert not any(one.leaving for one in adapter.roster(None).tasks)


def test_fargate_spot_tasks_are_marked_as_spot() -> None:
    adapter, _ = make_service(
        [
            make_task(1, "ecs-svc/1", capacityProviderName="FARGATE"),
            make_task(2, "ecs-svc/1", capacityProviderName="FARGATE_SPOT"),
        ]
    )
    assert [one.spot for one in adapter.roster(None).tasks] == [False, True]


def test_protection_without_a_lock_tag_is_reported_as_foreign() -> None:
    (seen,) = make_service([make_task(1, "ecs-svc/1")])[0].roster(None).tasks
    assert seen.locked_until == seen.foreign_until == UNTIL.timestamp()


def test_green_stays_green_for_its_deployment_after_becoming_the_primary_task_set() -> None:
    swapped = [{**BLUE, "status": "DRAINING"}, {**GREEN, "status": "PRIMARY"}]
    adapter, _ = make_service([make_task(1, "ecs-svc/1"), make_task(4, "ecs-svc/2")], sets=swapped)
    assert [one.colour for one in adapter.roster("d-1").tasks] == [Colour.BLUE, Colour.GREEN]
    assert [one.colour for one in adapter.roster(None).tasks] == [Colour.GREEN, Colour.BLUE]


LATER = {**GREEN, "id": "ecs-svc/3", "externalId": "d-2", "createdAt": UNTIL}
EARLY = {"createdAt": UNTIL - timedelta(hours=1)}
OLDEST = {"createdAt": UNTIL - timedelta(hours=2)}


@pytest.mark.parametrize(
    ("deployment", "sets", "colours"),
    [
        pytest.param(
            "d-1",
            [{**GREEN, **EARLY, "status": "PRIMARY"}, LATER],
            ["green", "none"],
            id="it-has-succeeded-and-the-next-one-has-its-green",
        ),
        pytest.param(
            "d-1",
            [{**GREEN, **EARLY}, {**LATER, "status": "PRIMARY"}],
            ["green", "blue"],
            id="it-has-succeeded-and-the-next-one-serves",
        ),
        pytest.param(
            "d-0",
            [{**GREEN, **EARLY, "status": "PRIMARY"}, LATER],
            ["blue", "none"],
            id="its-own-task-set-is-gone",
        ),
        pytest.param(
            "d-2",
            [{**BLUE, **OLDEST}, {**GREEN, **EARLY, "status": "DRAINING"}, LATER],
            ["blue", "none", "green"],
            id="what-an-earlier-one-left-is-not-blue",
        ),
        pytest.param(
            "d-2",
            [
                {**BLUE, **OLDEST, "status": "ACTIVE"},
                {**GREEN, **EARLY, "status": "DRAINING"},
                {**LATER, "status": "PRIMARY"},
            ],
            ["blue", "none", "green"],
            id="nor-once-its-own-serves",
        ),
        pytest.param(
            None,
            [{**GREEN, **EARLY, "status": "PRIMARY"}, LATER],
            ["blue", "green"],
            id="asked-for-none",
        ),
    ],
)
def test_task_colours_are_relative_to_the_requested_deployment(
    deployment: str | None, sets: list[dict[str, Any]], colours: list[str]
) -> None:
    """Each task set runs one task, and ``colours`` lists them in the order of ``sets``."""
    running = [make_task(number, one["id"]) for number, one in enumerate(sets, 1)]
    adapter, _ = make_service(running, sets=sets)
    assert [one.colour.value for one in adapter.roster(deployment).tasks] == colours


@pytest.mark.parametrize(
    ("changes", "health_check", "ready"),
    [
        ({}, True, True),
        ({"healthStatus": "UNHEALTHY"}, True, False),
        ({"healthStatus": "UNKNOWN"}, True, False),
        ({"healthStatus": "UNKNOWN"}, False, True),
        ({"lastStatus": "PENDING"}, True, False),
    ],
)
def test_task_is_ready_when_running_and_passing_its_health_check_if_any(
    changes: dict[str, Any], health_check: bool, ready: bool
) -> None:
    adapter, _ = make_service([make_task(1, "ecs-svc/1", **changes)], health_check=health_check)
    (seen,) = adapter.roster(None).tasks
    assert seen.ready is ready


CHECKED = {"healthCheck": {"command": ["CMD", "true"]}}


@pytest.mark.parametrize(
    ("app", "sidecar", "health", "ready"),
    [
        ({}, {**CHECKED, "essential": False}, ("UNKNOWN", "HEALTHY"), True),
        ({}, {**CHECKED, "essential": False}, ("UNKNOWN", "UNHEALTHY"), True),
        (CHECKED, {"essential": True}, ("HEALTHY", "UNKNOWN"), True),
        (CHECKED, {"essential": True}, ("UNKNOWN", "UNKNOWN"), False),
        (CHECKED, CHECKED, ("HEALTHY", "UNKNOWN"), False),  # essential unless it says otherwise
        ({**CHECKED, "essential": False}, {}, ("UNKNOWN", "UNKNOWN"), False),
    ],
)
def test_container_health_checks_decide_readiness_when_task_health_is_unknown(
    app: dict[str, Any], sidecar: dict[str, Any], health: tuple[str, str], ready: bool
) -> None:
    """``health`` is the status of the app container and of the sidecar."""
    defined = [{"name": "app", **app}, {"name": "sidecar", **sidecar}]
    told = [
        {"name": one["name"], "healthStatus": its} for one, its in zip(defined, health, strict=True)
    ]
    adapter, api = make_service(
        [make_task(1, "ecs-svc/1", healthStatus="UNKNOWN", containers=told)]
    )
    api.answers["describe_task_definition"] = {"taskDefinition": {"containerDefinitions": defined}}
    (seen,) = adapter.roster(None).tasks
    assert seen.ready is ready


def test_task_without_an_address_is_omitted_from_the_roster() -> None:
    adapter, _ = make_service([make_task(1, "ecs-svc/1", attachments=[])])
    assert adapter.roster(None).tasks == ()


@pytest.mark.parametrize(
    "changes",
    [
        {"containers": [{"name": "app", "networkInterfaces": [{"ipv6Address": "fd00::1"}]}]},
        {"attachments": [{"details": [{"name": "ipv6Address", "value": "fd00::1"}]}]},
    ],
)
def test_running_ipv6_only_task_is_an_error(changes: dict[str, Any]) -> None:
    alone = make_task(1, "ecs-svc/1", **{"attachments": [], **changes})
    with pytest.raises(
        MissingResource, match=r"task 1 has only an IPv6 address.* dual-stack subnets"
    ):
        make_service([alone])[0].roster(None)
    starting = {**alone, "lastStatus": "PENDING"}
    assert make_service([starting])[0].roster(None).tasks == ()


def test_a_task_of_no_known_task_set_has_no_colour() -> None:
    adapter, _ = make_service([make_task(1, "ecs-svc/9")])
    assert adapter.roster("d-1").tasks[0].colour is Colour.NONE


def test_running_reports_the_revision_and_digest_of_green_tasks() -> None:
    adapter, _ = make_service([make_task(1, "ecs-svc/1"), make_task(4, "ecs-svc/2")])
    (green,) = adapter.running("d-1")
    assert (green.task_definition, green.digest) == (f"{DEFINITION}12", "sha256:2")


@pytest.mark.parametrize(
    ("status", "digests"),
    [("PROVISIONING", ["sha256:2"]), ("PENDING", ["sha256:2"]), ("RUNNING", ["sha256:2", ""])],
)
def test_green_task_without_a_digest_is_omitted_until_it_is_running(
    status: str, digests: list[str]
) -> None:
    unpulled = [{"name": "app", "image": "sample:v2"}]
    new = make_task(5, "ecs-svc/2", lastStatus=status, containers=unpulled)
    adapter, _ = make_service([make_task(4, "ecs-svc/2"), new])
    assert [one.digest for one in adapter.running("d-1")] == digests


@pytest.mark.parametrize(
    ("desired", "task_status", "server_status", "is_listed"),
    [
        pytest.param("RUNNING", "RUNNING", "RUNNING", True, id="running"),
        pytest.param("RUNNING", "PENDING", "PENDING", False, id="pulling its image"),
        pytest.param("RUNNING", "PENDING", "RUNNING", True, id="waiting for a sidecar"),
        pytest.param("RUNNING", "RUNNING", "STOPPED", True, id="may be restarted"),
        pytest.param("STOPPED", "DEACTIVATING", "RUNNING", True, id="draining"),
        pytest.param("STOPPED", "DEACTIVATING", "STOPPED", False, id="crashed"),
        pytest.param("STOPPED", "STOPPED", "RUNNING", False, id="stopped"),
        pytest.param("RUNNING", "RUNNING", "", True, id="unknown"),
    ],
)
def test_a_server_is_listed_unless_it_has_not_started_or_has_stopped_for_good(
    desired: str, task_status: str, server_status: str, is_listed: bool
) -> None:
    containers = [{"name": "app", "lastStatus": server_status}, {"name": "logs"}]
    task = make_task(
        4, "ecs-svc/1", desiredStatus=desired, lastStatus=task_status, containers=containers
    )
    adapter, _ = make_service([task]) if desired == "RUNNING" else make_service([], [task])
    assert adapter.list_running_servers() == ({f"{ARN}4": "10.0.0.4"} if is_listed else {})


def test_failures_lists_stopped_green_tasks_in_order_with_reason_and_exit_code() -> None:
    dead = [{"name": "app", "exitCode": 1, "reason": "OutOfMemory"}]
    late, early = datetime(2026, 1, 1, 2, tzinfo=UTC), datetime(2026, 1, 1, 1, tzinfo=UTC)
    stopped = [
        make_task(5, "ecs-svc/2", stoppedReason="second", stoppedAt=late, containers=[]),
        make_task(4, "ecs-svc/2", stoppedReason="exited", stoppedAt=early, containers=dead),
        make_task(1, "ecs-svc/1", stoppedReason="blue", stoppedAt=late),
    ]
    adapter, _ = make_service([], stopped)
    failures = adapter.failures("d-1")
    assert [one.reason for one in failures] == ["exited: OutOfMemory", "second"]
    assert [one.exit_code for one in failures] == [1, None]


@pytest.mark.parametrize(
    ("code", "reason", "counts"),
    [
        ("EssentialContainerExited", "Essential container in task exited", True),
        ("TaskFailedToStart", "CannotPullContainerError", True),
        ("ServiceSchedulerInitiated", "Task failed container health checks", True),
        ("ServiceSchedulerInitiated", "Scaling activity initiated by (deployment x)", False),
        ("UserInitiated", "stopped by hand", False),
        ("SpotInterruption", "Your Spot Task was interrupted.", False),
        ("TerminationNotice", "The instance is being terminated", False),
        ("InfrastructureHealth", "The infrastructure is impaired", False),
        ("ServiceSchedulerInitiated", "ECS is performing maintenance on the underlying…", False),
        ("ServiceSchedulerInitiated", "Service db: ECS is performing maintenance on the…", False),
        ("ServiceSchedulerInitiated", "Service db: container instance is in DRAINING state", False),
        ("ServiceSchedulerInitiated", "Availability-zone rebalancing initiated by (…)", False),
        ("", "Host EC2 (instance i-0123456789abcdef0) terminated.", False),
    ],
)
def test_only_crashes_failed_starts_and_failed_health_checks_count_as_failures(
    code: str, reason: str, counts: bool
) -> None:
    stopped = [make_task(4, "ecs-svc/2", stopCode=code, stoppedReason=reason)]
    adapter, _ = make_service([], stopped)
    assert bool(adapter.failures("d-1")) is counts


def test_blueprint_has_the_primary_task_sets_settings_and_the_services_platform_version() -> None:
    """The blueprint holds the settings with which the next task set is created."""
    adapter, _ = make_service([])
    blueprint = adapter.blueprint(8080)
    assert blueprint.network == NetworkPlacement(("subnet-1",), ("sg-1",), public_ip=False)
    assert blueprint.capacity == (Capacity("FARGATE_SPOT", 100, 1),)
    assert blueprint.platform_version == "LATEST", "what was set, not what it was by then"
    assert adapter.live() == f"{DEFINITION}11"


def test_blueprint_keeps_a_proxy_container_as_the_load_balancer_target() -> None:
    front = [{"containerName": "proxy", "containerPort": 8080}]
    adapter, _ = make_service(
        [], sets=[{"id": "ecs-svc/1", "status": "PRIMARY", "loadBalancers": front}]
    )
    assert adapter.blueprint(8080).container == "proxy"


def test_inactive_service_or_missing_task_set_raises_missing_resource() -> None:
    with pytest.raises(
        MissingResource, match="no active service named sample was found in ECS cluster c"
    ):
        make_service([], status="INACTIVE")[0].roster(None)
    with pytest.raises(MissingResource, match="service sample has no tasks serving"):
        make_service([], sets=[])[0].live()


def make_stopped_task(
    number: int, minute: int, reason: str, task_set: str = "ecs-svc/1"
) -> dict[str, Any]:
    stopping_at = datetime(2026, 1, 1, 1, minute, tzinfo=UTC)
    states = {"desiredStatus": "STOPPED", "lastStatus": "STOPPED"}
    return make_task(number, task_set, stoppedReason=reason, stoppingAt=stopping_at, **states)


SCALED = "Scaling activity initiated by (deployment ecs-svc/1)"


@pytest.mark.parametrize(
    ("stopped", "minute"),
    [
        (
            [
                make_stopped_task(4, 5, SCALED),
                make_stopped_task(5, 7, SCALED),
                make_stopped_task(6, 6, SCALED),
            ],
            7,
        ),
        (
            [
                make_stopped_task(4, 5, "Essential container in task exited"),
                make_stopped_task(5, 7, SCALED),
            ],
            7,
        ),
        (
            [
                make_stopped_task(4, 5, SCALED),
                make_stopped_task(5, 7, "Essential container in task exited"),
            ],
            None,
        ),
        ([make_stopped_task(4, 5, SCALED, "ecs-svc/0")], None),  # a deployment has replaced it
        ([], None),
    ],
)
def test_last_scale_in_time_is_reported_unless_a_task_has_crashed_since(
    stopped: list[dict[str, Any]], minute: int | None
) -> None:
    at = minute and datetime(2026, 1, 1, 1, minute, tzinfo=UTC).timestamp()
    assert make_service([make_task(1, "ecs-svc/1")], stopped)[0].roster(None).scaled_in == at


@pytest.mark.parametrize("readable", [True, False])
def test_unknown_tag_fields_are_ignored_and_malformed_tags_are_reported(readable: bool) -> None:
    """``by:x`` and ``why:disk`` are the unknown fields. Protection whose lock tag can't be read
    counts as someone else's (``foreign_until``)."""
    lock = f"by:x before:- until:{UNTIL.timestamp():.0f}" if readable else "until:soon"
    record = "task:1 tasks:2 since:17 why:disk" if readable else "task:1"
    adapter, api = make_service(
        [make_task(1, "ecs-svc/1", tags=[{"key": f"{TAG}:5", "value": lock}])]
    )
    (told,) = api.answers["describe_services"]["services"]
    tags = [{"key": REPLACED, "value": record}, {"key": "team", "value": "x"}]
    api.answers["describe_services"] = {"services": [{**told, "tags": tags}]}
    roster = adapter.roster(None)
    assert (roster.tasks[0].foreign_until is None) is readable
    assert roster.replacement == (Replacement("1", 2, 17.0) if readable else None)
    named = (f"{REPLACED} of the service", f"{TAG}:5 of task 1")
    assert roster.unreadable == (() if readable else named)
