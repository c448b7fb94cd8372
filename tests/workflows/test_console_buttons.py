"""Tests what the Step Functions console's buttons do to a deployment, as the manual describes."""

import json

import pytest

from tests.cli.action.simulated_jobs import GUARD, open_pipeline

pytestmark = pytest.mark.extended

SLOW_GUARD = pytest.param(GUARD, marks=pytest.mark.slow)


@pytest.fixture(params=["codedeploy", "ecs", SLOW_GUARD])
def pipeline(request, tmp_path):
    with open_pipeline(request.param, tmp_path) as opened:
        yield opened


def stop_in(pipeline, state):
    """Start a deployment of v2, press "Stop execution" in this state, and let things settle."""
    execution = pipeline.start("console", image=pipeline.push())
    pipeline.until(lambda: execution.state == state)
    pipeline.world.machines.stop(execution)
    pipeline.sleep(900)
    return execution


def redrive(pipeline, execution):
    assert pipeline.world.machines.redrive(execution)
    pipeline.until(lambda: execution.ended)
    pipeline.sleep(120)
    return execution.ended.at


def test_stop_rolls_a_deployment_back_and_redrive_does_not_deploy_it_again(pipeline):
    execution = stop_in(pipeline, "PollDeployment")
    assert pipeline.serving == "v1"
    assert redrive(pipeline, execution) in ("RolledBack", "Superseded")
    assert pipeline.serving == "v1"


def test_stop_rolls_back_even_after_a_new_node_has_a_vote(pipeline):
    cluster = pipeline.world.cluster
    execution = pipeline.start("console", image=pipeline.push())
    pipeline.until(lambda: any(node.address.startswith("10.1.") for node in cluster.voters()))
    pipeline.world.machines.stop(execution)
    pipeline.sleep(1800)
    assert (pipeline.serving, cluster.has_quorum()) == ("v1", True)


@pytest.mark.parametrize("engine", ["codedeploy", "ecs"])
def test_stop_keeps_an_irreversible_version_once_the_old_voters_have_left(tmp_path, engine):
    with open_pipeline(engine, tmp_path) as pipeline:
        old = pipeline.world.voters
        execution = pipeline.start("console", image=pipeline.push(), irreversible=True)
        pipeline.until(lambda: old.isdisjoint(pipeline.world.voters))
        pipeline.world.machines.stop(execution)
        pipeline.sleep(1800)
        assert pipeline.serving == "v2"
        assert pipeline.world.serving_image.endswith(pipeline.world.source.tags["v2"])


def test_stop_after_the_deployment_has_finished_keeps_the_new_version(pipeline):
    execution = stop_in(pipeline, "VerifyOutcome")
    assert pipeline.serving == "v2"
    assert (redrive(pipeline, execution), pipeline.serving) == ("Deployed", "v2")


def test_redrive_deploys_an_execution_that_was_stopped_before_its_deployment(pipeline):
    execution = stop_in(pipeline, "VerifyRaft")
    assert pipeline.serving == "v1"
    assert (redrive(pipeline, execution), pipeline.serving) == ("Deployed", "v2")


def test_such_a_redrive_leaves_a_newer_release_alone(pipeline):
    execution = stop_in(pipeline, "VerifyRaft")
    pipeline.deploy("newer", image=pipeline.push())
    assert (redrive(pipeline, execution), pipeline.serving) == ("Failed", "v3")
    assert execution.ended.error == "StoppedForAnother"


@pytest.mark.slow
@pytest.mark.guard
def test_a_guard_lets_such_a_redrive_deploy_after_a_redeployment_or_a_failed_release(tmp_path):
    with open_pipeline(GUARD, tmp_path) as pipeline:
        execution = stop_in(pipeline, "VerifyRaft")
        pipeline.deploy("canary")
        pipeline.deploy("bad", image=pipeline.push(crashes=True))
        assert (redrive(pipeline, execution), pipeline.serving) == ("Deployed", "v2")


def test_redrive_of_a_stopped_deployment_leaves_a_newer_release_alone(pipeline):
    execution = stop_in(pipeline, "PollDeployment")
    pipeline.deploy("newer", image=pipeline.push())
    assert redrive(pipeline, execution) in ("Failed", "Superseded")
    assert (pipeline.serving, len(pipeline.world.cluster.voters())) == ("v3", 3)


def test_redrive_of_a_rolled_back_execution_only_fails_again(pipeline):
    execution = pipeline.deploy("console", image=pipeline.push(crashes=True))
    states = len(execution.states)
    assert (redrive(pipeline, execution), pipeline.serving) == ("RolledBack", "v1")
    assert execution.states[states:] == ["RolledBack"]


def test_new_execution_is_refused_during_a_deployment_and_repeats_its_input_afterwards(pipeline):
    first = pipeline.start("first", image=pipeline.push())
    pipeline.until(lambda: first.state == "PollDeployment")
    assert pipeline.deploy("second", **json.loads(first.given)).ended.error == "DeploymentActive"
    pipeline.until(lambda: first.ended)
    pipeline.sleep(60)
    for name, serving in (("rollback", "v1"), ("same-input", "v2")):
        pipeline.deploy(name, taskDefinition="previous")
        assert pipeline.serving == serving


def test_new_execution_runs_the_pre_deploy_steps_again(tmp_path):
    with open_pipeline("codedeploy", tmp_path) as pipeline:
        first = pipeline.deploy("first", image=pipeline.push())
        pipeline.deploy("second", **json.loads(first.given))
        assert pipeline.world.migrations == ["v2", "v2"]
