"""Tests that a job's result matches what is serving, through re-runs and rollbacks.

``pipeline.step(RUN, JOB, ATTEMPT, **inputs)`` runs the action. Its exit codes are 0 (passed),
3 (rolled back) and 4 (refused).
"""

import os
import re
import shlex
from pathlib import Path

import pytest
import yaml

from quorumshift.cli.main import build_parser
from quorumshift.config.settings import ENVIRONMENT_VARIABLE
from quorumshift.domain.request import request as request_module
from quorumshift.domain.request.request import SCHEDULE
from tasks.wiring import wiring
from tests.cli.action.simulated_jobs import ADDRESS, GUARD, MODES, open_pipeline
from tests.config.files import ROOT
from tests.crash.machines import ARNS, DEPLOY

pytestmark = pytest.mark.extended

FILE = "quorumshift.toml"
SLOW_GUARD = pytest.param(GUARD, marks=pytest.mark.slow)
BOTH_MODES = pytest.mark.parametrize("pipeline", ["codedeploy", SLOW_GUARD], indirect=True)
ONLY_GUARD = pytest.mark.parametrize("pipeline", [SLOW_GUARD], indirect=True)


@pytest.fixture
def pipeline(request, tmp_path):
    with open_pipeline(getattr(request, "param", "codedeploy"), tmp_path) as opened:
        yield opened


def release(pipeline, run, **inputs):
    step = pipeline.step(run, image=(tag := pipeline.push()), **inputs)
    assert (step.code, pipeline.serving) == (0, tag), step.log
    return step


def roll_back(pipeline, run, job="rollback", **more):
    return pipeline.step(run, job, task_definition="previous", **more)


def run_documented_workflow(pipeline, run, commit, *, passes_smoke_test=True, attempt=1):
    """Return whether the job is green, and the headings of its summary."""
    page = (ROOT / "docs/guides/github-actions.md").read_text()
    (text,) = (block for block in re.findall(r"```yaml\n(.*?)```", page, re.S) if "jobs:" in block)
    ((job, definition),) = yaml.safe_load(text)["jobs"].items()
    context = {
        "vars.STATE_MACHINE_ARN": ARNS[DEPLOY],
        "vars.AWS_ROLE_ARN": "role",
        "vars.AWS_REGION": "us-east-1",
        "github.repository": "team/app",
        "github.sha": commit,
    }
    is_green, headings = True, []

    def holds(condition):
        if condition in ("success()", "failure()"):
            return is_green == (condition == "success()")
        return bool(context.get(re.fullmatch(r"(\S+) != ''", condition)[1]))

    for step in definition["steps"]:
        if not all(map(holds, step.get("if", "success()").split(" && "))):
            continue
        if "run" in step:
            is_green &= passes_smoke_test
        elif "quorumshift" in step["uses"]:
            inputs = {
                name.replace("-", "_"): re.sub(r"\${{ (\S+) }}", lambda m: context[m[1]], value)
                for name, value in step["with"].items()
            }
            result = pipeline.step(run, job, attempt, "push", **inputs)
            context[f"steps.{step.get('id')}.outputs.ending"] = result.ending
            is_green &= result.code == 0
            headings += re.findall(r"^## (.*)", result.summary, re.M)
    return is_green, " / ".join(headings)


@pytest.mark.parametrize("pipeline", MODES, indirect=True)
def test_the_documented_workflow_is_green_only_while_its_release_serves(pipeline):
    good = pipeline.push("a" * 40)
    is_green, summary = run_documented_workflow(pipeline, 1, good)
    assert (is_green, pipeline.serving) == (True, good)
    assert re.fullmatch("✅ .*Deployed: [^/]*", summary)

    is_green, summary = run_documented_workflow(pipeline, 2, pipeline.push("b" * 40, crashes=True))
    assert (is_green, pipeline.serving) == (False, good)
    assert re.fullmatch("↩️ .*Rolled back.* / ⏭️ Nothing to roll back", summary)

    subtle = pipeline.push("c" * 40)
    is_green, summary = run_documented_workflow(pipeline, 3, subtle, passes_smoke_test=False)
    assert (is_green, pipeline.serving) == (False, good)
    deployed, restored = re.fullmatch(
        "✅ .*Deployed: (.*) / ✅ .*Rollback deployed: (.*)", summary
    ).groups()
    assert deployed != restored

    # The smoke test would now pass, but only because the good release is back.
    count = len(pipeline.executions)
    is_green, summary = run_documented_workflow(pipeline, 3, subtle, attempt=2)
    assert not is_green
    assert summary.startswith("❌ This run's release is no longer serving")
    assert run_documented_workflow(pipeline, 1, good, attempt=2)[0]
    assert (pipeline.serving, len(pipeline.executions)) == (good, count)


# Re-runs


@BOTH_MODES
def test_a_rerun_of_a_replaced_release_fails_with_advice_that_works(pipeline):
    release(pipeline, 1)
    newer = release(pipeline, 2)
    pipeline.deploy("canary", initiator=SCHEDULE)
    rerun = pipeline.step(1, attempt=2, image="v2")
    assert (rerun.code, rerun.ending, pipeline.serving) == (4, "refused", "v3")
    assert "digest" not in rerun.outputs  # which another job would promote
    assert "Deployed" not in rerun.summary
    (error,) = rerun.list_annotations("error")
    assert newer.outputs["image"] in error
    assert len(pipeline.executions) == 3

    revision = re.search(r"task-definition: (\S+),", error)[1]
    assert f"`quorumshift rollback --to {revision} {ADDRESS}`" in error
    if pipeline.cli:
        pipeline.cli.run(0, f"rollback --to {revision} --yes")
    else:
        assert pipeline.step(3, task_definition=revision).code == 0
    assert pipeline.serving == "v2"
    assert pipeline.step(1, attempt=3, image="v2").code == 0


@BOTH_MODES
def test_a_rerun_passes_after_redeployments_and_failed_releases(pipeline):
    first = release(pipeline, 1)
    pipeline.deploy("canary", initiator=SCHEDULE)
    pipeline.deploy("bad", image=pipeline.push(crashes=True))
    for number in range(30):
        pipeline.deploy(f"typo-{number}", imgae="v2")
    rerun = pipeline.step(1, attempt=2, image="v2")
    assert (rerun.code, rerun.outputs["digest"]) == (0, first.outputs["digest"])
    assert "Check what is serving" not in rerun.log


def test_a_rerun_warns_if_it_cannot_tell_what_is_serving(pipeline):
    release(pipeline, 1)
    pipeline.start("newer", image=pipeline.push())
    pipeline.sleep(30)
    for denied, reason in (("", "newer is still running"), ("list-executions", "AccessDenied")):
        pipeline.denied = {denied}
        rerun = pipeline.step(1, attempt=2, image="v2")
        (warning,) = rerun.list_annotations("warning")
        assert rerun.code == 0
        assert reason in warning
        assert reason in rerun.summary


def test_a_rerun_with_a_rebuilt_image_deploys_only_while_its_run_is_the_latest(pipeline):
    release(pipeline, 1)
    release(pipeline, 1, attempt=2)
    release(pipeline, 2)
    assert pipeline.step(1, attempt=3, image=pipeline.push()).code == 4
    assert pipeline.world.migrations == ["v2", "v3", "v4"]


# Rollbacks


@BOTH_MODES
@pytest.mark.parametrize("ending", ["rolledBack", "refused"])
def test_a_rollback_job_leaves_the_good_release_alone(pipeline, ending):
    release(pipeline, 1)
    image = pipeline.push(crashes=True) if ending == "rolledBack" else "not a tag"
    assert pipeline.step(2, image=image).ending == ending
    step = roll_back(pipeline, 2)
    assert (step.code, step.ending, pipeline.serving) == (0, "skipped", "v2")
    assert "Nothing to roll back" in step.list_annotations("warning")[0]
    assert len(pipeline.executions) == 2


@BOTH_MODES
def test_a_needless_rollback_in_another_run_fails_unless_a_push_started_it(pipeline):
    release(pipeline, 1)
    pipeline.deploy("bad", image=pipeline.push(crashes=True))
    step = roll_back(pipeline, 2, event="push")
    assert (step.code, step.ending, pipeline.serving) == (0, "skipped", "v2")
    step = roll_back(pipeline, 3, event="workflow_dispatch")
    assert (step.code, step.ending, pipeline.serving) == (4, "refused", "v2")
    assert "the latest release (bad) has already been rolled back" in step.log


@BOTH_MODES
def test_a_rollback_job_undoes_its_release_even_if_a_later_one_has_failed(pipeline):
    release(pipeline, 1)
    assert pipeline.step(2, image=pipeline.push(crashes=True)).ending == "rolledBack"
    assert (roll_back(pipeline, 1).ending, pipeline.serving) == ("deployed", "v1")


@pytest.mark.parametrize(("throttles", "code"), [(5, 0), (100, 1)])
def test_a_throttled_rollback_job_leaves_another_runs_release_alone(pipeline, throttles, code):
    release(pipeline, 1)
    release(pipeline, 2)
    pipeline.throttled["list-executions"] = throttles
    assert (roll_back(pipeline, 1).code, pipeline.serving) == (code, "v3")


def test_a_role_that_cannot_list_executions_leaves_the_good_release_alone(pipeline):
    release(pipeline, 1)
    assert pipeline.step(2, image=pipeline.push(crashes=True)).ending == "rolledBack"
    pipeline.denied = {"list-executions"}
    assert (roll_back(pipeline, 2, event="push").ending, pipeline.serving) == ("skipped", "v2")


def test_a_rollback_job_does_not_undo_another_runs_release(pipeline):
    release(pipeline, 1)
    release(pipeline, 2)
    assert (roll_back(pipeline, 1).ending, pipeline.serving) == ("skipped", "v3")


@BOTH_MODES
def test_a_rollback_job_is_refused_while_its_release_is_being_deployed(pipeline):
    release(pipeline, 1)
    execution = pipeline.start("github-2-deploy", image=pipeline.push())
    pipeline.until(lambda: "deployment" in (execution.data or {}))
    step = roll_back(pipeline, 2, when_busy="replace")
    assert (step.code, step.ending) == (4, "refused")
    assert f"`quorumshift stop github-2-deploy {ADDRESS}`" in step.log
    pipeline.until(lambda: execution.ended)
    assert execution.ended.at == "Deployed"


@BOTH_MODES
@pytest.mark.parametrize("delay", [0, 1800])
def test_a_rollback_job_ends_on_the_good_release_if_its_execution_was_aborted(pipeline, delay):
    release(pipeline, 1)
    execution = pipeline.start("github-2-deploy", image=pipeline.push())
    pipeline.until(lambda: "deployment" in (execution.data or {}))
    pipeline.world.machines.stop(execution)
    pipeline.sleep(delay)
    roll_back(pipeline, 2)
    pipeline.sleep(1800)
    assert pipeline.serving == "v2"


@pytest.mark.slow
@pytest.mark.guard
def test_a_rollback_job_undoes_a_held_release(tmp_path):
    with open_pipeline(GUARD, tmp_path) as pipeline:
        release(pipeline, 1)
        execution = pipeline.start("github-2-deploy", image=pipeline.push())
        pipeline.until(lambda: "deployment" in (execution.data or {}))
        pipeline.cli.run(0, "pause")  # the deployment is held when it times out
        pipeline.until(lambda: execution.ended)
        assert execution.ended.at == "Held"
        assert (roll_back(pipeline, 2).code, pipeline.serving) == (0, "v2")
        assert pipeline.executions[-1].name == "github-2-rollback"


def test_a_role_that_cannot_list_executions_still_rolls_back(pipeline):
    release(pipeline, 1)
    pipeline.denied = {"list-executions"}
    step = roll_back(pipeline, 1)
    assert (step.code, pipeline.serving) == (0, "v1")
    assert "Cannot tell whether" in step.list_annotations("warning")[0]


# Several requests in one run


@BOTH_MODES
def test_a_reusable_workflow_rolls_back_and_each_call_reattaches_to_its_own_execution(pipeline):
    first = release(pipeline, 1)
    second = roll_back(pipeline, 1, "deploy")
    assert (second.code, pipeline.serving) == (0, "v1")
    reruns = pipeline.step(1, attempt=2, image="v2"), roll_back(pipeline, 1, "deploy", attempt=2)
    for original, rerun in zip((first, second), reruns, strict=True):
        assert rerun.outputs["execution-arn"] == original.outputs["execution-arn"]
    assert (len(pipeline.executions), pipeline.serving) == (2, "v1")


def test_each_release_of_a_run_gets_its_own_rollback(pipeline):
    for attempt in (1, 2):
        release(pipeline, 1, attempt=attempt)
        assert (roll_back(pipeline, 1, attempt=attempt).code, pipeline.serving) == (0, "v1")


# The config input


def use_staging_file_in_production():
    os.environ[ENVIRONMENT_VARIABLE] = "prod"
    wiring.cache_clear()
    Path(FILE).write_text(f'{Path(FILE).read_text()}\n[environment]\nname = "staging"')


@ONLY_GUARD
def test_a_guard_refuses_another_environments_file_without_listing_executions(pipeline):
    older = release(pipeline, 1).outputs["task-definition"]
    release(pipeline, 2)
    use_staging_file_in_production()
    pipeline.denied = {"list-executions"}
    step = pipeline.step(3, config=FILE, image=pipeline.push())
    assert (step.code, pipeline.serving) == (4, "v3")
    assert "is for the staging environment" in step.log
    assert pipeline.step(4, config=FILE, task_definition=older).code == 0
    assert pipeline.serving == "v2"
    assert roll_back(pipeline, 5, config=FILE).code == 0


def reject_safeguards(patch):
    """Make the stacks behave like those before 0.8.0."""
    keys = tuple(key for key in request_module.KEYS if key != "requireSafeguards")
    patch.setattr(request_module, "KEYS", keys)


@BOTH_MODES
def test_stacks_that_reject_a_key_block_a_new_version_but_not_a_rollback(pipeline, monkeypatch):
    release(pipeline, 1)
    reject_safeguards(monkeypatch)
    step = pipeline.step(2, config=FILE, image=pipeline.push())
    assert (step.code, len(pipeline.executions)) == (4, 2)  # no second, unchecked execution
    assert "Upgrade them with `quorumshift install`" in step.log
    assert (roll_back(pipeline, 1, config=FILE).code, pipeline.serving) == (0, "v1")


# Printed commands


@BOTH_MODES
def test_every_printed_command_names_the_service(pipeline):
    step = pipeline.step(1, image=pipeline.push(crashes=True))
    text = step.log + step.summary.replace("\\", "")
    commands = re.findall(r"(?:`|\| next \| |Next: )quorumshift ([^`|\n]+)", text)
    assert len(commands) > 1
    for words in map(shlex.split, commands):
        options = build_parser(words[0]).parse_args(words)
        assert (options.guard, options.region) == ("sample", "us-east-1")
