"""Tests reading task definition files: plain JSON, AWS CLI output and ecspresso templates."""

import json

import botocore.session
import pytest
from botocore.validate import validate_parameters

from quorumshift.cli.definition_file import (
    is_file_path,
    read_definition,
    warn_of_unexpanded_variables,
)
from quorumshift.files import BadFile

APP = {"name": "app", "image": "app:v2", "environment": [{"name": "N", "value": "3"}]}
APP["logConfiguration"] = {"logDriver": "splunk", "options": {"Tag": "{{.Name}}"}}
TAGS = [{"key": "team", "value": ""}]
NORMALIZED = {"family": "app", "cpu": "256", "containerDefinitions": [APP], "tags": TAGS}
TEXT = json.dumps(NORMALIZED)
DESCRIBED = {
    **NORMALIZED,
    "taskDefinitionArn": "arn",
    "revision": 3,
    "registeredAt": 1.5,
    "tags": None,
}
AWS_RESERVED_TAG = {"key": "aws:cloudformation:stack-name", "value": "s"}


def write_and_read_definition(folder, text, name="app.json", encoding="utf-8"):
    (folder / name).write_text(text, encoding)
    return read_definition(f"file://{folder / name}", {"TAG": "v2"})


@pytest.mark.parametrize(
    "text",
    [
        TEXT,
        json.dumps(
            {
                "taskDefinition": {k: v for k, v in DESCRIBED.items() if v},
                "tags": [*TAGS, AWS_RESERVED_TAG],
            }
        ),
        # read-only and empty fields.
        json.dumps({**DESCRIBED, "tags": TAGS, "ipcMode": None, "pidMode": "", "volumes": []}),
        TEXT.replace('"256"', "256").replace('"3"', "3"),  # numbers instead of strings
        TEXT.replace("family", "Family").replace("containerD", "ContainerD"),
        TEXT.replace("v2", "{{ must_env `TAG` }}"),  # an ecspresso template
        TEXT.replace("v2", '{{env "TAG" "v1" | json_escape}}').replace(
            "256", "{{ env `CPU` `256` }}"
        ),
    ],
)
@pytest.mark.parametrize("encoding", ["utf-8", "utf-16"])
def test_every_supported_file_format_is_normalized_to_the_same_task_definition(
    tmp_path, text, encoding
):
    assert write_and_read_definition(tmp_path, text, encoding=encoding) == NORMALIZED


@pytest.mark.parametrize(
    ("name", "text", "says"),
    [
        ("a.json", "\n{{ must_env `NONE` }}", "a.json:2: must_env: the variable NONE is not set"),
        ("a.json", '"{{ tfstate `x` }}"', "ecspresso render taskdef"),
        ("a.yml", "family: app", "a.yml:1: not valid JSON"),
        ("a.json", json.dumps([APP]), "is not a task definition"),
        ("a.json", '{"containerDefinitions": [1]}', "is not a task definition"),
        ("a.json", TEXT[:-1], "a.json:1: not valid JSON"),
    ],
)
def test_an_unusable_task_definition_file_is_rejected_with_the_reason(tmp_path, name, text, says):
    with pytest.raises(BadFile, match=says):
        write_and_read_definition(tmp_path, text, name)


def test_revision_names_are_distinguished_from_file_paths():
    revisions = ("current", "app:3", "arn:aws:ecs:r:1:task-definition/app:3")
    assert not any(map(is_file_path, revisions))
    assert all(map(is_file_path, ("app.json", "/tmp/rendered", "C:\\app")))


def read_with_fields(folder, container=(), **fields):
    """Read the sample definition, with extra fields in its container and at the top level."""
    document = {**NORMALIZED, "containerDefinitions": [{**APP, **dict(container)}], **fields}
    return write_and_read_definition(folder, json.dumps(document))


@pytest.mark.parametrize(
    "blank",
    [
        {"repositoryCredentials": {"credentialsParameter": ""}},
        {"repositoryCredentials": {}},
        {"healthCheck": {"command": [], "interval": None}},
        {"firelensConfiguration": {"type": "", "options": {}}},
        {"restartPolicy": {"enabled": None, "ignoredExitCodes": []}},
    ],
    ids=str,
)
def test_an_object_with_only_blank_fields_is_dropped(tmp_path, blank):
    assert read_with_fields(tmp_path, blank) == NORMALIZED


def test_a_blank_row_is_dropped_from_a_list(tmp_path):
    rows = {
        "environment": [*APP["environment"], {"name": "", "value": ""}],
        "secrets": [{"name": "", "valueFrom": ""}],
    }
    assert read_with_fields(tmp_path, rows)["containerDefinitions"] == [{**APP, "secrets": []}]


def test_values_that_may_be_empty_or_zero_are_kept(tmp_path):
    fields = {
        "command": ["serve", ""],
        "dockerLabels": {"Team": ""},
        "environment": [{"name": "N", "value": ""}],
        "linuxParameters": {"capabilities": {"add": [], "drop": []}, "devices": []},
        "portMappings": [{"hostPort": 0}],
        "restartPolicy": {"enabled": False},
    }
    assert read_with_fields(tmp_path, fields)["containerDefinitions"] == [{**APP, **fields}]


@pytest.mark.parametrize(
    ("kind", "field"),
    [
        ("host", "sourcePath"),
        ("dockerVolumeConfiguration", "driver"),
        ("efsVolumeConfiguration", "fileSystemId"),
        ("fsxWindowsFileServerVolumeConfiguration", "fileSystemId"),
        ("s3filesVolumeConfiguration", "fileSystemArn"),
    ],
)
def test_a_volume_keeps_its_type_even_if_the_settings_are_blank(tmp_path, kind, field):
    definition = read_with_fields(tmp_path, volumes=[{"name": "data", kind: {field: ""}}])
    assert definition["volumes"] == [{"name": "data", kind: {}}]


@pytest.mark.extended
def test_every_cloudformation_property_is_converted_to_a_parameter_of_the_api(tmp_path):
    from cfnlint.schema import PROVIDER_SCHEMA_MANAGER

    resource = "AWS::ECS::TaskDefinition"
    schema = PROVIDER_SCHEMA_MANAGER.get_resource_schema("us-east-1", resource).schema

    def build_example(node):
        if "$ref" in node:
            return build_example(schema["definitions"][node["$ref"].rpartition("/")[2]])
        if "properties" in node:
            return {name: build_example(child) for name, child in node["properties"].items()}
        if "items" in node:
            return [build_example(node["items"])]
        return {"string": "x", "integer": 1, "boolean": True, "object": {"Key": "x"}}[node["type"]]

    definition = write_and_read_definition(tmp_path, json.dumps(build_example(schema)))
    ecs = botocore.session.get_session().get_service_model("ecs")
    validate_parameters(definition, ecs.operation_model("RegisterTaskDefinition").input_shape)
    assert definition["volumes"][0]["efsVolumeConfiguration"]["authorizationConfig"]["iam"] == "x"


@pytest.mark.parametrize(
    ("value", "is_reported"),
    [
        ("a ${B} c", True),
        ("${{ github.sha }}", True),
        ("${A:-$B}", True),
        ("${A:-${B}}", True),
        ("$A ${} {B}", False),
        ("${${${", False),
    ],
)
def test_only_a_complete_variable_is_reported_as_unexpanded(tmp_path, value, is_reported):
    definition = read_with_fields(tmp_path, {"environment": [{"name": "N", "value": value}]})
    assert bool(warn_of_unexpanded_variables(definition, "app.json")) is is_reported
