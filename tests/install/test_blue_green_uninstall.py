"""Tests that ``uninstall`` deletes a blue/green service only on request, and never an adopted one.

``miniature.run`` checks a command's exit code and returns its output. ``miniature.refuse`` also
checks that no stack changed.

Their last argument is the exit code: 1 is a failure, 2 invalid usage, and 4 (the default for
``refuse``) a refusal. The three stacks are ``network``, ``service`` and ``deployment``, and
``count_events()`` is empty once all are deleted. ``start_execution`` starts an execution named
``release``. Every Lambda function fails with "there is no leader".
"""

import json

import pytest

from awsstage.testing.service import engine, until
from quorumshift.adapters.aws.ecs.protection import EcsTaskProtection
from quorumshift.adapters.clock import SystemClock
from quorumshift.domain.ecs.services import parse_service
from quorumshift.domain.errors import Transient
from quorumshift.install.service_stacks import ServiceStacks
from quorumshift.install.stacks import Stacks
from quorumshift.install.teardown import remove_hooks_and_alarms
from quorumshift.names import Names
from tests.config.sample_keys import ALL as ADOPT_EVERYTHING
from tests.install.miniature import answer_prompt, build_resource, build_ssm_parameter, miniature

__all__ = ["engine", "miniature"]

INSTALL = "install --yes"


@pytest.fixture
def delete(miniature):
    """The command line that uninstalls the stacks and deletes the service."""
    return f"uninstall --yes --delete-service {miniature.name}"


@pytest.fixture
def adopted(miniature):
    """The ``miniature`` stacks, with an ECS service that was created outside them."""
    del miniature.resources["service"]
    miniature.stage.create(1, "ECS")
    until(lambda: miniature.stage.described()["deployments"][0]["rolloutState"] == "COMPLETED")
    return miniature


def lock_tasks(stage):
    until(lambda: stage.described()["runningCount"])
    tasks = [task["taskArn"] for task in stage.tasks()]
    EcsTaskProtection(stage.ecs, stage.name, SystemClock()).lock(tasks, 2880)
    return tasks


@pytest.mark.guard
def test_deleting_a_service_requires_its_name_even_if_the_configuration_is_edited(
    miniature, delete
):
    miniature.run(INSTALL)
    assert "doesn't match service.name" in miniature.refuse(f"{delete}x", 2)
    miniature.edit({f"adopt.{key}": value for key, value in ADOPT_EVERYTHING.items()})
    assert f"add `--delete-service {miniature.name}`" in miniature.refuse("uninstall --yes")
    assert "This DELETES the service" in miniature.refuse(f"{delete} --dry-run", 0)
    miniature.edit({"deployment.engine": "rolling", "load_balancer.plain_http": False})
    miniature.file.write_text(miniature.file.read_text().partition("[adopt]")[0])
    assert "created for blue/green" in miniature.refuse("uninstall --yes", 2)


def test_a_failed_snapshot_stops_the_removal_unless_it_is_waived(miniature, delete):
    miniature.outputs["deployment"]["Snapshots"] = {"Value": "bucket"}
    miniature.run(INSTALL)
    assert "there is no leader" in miniature.refuse(delete)

    miniature.client("cloudformation").delete_stack(StackName=f"{miniature.name}-deployment")
    miniature.edit({"raft.snapshot_days": 7})
    assert "is missing or incomplete" in miniature.refuse(delete)
    miniature.run(f"{delete} --no-snapshot")
    assert not miniature.count_events()
    assert "Nothing to uninstall" in miniature.run(delete)


def test_deletion_protection_is_left_for_the_operator_to_lift(miniature, delete):
    miniature.edit({"environment.name": "prod"})
    miniature.resources["service"]["Balancer"] = miniature.build_protected_balancer()
    miniature.run(INSTALL)
    output = miniature.refuse(delete)
    assert output.count("--no-enable-termination-protection") == 3
    assert "Key=deletion_protection.enabled,Value=false" in output


def test_a_network_that_another_service_has_adopted_is_not_deleted(miniature, delete):
    miniature.run(INSTALL)
    client = miniature.client("cloudformation")
    (vpc,) = client.describe_stack_resources(StackName=f"{miniature.name}-network")[
        "StackResources"
    ]
    template = {
        "Description": "Service second: load balancer, cluster and tasks",
        "Resources": {"UsesVpc": build_ssm_parameter(vpc["PhysicalResourceId"])},
    }
    client.create_stack(StackName=f"second-{miniature.name}", TemplateBody=json.dumps(template))
    assert f"Stack second-{miniature.name} uses vpc-" in miniature.refuse(delete)


def test_a_deployment_that_starts_at_the_prompt_stops_the_removal(miniature, delete, monkeypatch):
    miniature.run(INSTALL)
    answer_prompt(monkeypatch, lambda: miniature.start_execution("deploy"))
    assert "Deployment release is in progress" in miniature.refuse(delete.replace("--yes", ""))


def test_alerts_are_restored_if_the_deletion_cannot_start(miniature, delete, monkeypatch):
    def read_alerting():
        name = miniature.name
        alarms = miniature.client("cloudwatch").describe_alarms(AlarmNamePrefix=name)
        limit = miniature.client("lambda").get_function_concurrency(FunctionName=f"{name}-keep")
        return alarms["MetricAlarms"][0]["ActionsEnabled"], limit.get(
            "ReservedConcurrentExecutions"
        )

    def fail(*_):
        during_deletion.append(read_alerting())
        raise Transient("CloudFormation is unavailable")

    during_deletion = []
    miniature.run(INSTALL)
    monkeypatch.setattr(Stacks, "start_deletion", fail)
    miniature.refuse(delete, 1)
    assert during_deletion == [(False, 0)]  # alarm actions are off, and the reconciler can't run
    assert read_alerting() == (True, None)


def test_deleting_a_service_stops_its_handover(miniature, delete, aws):
    miniature.run(INSTALL)
    miniature.start_execution("handover")
    start = len(aws.calls.all())
    miniature.run(delete)
    calls = [call.operation for call in aws.calls.all()[start:] if not call.error]
    assert calls.index("StopExecution") < calls.index("DeleteStack")


def test_lock_taken_during_uninstall_does_not_block_the_deletion(miniature, delete, monkeypatch):
    def lock_and_delete(stacks, stack):
        if stack.name.endswith("-deployment"):
            lock_tasks(miniature.stage)
        return start_deletion(stacks, stack)

    miniature.resources["deployment"] = miniature.resources.pop("service")
    miniature.run(INSTALL)
    start_deletion = Stacks.start_deletion
    monkeypatch.setattr(Stacks, "start_deletion", lock_and_delete)
    # Make ECS keep a protected task even after its service is deleted.
    monkeypatch.setattr(miniature.stage.engine.uncertain, "protects_deleted", True)
    miniature.run(delete)
    assert miniature.stage.tasks() == []


def test_a_failed_removal_blocks_install_and_can_be_run_again(miniature, delete):
    miniature.resources["deployment"]["Full"] = build_resource(
        "S3::Bucket", BucketName=miniature.name
    )
    miniature.run(INSTALL)
    miniature.client("s3").put_object(Bucket=miniature.name, Key="file")
    assert "DELETE_FAILED" in miniature.run(delete, 1)
    assert "DELETE_FAILED, so it can't be updated" in miniature.refuse(INSTALL)
    miniature.client("s3").delete_object(Bucket=miniature.name, Key="file")
    miniature.run(delete)
    assert not miniature.count_events()


def test_an_adopted_service_keeps_running_without_our_locks(adopted, delete):
    adopted.run(INSTALL)
    stage = adopted.stage
    tasks = lock_tasks(stage)
    assert "omit --delete-service" in adopted.refuse(delete)
    handover = adopted.start_execution("handover")
    assert "A handover is changing the voters" in adopted.refuse("uninstall --yes")
    adopted.client("stepfunctions").stop_execution(executionArn=handover)
    until(
        lambda: (
            adopted.client("stepfunctions").describe_execution(executionArn=handover)["status"]
            != "RUNNING"
        )
    )

    assert "each task that AWS replaces costs a voter" in adopted.refuse("uninstall --yes")
    assert "is still running" in adopted.run("uninstall --yes --keep-service")
    assert [task["taskArn"] for task in stage.tasks()] == tasks
    (protection,) = stage.ecs.get_task_protection(cluster=stage.name, tasks=tasks)["protectedTasks"]
    assert not protection["protectionEnabled"]
    assert not adopted.count_events()


def test_the_role_that_an_adopted_service_uses_is_never_deleted(adopted, monkeypatch):
    role = build_resource("IAM::Role", RoleName=adopted.name, AssumeRolePolicyDocument={})
    adopted.resources["deployment"]["Role"] = role
    adopted.run(INSTALL)
    described = {"loadBalancers": [{"advancedConfiguration": {"roleArn": f"role/{adopted.name}"}}]}
    monkeypatch.setattr(ServiceStacks, "describe_ecs_service", lambda *_: parse_service(described))
    assert "Run `quorumshift install` first" in adopted.refuse("uninstall --yes")
    role["DeletionPolicy"] = "RetainExceptOnCreate"
    adopted.run(INSTALL)
    assert f"kept {adopted.name} (AWS::IAM::Role)" in adopted.run("uninstall --yes --keep-service")


def test_an_adopted_service_keeps_its_own_hooks_and_alarms():
    names = Names("orders")
    own_hooks = [{"hookTargetArn": "arn:function:orders-smoke"}, {"targetType": "PAUSE"}]
    configuration = {
        "strategy": "LINEAR",
        "lifecycleHooks": [{"hookTargetArn": "arn:function:orders-before-install"}, *own_hooks],
        "alarms": {"alarmNames": [*names.alarms, "errors"], "enable": False, "rollback": True},
    }
    assert remove_hooks_and_alarms(configuration, names) == {
        "strategy": "LINEAR",
        "lifecycleHooks": own_hooks,
        "alarms": {"alarmNames": ["errors"], "enable": True, "rollback": True},
    }
