"""Tests the templates of a service that has ``raft.secure``."""

import json

import pytest

from quorumshift.config.secure import ADMIN_VARIABLES, CLIENT_VARIABLES
from tests.infra.template import Template, merge_stacks
from tests.synthesized import LAUNCHED, SECURE, synthesized

pytestmark = pytest.mark.extended


@pytest.fixture(scope="module")
def template():
    return Template(merge_stacks(synthesized(LAUNCHED, SECURE)))


def test_the_secrets_have_no_value_in_the_template_and_are_filled_before_any_task_starts(template):
    secrets = template.of("AWS::SecretsManager::Secret").values()
    assert [sorted(secret) for secret in secrets] == [["Description", "Name"]] * 2
    (definition,) = template.of("AWS::ECS::TaskDefinition")
    (container,) = template.one("AWS::ECS::TaskDefinition")["ContainerDefinitions"]
    assert {secret["Name"] for secret in container["Secrets"]} == {
        *ADMIN_VARIABLES,
        *CLIENT_VARIABLES,
    }
    dependencies = template.resources[definition]["DependsOn"]
    assert any(name.startswith("SecretsValues") for name in dependencies)


def test_only_the_function_that_fills_the_secrets_has_cryptography_or_may_write_them(template):
    functions = template.of("AWS::Lambda::Function").values()
    assert [f["FunctionName"] for f in functions if "Layers" in f] == ["secure-fill-secrets"]
    writers = [
        name
        for name, resource in template.resources.items()
        if "PutSecretValue" in json.dumps(resource)
    ]
    assert [name[:11] for name in writers] == ["SecretsRole"]


def test_the_fullest_task_of_the_service_raises_the_memory_alarm(template):
    alarms = template.of("AWS::CloudWatch::Alarm").values()
    (alarm,) = (one for one in alarms if one.get("MetricName") == "MemoryUtilization")
    dimensions = {one["Name"]: one["Value"] for one in alarm["Dimensions"]}
    assert dimensions == {
        "ClusterName": template.one("AWS::ECS::Cluster")["ClusterName"],
        "ServiceName": template.one("AWS::ECS::Service")["ServiceName"],
    }
    assert (alarm["Namespace"], alarm["Statistic"]) == ("AWS/ECS", "Maximum")
    assert len(alarm["AlarmActions"]) == 1
