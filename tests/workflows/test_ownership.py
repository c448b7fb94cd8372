"""Only one execution owns a blue/green service, even while it builds or runs pre-deploy steps.

``run_executions`` returns each execution's error or final state. Here, a *release* is a deployment
of a new image, and a *scheduled canary* is a scheduled redeployment of the serving revision.

If the service is busy, a request fails with ``DeploymentActive``. With ``whenBusy: replace``, it
takes over, and the other execution ends with ``StoppedForAnother``. A build (``source``) takes 240
seconds, as does a migration by default.
"""

import pytest

from quorumshift.domain.errors import Transient
from tests.crash.scripted import ACCESS_DENIED, IMAGE, SERVER_ERROR
from tests.crash.source import SOURCE
from tests.workflows.overlapping_releases import (
    FIX_IMAGE,
    ROLLBACK,
    SCHEDULED_CANARY,
    OverlappingReleases,
)

pytestmark = pytest.mark.extended


@pytest.fixture(params=["codedeploy", "ecs"])
def world(request):
    return OverlappingReleases(engine=request.param)


def test_a_replace_request_cancels_the_other_executions_build(world):
    world.start("bad", {"source": SOURCE}, at_second=0)
    world.start("fix", {"image": FIX_IMAGE, "whenBusy": "replace"}, at_second=70)
    assert world.run_executions() == {"bad": "StoppedForAnother", "fix": "Deployed"}
    assert [build.status for build in world.aws.source.builds.values()] == ["STOPPED"]
    assert world.serving_image == FIX_IMAGE
    assert "execution fix" in world.execution("bad").ended.cause


def test_replace_waits_for_a_migration_and_the_replaced_release_deploys_nothing(world):
    world.add_migration()
    world.start("bad", {"image": IMAGE}, at_second=0)
    world.start("fix", {"image": FIX_IMAGE, "whenBusy": "replace"}, at_second=70)
    assert world.run_executions() == {"bad": "StoppedForAnother", "fix": "Deployed"}
    world.assert_migrated_in_turn("bad", "fix")
    assert len(world.deployments) == 1
    assert "pre-deploy steps are not undone" in world.execution("bad").ended.cause


def test_during_a_migration_a_scheduled_canary_is_skipped_and_a_second_release_fails(world):
    world.add_migration()
    world.start("release", {"image": IMAGE}, at_second=0)
    world.start("canary", SCHEDULED_CANARY, at_second=70)
    world.start("second", {"image": FIX_IMAGE}, at_second=80)
    assert world.run_executions() == {
        "release": "Deployed",
        "canary": "Skipped",
        "second": "DeploymentActive",
    }
    world.assert_migrated_in_turn("release")
    assert "quorumshift stop release" in world.execution("second").ended.cause


def test_only_one_of_two_simultaneous_executions_migrates(world):
    world.add_migration()
    world.start("first", {"image": IMAGE}, at_second=0)
    world.start("second", {"image": FIX_IMAGE}, at_second=0)
    assert sorted(world.run_executions().values()) == ["Deployed", "DeploymentActive"]
    assert len(world.migrations) == 1


@pytest.mark.parametrize(
    "delay_seconds", [0.1 * tenths for tenths in range(1, 40, 3)], ids="{:.1f}".format
)
def test_replace_wins_while_the_other_deployment_is_being_created(delay_seconds):
    world = OverlappingReleases()
    world.start("bad", {"image": IMAGE}, at_second=0)
    world.start("fix", {"image": FIX_IMAGE, "whenBusy": "replace"}, at_second=delay_seconds)
    assert world.run_executions() == {"bad": "StoppedForAnother", "fix": "Deployed"}


def test_only_the_latest_of_several_replace_requests_is_deployed():
    world = OverlappingReleases()
    world.add_migration()
    world.start("bad", {"image": IMAGE}, at_second=0)
    world.start("worse", {"image": IMAGE, "whenBusy": "replace"}, at_second=50)
    world.start("fix", {"image": FIX_IMAGE, "whenBusy": "replace"}, at_second=100)
    ends = world.run_executions()
    assert ends == {"bad": "StoppedForAnother", "worse": "StoppedForAnother", "fix": "Deployed"}
    world.assert_migrated_in_turn("bad", "fix")


def test_an_aborted_build_does_not_block_the_next_execution(world):
    world.start("aborted", {"source": SOURCE}, at_second=0)
    world.abort("aborted", at_second=60)
    world.start("next", {"image": FIX_IMAGE}, at_second=61)
    assert world.run_executions() == {"aborted": "ABORTED", "next": "Deployed"}


def test_the_next_execution_waits_for_the_migration_of_an_aborted_one(world):
    world.add_migration()
    world.start("aborted", {"image": IMAGE}, at_second=0)
    world.abort("aborted", at_second=60)
    world.start("next", {"image": FIX_IMAGE}, at_second=61)
    assert world.run_executions() == {"aborted": "ABORTED", "next": "Deployed"}
    world.assert_migrated_in_turn("aborted", "next")


def test_a_migration_whose_connection_dropped_counts_as_running_until_lambda_ends_it():
    world = OverlappingReleases()
    world.add_migration(duration=500, first_response=Transient("connection reset"))
    world.start("dropped", {"image": IMAGE}, at_second=0)
    world.start("next", {"image": IMAGE}, at_second=60)
    assert world.run_executions(for_seconds=2000) == {
        "dropped": "PreDeployFailed",
        "next": "Deployed",
    }
    world.assert_migrated_in_turn("dropped", "next")
    assert "may still be running" in world.execution("dropped").ended.cause


def test_a_migration_that_lambda_refused_to_start_does_not_delay_the_next_release():
    """If the migration counted as running, the next release would wait for Lambda's 900-second
    limit, and not finish in these 400 seconds."""
    world = OverlappingReleases()
    world.add_migration(duration=1, first_response=ACCESS_DENIED)
    world.start("refused", {"image": IMAGE}, at_second=0)
    world.start("next", {"image": IMAGE}, at_second=60)
    assert world.run_executions(for_seconds=400) == {
        "refused": "PreDeployFailed",
        "next": "Deployed",
    }


def test_a_rollback_replaces_a_migrating_release_without_waiting(world):
    world.add_migration(duration=500)
    world.start("release", {"image": IMAGE}, at_second=0)
    world.start("rollback", ROLLBACK, at_second=60)
    assert world.run_executions() == {"release": "StoppedForAnother", "rollback": "Deployed"}
    assert world.execution("rollback").stopped < world.began + 500


def test_only_a_rollback_starts_while_dynamodb_is_down():
    world = OverlappingReleases()
    world.answer("dynamodb.get_item", SERVER_ERROR)
    world.start("release", {"image": IMAGE}, at_second=0)
    world.start("rollback", ROLLBACK, at_second=10)
    assert world.run_executions() == {"release": "Transient", "rollback": "Deployed"}
    assert "DynamoDB table" in world.execution("release").ended.cause
