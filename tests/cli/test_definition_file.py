"""Tests reading task definition files: plain JSON, AWS CLI output and ecspresso templates."""

from __future__ import annotations

import json

import pytest

from quorumshift.cli.definition_file import is_file_path, read_definition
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
        ("a.jsonnet", "{}", "ecspresso render taskdef"),
        ("a.yml", "family: app", "must be JSON"),
        ("a.json", json.dumps([APP]), "is not a task definition"),
        ("a.json", '{"containerDefinitions": [1]}', "is not a task definition"),
        ("a.json", TEXT[:-1], "truncated"),
    ],
)
def test_an_unusable_task_definition_file_is_rejected_with_the_reason(tmp_path, name, text, says):
    with pytest.raises(BadFile, match=says):
        write_and_read_definition(tmp_path, text, name)


def test_revision_names_are_distinguished_from_file_paths():
    revisions = ("current", "app:3", "arn:aws:ecs:r:1:task-definition/app:3")
    assert not any(map(is_file_path, revisions))
    assert all(map(is_file_path, ("app.json", "/tmp/rendered", "C:\\app")))
