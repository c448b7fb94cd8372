"""Only one execution owns a blue/green service, even while it builds or runs pre-deploy steps."""

import pytest

from quorumshift.domain.errors import Transient
from tests.crash.scripted import DENIED, DOWN, IMAGE
from tests.crash.source import SOURCE
from tests.workflows.team import CANARY, FIX, ROLLBACK, Team

pytestmark = pytest.mark.extended


@pytest.fixture(params=["codedeploy", "ecs"])
def team(request):
    return Team(engine=request.param)


def test_a_replace_request_cancels_the_other_executions_build(team):
    team.start("bad", {"source": SOURCE}, at_second=0)
    team.start("fix", {"image": FIX, "whenBusy": "replace"}, at_second=70)
    assert team.play() == {"bad": "StoppedForAnother", "fix": "Deployed"}
    assert [build.status for build in team.aws.source.builds.values()] == ["STOPPED"]
    assert team.serving_image == FIX
    assert "execution fix" in team.execution("bad").ended.cause


def test_replace_waits_for_a_migration_and_the_replaced_release_deploys_nothing(team):
    team.add_migration()
    team.start("bad", {"image": IMAGE}, at_second=0)
    team.start("fix", {"image": FIX, "whenBusy": "replace"}, at_second=70)
    assert team.play() == {"bad": "StoppedForAnother", "fix": "Deployed"}
    team.assert_migrated_in_turn("bad", "fix")
    assert len(team.engine.all) == 1
    assert "pre-deploy steps are not undone" in team.execution("bad").ended.cause


def test_during_a_migration_a_scheduled_canary_is_skipped_and_a_second_release_fails(team):
    team.add_migration()
    team.start("release", {"image": IMAGE}, at_second=0)
    team.start("canary", CANARY, at_second=70)
    team.start("second", {"image": FIX}, at_second=80)
    assert team.play() == {"release": "Deployed", "canary": "Skipped", "second": "DeploymentActive"}
    team.assert_migrated_in_turn("release")
    assert "quorumshift stop release" in team.execution("second").ended.cause


def test_only_one_of_two_simultaneous_executions_migrates(team):
    team.add_migration()
    team.start("first", {"image": IMAGE}, at_second=0)
    team.start("second", {"image": FIX}, at_second=0)
    assert sorted(team.play().values()) == ["Deployed", "DeploymentActive"]
    assert len(team.migrations) == 1


@pytest.mark.parametrize(
    "delay_seconds", [0.1 * tenths for tenths in range(1, 40, 3)], ids="{:.1f}".format
)
def test_replace_wins_while_the_other_deployment_is_being_created(delay_seconds):
    team = Team()
    team.start("bad", {"image": IMAGE}, at_second=0)
    team.start("fix", {"image": FIX, "whenBusy": "replace"}, at_second=delay_seconds)
    assert team.play() == {"bad": "StoppedForAnother", "fix": "Deployed"}


def test_the_latest_of_several_replacements_wins():
    team = Team()
    team.add_migration()
    team.start("bad", {"image": IMAGE}, at_second=0)
    team.start("worse", {"image": IMAGE, "whenBusy": "replace"}, at_second=50)
    team.start("fix", {"image": FIX, "whenBusy": "replace"}, at_second=100)
    ends = team.play()
    assert ends == {"bad": "StoppedForAnother", "worse": "StoppedForAnother", "fix": "Deployed"}
    team.assert_migrated_in_turn("bad", "fix")


def test_an_aborted_build_does_not_block_the_next_execution(team):
    team.start("aborted", {"source": SOURCE}, at_second=0)
    team.abort("aborted", at_second=60)
    team.start("next", {"image": FIX}, at_second=61)
    assert team.play() == {"aborted": "ABORTED", "next": "Deployed"}


def test_the_next_execution_waits_for_the_migration_of_an_aborted_one(team):
    team.add_migration()
    team.start("aborted", {"image": IMAGE}, at_second=0)
    team.abort("aborted", at_second=60)
    team.start("next", {"image": FIX}, at_second=61)
    assert team.play() == {"aborted": "ABORTED", "next": "Deployed"}
    team.assert_migrated_in_turn("aborted", "next")


def test_a_migration_whose_connection_dropped_counts_as_running_until_lambda_ends_it():
    team = Team()
    team.add_migration(seconds=500, first_response=Transient("connection reset"))
    team.start("dropped", {"image": IMAGE}, at_second=0)
    team.start("next", {"image": IMAGE}, at_second=60)
    assert team.play(seconds=2000) == {"dropped": "PreDeployFailed", "next": "Deployed"}
    team.assert_migrated_in_turn("dropped", "next")
    assert "may still be running" in team.execution("dropped").ended.cause


def test_a_migration_that_lambda_refused_to_start_does_not_delay_the_next_release():
    team = Team()
    team.add_migration(seconds=1, first_response=DENIED)
    team.start("refused", {"image": IMAGE}, at_second=0)
    team.start("next", {"image": IMAGE}, at_second=60)
    assert team.play(seconds=400) == {"refused": "PreDeployFailed", "next": "Deployed"}


def test_a_rollback_replaces_a_migrating_release_without_waiting(team):
    team.add_migration(seconds=500)
    team.start("release", {"image": IMAGE}, at_second=0)
    team.start("rollback", ROLLBACK, at_second=60)
    assert team.play() == {"release": "StoppedForAnother", "rollback": "Deployed"}
    assert team.execution("rollback").stopped < team.began + 500


def test_only_a_rollback_starts_while_dynamodb_is_down():
    team = Team()
    team.answer("dynamodb.get_item", DOWN)
    team.start("release", {"image": IMAGE}, at_second=0)
    team.start("rollback", ROLLBACK, at_second=10)
    assert team.play() == {"release": "Transient", "rollback": "Deployed"}
    assert "DynamoDB table" in team.execution("release").ended.cause
