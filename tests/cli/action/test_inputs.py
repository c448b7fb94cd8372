"""Tests how the GitHub action turns its inputs into a deployment request."""

import json

import pytest

from quorumshift.cli.action.request import BadInput, asked
from quorumshift.cli.action.rerun import list_names
from quorumshift.config import load
from quorumshift.domain.request.containers import PENDING_IMAGE
from tests.cli.action.push_inputs import compute_push_inputs, load_workflow
from tests.rehearsal.action.action_runner import ROOT

URI = "123456789012.dkr.ecr.us-east-1.amazonaws.com/app:v2"
PLACEHOLDER = "<IMAGE1_NAME>"


def read_inputs(job="deploy", **inputs):
    inputs["state_machine"] = "arn:aws:states:us-east-1:123456789012:stateMachine:app-deploy"
    variables = {f"QUORUMSHIFT_{name.upper()}": value for name, value in inputs.items()}
    return asked({"GITHUB_RUN_ID": "7", "GITHUB_JOB": job, **variables})


def resolve_images(folder, images, image):
    """Write a task definition with ``images``, and return its images after the action has applied
    its ``image`` input."""
    containers = [
        {"name": f"c{number}", "image": container_image}
        for number, container_image in enumerate(images)
    ]
    file = folder / "taskdef.json"
    file.write_text(json.dumps({"containerDefinitions": containers}))
    definition = read_inputs(task_definition=str(file), image=image).definition
    return [container["image"] for container in definition["containerDefinitions"]]


def test_the_image_placeholder_is_replaced_in_every_container(tmp_path):
    assert resolve_images(tmp_path, [PLACEHOLDER, "envoy:1", PLACEHOLDER], URI) == [
        URI,
        "envoy:1",
        URI,
    ]
    # A bare tag isn't a full image URI, so the file gets a stand-in image.
    assert resolve_images(tmp_path, [PLACEHOLDER], "v2") == [PENDING_IMAGE]


@pytest.mark.parametrize(
    ("images", "image", "problem"),
    [
        ([PLACEHOLDER], "", "no image was given"),
        ([PLACEHOLDER], "v 2", "a tag can contain only"),
        ([PLACEHOLDER, "<IMAGE2_NAME>"], URI, "several image placeholders"),
    ],
)
def test_a_placeholder_that_cannot_be_filled_is_rejected(tmp_path, images, image, problem):
    with pytest.raises(BadInput, match=problem):
        resolve_images(tmp_path, images, image)


def test_the_data_loss_override_reaches_the_request():
    assert json.loads(read_inputs(accept_data_loss="true").input)["acceptDataLoss"] is True
    assert "acceptDataLoss" not in json.loads(read_inputs(accept_data_loss="false").input)


def test_overrides_are_only_sent_when_they_are_set():
    request = json.loads(read_inputs(ignore_firing_alarms="true", when_busy="replace").input)
    assert (request["ignoreFiringAlarms"], request["whenBusy"]) == (True, "replace")
    assert [*json.loads(read_inputs(ignore_firing_alarms="false", when_busy="").input)] == [
        "initiator"
    ]
    with pytest.raises(BadInput, match="fail, skip or replace"):
        read_inputs(when_busy="wait")


def test_attempts_have_distinct_names_even_with_a_long_job_id():
    """Step Functions limits an execution name to 80 characters."""
    inputs = read_inputs("j" * 100)
    names = {name for attempt in (1, 2, 3) for name in list_names(inputs, attempt)}
    assert [len(name) for name in names] == [80] * 6


def test_the_root_configuration_matches_the_workflow():
    configuration = load(ROOT / "quorumshift.toml")
    github, build = configuration.github, configuration.build
    workflow, push = (
        load_workflow("deploy"),
        compute_push_inputs(ROOT, "0a1b2c3", github.repository),
    )
    inputs = read_inputs(commit=push["commit"], config=str(ROOT / push["config"]))
    source = json.loads(inputs.input)["source"]
    assert f"https://github.com/{source['repository']}" == build.repository
    assert workflow["jobs"]["deploy"].get("environment", "") == github.environment
    assert workflow[True]["push"]["branches"] == [build.branch]  # YAML reads `on` as true


def test_allow_degraded_is_only_sent_when_it_is_true():
    assert json.loads(read_inputs(allow_degraded="true").input)["allowDegraded"] is True
    assert "allowDegraded" not in json.loads(read_inputs(allow_degraded="false").input)


def test_apply_settings_is_only_sent_when_it_is_true():
    assert json.loads(read_inputs(apply_settings="true").input)["applySettings"] is True
    assert "applySettings" not in json.loads(read_inputs(apply_settings="false").input)


def test_skip_pre_deploy_is_only_sent_when_it_is_true():
    assert json.loads(read_inputs(skip_pre_deploy="true").input)["skipPreDeploy"] is True
    assert "skipPreDeploy" not in json.loads(read_inputs(skip_pre_deploy="false").input)
