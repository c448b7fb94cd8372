"""Tests the four principles in docs/guard/rules.md on restarts, retirements and other changes.

``cluster(engine, faults)`` returns a CLI for a simulated three-node cluster, and ``cli.run(0,
...)`` runs a command and checks its exit code. ``OLD`` and ``NEW`` mean that every node runs
revision 11 or 12. ``@BOTH_SHAPES`` runs a test with managed and with static membership.

``world.py`` and ``everyday.py`` explain the notation. The most common terms here are:

- ``static,outside``: each node has its own service, and the team's own tool deploys.
- ``hold``: the guard holds a failed deployment instead of rolling it back.
- ``chain@0+30``: a *serial deployment*, which updates one service at a time with 30-second pauses.
  With ``#2``, it stops after two services. The guard reports an incomplete one as "deployed in
  part".
- ``secret@0+900#2``: a broken secret makes every task that starts in the next 900 seconds fail,
  whatever its version. The last number selects how it fails.
- ``bad:hangs@0+60``: the new version hangs 60 seconds after it joins. ``bad:voter`` crashes
  instead.
- ``restart@0``, ``regroup@0``: the deployment changes nothing, or only the security group.
- ``save@0+600``: snapshots are enabled, and fail for the first 600 seconds.
- ``update@0``: the team deploys another new image.

``unbaked`` disables the bake, ``tagged`` gives all revisions one image tag, and ``asks`` requires
an approval. ``double`` is one shared service at 100/200. In ``each-joining``, each node has a
service and votes automatically. Exit code 3 means rolled back, and 1 means failed.
"""

from dataclasses import replace
from types import SimpleNamespace

import pytest

import tasks.wiring
from guard_tests.crash.scheduler import FIRST_GROUP, JOINING, POOLS, SHAPES
from guard_tests.crash.setup_names import describe_setup
from guard_tests.crash.world import FIRST, KINDS, RollingWorld
from guard_tests.crash.world import OLD as FIRST_REVISION
from guard_tests.simulations.scenarios import (
    BOTH_SHAPES,
    HOUR,
    NEW,
    OLD,
    cluster,
    deploy_until_baking,
    hang_task,
    list_subjects,
    list_voters,
)
from quorumshift.domain.errors import ChangeRefused
from quorumshift_guard.cli import wait
from tests.crash.faults import read
from tests.sample import DIGEST

__all__ = ["cluster"]
pytestmark = pytest.mark.slow
ENVIRONMENT_HINT = "the secrets, files, volumes and network"
"""Part of the advice to check the tasks' environment, for failures that no rollback can fix."""


def inject_faults(cli, faults):
    for fault in read(faults, KINDS):
        cli.world.deeds.do(fault)


def wait_for_notification(cli, subject):
    earlier_count = len(list_subjects(cli))
    cli.until(
        lambda: any(
            title.partition(" (")[0].partition(":")[0] == subject
            for title in list_subjects(cli)[earlier_count:]
        )
    )


def deploy_until_notified(cli, until):
    """Deploy with the team's tool, and return the seconds until a notification has this subject."""
    began = cli.world.hub.now
    cli.world.deploy_as_team()
    wait_for_notification(cli, until)
    return cli.world.hub.now - began


def count_original_voters(cli):
    """Count the voters whose tasks have never been replaced."""
    return sum(task.address.startswith("10.0.") for task in list_voters(cli))


def patch_task_definitions(cli, edit):
    """Apply ``edit`` to every task definition that ECS returns."""
    ecs = cli.world.aws.operations["ecs"]
    describe = ecs["describe_task_definition"]

    def described(**request):
        response = describe(**request)
        edit(response["taskDefinition"])
        return response

    ecs["describe_task_definition"] = described


# Principle 1: try every change on one node first


@BOTH_SHAPES
def test_retirement_is_held_after_one_node_and_finishes_once_a_broken_secret_is_fixed(
    cluster, shape
):
    """``notice``: AWS announces that it will retire every task in a week."""
    cli = cluster(shape, "secret@0+900#2 notice@0")
    wait_for_notification(cli, "held")
    assert count_original_voters(cli) == 2
    assert ENVIRONMENT_HINT in cli.message("held")
    texts = [text.lower() for _, _, text in cli.world.aws.messages]
    assert not any("rolled back" in text or "rolling back" in text for text in texts)
    for _ in range(10):
        cli.wait(3 * HOUR)
    assert (count_original_voters(cli), len(list_voters(cli))) == (0, 3)


@BOTH_SHAPES
def test_held_urgent_retirement_is_retried_without_replacing_a_second_node(cluster, shape):
    """AWS will retire every task in six hours."""
    cli = cluster(shape, "secret@0+9000#2 retire@0+21600")
    wait_for_notification(cli, "held")
    wait_for_notification(cli, "started")
    cli.wait(600)
    assert count_original_voters(cli) == 2


@pytest.mark.parametrize(("date", "bakes"), [(6 * HOUR, 3), (400, 0)])
def test_retirement_bakes_each_service_unless_the_deadline_is_too_close(cluster, date, bakes):
    """AWS retires the tasks after ``date`` seconds. Each bake takes 300 seconds."""
    cli = cluster("static", f"retire@0+{date}")
    cli.until(lambda: list_subjects(cli).count("deployed") == 3)
    assert (cli.world.hub.now - cli.world.began) // 300 == bakes


@BOTH_SHAPES
def test_failing_downgrade_is_rolled_back_after_replacing_only_one_node(cluster, shape):
    """``earlier``: the version being deployed has been a good version before."""
    cli = cluster(f"{shape},outside", "earlier@0 bad:hangs@0+60")
    deploy_until_notified(cli, "rolled back")
    assert (count_original_voters(cli), cli.revisions()) == (2, OLD)


def test_rollback_is_held_without_releasing_a_second_node_if_its_tasks_also_fail(cluster):
    """``anew``: a rollback by ECS would replace every task."""
    cli = cluster("static,outside,anew", "secret@0+9000#2")
    deploy_until_notified(cli, "held")
    assert count_original_voters(cli) == 2
    assert ENVIRONMENT_HINT in cli.message("held")


def test_voter_failure_after_a_rollback_is_reported_without_advising_another_rollback(cluster):
    cli = cluster("static,outside", "secret@0+9000#2")
    deploy_until_notified(cli, "a restarted voter has failed")
    status = cli.json(0, "status")
    assert ENVIRONMENT_HINT in status["next"]
    assert status["nextCommand"] is None


# Principle 2: treat one change as a unit


@pytest.mark.parametrize("pause", [15, 400])
def test_serial_deployment_bakes_once_saves_one_snapshot_and_rolls_back_as_a_unit(cluster, pause):
    """``saved == [0]`` means one snapshot, taken before any new task voted."""
    cli = cluster("static,outside", f"chain@0+{pause} save@0")
    deploy_until_notified(cli, "deployed")
    baking = [
        execution for execution in cli.world.machines.all.values() if "Baking" in execution.states
    ]
    assert (len(baking), cli.world.bucket.saved, cli.revisions()) == (1, [0], NEW)
    cli.run(0, "rollback --yes")
    assert cli.revisions() == OLD


def test_failure_later_in_a_serial_deployment_rolls_back_the_earlier_services_too(cluster):
    cli = cluster("static,outside", "chain@0+30")
    deploy_until_notified(cli, "deployed in part")
    inject_faults(cli, "bad:crashes@0")
    wait_for_notification(cli, "rolled back")
    assert cli.revisions() == OLD


def test_rollback_succeeds_if_the_version_starts_hanging_after_reaching_every_service(cluster):
    """The new nodes hang one after another, so the rollback can't afford to wait for a bake."""
    cli = cluster("static,outside", "chain@0+5 pace@0+120 bad:hangs@0+1200")
    deploy_until_notified(cli, "a voter of the new version has failed")
    cli.wait(60)
    cli.run(0, "rollback --yes")
    assert cli.revisions() == OLD


def test_wait_command_can_wrap_each_service_update_without_repeating_the_bake(cluster, monkeypatch):
    """``wait`` runs a stubbed command that updates one service. Two bakes would take 600
    seconds."""
    cli = cluster("static")
    revision = cli.world.register(FIRST)

    def run(words, **_):
        cli.world.service.update(words[0], revision)
        return SimpleNamespace(returncode=0)

    monkeypatch.setattr(wait, "subprocess", SimpleNamespace(run=run))
    for name in cli.world.service.counts:
        cli.run(0, f"wait {name}")
    assert cli.revisions() == NEW
    assert cli.world.hub.now - cli.world.began < 600


def test_rolled_back_version_is_held_in_a_second_service_until_the_operator_resumes(cluster):
    cli = cluster("static,outside", "bad:crashes@0")
    revision = cli.world.register(FIRST)
    for name, subject in (("node-1", "rolled back"), ("node-2", "held")):
        cli.world.service.update(name, revision)
        wait_for_notification(cli, subject)
    assert count_original_voters(cli) == 2
    assert "was stopped in node-1" in cli.message("held")
    cli.until_ended()
    cli.world.service.bad.clear()
    cli.run(0, "resume --yes")
    assert sorted(cli.revisions()) == ["11", "11", "12"]


def test_a_script_cannot_spread_a_stopped_version_to_another_service(cluster):
    cli = cluster("static,outside", "chain@0+200")
    deploy_until_notified(cli, "started")
    cli.wait(60)
    cli.run(3, "stop")
    wait_for_notification(cli, "held")
    assert cli.revisions() == OLD


def test_a_script_cannot_spread_a_held_version_to_a_second_service(cluster):
    cli = cluster("static,outside,hold", "chain@0+60 bad:alarm@0")
    deploy_until_notified(cli, "held")
    wait_for_notification(cli, "held")
    assert count_original_voters(cli) == 2
    inject_faults(cli, "update@0")
    wait_for_notification(cli, "deployed")


def test_serial_deployment_is_held_if_the_canary_crashes_before_the_next_service(cluster):
    """The canary passes its bake, and crashes during the script's 900-second pause."""
    cli = cluster("static,outside", "chain@0+900 bad:voter@0+720")
    deploy_until_notified(cli, "held")
    assert count_original_voters(cli) == 2
    assert "was stopped in node-1" in cli.message("held")
    cli.until_ended()
    cli.run(3, "stop")
    assert cli.revisions() == OLD


def test_earlier_restart_of_one_node_does_not_count_as_the_bake_for_later_restarts(cluster):
    """A secret breaks between the restarts. The new bake limits the damage to one voter."""
    cli = cluster("static,outside", "restart@0 chain@0+5#1")
    deploy_until_notified(cli, "deployed in part")
    cli.wait(600)
    inject_faults(cli, "secret@0+9000#3")
    for name in ("node-2", "node-3"):
        cli.world.service.update(name, FIRST_REVISION)
    wait_for_notification(cli, "held")
    assert len(list_voters(cli)) == 2


def test_redeploying_a_failed_version_starts_with_the_node_on_which_it_failed(cluster):
    cli = cluster("static,outside", "bad:crashes@0")
    revision = cli.world.register(FIRST)
    cli.world.service.update("node-3", revision)
    wait_for_notification(cli, "rolled back")
    cli.world.update_all(revision)
    wait_for_notification(cli, "rolled back")
    assert count_original_voters(cli) == 2


def test_service_omitted_from_a_serial_deployment_is_reported_and_can_be_updated_later(cluster):
    cli = cluster("static,outside", "chain@0+5#2")
    deploy_until_notified(cli, "deployed in part")
    cli.wait(2 * HOUR)
    assert "has not updated node-3" in cli.message("deployed in part")
    assert count_original_voters(cli) == 1
    assert "has not been deployed to node-3" in cli.run(0, "status")
    cli.world.service.update("node-3", cli.world.new)
    wait_for_notification(cli, "deployed")
    cli.run(0, "rollback --yes")
    assert cli.revisions() == OLD


def test_rollback_does_not_restart_nodes_that_the_deployment_never_reached(cluster):
    cli = cluster("static,outside", "chain@0+5#1")
    deploy_until_notified(cli, "deployed in part")
    assert "node-2 and node-3 will not be restarted" in cli.run(0, "rollback --yes")
    assert (cli.revisions(), count_original_voters(cli)) == (OLD, 2)


@BOTH_SHAPES
def test_restart_succeeds_after_two_holds_once_the_broken_secret_is_fixed(cluster, shape):
    """Clearing ``of_moment`` fixes the secret. An empty entry in ``flaws`` is a healthy task."""
    cli = cluster(f"{shape},outside", "restart@0 secret@0+9000#3")
    for _ in range(2):
        deploy_until_notified(cli, "held")
        cli.wait(120)
    cli.world.service.of_moment = ""
    deploy_until_notified(cli, "deployed")
    assert [cli.world.service.flaws[task] for task in list_voters(cli)] == [""] * 3


def test_crashed_node_that_ecs_replaces_immediately_is_the_next_deployments_canary(cluster):
    """node-2 is down when the team restarts the services again, so ECS replaces it without waiting
    for a release. Its next failure must cause a second hold before another node is replaced."""
    cli = cluster("static,outside", "restart@0 secret@0+9000#2")
    deploy_until_notified(cli, "held")
    cli.until(lambda: len(cli.world.service.tasks) == 2)
    cli.world.service.update("node-2", FIRST_REVISION)
    cli.wait(5)
    for name in ("node-1", "node-3"):
        cli.world.service.update(name, FIRST_REVISION)
    cli.wait(300)
    assert (
        sum(subject.startswith("held") for subject in list_subjects(cli)),
        count_original_voters(cli),
    ) == (2, 2)


def test_alarm_during_a_serial_revert_holds_instead_of_restoring_the_failed_version(cluster):
    """The new version crashes after its deployment, so the team reverts one service at a time."""
    cli = cluster("static,outside")
    deploy_until_notified(cli, "deployed")
    cli.world.service._crash(list_voters(cli)[0])
    wait_for_notification(cli, "a voter of the new version has failed")
    cli.world.service.update("node-1", FIRST_REVISION)
    wait_for_notification(cli, "deployed in part")
    cli.world.service.update("node-2", FIRST_REVISION)
    wait_for_notification(cli, "started")
    inject_faults(cli, "alarm@0+60")
    wait_for_notification(cli, "held")
    assert cli.world.service.primaries["node-1"].revision == FIRST_REVISION


# Principle 3: roll back only on evidence that the version is bad


@pytest.mark.parametrize("shape", ["static", "double", "each-joining"])
def test_deployment_waits_and_then_succeeds_if_a_zone_temporarily_has_no_capacity(cluster, shape):
    """A voter is lost, and ECS can't place its replacement for 1,200 seconds."""
    cli = cluster(f"{shape},outside", "zone@0+1200#2")
    assert deploy_until_notified(cli, "deployed") > 1200
    assert "has been blocked by the" in cli.message("waits")


def test_status_does_not_suggest_stop_when_a_zone_has_no_capacity(cluster):
    """``zone`` loses a voter, and ECS can't place its replacement for 2,000 seconds."""
    cli = cluster("static,declared,outside")
    deploy_until_baking(cli)
    inject_faults(cli, "zone@0+2000")
    wait_for_notification(cli, "waits")
    assert cli.json(0, "status")["nextCommand"] != "quorumshift stop"


def test_new_image_under_the_same_tag_supersedes_a_restart_and_is_deployed(cluster):
    """The unchanged tag must not make the new deployment look like a rollback of the restart."""
    cli = cluster("static,outside,tagged", "restart@0")
    deploy_until_notified(cli, "started")
    cli.wait(60)
    inject_faults(cli, "update@0")
    wait_for_notification(cli, "deployed")
    assert (list_subjects(cli)[1].partition(" ")[0], cli.revisions()) == ("superseded", NEW)


def test_memory_change_is_rolled_back_if_ecs_cannot_place_the_new_tasks(cluster):
    """Each revision gets a different ``memory``, so the change could be why placement fails."""
    cli = cluster("double,outside")
    patch_task_definitions(
        cli, lambda definition: definition.update(memory=definition["taskDefinitionArn"][-2:])
    )
    cli.world.service.no_room.add("sample")
    deploy_until_notified(cli, "rolled back")
    assert count_original_voters(cli) == 3


def test_failed_snapshot_blocks_every_release_until_a_retry_succeeds(cluster):
    """``saved == [0]`` means one snapshot, taken before any new task voted."""
    cli = cluster("static,outside", "save@0+600")
    deploy_until_notified(cli, "waits for a snapshot")
    cli.wait(500)
    assert count_original_voters(cli) == 3
    assert "snapshot" in cli.json(0, "status")["next"]
    wait_for_notification(cli, "deployed")
    assert cli.world.bucket.saved == [0]


def test_resume_skip_snapshot_finishes_the_deployment_without_a_snapshot(cluster):
    cli = cluster("static,outside,unbaked", "save@0+9000")
    deploy_until_notified(cli, "waits for a snapshot")
    cli.run(0, "resume --skip snapshot --yes")
    wait_for_notification(cli, "deployed")
    assert cli.world.bucket.saved == []


def test_refused_leadership_transfer_is_reported_and_retried(cluster, monkeypatch):
    def refuse(*_):
        raise ChangeRefused("no candidate")

    cli = cluster("static,outside,unbaked")
    with monkeypatch.context() as patch:
        patch.setattr(cli.world.raft, "transfer", refuse)
        deploy_until_notified(cli, "waits")
    assert "no candidate. The deployment has been blocked by the step-refused rule" in cli.message(
        "waits"
    )
    wait_for_notification(cli, "deployed")


def test_lagging_canary_causes_no_rollback_if_an_old_follower_lags_too(cluster, monkeypatch):
    """Twice during the bake, only the leader reports ready for 90 seconds."""
    cli = cluster("static,declared,outside")
    deploy_until_baking(cli)
    state = cli.world.server.state

    def lagging(*asked):
        return (response := state(*asked)) | {"ready": response["leads"]}

    for _ in range(2):
        with monkeypatch.context() as patch:
            patch.setattr(cli.world.server, "state", lagging)
            cli.wait(90)
        cli.wait(30)
    cli.until_ended()
    assert list_subjects(cli)[-1] == "deployed"


@pytest.mark.parametrize(("lacking", "subject"), [("11", "deployed"), ("12", "rolled back")])
def test_missing_data_volume_causes_a_rollback_only_if_the_new_revision_lacks_it(
    cluster, lacking, subject
):
    cli = cluster("static,outside,unbaked")
    patch_task_definitions(
        cli,
        lambda definition: (
            definition["taskDefinitionArn"].endswith(lacking) and definition.pop("volumes")
        ),
    )
    deploy_until_notified(cli, subject)
    assert lacking not in cli.revisions()


@pytest.mark.parametrize("flaw", ["bad:voter", "bad:hangs"])
def test_version_held_for_lack_of_approval_is_rolled_back_if_its_task_fails(
    cluster, monkeypatch, flaw
):
    """During the hold, an old task is lost (``task@0``), and ECS replaces it with the bad
    version."""
    cli = cluster("static,outside,asks", f"{flaw}@0+60")
    with monkeypatch.context() as patch:
        for name, value in replace(cli.world.settings, deadline_minutes=10).environment().items():
            patch.setenv(name, value)
        deploy_until_notified(cli, "held")
    assert "it was never approved" in cli.message("held")
    inject_faults(cli, "task@0")
    cli.wait(900)
    assert (cli.revisions(), len(list_voters(cli))) == (OLD, 3)


def test_hung_old_node_is_replaced_without_waiting_for_the_bake(cluster):
    cli = cluster("static,outside")
    deploy_until_baking(cli)
    cli.wait(30)
    hang_task(cli, broken := list_voters(cli, ":11")[0])
    cli.wait(150)
    assert (broken.running, len(list_voters(cli)), count_original_voters(cli)) == (False, 3, 1)


# Principle 4: roll back once, and verify the rollback too


def list_security_groups(cli):
    return [cli.world.service.security_groups[task.set] for task in list_voters(cli)]


@BOTH_SHAPES
def test_automatic_rollback_restores_the_security_group(cluster, shape):
    cli = cluster(f"{shape},outside", "regroup@0 bad:hangs@0+60")
    deploy_until_notified(cli, "rolled back")
    assert (list_security_groups(cli), count_original_voters(cli)) == ([FIRST_GROUP] * 3, 2)


@BOTH_SHAPES
def test_the_rollback_command_restores_the_security_group(cluster, shape):
    cli = cluster(f"{shape},outside,unbaked", "regroup@0")
    deploy_until_notified(cli, "deployed")
    cli.run(0, "rollback --yes")
    assert list_security_groups(cli) == [FIRST_GROUP] * 3


@BOTH_SHAPES
def test_failing_restart_is_held_promptly_and_status_suggests_checking_the_environment(
    cluster, shape
):
    cli = cluster(f"{shape},outside", "restart@0 secret@0+9000")
    assert deploy_until_notified(cli, "held") < 300
    assert count_original_voters(cli) >= 2
    assert ENVIRONMENT_HINT in cli.json(0, "status")["next"]


def test_status_suggests_checking_the_environment_if_rolling_back_a_hold_fails(cluster):
    cli = cluster("static,outside,hold", "secret@0+9000")
    deploy_until_notified(cli, "held")
    cli.until_ended()
    cli.run(1, "stop")
    assert ENVIRONMENT_HINT in cli.json(0, "status")["next"]


def test_stopping_a_held_deployment_restores_the_old_digest_although_the_tag_has_moved(cluster):
    """Both revisions use one tag (``tagged``), which ECS's own rollback would resolve to the bad
    image (``anew``). ``DIGEST`` is the old image."""
    cli = cluster("static,outside,tagged,anew,hold", "bad:alarm@0")
    deploy_until_notified(cli, "held")
    cli.until_ended()
    cli.run(3, "stop")
    assert {cli.world.service.digest(task.set) for task in list_voters(cli)} == {DIGEST}


def test_held_deployment_is_withdrawn_before_its_locks_expire_and_can_be_resumed(cluster):
    """An alarm holds an irreversible (``one-way``) deployment. Locks last an hour, and ECS won't
    renew them on outdated tasks (``expire``). So the guard *withdraws* the deployment: it returns
    the services that still run old tasks to their old revision."""
    cli = cluster("static,outside,one-way", "expire@0")
    deploy_until_baking(cli)
    inject_faults(cli, "alarm@0+60")
    cli.wait(2 * HOUR)
    assert (count_original_voters(cli), len(cli.world.watcher.locked())) == (2, 3)
    assert "was withdrawn from node-1 and node-3" in cli.message("cleaned up")
    cli.run(0, "resume --yes")
    assert cli.revisions() == NEW


@pytest.mark.parametrize(
    "shape", [*SHAPES, *JOINING, *(f"{one},declared" for one in POOLS)], ids=describe_setup
)
def test_voters_stay_locked_if_an_approval_takes_longer_than_a_lock_lasts(cluster, shape):
    """The deployment needs an approval (``asks``). Locks last an hour, and ECS won't renew them on
    outdated tasks (``expire``), so the guard withdraws the deployment until ``resume``."""
    cli = cluster(f"{shape},outside,asks", "expire@0")
    cli.world.deploy_as_team()
    cli.wait(2 * HOUR)
    assert (count_original_voters(cli), len(cli.world.watcher.locked())) == (3, 3)
    assert cli.json(0, "status")["nextCommand"] == "quorumshift resume"
    cli.run(0, "resume --yes --no-wait")
    wait_for_notification(cli, "waits for your approval")
    assert {one.revision for one in cli.world.service.primaries.values()} == {cli.world.new}


def test_deployment_withdrawn_during_a_long_freeze_resumes_automatically(monkeypatch):
    """The freeze (``closed``) lasts 30 hours, and ECS won't renew the locks of outdated tasks
    (``stingy``). To keep the locks, the guard temporarily returns the services to the old revision.
    """
    monkeypatch.setattr("tests.crash.world.LONGEST_SECONDS", 120_000)
    world = RollingWorld(read("closed@0+108000", KINDS), engine="rolling:static,outside,stingy")
    world.watcher.at_rest = lambda: world.hub.now - world.began > 110_000
    world.run()
    assert not world.watcher.is_lost
    assert any("was withdrawn from" in " ".join(text.split()) for _, _, text in world.aws.messages)
    assert {task.set.revision for task in world.service.tasks} == {world.new}


def test_notification_reports_that_replace_registered_a_copy_of_the_task_definition(cluster):
    cli = cluster("static,tagged,unbaked")
    cli.world.aws.source.revisions[FIRST_REVISION] = "coreos/etcd:v3.5.30"
    cli.run(0, "replace node-2 --yes")
    assert "registered a copy of your task definition for node-2" in cli.message("deployed")


def test_task_definition_field_added_by_a_newer_botocore_is_not_treated_as_a_change(cluster):
    """The field appears after the guard has recorded the good version. The rollback must still make
    only one ``UpdateService`` call (``updates``)."""
    cli = cluster("static,outside", "bad:voter@0+20")
    cli.wait(700)
    patch_task_definitions(cli, lambda definition: definition.update(enableFaultInjection=False))
    tasks.wiring.wiring.cache_clear()
    deploy_until_notified(cli, "rolled back")
    assert (len(cli.world.updates), cli.revisions()) == (1, OLD)
