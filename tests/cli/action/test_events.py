"""With ``from-event``, the action deploys a push's commit, or what a manual run's form says."""

import pytest

from quorumshift.cli.action.event import FORM_FIELDS
from quorumshift.cli.action.request import BadInput
from tests.cli.action.push_inputs import COMMIT_MESSAGE, compute_push_inputs, load_workflow
from tests.rehearsal.action.action_runner import load_action_yaml

COMMIT = "0a1b2c3"
FORM = load_workflow("deploy")[True]["workflow_dispatch"]["inputs"]  # YAML reads `on` as true


def test_a_push_deploys_the_commit_with_the_files_that_exist(tmp_path):
    expected = {"commit": f"team/app@{COMMIT}", "description": COMMIT_MESSAGE}
    assert compute_push_inputs(tmp_path, COMMIT) == expected
    (tmp_path / "quorumshift.toml").touch()
    expected |= {"config": "quorumshift.toml"}
    assert compute_push_inputs(tmp_path, COMMIT) == expected
    (tmp_path / "task-definition.json").touch()
    expected |= {"task-definition": "task-definition.json", "every-node": "true"}
    assert compute_push_inputs(tmp_path, COMMIT) == expected
    assert "task-definition" not in compute_push_inputs(tmp_path, COMMIT, config="staging.toml")


def test_a_manual_run_ignores_how_a_push_deploys_and_any_field_that_is_not_ours(tmp_path):
    form = {"image": "v2", "allow-degraded": "true", "every-node": "false", "config": "other.toml"}
    step = {"config": "production.toml", "task_definition": "task.json", "pinned_image": "true"}
    assert compute_push_inputs(tmp_path, COMMIT, form=form | {"skip-pre-deploy": True}, **step) == {
        "config": "production.toml",
        "image": "v2",
        "allow-degraded": "true",
        "skip-pre-deploy": "true",
    }


def test_a_manual_run_can_deploy_the_commit_whose_push_started_no_run(tmp_path):
    (tmp_path / "task-definition.json").touch()
    form = {"action": "deploy-commit", "description": COMMIT_MESSAGE}
    assert compute_push_inputs(tmp_path, COMMIT, form=form) == compute_push_inputs(tmp_path, COMMIT)


def test_a_manual_rollback_deploys_the_previous_release(tmp_path):
    inputs = compute_push_inputs(tmp_path, COMMIT, form={"action": "rollback"}, pinned_image="true")
    assert inputs == {"task-definition": "previous"}


@pytest.mark.parametrize(
    ("form", "step", "error"),
    [
        ({"action": "rollback", "task-definition": "orders:1"}, {}, "takes no task definition"),
        ({"action": "deploy-commit", "image": "v2"}, {}, "takes no task definition or image"),
        ({"action": "restart"}, {}, "is not deploy, deploy-commit or rollback"),
        (None, {"image": "v2"}, "cannot be combined with image"),
    ],
)
def test_a_contradictory_request_is_refused(tmp_path, form, step, error):
    with pytest.raises(BadInput, match=error):
        compute_push_inputs(tmp_path, COMMIT, form=form, **step)


def test_the_action_reads_every_field_and_choice_of_the_workflows_form(tmp_path):
    assert FORM.keys() == {"action", *FORM_FIELDS}
    assert load_action_yaml()["inputs"].keys() >= set(FORM_FIELDS)
    for choice in FORM["action"]["options"]:
        compute_push_inputs(tmp_path, COMMIT, form={"action": choice})
