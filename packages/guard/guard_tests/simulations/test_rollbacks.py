"""Tests that rollbacks restore the good version, even if tags have moved, without losing healthy
nodes.

Setups (see ``packages/guard/guard_tests/crash/world.py``): ``static`` (one service per node at
0/100, static membership), ``double`` (one service at 100/200), ``each-joining`` (one service per
node, and new nodes vote automatically), ``outside`` (another tool deploys), ``hold`` (a failed
deployment is held), ``tagged`` (every build moves the same image tag), ``forced`` (a moved tag is
redeployed without a new revision), ``anew`` (ECS's own rollback replaces every task) and ``one-
way`` (irreversible). ``BOTH_SHAPES`` is the first two. Faults include ``bad:joins`` (new nodes
never join), ``revert`` (another tool redeploys the old revision), ``CRASHES`` (new voters crash
after 60 seconds) and ``Fault("alarm", 0, N)`` (an alarm fires for N seconds). ``DIGEST`` is the
good version's image, and the fault ``bad:alarm@0`` makes the new version fire an alarm. Revision 11
is the old one, and new ones start at 12. The first argument of ``run`` and ``json`` is the expected
exit code (3: rolled back).

``push_and_deploy`` waits for the outcome and returns the image's digest. ``bad:`` faults apply to
the image ``one``, but not to ``fix``. In ``world``, ``deeds`` injects faults, ``hub`` is the clock
(``looks`` checks the invariants), and ``service`` is ECS (``staying``: the tasks that aren't
stopping). ``message(TEXT)`` is the last notification with TEXT in its subject. The periodic
reconciler runs every 600 seconds.
"""

import re

import pytest

from guard_tests.simulations.scenarios import (
    BOTH_SHAPES,
    CRASHES,
    DEPLOY,
    HOUR,
    NEW,
    OLD,
    cluster,
    deploy_until_baking,
    hang_task,
    list_subjects,
    list_voter_digests,
    list_voters,
    push_and_deploy,
)
from tests.crash.faults import Fault
from tests.sample import DIGEST

pytestmark = pytest.mark.extended

__all__ = ["cluster"]


def track_peak_voters_on_image(cli, digest):
    """Return a function that reports the most voters that have run the image ``digest()`` at once.
    Call this before the deployment."""
    peak, check_invariants = [0], cli.world.hub.looks

    def looks():
        peak[0] = max(peak[0], list_voter_digests(cli).count(digest()))
        check_invariants()

    cli.world.hub.looks = looks
    return lambda: peak[0]


def deploy_then_fail_voter(cli, fail):
    """Deploy, and call ``fail`` on a voter five minutes later. Return its task and the time."""
    cli.run(0, DEPLOY)
    cli.wait(300)
    fail(first := list_voters(cli)[0])
    return first, cli.world.hub.now


# Tags


@pytest.mark.parametrize(
    "how",
    [
        pytest.param("tagged", id="new revision"),
        pytest.param("forced", id="forced deployment"),
        pytest.param(
            "forced,anew", id="forced deployment and ECS's rollback resolves the tag again"
        ),
    ],
)
@pytest.mark.parametrize("shape", ["double", "static", "each-joining"])
def test_bad_image_under_the_same_tag_reaches_one_node_and_its_fix_reaches_all(cluster, shape, how):
    cli = cluster(f"{shape},outside,{how}", CRASHES)
    most = track_peak_voters_on_image(cli, lambda: cli.world.bad_versions[0])
    push_and_deploy(cli, "one")
    assert (most(), list_voter_digests(cli)) == (1, [DIGEST] * 3)
    assert "(3 tasks)" in (said := cli.message("rolled back")) or DIGEST[:19] in said
    fix = push_and_deploy(cli, "fix")
    assert (list_voter_digests(cli), list_subjects(cli)[-1]) == ([fix] * 3, "deployed")


def is_pinned(cli):
    primaries = cli.world.service.primaries.values()
    return any("@" in cli.world.image_of(primary.revision) for primary in primaries)


@BOTH_SHAPES
@pytest.mark.parametrize("seconds", [2, 20])
def test_a_fix_under_the_tag_is_deployed_right_after_a_rollback_pinned_the_digest(
    cluster, shape, seconds
):
    cli = cluster(f"{shape},outside,forced,anew", CRASHES)
    cli.somebody_deploys()
    cli.until(lambda: is_pinned(cli))
    cli.wait(seconds)
    cli.world.update_all(cli.world.register("fix"))
    cli.wait(1800)
    assert list_voter_digests(cli) == [cli.world.aws.source.tags["stable"]] * 3


@BOTH_SHAPES
def test_a_duplicate_of_the_guards_pinned_rollback_is_not_taken_for_a_fix(cluster, shape):
    cli = cluster(f"{shape},outside,forced,anew", CRASHES)
    ecs = cli.world.aws.operations["ecs"]
    update = ecs["update_service"]

    def update_twice(**request):
        cli.world.hub.after(5, lambda: update(**request))
        return update(**request)

    ecs["update_service"] = update_twice
    push_and_deploy(cli, "one")
    cli.wait(900)
    assert list_voter_digests(cli) == [DIGEST] * 3
    assert list_subjects(cli).count("started") == 1


def test_a_fix_under_the_tag_bakes_like_any_new_version(cluster):
    cli = cluster("static,outside,forced", CRASHES)
    push_and_deploy(cli, "one")
    began = cli.world.hub.now
    push_and_deploy(cli, "fix")
    assert cli.world.hub.now - began > 300  # the bake time


@BOTH_SHAPES
def test_the_operators_rollback_gets_the_image_that_ran_before(cluster, shape):
    cli = cluster(f"{shape},outside,forced")
    cli.wait(700)
    pushed = push_and_deploy(cli, "one")
    assert list_voter_digests(cli) == [pushed] * 3
    cli.run(0, "rollback --yes")
    assert list_voter_digests(cli) == [DIGEST] * 3


def test_replace_keeps_the_running_image_even_if_its_tag_has_moved(cluster):
    cli = cluster("static,outside,tagged")
    cli.world.register("pushed, and not deployed")
    cli.run(0, "replace node-2 --yes")
    assert list_voter_digests(cli) == [DIGEST] * 3


@BOTH_SHAPES
def test_deployment_is_held_while_the_rollback_image_is_missing_from_the_registry(cluster, shape):
    cli = cluster(f"{shape},outside,tagged", "bad:alarm@0")
    cli.world.aws.source.deleted.add(DIGEST)
    push_and_deploy(cli, "one")
    assert "is no longer in the registry" in cli.message("held")
    assert len(list_voters(cli)) == 3
    assert re.search(
        r"not stopped because image .+ is no longer in the registry", cli.run(0, "stop")
    )
    cli.world.aws.source.deleted.clear()
    cli.run(0, "stop --no-wait")
    cli.until(lambda: list_voter_digests(cli) == [DIGEST] * 3)


# The rollback itself


@BOTH_SHAPES
def test_a_rollback_restarts_only_the_node_that_changed(cluster, shape):
    cli = cluster(f"{shape},outside", CRASHES)
    first = set(list_voters(cli))
    push_and_deploy(cli, "one")
    assert (cli.revisions(), len(first & set(list_voters(cli)))) == (OLD, 2)


def test_rollback_releases_no_second_node_if_the_first_does_not_rejoin(cluster):
    cli = cluster("static,outside,anew")
    deploy_until_baking(cli)
    kept = set(list_voters(cli, ":11"))
    cli.world.service.bad[DIGEST] = "bad:joins"
    cli.run(0, "stop --no-wait")
    cli.until_ended()
    assert set(list_voters(cli)) == kept
    assert not any(one.startswith("rolled back") for one in list_subjects(cli))


def test_stopping_a_hold_that_changed_no_node_reports_restored_without_restarts(cluster):
    cli = cluster("static,outside,hold")
    first = list_voters(cli)
    cli.somebody_deploys()
    cli.wait(9)  # all services are updated, and no node is released
    cli.world.deeds.do(Fault("alarm", 0, 60))
    cli.until_ended()
    assert "Restored" in cli.run(3, "stop")
    assert (list_subjects(cli)[-1], list_voters(cli)) == ("restored", first)


def test_hold_reports_the_version_that_the_healthy_nodes_run(cluster):
    cli = cluster("static,outside,hold", "bad:joins@0")
    push_and_deploy(cli, "one")
    assert cli.json(0, "status")["serving"]["taskDefinition"].endswith(":11")
    assert "Now running: sample:11 (2 tasks)" in cli.message("held")


# Irreversible upgrades (with `one-way`, the new version converts its volume)


def test_irreversible_upgrade_is_not_rolled_back_once_it_has_opened_a_volume(cluster):
    cli = cluster("static,outside,one-way", "bad:alarm@0")
    push_and_deploy(cli, "one")
    said = cli.message("held")
    assert "was not rolled back because the new version has already opened the volume" in said
    assert "was not stopped" in cli.run(0, "stop")
    assert sorted(cli.revisions()) == ["11", "11", "12"]
    assert len(list_voters(cli)) == 3
    fix = push_and_deploy(cli, "fix")  # as the message advises
    assert list_voter_digests(cli) == [fix] * 3


@pytest.mark.parametrize(
    ("shape", "subject"),
    [("static,outside,one-way", "rolled back"), ("static,outside,one-way,older", "held")],
)
def test_irreversible_upgrade_is_refused_while_ecs_could_roll_it_back(cluster, shape, subject):
    cli = cluster(shape, "breaker@0")
    old = list_voters(cli)
    cli.somebody_deploys()
    cli.until_ended()
    assert "Set rollback to false in the circuit breaker" in cli.message(subject)
    assert list_voters(cli) == old
    assert all(task.locked(cli.world.hub.now) for task in old)
    cli.world.service.breaker = False  # as the message advises
    new = push_and_deploy(cli, "again")
    assert list_voter_digests(cli) == [new] * 3


def test_circuit_breaker_does_not_block_the_fix_for_a_converted_volume(cluster):
    cli = cluster("static,outside,one-way", "bad:alarm@0")
    push_and_deploy(cli, "one")
    cli.world.service.breaker = True
    fix = push_and_deploy(cli, "fix")
    assert list_voter_digests(cli) == [fix] * 3


def test_circuit_breaker_does_not_block_a_reversible_deployment(cluster):
    cli = cluster("static,outside", "breaker@0")
    new = push_and_deploy(cli, "one")
    assert list_voter_digests(cli) == [new] * 3


def test_irreversible_upgrade_that_never_started_is_rolled_back(cluster):
    cli = cluster("static,outside,one-way")
    cli.world.aws.source.deleted.add(
        cli.world.image_of(new := cli.world.register("x")).split("@")[1]
    )
    cli.world.update_all(new)
    cli.wait(300)
    assert list_subjects(cli)[-1].startswith("rolled back")
    assert cli.revisions() == OLD


# After "deployed"


@BOTH_SHAPES
@pytest.mark.parametrize("how", ["crashes", "hangs"])
def test_voter_that_fails_just_after_a_deployment_is_reported_and_rolled_back_first(
    cluster, shape, how
):
    cli = cluster(shape)
    failures = {"crashes": cli.world.service._crash, "hangs": lambda task: hang_task(cli, task)}
    failed, since = deploy_then_fail_voter(cli, failures[how])
    cli.until(lambda: "a voter of the new version has failed" in list_subjects(cli))
    assert cli.world.hub.now - since < 120
    assert "`quorumshift rollback`" in cli.message("has failed")
    healthy = set(list_voters(cli))
    cli.run(0, "rollback --yes --no-wait")
    cli.until(lambda: failed not in cli.world.service.staying)
    assert healthy <= set(list_voters(cli))
    cli.until_ended()
    assert cli.revisions() == OLD


def test_post_deployment_monitoring_ends_after_half_an_hour(cluster):
    cli = cluster("double")
    cli.run(0, DEPLOY)
    cli.wait(HOUR / 2 + 120)
    assert all(one.status != "RUNNING" for one in cli.world.machines.all.values())
    cli.world.service._crash(list_voters(cli)[0])
    cli.wait(300)
    assert "a voter of the new version has failed" not in list_subjects(cli)


@BOTH_SHAPES
def test_alarm_during_a_revert_does_not_restore_the_failed_version(cluster, shape):
    cli = cluster(shape)
    deploy_then_fail_voter(cli, cli.world.service._crash)
    cli.wait(120)
    cli.world.deeds.do(Fault("revert", 0))
    cli.until(lambda: list_voters(cli, ":11"))
    cli.world.deeds.do(Fault("alarm", 0, 600))
    cli.wait(60)
    cli.until_ended()
    assert {one.revision[-2:] for one in cli.world.service.primaries.values()} == {"11"}


@BOTH_SHAPES
def test_a_fix_is_not_blamed_for_the_crashes_of_its_predecessor(cluster, shape):
    cli = cluster(shape)
    deploy_then_fail_voter(cli, cli.world.service._crash)
    cli.wait(120)
    cli.world.deeds.do(Fault("alarm", 0, 200))
    cli.wait(5)
    fix = push_and_deploy(cli, "fix")
    assert list_voter_digests(cli) == [fix] * 3


# Without the DynamoDB table


@BOTH_SHAPES
def test_automatic_rollback_works_while_dynamodb_and_cloudwatch_logs_are_down(cluster, shape):
    cli = cluster(f"{shape},outside", CRASHES)
    deploy_until_baking(cli)
    for api in ("dynamodb", "logs"):
        cli.world.calls.outage(api, HOUR)
    began = cli.world.hub.now
    cli.until(lambda: cli.revisions() == OLD and len(cli.world.watcher.locked()) == 3)
    assert cli.world.hub.now - began < 600  # long before the outage ends


@BOTH_SHAPES
def test_status_and_stop_work_while_dynamodb_and_cloudwatch_logs_are_down(cluster, shape):
    cli = cluster(f"{shape},outside")
    deploy_until_baking(cli)
    for api in ("dynamodb", "logs"):
        cli.world.calls.outage(api, HOUR)
    began = cli.world.hub.now
    said = cli.run(0, "status")
    # With `double`, the canary can be a fourth voter.
    assert "3 of 3 voters healthy" in said or "4 of 4 voters healthy" in said
    assert "from ECS and Step Functions instead, because the DynamoDB table" in said
    cli.run(0, "stop --no-wait")
    cli.until(lambda: cli.revisions() == OLD and len(cli.world.watcher.locked()) == 3)
    assert cli.world.hub.now - began < 900  # long before the outage ends


def test_voters_are_locked_while_dynamodb_and_cloudwatch_logs_are_down(cluster):
    cli = cluster("double")
    for api in ("dynamodb", "logs"):
        cli.world.calls.outage(api, 4 * HOUR)
    for task in cli.world.service.tasks:
        task.locked_until = None
    cli.wait(700)
    assert len(cli.world.watcher.locked()) == 3


def test_rollback_finds_the_good_version_after_an_idle_year_with_few_log_reads(cluster):
    cli = cluster("static,outside,tagged")
    push_and_deploy(cli, "one")
    cli.wait(HOUR)
    cli.world.aws.logs.age(365 * 24 * HOUR)
    before = len(cli.world.calls.made)
    cli.run(0, "rollback --yes")
    assert list_voter_digests(cli) == [DIGEST] * 3
    assert [one.operation for one in cli.world.calls.made[before:]].count("get_log_events") < 50


def test_deployment_that_starts_in_a_dynamodb_outage_waits_until_the_outage_ends(cluster):
    cli = cluster("double,outside")
    cli.world.calls.outage("dynamodb", HOUR)
    cli.world.update_all(cli.world.register("one"))
    cli.wait(HOUR - 60)
    assert len(list_voters(cli, ":11")) == 3
    assert "DynamoDB table" in cli.message("not guarded")
    cli.until(lambda: cli.revisions() == NEW)
