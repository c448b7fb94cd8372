"""Tests that a GitHub push deploys the settings in task-definition.json with the commit's image.

``PENDING_IMAGE`` is the placeholder in an intermediate revision, which is registered before the
image is known. With ``pinned-image``, the workflow deploys the file's image instead of the
commit's.
"""

import json
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from moto import mock_aws

from quorumshift.cli import preview
from quorumshift.cli.action.configuration import read_safeguards
from quorumshift.cli.action.images import explain_refusal
from quorumshift.cli.action.request import BadInput, asked
from quorumshift.cli.commands.deploy import _register_definition
from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.request.containers import PENDING_IMAGE
from quorumshift.domain.request.request import parse_request
from tasks import register_task_definition
from tests.cli.action.push_inputs import compute_push_inputs
from tests.config.files import MINIMAL_TOML
from tests.usecases.deployment.revision_account import OWN_REPOSITORY, Account

BUILD = '[build]\nrepository = "https://github.com/team/app"\n'
COMMIT = "b" * 32
SOURCE = {"repository": "team/app", "commit": COMMIT}
FILE, STALE, ENVOY = "task-definition.json", f"{OWN_REPOSITORY}:deleted", "envoy:1"


@pytest.fixture(autouse=True)
def checkout(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def account(monkeypatch):
    """Yield a moto account whose service runs the image ``old``. ``built`` is the commit's
    image."""
    with mock_aws():
        created = Account("old")
        created.built = f"{OWN_REPOSITORY}@{created.push(COMMIT)}"
        monkeypatch.setattr(register_task_definition, "wiring", lambda: created)
        yield created


def write_task_definition(level="debug", **images):
    settings = {"memory": 128, "environment": [{"name": "LEVEL", "value": level}]}
    containers = [{"name": name, "image": image, **settings} for name, image in images.items()]
    contents = {"family": "app", "containerDefinitions": containers}
    Path(FILE).write_text(json.dumps(contents))
    return contents


def read_inputs(inputs, event="push"):
    inputs = {"state-machine": "arn:aws:states:us-east-1:123456789012:stateMachine:a", **inputs}
    variables = {f"QUORUMSHIFT_{key.upper().replace('-', '_')}": inputs[key] for key in inputs}
    return asked(
        {"GITHUB_RUN_ID": "7", "GITHUB_SHA": COMMIT, "GITHUB_EVENT_NAME": event} | variables
    )


def read_push_inputs(**step):
    return read_inputs(compute_push_inputs(Path.cwd(), COMMIT, **step))


def deploy_push(account, **step):
    inputs = read_push_inputs(**step)
    revision = account.definitions.register_file(inputs.definition)
    return account.deploy(**json.loads(inputs.naming(revision).input))


def read_live_container_values(account, key):
    return [
        container[key]
        for container in account.definitions.contents(account.live)["containerDefinitions"]
    ]


@pytest.mark.extended
@pytest.mark.parametrize(
    "configuration", [MINIMAL_TOML, MINIMAL_TOML + BUILD], ids=["image", "build"]
)
@pytest.mark.parametrize("image", [STALE, None, "<IMAGE1_NAME>", "${REGISTRY}/app:${TAG}"])
def test_a_push_deploys_its_image_with_the_files_settings(account, configuration, image):
    Path("quorumshift.toml").write_text(configuration)
    write_task_definition(proxy=ENVOY, app=image, worker=image)
    # The warning would say that the worker "will keep a different image".
    assert "will keep" not in deploy_push(account).warns
    assert read_live_container_values(account, "image") == [ENVOY, account.built, account.built]
    assert read_live_container_values(account, "memory") == [128] * 3


@pytest.mark.extended
def test_a_pinned_image_is_deployed_even_with_a_build(account):
    Path("quorumshift.toml").write_text(MINIMAL_TOML + BUILD)
    write_task_definition(app=f"{OWN_REPOSITORY}:old")
    deploy_push(account, pinned_image="true")
    assert account.runs == account.old  # the serving digest is still that of the old image
    assert account.variables == {"LEVEL": "debug"}


@pytest.mark.parametrize(
    ("base", "own", "expected"),
    [
        pytest.param(BUILD, "", {"source": SOURCE}, id="the base file has the build"),
        pytest.param("", BUILD, {"source": SOURCE}, id="the environment's file has the build"),
        pytest.param(BUILD, 'build.repository = ""', {"image": COMMIT}, id="turned off"),
        pytest.param("", "", {"image": COMMIT}, id="no build"),
    ],
)
def test_a_push_is_built_if_the_merged_configuration_has_a_build(base, own, expected):
    Path("base.toml").write_text(MINIMAL_TOML + base)
    Path("production.toml").write_text(f'extends = "base.toml"\n{own}')
    request = json.loads(read_push_inputs(config="production.toml").input)
    assert {key: request[key] for key in request.keys() & {"image", "source"}} == expected


def test_a_push_requires_the_base_files_safeguards():
    step = '[[checks]]\nname = "seed"\nwhen = "pre-deploy"\nfunction = "seed"\n'
    Path("base.toml").write_text(MINIMAL_TOML + step)
    Path("quorumshift.toml").write_text('extends = "base.toml"')
    inputs = read_push_inputs()
    request = json.loads(read_safeguards(inputs).add_to_request(inputs).input)
    assert '"seed"' in json.dumps(request["requireSafeguards"])


def test_a_missing_base_file_fails_a_push_but_not_a_rollback():
    Path("quorumshift.toml").write_text('extends = "base.toml"')
    with pytest.raises(BadInput, match=r"config: quorumshift.toml:1: extends points to base.toml"):
        read_push_inputs()
    rollback = read_inputs({"config": "quorumshift.toml", "task-definition": "previous"})
    assert read_safeguards(rollback).add_to_request(rollback) == rollback


@pytest.mark.parametrize(
    ("inputs", "error"),
    [
        ({"image": "v2"}, "cannot be combined with image"),
        ({"source": f"team/app@{COMMIT}"}, "cannot be combined with source"),
        ({"wait": "before"}, "cannot be combined with wait"),
        ({"commit": COMMIT}, "use owner/name@<commit>"),
    ],
)
def test_an_invalid_use_of_the_commit_input_is_rejected(inputs, error):
    with pytest.raises(BadInput, match=f"commit: .*{error}"):
        read_inputs({"commit": f"team/app@{COMMIT}"} | inputs)


def test_a_push_reads_the_configured_path_and_fails_if_it_is_missing():
    with pytest.raises(BadInput, match="no such file"):
        read_push_inputs(task_definition=".aws/my task.json")
    write_task_definition(app=STALE)
    Path(".aws").mkdir()
    Path(FILE).rename(".aws/my task.json")
    assert read_push_inputs(task_definition=".aws/my task.json").definition["family"] == "app"


def test_pinned_image_without_a_task_definition_file_is_rejected():
    with pytest.raises(BadInput, match="no such file"):
        read_push_inputs(pinned_image="true")


def test_pinned_image_cannot_be_combined_with_the_image_input():
    with pytest.raises(BadInput, match="pinned-image: requires"):
        read_inputs({"task-definition": FILE, "image": "v2", "pinned-image": "true"})


@pytest.mark.extended
def test_a_push_without_its_image_fails_and_explains_pinning(account):
    with pytest.raises(InvalidRequest) as error:
        account.deploy(**(request := {"image": "c" * 40, "taskDefinition": "app:1"}))
    assert "PINNED_IMAGE" in explain_refusal(request, str(error.value), "c" * 40)


@pytest.mark.extended
def test_a_sidecar_without_an_image_is_refused(account):
    write_task_definition(app=STALE, proxy=None)
    with pytest.raises(InvalidRequest, match="the sidecar proxy has no image"):
        deploy_push(account)


def test_a_sidecar_with_its_own_placeholder_is_refused():
    write_task_definition(app=None, proxy="${REGISTRY}/envoy:1")
    with pytest.raises(BadInput, match="several image placeholders"):
        read_push_inputs()


@pytest.mark.extended
def test_an_intermediate_revision_cannot_be_deployed_without_an_image(account):
    with pytest.raises(InvalidRequest, match="add --image or --source"):
        account.deploy(taskDefinition=account.register(PENDING_IMAGE))


@pytest.mark.extended
def test_a_request_without_update_sidecars_keeps_their_image_and_warns(account):
    revision = account.definitions.register_file(write_task_definition(app=STALE, worker=STALE))
    assert "worker will keep" in account.deploy(image=COMMIT, taskDefinition=revision).warns
    assert read_live_container_values(account, "image") == [account.built, STALE]


@pytest.mark.extended
def test_the_cli_updates_a_sidecar_that_shares_the_image(account):
    file = preview.DefinitionFile(FILE, write_task_definition(app=STALE, worker=STALE, proxy=ENVOY))
    _, contents = preview.pin_file_image(SimpleNamespace(wiring=account), file, COMMIT)
    images = [one["image"] for one in contents["containerDefinitions"]]
    assert images == [account.built, account.built, ENVOY]


@pytest.mark.extended
def test_repeating_a_build_under_the_same_execution_name_requires_the_same_file(account):
    def read_file(level):
        return preview.DefinitionFile(
            FILE, write_task_definition(level, app=STALE) | {"networkMode": "host"}
        )

    service = SimpleNamespace(wiring=account, live=SimpleNamespace(wiring=account))
    _, contents = preview.pin_file_image(service.live, read_file("debug"), PENDING_IMAGE)
    revision = account.definitions.register_file(contents)
    execution = Mock(request={"taskDefinition": revision})
    assert _register_definition(service, read_file("debug"), PENDING_IMAGE, execution) == revision
    with pytest.raises(InvalidRequest, match="its task definition differs"):
        _register_definition(service, read_file("trace"), PENDING_IMAGE, execution)


def test_a_push_without_an_image_input_warns_unless_pinned_or_tagged_with_the_commit():
    """A manually started workflow doesn't warn either."""
    inputs = {"task-definition": FILE}
    write_task_definition(app=STALE)
    assert "may not contain the pushed commit" in read_inputs(inputs).warnings[0]
    assert read_inputs(inputs | {"pinned-image": "true"}).warnings == ()
    assert read_inputs(inputs, "workflow_dispatch").warnings == ()
    write_task_definition(app=f"{OWN_REPOSITORY}:sha-{COMMIT[:7]}")
    assert read_inputs(inputs).warnings == ()


def test_an_unexpanded_variable_gets_a_warning_without_its_value():
    write_task_definition("hunter2@${HOST}", app=STALE)
    (warning,) = read_push_inputs().warnings
    assert "app.environment.LEVEL" in warning
    assert "hunter2" not in warning


@pytest.mark.parametrize(
    "more",
    [
        {"asServed": True},
        {"skipSnapshot": True},
        {"skipBake": True},
        {"taskDefinition": "previous"},
        {"image": "v2"},
    ],
)
def test_a_commit_cannot_be_combined_with_a_rollback_or_an_image(more):
    """Every row except the last marks the request as a rollback."""
    with pytest.raises(InvalidRequest, match="cannot be used together"):
        parse_request({"source": SOURCE, "taskDefinition": "app:2", **more}, "config")


def test_ignore_alarms_does_not_turn_a_commit_into_a_rollback():
    request = {"source": SOURCE, "taskDefinition": "app:2", "ignoreAlarms": True}
    assert not parse_request(request, "config").is_rollback


@pytest.mark.parametrize("target", [{"image": "v2"}, {"taskDefinition": "app:2"}])
def test_update_sidecars_requires_both_a_revision_and_an_image(target):
    with pytest.raises(InvalidRequest, match="updateSidecars: requires"):
        parse_request({"updateSidecars": True, **target}, "config")
