"""Tests ``install`` and ``uninstall`` while CloudFormation waits for a new service's tasks.

``miniature.run`` checks a command's exit code and returns its output. ``miniature.refuse`` also
checks that no stack changed. ``tests/service_lifecycle/test_install_crashing_image.py`` uses the
real stacks.
"""

import json
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from awsstage.cloudformation import waiting
from awsstage.ecs import task_sets
from awsstage.elb.balancer import groups
from awsstage.testing.service import PORT, engine, until
from quorumshift.cli.commands.install import blue_green, task_watcher
from quorumshift.domain.errors import ObservationFailed, Transient
from quorumshift.install.first_tasks import (
    FailedTask,
    FirstTasks,
    _passes_container_check,
    read_first_tasks,
)
from quorumshift.install.stacks import Stacks
from tests.adapters.aws.api import make_client_error
from tests.install.miniature import READY, answer_prompt, build_resource, miniature

__all__ = ["engine", "miniature"]

INSTALL = "install --yes"
FAILED = FailedTask("task", "Essential container in task exited", has_started=True)


@pytest.fixture
def delete(miniature):
    return f"uninstall --yes --delete-service {miniature.name}"


def set_service(miniature, behaviour, part="service", **properties):
    """Make the ECS service run an image with this behaviour, without a circuit breaker."""
    group = f"/ecs/{miniature.name}"
    options = {"awslogs-group": group, "awslogs-stream-prefix": "task"}
    logging = {"logDriver": "awslogs", "options": options}
    resources = miniature.resources[part]
    resources["Logs"] = build_resource("Logs::LogGroup", LogGroupName=group)
    resources["Logs"]["DeletionPolicy"] = "Retain"
    resources["Service"]["DependsOn"] = [name for name in resources if name != "Service"]
    resources["Service"]["Properties"] |= {
        "TaskDefinition": miniature.stage.definition(behaviour, logConfiguration=logging),
        "DeploymentController": {"Type": "CODE_DEPLOY"},
        **properties,
    }


def use_prod(miniature):
    """Add the protection that the real stacks have in ``prod``."""
    miniature.edit({"environment.name": "prod", "raft.snapshot_days": 7})
    secret = build_resource("SecretsManager::Secret", Name=miniature.name, SecretString="x")
    miniature.resources["service"] |= {
        "Balancer": miniature.build_protected_balancer(),
        "Secret": secret | {"DeletionPolicy": "RetainExceptOnCreate"},
    }


def read_status(miniature, part="service"):
    response = miniature.client("cloudformation").describe_stacks(
        StackName=f"{miniature.name}-{part}"
    )
    return response["Stacks"][0]["StackStatus"]


def report_tasks(monkeypatch, tasks):
    monkeypatch.setattr(task_watcher, "read_first_tasks", lambda *_: tasks)


@pytest.mark.parametrize(
    ("tasks", "are_failing", "keep_failing"),
    [
        pytest.param(FirstTasks(), False, False, id="no service yet"),
        pytest.param(FirstTasks(3, [FAILED] * 2), False, False, id="one may still start"),
        pytest.param(FirstTasks(3, [FAILED] * 3), True, False, id="all failed once"),
        pytest.param(FirstTasks(3, [FAILED] * 6), True, True, id="all failed twice"),
        pytest.param(FirstTasks(3, [], ["no capacity"]), True, False, id="none was placed"),
        pytest.param(FirstTasks(3, [FAILED] * 9, ["x"], True), False, False, id="one is healthy"),
    ],
)
def test_tasks_count_as_failing_only_if_none_is_healthy(tasks, are_failing, keep_failing):
    assert (tasks.are_failing, tasks.keep_failing) == (are_failing, keep_failing)


def test_tasks_that_cannot_be_read_are_not_taken_for_a_missing_service():
    ecs = Mock()
    ecs.describe_services.side_effect = make_client_error("ClusterNotFoundException")
    assert read_first_tasks(lambda _: ecs, Mock(), Mock()) == FirstTasks()
    ecs.describe_services.side_effect = make_client_error("AccessDeniedException")
    with pytest.raises(ObservationFailed):
        read_first_tasks(lambda _: ecs, Mock(), Mock())


def test_install_explains_a_crash_and_continues_with_a_corrected_image(miniature, monkeypatch):
    monkeypatch.setattr(
        "quorumshift.cli.commands.install.task_watcher.is_operators_terminal", lambda: True
    )
    use_prod(miniature)
    set_service(miniature, "exit")
    output = miniature.run(INSTALL, 1)
    assert output.count("Essential container in task exited; exit code 1") == 1
    assert f"log group /ecs/{miniature.name}, ends with: told to exit" in output
    assert "Correct your files, or set service.image_tag" in output
    assert "keep stopping" in output

    set_service(miniature, "normal")
    assert "and its secret" in miniature.refuse("install --dry-run", 0)
    output = miniature.run(INSTALL)
    # The first attempt's stopped tasks don't count against the second.
    assert "stopped:" not in output.partition("Cancelling the creation")[2]
    assert read_status(miniature) == "CREATE_COMPLETE"


@pytest.mark.parametrize("part", ["service", pytest.param("deployment", marks=pytest.mark.slow)])
def test_uninstall_cancels_the_creation_in_prod(miniature, delete, part):
    use_prod(miniature)
    miniature.resources[part]["Service"] = miniature.resources["service"].pop("Service")
    set_service(miniature, "exit", part)
    miniature.run(INSTALL, 1)
    assert read_status(miniature, part) == "CREATE_IN_PROGRESS"
    assert "add `--delete-service" in miniature.refuse("uninstall --yes")
    assert "never finished" in miniature.run(delete)
    assert not miniature.count_events()


def test_a_service_that_may_be_in_use_keeps_its_protection(miniature, delete, monkeypatch):
    def fail(*_):
        raise Transient("ECS is unavailable")

    def recover():
        report_tasks(monkeypatch, FirstTasks(3, [FAILED] * 6, has_healthy_task=True))
        return True

    use_prod(miniature)
    set_service(miniature, "exit")
    miniature.run(INSTALL, 1)
    answer_prompt(monkeypatch, recover)
    assert "may have become healthy" in miniature.refuse("install")
    report_tasks(monkeypatch, FirstTasks(3, [FAILED] * 6))
    assert "may have just started" in miniature.refuse(delete.replace("--yes", ""))

    for read in (task_watcher.read_first_tasks, fail):  # a task is healthy, or we can't tell
        monkeypatch.setattr(task_watcher, "read_first_tasks", read)
        output = miniature.refuse(delete)
        assert "Deletion protection is on" in output
        assert "Cannot save a final snapshot" in output


@pytest.mark.slow
def test_a_task_that_cannot_be_placed_is_reported_until_the_stack_times_out(miniature, monkeypatch):
    monkeypatch.setattr(waiting, "MIN_WAIT_REAL_SECONDS", 0)
    monkeypatch.setattr(waiting, "STABILIZATION_MINUTES", 10**6)
    zones = {subnet["AvailabilityZone"] for subnet in miniature.stage.subnets()}
    monkeypatch.setattr(miniature.stage.engine, "lacking", zones)
    set_service(miniature, "normal")
    output = miniature.run(INSTALL, 1)
    assert "aren't healthy within 31 minutes" in output
    assert "unable to place a task. Reason: Capacity is unavailable" in output
    assert "cancelled before its tasks were healthy" in output
    assert read_status(miniature) == "ROLLBACK_COMPLETE"


def test_a_failed_hook_of_the_first_deployment_is_reported(miniature):
    hook = {
        "HookTargetArn": "arn:aws:lambda:us-east-1:123456789012:function:missing",
        "RoleArn": miniature.role,
        "LifecycleStages": ["PRE_SCALE_UP"],
    }
    miniature.resources["service"]["Service"]["Properties"]["DeploymentConfiguration"] = {
        "Strategy": "BLUE_GREEN",
        "BakeTimeInMinutes": 0,
        "LifecycleHooks": [hook],
    }
    output = miniature.run(INSTALL, 1)
    assert "The first deployment failed: " in output
    assert "function:missing" in output


def test_a_missing_image_is_reported(miniature):
    set_service(miniature, "normal")
    missing = f"123456789012.dkr.ecr.us-east-1.amazonaws.com/{miniature.stage.name}:missing"
    properties = miniature.resources["service"]["Service"]["Properties"]
    properties["TaskDefinition"] = miniature.stage.definition(image=missing)
    output = miniature.run(INSTALL, 1)
    assert "stopped: CannotPullContainerError" in output
    assert "Check service.image_tag" in output
    assert "ends with:" not in output  # it never ran, so it has no logs


@pytest.mark.slow
@pytest.mark.parametrize("check", ["container", "ELB"])
def test_a_failing_health_check_is_reported(miniature, monkeypatch, check):
    for module in (groups, task_sets):  # otherwise, each task gets a real minute to start
        monkeypatch.setattr(module, "STARTUP_GRACE_SECONDS", 2)
    monkeypatch.setattr(task_sets, "MIN_GRACE_REAL_SECONDS", 2)
    stage = miniature.stage
    if check == "container":
        set_service(miniature, "unhealthy")
    else:  # the container's own check passes
        stage.elb.modify_target_group(TargetGroupArn=stage.blue, HealthCheckPath="/missing")
        balancer = {"TargetGroupArn": stage.blue, "ContainerName": "app", "ContainerPort": PORT}
        set_service(miniature, "normal", LoadBalancers=[balancer])
    output = miniature.run(INSTALL, 1)
    assert f"Task failed {check} health checks" in output
    assert "Check service.health_" in output


@pytest.mark.parametrize(
    ("container", "passes"), [({}, True), ({"healthCheck": {"command": ["CMD", "check"]}}, False)]
)
def test_a_task_of_unknown_health_passes_only_without_a_container_health_check(container, passes):
    definition = {"taskDefinition": {"containerDefinitions": [container]}}
    ecs = SimpleNamespace(describe_task_definition=lambda **_: definition)
    task = {"healthStatus": "UNKNOWN", "taskDefinitionArn": "orders:1"}
    assert _passes_container_check(ecs, task) == passes


def test_tasks_that_fail_after_their_stack_is_complete_are_reported(miniature, monkeypatch):
    def wait_for_cluster(_, is_settled, *__):
        cluster = replace(READY, healthy_voters=())
        until(lambda: is_settled(cluster))
        return cluster

    apply = Stacks.apply
    monkeypatch.setattr(waiting, "wait_for_service", lambda *_: None)
    # The stack is already complete when its events are first read, so nothing else is polled.
    monkeypatch.setattr(Stacks, "apply", lambda *arguments: apply(*arguments[:4]))
    monkeypatch.setattr(blue_green, "wait_for_cluster", wait_for_cluster)
    set_service(miniature, "exit")
    output = miniature.run(f"{INSTALL} --output json", 1)
    assert "To read its output, run `aws logs" in output
    assert "told to exit" not in output  # this isn't a terminal
    advice = json.loads(miniature.stdout)["message"].split("`")[1]
    miniature.run(f"{advice.removeprefix('quorumshift')} --yes")
    assert not miniature.count_events()
