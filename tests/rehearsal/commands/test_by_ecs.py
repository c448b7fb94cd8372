"""Tests that the CLI commands behave the same with the ``ecs`` engine as with CodeDeploy.

``shared.run`` runs a step, which has its own assertions, against one live rehearsal. ``stage.run(0,
...)`` runs a command, asserts exit code 0, and returns stdout and stderr.
"""

import contextlib
import json
from pathlib import Path

import pytest

from quorumshift.names import Names
from quorumshift_rehearsal.used_actions import FILE
from tests.browser import CHROMIUM, CHROMIUM_MISSING
from tests.infra.deployment.resources import index_functions_by_name
from tests.infra.template import Template, merge_stacks
from tests.rehearsal.command_runner import assert_expected_outcome_without_losses
from tests.rehearsal.commands.blue_green_steps import (
    a_deployment_that_is_rejected,
    a_node_is_replaced,
    a_rollback_that_is_stopped,
    plan_foretells_what_was_called,
    while_nothing_runs,
)
from tests.rehearsal.commands.live_page_driver import approve_and_stop_in_browser
from tests.rehearsal.commands.stage import SharedStage, Stage, Step, make_step_params
from tests.synthesized import BY_ECS, LAUNCHED, synthesized

NAMES = Names("sample")


def ecs_has_deployed(stage: Stage) -> None:
    assert_expected_outcome_without_losses(None, stage.result)
    assert [check["name"] for check in stage.result["hooks"]][-1] == "AfterAllowTraffic"
    assert "controller: ECS" in stage.run(0, "doctor", "--all")[0]


def on_the_page(stage: Stage) -> None:
    approve_and_stop_in_browser(stage.described, stage.folder / "deploying")


STEPS = (
    Step(ecs_has_deployed),
    Step(while_nothing_runs),
    Step(plan_foretells_what_was_called),
    Step(a_node_is_replaced),
    Step(a_rollback_that_is_stopped),
    Step(a_deployment_that_is_rejected),
    Step(on_the_page, marks=(pytest.mark.skipif(not CHROMIUM, reason=CHROMIUM_MISSING),)),
)


@pytest.fixture(scope="module")
def shared(tmp_path_factory):
    options = ("--engine", "ecs", *(["--web"] if CHROMIUM else []))
    with contextlib.closing(SharedStage(STEPS, tmp_path_factory, *options)) as shared_stage:
        yield shared_stage


@pytest.fixture(scope="module")
def template():
    return Template(merge_stacks(synthesized(LAUNCHED, BY_ECS)))


@pytest.mark.slow
@pytest.mark.parametrize("step", make_step_params(STEPS))
def test_cli_step_passes_on_the_ecs_engine_using_only_granted_iam_actions(
    step, shared, template, tmp_path, capsys
):
    stage = shared.run(step, tmp_path, capsys)
    used = json.loads((Path(stage.result["logs"]) / FILE).read_text(encoding="utf-8"))
    assert find_ungranted_actions(used, template) == {}


def find_ungranted_actions(used: dict[str, list[str]], template: Template) -> dict[str, set[str]]:
    """Return the IAM actions that each Lambda function used but its role doesn't grant. The
    simulated AWS allows them."""
    missing_by_function = {}
    for state, actions in used.items():
        role = index_functions_by_name(template)[NAMES.function(state)]["Role"]
        if lacking := set(actions) - set(template.granted(template.target(role))):
            missing_by_function[state] = lacking
    return missing_by_function
