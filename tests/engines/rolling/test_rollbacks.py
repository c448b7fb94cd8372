"""Every way back leads to what has worked, wherever the tags point, and costs no sound node."""

from __future__ import annotations

import re

import pytest

from tests.crash.faults import Fault
from tests.engines.rolling.scenarios import (
    BOTH,
    CRASHES,
    DEPLOY,
    HOUR,
    NEW,
    OLD,
    cluster,
    deploys,
    digests,
    hang,
    subjects,
    until_it_bakes,
    voters,
)
from tests.sample import DIGEST

pytestmark = pytest.mark.extended

__all__ = ["cluster"]


def nodes_that_ran(at, digest):
    """How many voters had this image at once, at most. Call it before the deployment."""
    most, look = [0], at.world.hub.looks

    def looks():
        most[0] = max(most[0], digests(at).count(digest()))
        look()

    at.world.hub.looks = looks
    return lambda: most[0]


def fails_after_deployment(at, deed):
    at.run(0, DEPLOY)
    at.wait(300)
    deed(first := voters(at)[0])
    return first, at.world.hub.now


# Tags


@pytest.mark.parametrize("how", ["tagged", "forced", "forced,anew"])
@pytest.mark.parametrize("shape", ["double", "static", "each-joining"])
def test_a_bad_image_under_the_same_tag_gets_one_node_and_its_fix_gets_all(cluster, shape, how):
    at = cluster(f"{shape},outside,{how}", CRASHES)
    most = nodes_that_ran(at, lambda: at.world.bad_versions[0])
    deploys(at, "one")
    assert (most(), digests(at)) == (1, [DIGEST] * 3)
    assert "(3 tasks)" in (said := at.message("rolled back")) or DIGEST[:19] in said
    fix = deploys(at, "fix")
    assert (digests(at), subjects(at)[-1]) == ([fix] * 3, "deployed")


def test_a_fix_under_the_tag_bakes_like_any_new_version(cluster):
    at = cluster("static,outside,forced", CRASHES)
    deploys(at, "one")
    began = at.world.hub.now
    deploys(at, "fix")
    assert at.world.hub.now - began > 300


@BOTH
def test_the_operators_rollback_gets_the_image_that_ran_before(cluster, shape):
    at = cluster(f"{shape},outside,forced")
    at.wait(700)
    pushed = deploys(at, "one")
    assert digests(at) == [pushed] * 3
    at.run(0, "rollback --yes")
    assert digests(at) == [DIGEST] * 3


def test_replace_changes_no_version(cluster):
    at = cluster("static,outside,tagged")
    at.world.register("pushed, and not deployed")
    at.run(0, "replace node-2 --yes")
    assert digests(at) == [DIGEST] * 3


@BOTH
def test_no_node_is_given_up_for_an_image_that_the_registry_has_lost(cluster, shape):
    at = cluster(f"{shape},outside,tagged", "bad:alarm@0")
    at.world.aws.source.deleted.add(DIGEST)
    deploys(at, "one")
    assert "is no longer in the registry" in at.message("held")
    assert len(voters(at)) == 3
    assert re.search(
        r"not stopped because image .+ is no longer in the registry", at.run(0, "stop")
    )
    at.world.aws.source.deleted.clear()
    at.run(0, "stop --no-wait")
    at.until(lambda: digests(at) == [DIGEST] * 3)


# The rollback itself


@BOTH
def test_a_rollback_restarts_only_the_node_that_changed(cluster, shape):
    at = cluster(f"{shape},outside", CRASHES)
    first = set(voters(at))
    deploys(at, "one")
    assert (at.revisions(), len(first & set(voters(at)))) == (OLD, 2)


def test_a_rollback_whose_first_node_does_not_come_back_takes_no_second(cluster):
    at = cluster("static,outside,anew")
    until_it_bakes(at)
    kept = set(voters(at, ":11"))
    at.world.service.bad[DIGEST] = "bad:joins"
    at.run(0, "stop --no-wait")
    at.until_ended()
    assert set(voters(at)) == kept
    assert not any(one.startswith("rolled back") for one in subjects(at))


def test_a_hold_that_changed_no_node_is_verified_and_reported_when_it_is_stopped(cluster):
    at = cluster("static,outside,hold")
    first = voters(at)
    at.somebody_deploys()
    at.wait(9)  # all services are updated, and no node is released
    at.world.deeds.do(Fault("alarm", 0, 60))
    at.until_ended()
    assert "Restored" in at.run(3, "stop")
    assert (subjects(at)[-1], voters(at)) == ("restored", first)


def test_a_hold_does_not_name_a_version_that_no_healthy_node_runs(cluster):
    at = cluster("static,outside,hold", "bad:joins@0")
    deploys(at, "one")
    assert at.json(0, "status")["serving"]["taskDefinition"].endswith(":11")
    assert "Now running: sample:11 (2 tasks)" in at.message("held")


# One way


def test_a_converted_volume_is_not_given_to_the_old_version(cluster):
    at = cluster("static,outside,one-way", "bad:alarm@0")
    deploys(at, "one")
    said = at.message("held")
    assert "was not rolled back because the new version has already opened the volume" in said
    assert "was not stopped" in at.run(0, "stop")
    assert sorted(at.revisions()) == ["11", "11", "12"]
    assert len(voters(at)) == 3
    fix = deploys(at, "fix")  # as the message advises
    assert digests(at) == [fix] * 3


def test_a_one_way_version_that_never_started_is_rolled_back(cluster):
    at = cluster("static,outside,one-way")
    at.world.aws.source.deleted.add(at.world.image_of(new := at.world.register("x")).split("@")[1])
    at.world.update_all(new)
    at.wait(300)
    assert subjects(at)[-1].startswith("rolled back")
    assert at.revisions() == OLD


# After "deployed"


@BOTH
@pytest.mark.parametrize("how", ["crashes", "hangs"])
def test_a_voter_that_fails_soon_is_reported_and_goes_back_first(cluster, shape, how):
    at = cluster(shape)
    deeds = {"crashes": at.world.service._crash, "hangs": lambda task: hang(at, task)}
    failed, since = fails_after_deployment(at, deeds[how])
    at.until(lambda: "a voter of the new version has failed" in subjects(at))
    assert at.world.hub.now - since < 120
    assert "`quorumshift rollback`" in at.message("has failed")
    sound = set(voters(at))
    at.run(0, "rollback --yes --no-wait")
    at.until(lambda: failed not in at.world.service.staying)
    assert sound <= set(voters(at))
    at.until_ended()
    assert at.revisions() == OLD


def test_the_watch_ends_after_half_an_hour(cluster):
    at = cluster("double")
    at.run(0, DEPLOY)
    at.wait(HOUR / 2 + 120)
    assert all(one.status != "RUNNING" for one in at.world.machines.all.values())
    at.world.service._crash(voters(at)[0])
    at.wait(300)
    assert "a voter of the new version has failed" not in subjects(at)


@BOTH
def test_an_alarm_does_not_bring_back_a_version_that_has_failed(cluster, shape):
    at = cluster(shape)
    fails_after_deployment(at, at.world.service._crash)
    at.wait(120)
    at.world.deeds.do(Fault("revert", 0))
    at.until(lambda: voters(at, ":11"))
    at.world.deeds.do(Fault("alarm", 0, 600))
    at.wait(60)
    at.until_ended()
    assert {one.revision[-2:] for one in at.world.service.primaries.values()} == {"11"}


@BOTH
def test_a_fix_is_not_blamed_for_the_crashes_of_its_predecessor(cluster, shape):
    at = cluster(shape)
    fails_after_deployment(at, at.world.service._crash)
    at.wait(120)
    at.world.deeds.do(Fault("alarm", 0, 200))
    at.wait(5)
    fix = deploys(at, "fix")
    assert digests(at) == [fix] * 3


# Without the table


@BOTH
def test_a_rollback_needs_neither_the_table_nor_the_log(cluster, shape):
    at = cluster(f"{shape},outside", CRASHES)
    until_it_bakes(at)
    for api in ("dynamodb", "logs"):
        at.world.calls.outage(api, HOUR)
    began = at.world.hub.now
    at.until(lambda: at.revisions() == OLD and len(at.world.watcher.locked()) == 3)
    assert at.world.hub.now - began < 600


@BOTH
def test_status_and_stop_work_while_dynamodb_and_cloudwatch_logs_are_down(cluster, shape):
    at = cluster(f"{shape},outside")
    until_it_bakes(at)
    for api in ("dynamodb", "logs"):
        at.world.calls.outage(api, HOUR)
    began = at.world.hub.now
    said = at.run(0, "status")
    assert "3 of 3 voters healthy" in said or "4 of 4 voters healthy" in said
    assert "from ECS and Step Functions instead, because the DynamoDB table" in said
    at.run(0, "stop --no-wait")
    at.until(lambda: at.revisions() == OLD and len(at.world.watcher.locked()) == 3)
    assert at.world.hub.now - began < 900


def test_voters_are_locked_while_dynamodb_and_cloudwatch_logs_are_down(cluster):
    at = cluster("double")
    for api in ("dynamodb", "logs"):
        at.world.calls.outage(api, 4 * HOUR)
    for task in at.world.service.tasks:
        task.locked_until = None
    at.wait(700)
    assert len(at.world.watcher.locked()) == 3


def test_a_quiet_year_hides_nothing(cluster):
    at = cluster("static,outside,tagged")
    deploys(at, "one")
    at.wait(HOUR)
    at.world.aws.logs.age(365 * 24 * HOUR)
    before = len(at.world.calls.made)
    at.run(0, "rollback --yes")
    assert digests(at) == [DIGEST] * 3
    assert [one.operation for one in at.world.calls.made[before:]].count("get_log_events") < 50


def test_a_deployment_that_begins_without_the_table_waits_for_it(cluster):
    at = cluster("double,outside")
    at.world.calls.outage("dynamodb", HOUR)
    at.world.update_all(at.world.register("one"))
    at.wait(HOUR - 60)
    assert len(voters(at, ":11")) == 3
    assert "DynamoDB table" in at.message("not guarded")
    at.until(lambda: at.revisions() == NEW)
