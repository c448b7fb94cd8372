"""Tests ``install`` on miniature stacks whose resources were deleted by hand.

``miniature.run`` checks a command's exit code and returns its output. ``miniature.refuse`` also
checks that no stack changed. ``tests/service_lifecycle/test_deleted_resources.py`` uses the real
stacks.
"""

import json
from dataclasses import replace

import pytest

from awsstage.testing.service import engine, until
from quorumshift.doctor import inventory
from quorumshift.doctor.resource_types import FUNCTION
from quorumshift.install.assembly import BUCKET
from quorumshift.install.changes import Action, ResourceChange
from quorumshift.install.stacks import Stacks
from tests.adapters.aws.api import Api, make_client_error
from tests.install.miniature import answer_prompt, build_resource, build_ssm_parameter, miniature

__all__ = ["engine", "miniature"]

INSTALL = "install --yes"
RECREATE = "install --restore-deleted --yes"
FAILED, INTERRUPTED = 1, 130


def list_alarms(miniature):
    response = miniature.client("cloudwatch").describe_alarms(AlarmNamePrefix=miniature.name)
    return [alarm["AlarmName"] for alarm in response["MetricAlarms"]]


def test_a_deleted_alarm_fails_install_until_it_is_recreated(miniature):
    miniature.resources["deployment"]["Reader"] = build_ssm_parameter({"Ref": "Alarm"})
    miniature.run(INSTALL)
    alarms = list_alarms(miniature)
    miniature.client("cloudwatch").delete_alarms(AlarmNames=alarms)

    assert "run `quorumshift install --restore-deleted`" in miniature.run(INSTALL, FAILED)
    assert alarms[0] in miniature.refuse("install --dry-run", 0)
    assert alarms[0] in miniature.refuse("install --restore-deleted --dry-run", 0)
    miniature.resources["network"]["Edit"] = build_ssm_parameter("not installed yet")
    before = miniature.count_events()
    miniature.run(f"{RECREATE} --output json")

    assert [change["resource"] for change in json.loads(miniature.stdout)["changes"]] == ["Alarm"]
    assert list_alarms(miniature) == alarms
    assert miniature.count_events() | {"deployment": 0} == before | {"deployment": 0}
    assert "No deleted resources were found" in miniature.refuse(RECREATE, 0)
    miniature.run(INSTALL)


def test_an_update_of_a_deleted_function_is_refused(miniature):
    miniature.run(INSTALL)
    miniature.client("lambda").delete_function(FunctionName=f"{miniature.name}-keep")
    miniature.edit({"deployment.deadline_minutes": 170})  # this changes the function's variables
    assert "--restore-deleted" in miniature.refuse(INSTALL)
    miniature.run(RECREATE)
    miniature.run(INSTALL)


def test_an_update_is_refused_only_while_it_refers_to_a_deleted_resource(miniature):
    resources = miniature.resources["deployment"]
    resources["Role"] = build_resource("IAM::Role", AssumeRolePolicyDocument={})
    resources["Reader"] = reader = build_ssm_parameter({"Fn::GetAtt": ["Role", "Arn"]})
    miniature.run(INSTALL)
    listed = inventory.read_inventory(miniature.client("cloudformation"), miniature.name)
    (role,) = (resource.physical_id for resource in listed if resource.logical_id == "Role")
    miniature.client("iam").delete_role(RoleName=role)

    reader["Properties"]["Description"] = "edited"
    assert f"The update would fail. Deleted outside CloudFormation: {role}" in miniature.refuse(
        INSTALL
    )
    resources["Reader"] = build_ssm_parameter("no longer refers to the role")
    del resources["Role"]
    miniature.run(INSTALL)


def test_a_resource_that_is_put_back_at_the_prompt_is_left_alone(miniature, monkeypatch):
    miniature.run(INSTALL)
    cloudwatch, alarms = miniature.client("cloudwatch"), list_alarms(miniature)
    cloudwatch.delete_alarms(AlarmNames=alarms)
    properties = miniature.synthesize()[-1].template["Resources"]["Alarm"]["Properties"]
    answer_prompt(monkeypatch, lambda: cloudwatch.put_metric_alarm(**properties))
    assert "exists again" in miniature.refuse("install --restore-deleted", FAILED)
    assert list_alarms(miniature) == alarms


@pytest.mark.parametrize(
    ("logical_id", "kind", "refusal"),
    [
        ("Live", "AWS::ElasticLoadBalancingV2::Listener", "would reset a listener"),
        ("Keep", FUNCTION, "would also change Keep"),
    ],
)
def test_a_change_set_that_would_change_another_resource_is_not_executed(
    miniature, monkeypatch, logical_id, kind, refusal
):
    miniature.run(INSTALL)
    miniature.client("cloudwatch").delete_alarms(AlarmNames=list_alarms(miniature))
    change = ResourceChange("", Action.MODIFY, logical_id, kind)
    read = Stacks._read_change_set

    def add_change(*arguments):
        plan = read(*arguments)
        return plan and replace(plan, changes=(*plan.changes, change))

    monkeypatch.setattr(Stacks, "_read_change_set", add_change)
    assert refusal in miniature.refuse(RECREATE, FAILED)


@pytest.mark.parametrize("command", [RECREATE, INSTALL])
def test_either_command_finishes_an_interrupted_recreation(miniature, monkeypatch, command):
    miniature.resources["deployment"]["Reader"] = build_ssm_parameter({"Ref": "Alarm"})
    miniature.run(INSTALL)
    alarms, stack = list_alarms(miniature), miniature.synthesize()[-1]
    miniature.client("cloudwatch").delete_alarms(AlarmNames=alarms)
    interrupt_after_the_first_update(miniature, monkeypatch)
    assert alarms[0] in miniature.refuse("install --restore-deleted --dry-run", 0)

    assert "No deleted resources" not in miniature.run(command)

    assert list_alarms(miniature) == alarms
    deployed = miniature.client("cloudformation").get_template(StackName=stack.name)
    assert deployed["TemplateBody"] == stack.template


def test_a_rerun_also_recreates_what_was_deleted_after_the_interruption(miniature, monkeypatch):
    miniature.run(INSTALL)
    alarms, function = list_alarms(miniature), {"FunctionName": f"{miniature.name}-keep"}
    miniature.client("cloudwatch").delete_alarms(AlarmNames=alarms)
    interrupt_after_the_first_update(miniature, monkeypatch)
    miniature.client("lambda").delete_function(**function)
    assert "Recreated 2 resources" in miniature.run(RECREATE)
    assert list_alarms(miniature) == alarms
    assert miniature.client("lambda").get_function(**function)


def interrupt_after_the_first_update(miniature, monkeypatch):
    apply = Stacks.apply

    def apply_and_interrupt(*arguments):
        apply(*arguments)
        raise KeyboardInterrupt

    with monkeypatch.context() as patch:
        patch.setattr(Stacks, "apply", apply_and_interrupt)
        assert "Run the same command again" in miniature.run(RECREATE, INTERRUPTED)


def test_a_stack_that_terraform_manages_keeps_its_template_and_bucket(miniature):
    s3, cloudformation = miniature.client("s3"), miniature.client("cloudformation")
    stack, bucket = miniature.synthesize()[-1], f"{miniature.name}-terraform"
    s3.create_bucket(Bucket=bucket)
    s3.put_object(Bucket=bucket, Key="code.zip", Body=stack.objects["code.zip"])
    parameters = [{"ParameterKey": BUCKET, "ParameterValue": bucket}]
    cloudformation.create_stack(
        StackName=stack.name, TemplateBody=json.dumps(stack.template), Parameters=parameters
    )

    def describe():
        return cloudformation.describe_stacks(StackName=stack.name)["Stacks"][0]

    until(lambda: describe()["StackStatus"] == "CREATE_COMPLETE")
    function = {"FunctionName": f"{miniature.name}-keep"}
    miniature.client("lambda").delete_function(**function)

    miniature.run(RECREATE)

    assert miniature.client("lambda").get_function(**function)
    assert describe()["Parameters"] == parameters
    assert cloudformation.get_template(StackName=stack.name)["TemplateBody"] == stack.template
    buckets = [item["Name"] for item in s3.list_buckets()["Buckets"]]
    assert [name for name in buckets if name.startswith(miniature.name)] == [bucket]


def test_a_deleted_ecs_service_needs_a_reinstallation(miniature):
    miniature.run(INSTALL)
    name = miniature.stage.name
    miniature.client("ecs").delete_service(cluster=name, service=name, force=True)
    assert "reinstall the service" in miniature.refuse(RECREATE, FAILED)
    miniature.run(f"uninstall --yes --no-snapshot --delete-service {miniature.name}")
    miniature.run(INSTALL)
    miniature.run(RECREATE)


@pytest.mark.parametrize(
    ("code", "is_deleted"), [("ResourceNotFoundException", True), ("AccessDeniedException", False)]
)
def test_only_a_not_found_error_counts_as_a_deletion(code, is_deleted):
    template = {"Resources": {"Keep": {"Type": FUNCTION}}}
    function = inventory.StackResource("stack/app-deployment/1", "Keep", "app-keep", template)
    api = Api("lambda", get_function=make_client_error(code))
    search = inventory.find_deleted(lambda _: api, [function])
    assert (bool(search.deleted), bool(search.unknown)) == (is_deleted, not is_deleted)
