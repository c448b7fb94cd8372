"""Tests that ``install`` refuses changes that would harm a blue/green service, and recovers from
its own failures.

``miniature.run`` checks a command's exit code and returns its output. ``miniature.refuse`` also
checks that no stack changed.

Their last argument is the exit code: 1 is a failure, 2 invalid usage, and 4 (the default for
``refuse``) a refusal. The stacks are ``network``, ``service`` and ``deployment``, and
``count_events`` counts each existing stack's events. ``start_execution`` starts an execution named
``release``. ``READY`` and ``UNLOCKED`` are clusters with one voter.
"""

import json
from dataclasses import replace

import pytest

from awsstage.testing.service import engine, until
from quorumshift.cli.commands.install import installer
from quorumshift.doctor.checks import Check, CheckState, Group
from quorumshift.domain.environments import ENVIRONMENT_KEY
from quorumshift.updates.aws import AwsRunningService
from tests.install.miniature import (
    READY,
    UNLOCKED,
    answer_prompt,
    build_resource,
    build_ssm_parameter,
    miniature,
)

__all__ = ["engine", "miniature"]

INSTALL = "install --yes"
BROKEN = build_resource("SSM::Parameter", Name="/aws/reserved", Type="String", Value="x")


def test_a_first_install_stops_at_a_failed_check_and_previews_the_cost(miniature):
    miniature.doctor_groups = (Group("images", (Check("tags", CheckState.FAIL, "mutable"),)),)
    assert "--skip-check tags" in miniature.refuse(INSTALL)
    assert "a month (NAT gateways $" in miniature.refuse("install --dry-run --skip-check tags", 0)


def test_whole_stacks_are_only_named_unless_the_operator_asks_for_details(miniature):
    assert "1 EC2::VPC" in miniature.refuse("install --dry-run", 0)
    output = miniature.run(INSTALL)
    assert f"This creates the stacks {miniature.name}-network" in output
    assert "EC2::VPC" not in output
    assert "This deletes" not in miniature.refuse("uninstall --yes")


def test_backups_are_refused_on_the_port_that_clients_use(miniature):
    miniature.edit({"raft.dialect": "http", "raft.port": 8080, "raft.snapshot_days": 30})
    assert "every client could download" in miniature.refuse(INSTALL)


def test_an_edit_is_shown_with_its_effect_and_refused_before_any_stack_changes(miniature):
    miniature.run(INSTALL)
    miniature.edit({"service.environment.TZ": "UTC", "service.secrets.KEY": "key"})
    assert 'TZ: not set → "UTC" (next deployment)' in miniature.run(INSTALL)

    miniature.resources["network"]["New"] = build_ssm_parameter("new")
    miniature.edit({"service.secrets": {}})  # this check needs the Observe function, which fails
    assert "Cannot check that this edit is safe" in miniature.refuse(INSTALL)
    miniature.edit({"service.port": 1234})
    assert "service.port cannot be changed" in miniature.refuse(f"{INSTALL} --output json")
    assert json.loads(miniature.stdout)["keys"]["service.port"]["effect"] == "fixed"


def test_the_preview_and_the_prompt_show_where_the_environment_comes_from(miniature, monkeypatch):
    # A new environment tag would update the listeners, which the miniature stacks don't have.
    monkeypatch.setattr(AwsRunningService, "find_listener_refusal", lambda _: "")
    prompts = []
    answer_prompt(monkeypatch, None)
    monkeypatch.setattr(installer, "ask_yes_no", prompts.append)
    from_file = f"dev (from {miniature.file.name})"
    assert f"Environment: {from_file} account" in miniature.refuse("install")
    miniature.run("install --yes")
    miniature.resources["network"]["New"] = build_ssm_parameter("new")
    miniature.edit({"environment.name": "staging", "environment.force_changes": [ENVIRONMENT_KEY]})
    assert "Environment: dev account" in miniature.refuse("install")
    assert prompts == [
        f"[{from_file}] Create the stacks? [y/N] ",
        "[dev] Update the stacks? [y/N] ",
    ]


def test_a_deployment_stops_an_update_even_if_it_starts_at_the_prompt(miniature, monkeypatch):
    miniature.run(INSTALL)
    miniature.resources["network"]["New"] = build_ssm_parameter("new")
    answer_prompt(monkeypatch, lambda: False)
    assert "Nothing was changed" in miniature.refuse("install")
    answer_prompt(monkeypatch, lambda: miniature.start_execution("deploy"))
    assert "Deployment release is in progress" in miniature.refuse("install")
    assert "Deployment release is in progress" in miniature.refuse(INSTALL)


def test_a_deployment_that_starts_between_two_stacks_stops_the_update(miniature, monkeypatch):
    miniature.run(INSTALL)
    for part in ("network", "service"):
        miniature.resources[part]["New"] = build_ssm_parameter("new")
    monkeypatch.setattr(
        "quorumshift.install.stacks.Stacks.protect_if_configured",
        lambda *_: miniature.start_execution("deploy"),
    )
    before = miniature.count_events()
    assert f"stopped before stack {miniature.name}-service" in miniature.run(INSTALL, 1)
    assert miniature.count_events()["service"] == before["service"]


def test_a_change_set_with_a_new_import_is_created_after_its_export(miniature, aws):
    miniature.run(INSTALL)
    miniature.outputs["network"]["New"] = {"Value": "x", "Export": {"Name": miniature.name}}
    miniature.resources["service"]["New"] = build_ssm_parameter({"Fn::ImportValue": miniature.name})
    start = len(aws.calls.all())
    assert "add 1 SSM::Parameter" in miniature.run(INSTALL)
    create, execute = "CreateChangeSet", "ExecuteChangeSet"
    calls = [call.operation for call in aws.calls.all()[start:]]
    # The network's change set is executed before the service's is created.
    assert [name for name in calls if name in (create, execute)][-3:] == [execute, create, execute]


def test_a_failed_install_can_be_run_again(miniature):
    """The log group survives the stack's rollback, and the protected load balancer makes that
    rollback fail."""
    group = f"/ecs/{miniature.name}"
    miniature.resources["service"] = resources = {
        "Logs": build_resource("Logs::LogGroup", LogGroupName=group) | {"DeletionPolicy": "Retain"},
        "Balancer": miniature.build_protected_balancer(),
        "Broken": BROKEN | {"DependsOn": ["Logs", "Balancer"]},
    }
    assert "ROLLBACK_FAILED. Fix the cause" in miniature.run(INSTALL, 1)
    del resources["Broken"]
    assert f"and its log group {group}" in miniature.run(INSTALL)
    assert set(miniature.count_events()) == {"network", "service", "deployment"}


def test_a_failed_stack_whose_service_is_running_is_not_deleted(miniature):
    resources = miniature.resources["service"] | {"Broken": BROKEN | {"DependsOn": ["Service"]}}
    client, name = miniature.client("cloudformation"), f"{miniature.name}-service"
    template = json.dumps({"Resources": resources})
    client.create_stack(StackName=name, TemplateBody=template, DisableRollback=True)
    until(lambda: "FAILED" in client.describe_stacks(StackName=name)["Stacks"][0]["StackStatus"])
    assert "CREATE_FAILED, so it can't be updated" in miniature.refuse(INSTALL)


def test_names_that_are_taken_are_listed_before_anything_is_created(miniature):
    name = miniature.name
    miniature.resources["deployment"] = {
        "Logs": build_resource("Logs::LogGroup", LogGroupName=f"/ecs/{name}-a"),
        "Secret": build_resource("SecretsManager::Secret", Name=name),
    }
    for suffix in "ab":
        miniature.client("logs").create_log_group(logGroupName=f"/ecs/{name}-{suffix}")
    miniature.client("secretsmanager").create_secret(Name=name, SecretString="x")
    miniature.client("cloudwatch").put_dashboard(DashboardName=name, DashboardBody="{}")
    output = miniature.refuse(INSTALL)
    assert f"delete-log-group --log-group-name /ecs/{name}-a --region us-east-1" in output
    assert f"{name}-b" not in output  # no template uses this name
    assert f"--secret-id {name} " in output
    assert f"dashboard named {name} already exists" in output


@pytest.mark.parametrize(
    ("part", "description", "bucket", "expected"),
    [
        # The logical ID below has a CDK app's prefix, `Shop`. Another asset bucket means Terraform.
        ("network", "Service {}: network", "", "managed by your own CDK app"),
        ("network", "Service {}: network", "other", "managed by Terraform"),
        ("service", "Our shop", "", "wasn't created by quorumshift"),
        ("deployment", "Service {}: the guard of its rolling deployments", "", "for rolling"),
    ],
)
def test_install_and_uninstall_refuse_stacks_that_they_do_not_manage(
    miniature, part, description, bucket, expected
):
    name = miniature.name
    template = {
        "Description": description.format(name),
        "Parameters": {"AssetBucket": {"Type": "String"}},
        "Resources": {f"GroupsTasksfromShop{name}networkGroups": build_ssm_parameter("x")},
    }
    miniature.client("cloudformation").create_stack(
        StackName=f"{name}-{part}",
        TemplateBody=json.dumps(template),
        Parameters=[{"ParameterKey": "AssetBucket", "ParameterValue": bucket}],
    )
    for command in (INSTALL, f"uninstall --yes --delete-service {name}"):
        assert expected in miniature.refuse(command, 2)


def test_install_fails_without_a_quorum_or_locks(miniature):
    miniature.cluster = replace(READY, healthy_voters=())
    assert "the cluster has no quorum" in miniature.run(INSTALL, 1)
    miniature.cluster = replace(READY, nodes=(), healthy_voters=(), error="Observe failed")
    assert "but Observe failed" in miniature.run(INSTALL, 1)
    miniature.cluster = replace(UNLOCKED, is_deploying=True)  # ECS is still creating the service
    assert "0 of 1 voters are locked" in miniature.run(INSTALL, 1)
    miniature.cluster = READY
    assert "Next: push an image" in miniature.refuse(INSTALL, 0)
