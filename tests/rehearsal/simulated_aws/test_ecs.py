"""Tests the simulated ECS, whose tasks are real processes: startup, health, protection and
replacement.

A sample task starts a child process and logs ``child PID``. Its ``behaviour`` is ``normal``,
``unhealthy`` (it responds with status 500) or ``exit`` (it exits with code 1 at startup).
"""

import itertools
import json
import os
import signal
import threading
import time
import urllib.request
from pathlib import Path
from typing import Any

import pytest
from botocore.exceptions import ClientError

from awsstage.core.world import World
from awsstage.ecs.engine import EcsEngine
from awsstage.ecs.task_sets import compute_back_off
from awsstage.ecs.tasks import health, targets
from awsstage.testing.resources import make_role
from awsstage.testing.service import PORT, SampleService, address, engine, service, until
from quorumshift.adapters.aws.ecs.protection import EcsTaskProtection
from quorumshift.adapters.aws.ecs.service import EcsService
from quorumshift.adapters.clock import SystemClock
from quorumshift.domain.handover.lock_record import TAG

pytestmark = pytest.mark.slow

__all__ = ["engine", "service"]


def fetch_task_environment(task: dict[str, Any]) -> dict[str, str]:
    with urllib.request.urlopen(f"http://{address(task)}:{PORT}/environment") as answer:
        return dict(json.load(answer))


def test_new_service_starts_healthy_registered_tasks_with_variables_and_secrets(
    service: SampleService, engine: EcsEngine, world: World
) -> None:
    os.environ["SHOULD_NOT_LEAK"] = "x"
    secret = world.client("secretsmanager").create_secret(
        Name=service.name, SecretString=json.dumps({"password": "hunter2"})
    )["ARN"]
    service.create(
        desired=2,
        environment=[{"name": "COLOUR", "value": "blue"}],
        execution_role=make_role(service.world, "secretsmanager:GetSecretValue"),
        secrets=[
            {"name": "WHOLE", "valueFrom": secret},
            {"name": "PASSWORD", "valueFrom": f"{secret}:password::"},
        ],
    )
    service.steady()
    (task_set,) = service.task_sets()
    assert task_set["status"] == "PRIMARY"
    assert task_set["computedDesiredCount"] == task_set["runningCount"] == 2
    described = service.ecs.describe_services(cluster=service.name, services=[service.name])
    assert described["services"][0]["runningCount"] == 2
    assert any("steady" in e["message"] for e in described["services"][0]["events"])

    first, second = service.tasks()
    assert address(first) != address(second)
    for task in (first, second):
        assert task["lastStatus"] == task["desiredStatus"] == "RUNNING"
        assert task["healthStatus"] == task["containers"][0]["healthStatus"] == "HEALTHY"
        assert task["startedBy"] == task_set["id"]
        assert task["group"] == f"service:{service.name}"
        assert task["containers"][0]["imageDigest"].startswith("sha256:")
    variables = fetch_task_environment(first)
    assert variables["COLOUR"] == "blue"
    assert variables["PASSWORD"] == "hunter2"
    assert json.loads(variables["WHOLE"]) == {"password": "hunter2"}
    assert variables["AWSSTAGE_TASK_ADDRESS"] == address(first)
    assert variables["AWSSTAGE_TASK_ARN"] == first["taskArn"]
    assert os.path.isdir(variables["AWSSTAGE_TASK_DIRECTORY"])
    assert variables["BEHAVIOUR"] == "normal"
    assert "SHOULD_NOT_LEAK" not in variables
    del os.environ["SHOULD_NOT_LEAK"]

    instances = json.loads(engine.instances_path(service.name).read_text())["instances"]
    assert variables["AWSSTAGE_INSTANCES"] == str(engine.instances_path(service.name))
    assert {i["address"] for i in instances} == {address(first), address(second)}
    assert sorted(i["sequence"] for i in instances) == [1, 2]
    health = service.elb.describe_target_health(TargetGroupArn=service.blue)
    assert len(health["TargetHealthDescriptions"]) == 2


def test_crashed_task_is_replaced_and_its_child_processes_are_killed(
    service: SampleService, engine: EcsEngine
) -> None:
    service.create()
    service.steady()
    (task,) = service.tasks()
    log = next(
        life.log
        for s in engine.services()
        for life in s.lives()
        if life.task.arn == task["taskArn"]
    )
    child = int(log.read_text().split()[1])
    assert engine.task_at(address(task)) == task["taskArn"]
    engine.kill(task["taskArn"], signal.SIGKILL)
    until(lambda: service.tasks(desiredStatus="STOPPED"))
    until(lambda: not os.path.exists(f"/proc/{child}"))
    service.steady()
    (successor,) = service.tasks()
    assert address(successor) != address(task)
    (dead,) = service.tasks(desiredStatus="STOPPED")
    assert dead["stoppedReason"] == "Essential container in task exited"
    assert dead["stopCode"] == "EssentialContainerExited"
    assert dead["containers"][0]["exitCode"] == 137  # SIGKILL
    health = service.elb.describe_target_health(TargetGroupArn=service.blue)
    assert [h["Target"]["Id"] for h in health["TargetHealthDescriptions"]] == [address(successor)]
    with pytest.raises(LookupError):
        engine.task_at(address(task))


def test_signal_server_signals_the_child_process_but_not_its_supervisor(
    service: SampleService, engine: EcsEngine
) -> None:
    def is_frozen(pid: int) -> bool:
        return "(stopped)" in Path(f"/proc/{pid}/status").read_text()

    service.create()
    service.steady()
    (life,) = engine.service(service.name, service.name).lives()
    child = int(life.log.read_text().split()[1])
    engine.signal_server(life.task.arn, signal.SIGSTOP)
    until(lambda: is_frozen(child))
    assert not is_frozen(life.task.pid)


def test_an_unhealthy_task_is_replaced_even_if_protected(
    service: SampleService, monkeypatch: pytest.MonkeyPatch
) -> None:
    protected, watch = threading.Event(), health.watch

    def later(*watched: Any) -> None:
        protected.wait()
        watch(*watched)

    monkeypatch.setattr(health, "watch", later)
    monkeypatch.setattr(targets, "register", lambda *_: None)  # no load balancer health check
    service.create(behaviour="unhealthy")
    (task,) = until(service.tasks)
    until(lambda: service.tasks()[0]["lastStatus"] == "RUNNING")
    assert not service.protect([task["taskArn"]])["failures"]
    protected.set()
    stopped = until(lambda: service.tasks(desiredStatus="STOPPED"))
    (ill,) = (one for one in stopped if one["taskArn"] == task["taskArn"])
    assert ill["stoppedReason"] == "Task failed container health checks"
    until(lambda: any(one["taskArn"] != task["taskArn"] for one in service.tasks()))
    assert service.task_sets()[0]["stabilityStatus"] == "STABILIZING"


def test_failed_task_starts_back_off_exponentially(service: SampleService, world: World) -> None:
    world.speed = 60  # the fixture's monkeypatch puts it back
    service.create(behaviour="exit")

    def over() -> list[dict[str, Any]]:
        return [t for t in service.tasks(desiredStatus="STOPPED") if t["lastStatus"] == "STOPPED"]

    until(lambda: len(over()) >= 5, 30)
    starts = sorted(t["createdAt"] for t in over())
    gaps = [(b - a).total_seconds() for a, b in itertools.pairwise(starts)]
    pauses = [compute_back_off(failures) for failures in range(1, 5)]
    assert pauses == [10, 20, 40, 80]
    assert all(gap >= world.real(pause) for gap, pause in zip(gaps, pauses, strict=False))
    assert over()[0]["containers"][0]["exitCode"] == 1


def test_missing_image_stops_the_task_with_cannot_pull_container_error(
    service: SampleService,
) -> None:
    service.create(image=f"{service.name}:absent")
    (task, *_) = until(lambda: service.tasks(desiredStatus="STOPPED"))
    assert task["stopCode"] == "TaskFailedToStart"
    assert task["stoppedReason"].startswith("CannotPullContainerError")


def test_task_protection_is_limited_to_the_desired_count_and_expires(
    service: SampleService, world: World
) -> None:
    service.create(desired=1)
    service.steady()
    task_set = service.add_task_set()
    assert task_set["startedBy"] == "CODE_DEPLOY"
    assert task_set["externalId"] == "d-ABCDEFGHI"  # set by add_task_set
    service.steady()
    blue, green = sorted(service.tasks(), key=lambda t: t["startedBy"] == task_set["id"])
    asked = time.time()
    protected = service.protect([blue["taskArn"]], minutes=2880)
    answered = time.time()
    assert protected["protectedTasks"][0]["protectionEnabled"] is True
    left = protected["protectedTasks"][0]["expirationDate"].timestamp() - answered
    passed = (answered - asked) * world.speed
    assert 2880 * 60 - passed <= left <= 2880 * 60  # in simulated time; it really ends sooner
    refused = service.protect([green["taskArn"], "0" * 32])
    assert [f["reason"] for f in refused["failures"]] == ["DEPLOYMENT_BLOCKED", "MISSING"]
    assert not service.protect([blue["taskArn"]], minutes=20)["failures"]  # renewed

    service.ecs.delete_task_set(
        cluster=service.name, service=service.name, taskSet=task_set["id"], force=True
    )
    until(lambda: len(service.task_sets()) == 1)  # green had no lock
    until(
        lambda: (
            not service.ecs.get_task_protection(cluster=service.name, tasks=[blue["taskArn"]])[
                "protectedTasks"
            ][0]["protectionEnabled"]
        )
    )
    for bad in (0, 2881):
        with pytest.raises(ClientError, match="expiresInMinutes"):
            service.protect([blue["taskArn"]], minutes=bad)
    check_lock_preserves_foreign_protection(service, blue["taskArn"])


def check_lock_preserves_foreign_protection(service: SampleService, task: str) -> None:
    """Lock and release a task that another tool has protected, then check ECS's tagging errors."""
    adapter = EcsTaskProtection(service.ecs, service.name, SystemClock())
    (observed_task,) = EcsService(service.ecs, service.name, service.name, "app").roster(None).tasks
    assert observed_task.locked_until is None
    service.protect([task], minutes=300)
    adapter.lock([task], 1000)
    tagged = service.ecs.describe_tasks(cluster=service.name, tasks=[task], include=["TAGS"])
    assert [tag["key"].rpartition(":")[0] for tag in tagged["tasks"][0]["tags"]] == [TAG]
    assert "tags" not in service.tasks()[0]
    (observed_task,) = EcsService(service.ecs, service.name, service.name, "app").roster(None).tasks
    assert observed_task.locked_until is not None
    assert observed_task.foreign_until is not None  # when the other tool's protection ends
    assert observed_task.locked_until > observed_task.foreign_until + 3600
    adapter.release([task])
    (observed_task,) = EcsService(service.ecs, service.name, service.name, "app").roster(None).tasks
    assert observed_task.locked_until == observed_task.foreign_until is not None
    service.protect([task], on=False)
    keys = [f"key-{number}" for number in range(51)]
    with pytest.raises(ClientError, match="at most 50 tags"):
        service.ecs.tag_resource(resourceArn=task, tags=[{"key": key, "value": ""} for key in keys])
    gone = task[:-4] + "0000"
    with pytest.raises(ClientError, match="not active"):
        service.ecs.untag_resource(resourceArn=gone, tagKeys=keys[:1])


def test_a_deleted_task_set_waits_for_its_protected_tasks(service: SampleService) -> None:
    service.create(desired=2)
    service.steady()
    (task_set,) = service.task_sets()
    keep, lose = (task["taskArn"] for task in service.tasks())
    service.protect([keep])
    with pytest.raises(ClientError, match="force"):
        service.ecs.delete_task_set(
            cluster=service.name, service=service.name, taskSet=task_set["id"]
        )
    service.ecs.delete_task_set(
        cluster=service.name, service=service.name, taskSet=task_set["id"], force=True
    )
    until(lambda: service.task_sets()[0]["runningCount"] == 1)
    (draining,) = service.task_sets()
    assert draining["status"] == "DRAINING"
    assert [task["taskArn"] for task in service.tasks()] == [keep]
    assert [t["taskArn"] for t in service.tasks(desiredStatus="STOPPED")] == [lose]
    service.protect([keep], on=False)
    until(lambda: service.task_sets() == [])


def test_stop_task_ignores_protection(service: SampleService) -> None:
    service.create()
    service.steady()
    (task,) = service.tasks()
    service.protect([task["taskArn"]])
    service.ecs.stop_task(cluster=service.name, task=task["taskArn"], reason="drill")
    stopped = until(
        lambda: next(
            (t for t in service.tasks(desiredStatus="STOPPED") if t["lastStatus"] == "STOPPED"),
            None,
        )
    )
    assert (stopped["stopCode"], stopped["stoppedReason"]) == ("UserInitiated", "drill")
    assert stopped["containers"][0]["exitCode"] == 143  # SIGTERM was enough
