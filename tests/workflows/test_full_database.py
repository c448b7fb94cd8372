"""``allowDegraded`` deploys to an etcd cluster that has a NOSPACE alarm, but no other alarm."""

import pytest

from tests.crash.outages import AlarmedCluster
from tests.crash.scripted import GREEN, IMAGE

pytestmark = [pytest.mark.extended, pytest.mark.parametrize("engine", ["codedeploy", "ecs"])]
NOSPACE, CORRUPT = "memberID:1 alarm:NOSPACE ", "memberID:2 alarm:CORRUPT "
GREEN_NOSPACE = "memberID:4 alarm:NOSPACE "
MANUAL = "`quorumshift manual recovery#the-database-is-full`"


def raise_once_green_votes(world, alarm):
    world.when(lambda: world.voters & set(GREEN), lambda: world.alarms.append(alarm))


def test_the_votes_move_and_the_operator_is_told_to_disarm_the_alarm(engine):
    world = AlarmedCluster(engine, NOSPACE)
    world.run_to_end()
    assert world.end == ("Deployed", "")
    assert world.voters == world.locked == set(GREEN)
    subject, text = world.last_message
    assert subject == "sample: deployed, but the cluster rejects writes"
    assert MANUAL in text


def test_an_alarm_that_was_disarmed_during_the_deployment_is_not_reported(engine):
    world = AlarmedCluster(engine, NOSPACE)
    world.when(lambda: world.has_passed("AfterInstall"), world.alarms.clear)
    world.run_to_end()
    assert world.last_message[0] == "sample: deployed"


def test_without_the_option_the_refusal_suggests_it(engine):
    world = AlarmedCluster(engine, NOSPACE)
    world.request = {"image": IMAGE}
    world.run_to_end()
    assert world.end == ("Failed", "ClusterUnsafe")
    assert "--apply-settings --allow-degraded" in world.cause
    assert "recovery#the-database-is-full" in world.cause


@pytest.mark.parametrize("allow_degraded", [True, False])
@pytest.mark.parametrize("alarms", [(CORRUPT,), (CORRUPT, NOSPACE)], ids=["alone", "with NOSPACE"])
def test_corrupt_data_is_refused_without_suggesting_the_option(engine, alarms, allow_degraded):
    world = AlarmedCluster(engine, *alarms)
    world.request["allowDegraded"] = allow_degraded
    world.run_to_end()
    assert world.end == ("Failed", "ClusterUnsafe")
    assert not world.deployments
    assert "CORRUPT" in world.cause
    assert "--allow-degraded" not in world.cause


def test_data_that_turns_out_to_be_corrupt_stops_the_deployment(engine):
    world = AlarmedCluster(engine, NOSPACE)
    world.when(lambda: world.has_passed("AfterInstall"), lambda: world.alarms.append(CORRUPT))
    world.run_to_end()
    assert world.service.primary is world.old
    assert world.voters.isdisjoint(GREEN)
    assert "CORRUPT" in world.cause


def test_a_database_that_only_a_new_node_finds_full_is_rolled_back(engine):
    """The new revision's quota may be too small."""
    world = AlarmedCluster(engine)
    raise_once_green_votes(world, GREEN_NOSPACE)
    world.run_to_end()
    assert world.end[0] == "RolledBack"
    assert world.voters.isdisjoint(GREEN)


def test_a_new_node_may_be_full_too_if_the_old_ones_already_were(engine):
    """The deployment may fix something other than the quota."""
    world = AlarmedCluster(engine, NOSPACE)
    raise_once_green_votes(world, GREEN_NOSPACE)
    world.run_to_end()
    assert world.end == ("Deployed", "")


def test_a_stop_moves_the_votes_back_and_says_that_writes_are_still_rejected(engine):
    world = AlarmedCluster(engine, NOSPACE)
    world.when(lambda: world.voters & set(GREEN), lambda: world.engine.stop(world.deployment))
    world.run_to_end()
    assert world.end == ("RolledBack", "StoppedByRequest")
    assert world.voters.isdisjoint(GREEN)
    assert MANUAL in world.cause
    assert "rejects writes" in world.last_message[0]
