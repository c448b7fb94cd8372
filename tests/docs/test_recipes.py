"""Tests that each recipe in the on-call pages has the effect that the page describes.

A recipe is a documented command that changes something. To cover a new recipe, pass a pattern for
it to ``recipe`` on a test that runs it.

``shell`` controls a simulated three-node cluster that starts on the image ``V1``. Both
``shell.paste(script, 4)`` and ``shell.run(4, "verify")`` expect exit code 4 (refused), and 2 means
invalid usage. ``shell.wait`` takes simulated seconds.

A layout is a blue/green engine or a guarded cluster: ``SHARED`` has one service, and ``PER_NODE``
and ``PER_NODE_MANAGED`` have one per node, with static or managed membership. ``GUARDED`` is the
first two. ``deploy_with_another_tool`` deploys ``V2``, and ``deploy_until_a_new_node_votes``
deploys ``V3``. Otherwise, the recipe's own ``--image`` determines the new image.
``assert_settles_on`` waits for the deployment to end, and expects three locked voters on that
image.
"""

import json
import re
from dataclasses import replace
from types import SimpleNamespace

import pytest

from guard_tests.crash.ecs import SERVICES
from quorumshift.cli.main import main
from tests.cli.simulated.on_call import (
    RECONCILE_SECONDS,
    V2,
    V3,
    all_tasks,
    assert_settles_on,
    deploy,
    deploy_until_a_new_node_votes,
    deploy_with_another_tool,
    faults,
    hang,
    locked_tasks,
    recommended_command,
    shell,
    stop_without_rollback,
    suspend_invariants,
    voter_images,
    voter_tasks,
)
from tests.cli.simulated.shell import (
    BLUE_GREEN,
    GUARDED,
    PER_NODE,
    PER_NODE_MANAGED,
    SHARED,
    TASKS,
)
from tests.crash.aws import ALARM
from tests.crash.functions import Clock
from tests.crash.machines import ARNS, HANDOVER
from tests.crash.service import LOST
from tests.docs.blocks import ROOT
from tests.docs.recipes import RECIPES, extract_recipes, find_recipes
from tests.sample import DEFINITION, REPOSITORY, SETTINGS
from tests.sample import DIGEST as V1
from tests.usecases.memory_recovery import MemoryRestart

__all__ = ["faults", "shell"]
EVERY_LAYOUT = (*GUARDED, *BLUE_GREEN)
ROLLED_BACK = 3

NOT_RUN_HERE = {
    "quorumshift install": "needs CloudFormation; tests/rehearsal/commands runs it",
    "quorumshift probe protected": "creates a service; tests/rehearsal/commands runs it",
    "aws ec2 create-default-subnet --availability-zone us-east-1c": "doesn't involve a cluster",
    "aws ecs register-task-definition": "the page only names the command",
    "aws login": "the page only names the command",
    "aws secretsmanager restore-secret": "the page only names the command",
    **dict.fromkeys(
        (
            "aws logs create-log-group",
            "quorumshift install --restore-deleted",
            "quorumshift install --apply-settings",
            "quorumshift uninstall --delete-service NAME",
        ),
        "needs CloudFormation; tests/service_lifecycle/test_deleted_resources.py runs it",
    ),
    "aws ecs stop-task --cluster CLUSTER --task ARN": (
        "needs a restore; tests/launcher/restore/on_call stops the tasks that recover names"
    ),
    "quorumshift uninstall --delete-service NAME --no-snapshot": (
        "needs CloudFormation; tests/service_lifecycle/test_install_without_cluster.py runs it"
    ),
    "quorumshift deploy --image TAG --replace --accept-data-loss --irreversible": (
        "needs a team's own server; tests/servers/examples/test_starter.py runs it"
    ),
    "etcdctl member remove": "needs etcd; tests/launcher/restore/test_setups.py runs it",
    **dict.fromkeys(
        find_recipes("quorumshift recover --snapshot .*"),
        "needs etcd and S3; tests/service_lifecycle/test_restore.py runs it",
    ),
    **dict.fromkeys(
        find_recipes("(?s)etcdctl alarm disarm|.* --apply-settings --allow-degraded"),
        "needs etcd; tests/service_lifecycle/test_outages.py runs it",
    ),
}
COVERED: set[str] = set()


def recipe(pattern, layouts):
    """Run a test with each matching recipe as its ``script``, in each layout."""
    scripts = find_recipes(pattern)
    COVERED.update(scripts)

    def decorate(test):
        test = pytest.mark.parametrize("script", scripts, ids=lambda script: script[:50])(test)
        return pytest.mark.extended(pytest.mark.parametrize("layout", layouts)(test))

    return decorate


def test_every_recipe_has_a_test():
    assert NOT_RUN_HERE.keys() == RECIPES - COVERED


@pytest.mark.parametrize(
    ("page", "found"),
    [
        ("Run `quorumshift status`, then `quorumshift pause`.", {"quorumshift pause"}),
        ("```console\n$ quorumshift pause\nRun `quorumshift stop`\n```", {"quorumshift pause"}),
        ("```sh\nquorumshift plan  # look\nquorumshift pause  # act\n```", {"quorumshift pause"}),
        ("1. Run:\n   ```sh\n   rm data\n   ```", {"rm data"}),
        ("```sh\nquorumshift plan\nrm data\n```", {"quorumshift plan\nrm data"}),
        ("`quorumshift plan && rm data`", {"quorumshift plan && rm data"}),
    ],
)
def test_every_command_not_known_to_be_read_only_counts_as_a_recipe(page, found):
    assert extract_recipes(page) == found


# Unlock with the AWS CLI

MANUAL_UNLOCK = r"aws ecs tag-resource .*\n.*\naws ecs update-task-protection .*"


def build_task_variables(task):
    return {
        "CLUSTER": SETTINGS.cluster,
        "SERVICE_ARN": f"{SERVICES}/{task.set.group}",
        "TASK_ARN": TASKS + task.arn,
    }


@recipe(MANUAL_UNLOCK, GUARDED)
def test_the_aws_cli_unlocks_only_one_task_for_an_hour(shell, script):
    suspend_invariants(shell)
    first, *others = all_tasks(shell)
    shell.paste(script, **build_task_variables(first))
    assert locked_tasks(shell) == others
    shell.wait(3500)
    assert locked_tasks(shell) == others
    shell.wait(100 + RECONCILE_SECONDS)
    assert locked_tasks(shell) == [first, *others]


@recipe(MANUAL_UNLOCK, GUARDED)
def test_the_aws_cli_unlocks_each_node_of_a_deployment_in_turn(shell, script):
    suspend_invariants(shell)
    old = all_tasks(shell)
    for done, task in enumerate(old, 1):
        shell.paste(script, **build_task_variables(task))
        if done == 1:
            deploy_with_another_tool(shell)
        shell.wait(RECONCILE_SECONDS)
        assert sorted(voter_images(shell)) == [V1] * (3 - done) + [V2] * done
        assert locked_tasks(shell) == voter_tasks(shell)


@recipe(MANUAL_UNLOCK, [PER_NODE])
def test_the_aws_cli_deploys_static_members_while_lambda_is_down(shell, script):
    suspend_invariants(shell)
    shell.world.calls.outage("lambda", 7200)
    deploy_with_another_tool(shell)
    for done, task in enumerate(all_tasks(shell), 1):
        shell.paste(script, **build_task_variables(task))
        shell.wait(300)
        assert sorted(voter_images(shell)) == [V1] * (3 - done) + [V2] * done


@recipe(MANUAL_UNLOCK, [SHARED, PER_NODE_MANAGED])
def test_a_managed_member_is_not_replaced_while_lambda_is_down(shell, script):
    """The runbook warns about this."""
    suspend_invariants(shell)
    shell.world.calls.outage("lambda", 7200)
    deploy_with_another_tool(shell)
    shell.paste(script, **build_task_variables(all_tasks(shell)[0]))
    shell.wait(1800)
    assert voter_images(shell) == [V1] * 2


@recipe(r"aws ecs tag-resource .*until:0 .*", GUARDED)
def test_the_aws_cli_ends_the_unlock_in_each_service(shell, script):
    suspend_invariants(shell)
    (unlock,) = find_recipes(MANUAL_UNLOCK)
    first, second, _ = all_tasks(shell)
    for task in (first, second):
        shell.paste(unlock, **build_task_variables(task))
        shell.wait(RECONCILE_SECONDS)
        assert task not in locked_tasks(shell)
    for task in (first, second):
        shell.paste(script, **build_task_variables(task))
        shell.wait(RECONCILE_SECONDS)
        assert task in locked_tasks(shell)
    assert locked_tasks(shell) == all_tasks(shell)


# Override the guard


@recipe("quorumshift unlock --all", GUARDED)
def test_unlock_all_releases_every_lock(shell, script):
    suspend_invariants(shell)
    shell.paste(script)
    shell.wait(RECONCILE_SECONDS)
    assert locked_tasks(shell) == []


@recipe("quorumshift unlock node-.*", [PER_NODE])
def test_unlock_lets_a_hotfix_replace_hung_nodes(shell, script):
    suspend_invariants(shell)
    hang(shell, *all_tasks(shell))
    deploy_with_another_tool(shell)
    shell.wait(300)
    assert voter_images(shell) == []
    shell.paste(script)
    shell.wait(300)
    assert voter_images(shell) == [V2] * 3


@recipe("quorumshift (unlock|replace) node-.*", [SHARED])
def test_a_shared_service_rejects_the_example_node_names(shell, script):
    before = all_tasks(shell)
    shell.paste(script, 2)
    assert locked_tasks(shell) == before


@recipe("quorumshift resume", GUARDED)
def test_resume_restores_the_locks(shell, script):
    suspend_invariants(shell)
    shell.run(0, "unlock --all --yes")
    shell.paste(script)
    shell.wait(120)
    assert len(locked_tasks(shell)) == 3


@recipe("quorumshift resume", GUARDED)
def test_resume_continues_a_paused_deployment(shell, script):
    deploy_until_a_new_node_votes(shell)
    shell.run(0, "pause")
    shell.paste(script)
    assert_settles_on(shell, V3)


@recipe("quorumshift resume --skip baking.*", GUARDED)
def test_skipping_the_bake_replaces_the_next_node_early(shell, script):
    deploy_until_a_new_node_votes(shell)
    shell.paste(script)
    shell.wait(shell.world.settings.node_bake_seconds - 60)
    assert voter_images(shell).count(V3) >= 2
    assert_settles_on(shell, V3)
    # Discard any violation of the invariant that the canary bakes.
    shell.world.watcher.wrong.pop("unbaked", None)  # the operator asked for this


@pytest.mark.parametrize(
    "faults", [pytest.param("save@0+86400", id="the server refuses snapshots for a day")]
)
@recipe("quorumshift resume --skip snapshot", GUARDED)
def test_skipping_a_failed_snapshot_continues_the_deployment(shell, script):
    """The fault enables snapshots, and makes the server refuse them for a day."""
    deploy_with_another_tool(shell)
    shell.wait(600)
    assert voter_images(shell) == [V1] * 3
    shell.paste(script)
    assert_settles_on(shell, V2)


@recipe("quorumshift resume --skip freeze", GUARDED)
def test_skipping_a_freeze_continues_the_deployment(shell, script, monkeypatch):
    monkeypatch.setattr("quorumshift_guard.observer.why_frozen", lambda *_: "frozen until Monday")
    deploy_with_another_tool(shell)
    shell.wait(120)
    assert voter_images(shell) == [V1] * 3
    shell.paste(script)
    assert_settles_on(shell, V2)


@recipe("quorumshift resume --accept-cluster", GUARDED)
def test_the_guard_accepts_a_rebuilt_cluster(shell, script):
    observe = shell.world._observe

    def report_cluster_id(cluster):
        def with_id(addresses):
            view = observe(addresses)
            reports = {at: replace(report, cluster=cluster) for at, report in view.reports.items()}
            return replace(view, reports=reports)

        shell.world._observe = with_id
        shell.wait(RECONCILE_SECONDS)

    report_cluster_id("original")
    report_cluster_id("rebuilt")
    assert "is not the one that the guard was protecting" in shell.run(4, "verify")
    shell.paste(script)
    shell.wait(5)
    assert "Healthy" in shell.run(0, "verify")


# Deploy


@recipe('quorumshift deploy --image v2 --description ".*"', EVERY_LAYOUT)
def test_deploy_replaces_the_image(shell, script):
    shell.paste(script)
    assert_settles_on(shell, V2)


@recipe(r"aws stepfunctions start-execution .* \$DEPLOY .*", EVERY_LAYOUT)
def test_the_aws_cli_starts_a_deployment(shell, script):
    shell.paste(script, DEPLOY=SETTINGS.deploy)
    assert_settles_on(shell, V2)


@recipe("quorumshift deploy", EVERY_LAYOUT)
def test_a_firing_alarm_blocks_a_deployment(shell, script):
    before = all_tasks(shell)
    shell.world.aws.alarms.add(ALARM)
    shell.paste(script, 4)
    assert ALARM in shell.printed
    shell.wait(300)
    assert all_tasks(shell) == before


@recipe("quorumshift deploy .* --ignore-firing-alarms", EVERY_LAYOUT)
def test_a_fix_deploys_while_an_alarm_is_firing(shell, script):
    shell.world.aws.alarms.add(ALARM)
    shell.paste(script)
    assert_settles_on(shell, V3)


@pytest.mark.extended
@pytest.mark.parametrize("layout", BLUE_GREEN)
def test_the_console_input_deploys_a_fix_while_an_alarm_is_firing(shell):
    page = (ROOT / "docs/blue-green/runbook.md").read_text(encoding="utf-8")
    (request,) = re.findall(r"\| Step Functions console \| `(.*)` \|", page)
    shell.world.aws.alarms.add(ALARM)
    shell.world.begin("from-the-console", json.loads(request))
    assert_settles_on(shell, V3)


@recipe(r"quorumshift deploy --source \S+", EVERY_LAYOUT)
def test_deploy_builds_and_deploys_a_commit(shell, script):
    codebuild = shell.world.aws.operations["codebuild"]
    project = {"source": {"location": "https://github.com/owner/name.git"}}
    codebuild["batch_get_projects"] = lambda **_: {"projects": [project]}
    shell.record_stack_revision()
    shell.paste(script)
    (build,) = codebuild["batch_get_builds"](shell.world.aws.source.builds)["builds"]
    assert build["resolvedSourceVersion"] == script.rpartition("@")[2]
    # The build exports the image's digest.
    assert_settles_on(shell, build["exportedEnvironmentVariables"][0]["value"])


@recipe("quorumshift deploy --image .* --allow-degraded", BLUE_GREEN)
def test_a_hotfix_deploys_while_a_voter_is_down(shell, script):
    hang(shell, all_tasks(shell)[2])
    shell.wait(RECONCILE_SECONDS)
    assert "--allow-degraded" in shell.run(4, "deploy --image v3")
    shell.paste(script)
    assert_settles_on(shell, V3)


@recipe("quorumshift deploy", [PER_NODE, SHARED])
def test_only_a_direct_update_deploys_while_a_guarded_voter_is_down(shell, script):
    suspend_invariants(shell)
    hang(shell, all_tasks(shell)[2])
    shell.wait(100)
    shell.paste(script, 4)
    deploy_with_another_tool(shell)
    shell.wait(60)
    assert_settles_on(shell, V2)


@recipe("quorumshift deploy .* --replace", EVERY_LAYOUT)
def test_deploy_replaces_a_running_deployment(shell, script):
    deploy_until_a_new_node_votes(shell)
    shell.paste(script)
    assert_settles_on(shell, V2)


@recipe("quorumshift deploy .* --wait-until approval", EVERY_LAYOUT)
def test_deploy_returns_when_it_needs_approval(shell, script):
    shell.paste(script)
    shell.wait(1800)
    assert voter_images(shell) == [V1] * 3
    assert "quorumshift approve" in shell.run(0, "status")


@recipe("quorumshift approve.*", EVERY_LAYOUT)
def test_approve_continues_the_deployment(shell, script):
    shell.run(0, "deploy --image v2 --approval --wait-until approval")
    shell.paste(script)
    assert_settles_on(shell, V2)


@recipe("quorumshift reject.*", EVERY_LAYOUT)
def test_reject_rolls_the_deployment_back(shell, script):
    shell.run(0, "deploy --image v2 --approval --wait-until approval")
    shell.paste(script)
    assert "(Rejected)" in shell.run(ROLLED_BACK, "watch")
    assert_settles_on(shell, V1)


# Roll back


@recipe("quorumshift stop.*", EVERY_LAYOUT)
def test_stop_moves_the_votes_back(shell, script):
    deploy_until_a_new_node_votes(shell)
    shell.paste(script, ROLLED_BACK)
    assert_settles_on(shell, V1)


@recipe("aws deploy stop-deployment .*", ["codedeploy"])
def test_the_aws_cli_stops_a_codedeploy_deployment(shell, script):
    deploy_until_a_new_node_votes(shell)
    shell.paste(script, DEPLOYMENT_ID=shell.world.engine.running().id)
    assert_settles_on(shell, V1)


@recipe("aws ecs stop-service-deployment .*", ["ecs"])
def test_the_aws_cli_stops_an_ecs_deployment(shell, script):
    deploy_until_a_new_node_votes(shell)
    listed = shell.world.aws.operations["ecs"]["list_service_deployments"]()
    shell.paste(script, DEPLOYMENT_ARN=listed["serviceDeployments"][0]["serviceDeploymentArn"])
    assert_settles_on(shell, V1)


@recipe("quorumshift rollback", EVERY_LAYOUT)
def test_rollback_restores_the_previous_image(shell, script):
    deploy(shell, "v2", "v3")
    shell.paste(script)
    assert_settles_on(shell, V2)


@recipe("quorumshift rollback --now", BLUE_GREEN)
def test_rollback_now_shifts_all_traffic_at_once(shell, script, layout):
    deploy(shell, "v2", "v3")
    shell.paste(script)
    execution, _ = shell.last_execution()
    at_once = {"codedeploy": "CodeDeployDefault.ECSAllAtOnce", "ecs": "blue-green"}
    assert json.loads(execution["input"])["deploymentConfig"] == at_once[layout]
    assert_settles_on(shell, V2)


@recipe(r"quorumshift rollback --to \S+", EVERY_LAYOUT)
def test_rollback_restores_a_specific_revision(shell, script):
    # The recipe rolls back to revision 1.
    shell.world.aws.source.revisions[f"{DEFINITION}1"] = f"{REPOSITORY}@{V2}"
    shell.paste(script)
    assert_settles_on(shell, V2)


# Repair


@recipe(r"quorumshift replace [\d.]+", EVERY_LAYOUT)
def test_replace_replaces_only_the_node_at_that_address(shell, script):
    before = all_tasks(shell)
    shell.paste(script)
    assert_settles_on(shell, V1)
    assert [task.address for task in before if task not in all_tasks(shell)] == [script.split()[-1]]


@recipe("quorumshift replace node-3 --yes", [PER_NODE])
def test_replace_restarts_only_the_hung_node(shell, script):
    before = all_tasks(shell)
    hang(shell, before[2])
    shell.wait(60)
    shell.paste(script)
    assert_settles_on(shell, V1)
    assert [task for task in before if task not in all_tasks(shell)] == [before[2]]


@recipe("quorumshift recover", [SHARED, PER_NODE_MANAGED, *BLUE_GREEN])
def test_recover_rebuilds_the_cluster_from_the_survivor(shell, script, monkeypatch):
    suspend_invariants(shell)
    world = shell.world
    port = MemoryRestart(SimpleNamespace(cluster=world.cluster, clock=Clock(world.functions)))
    monkeypatch.setattr("quorumshift.adapters.control_port.RecoveryPort", lambda *_: port)
    survivor, *lost = all_tasks(shell)
    for task in lost:
        world.service.end(task, LOST)
    shell.wait(300)
    assert not world.cluster.has_quorum()
    assert recommended_command(shell) == script
    shell.paste(script)
    assert_settles_on(shell, V1)
    assert survivor in voter_tasks(shell)


@recipe("aws ecs delete-task-set .*", ["codedeploy"])
def test_deleting_the_leftover_task_set_completes_a_missing_rollback(shell, script):
    deploy_until_a_new_node_votes(shell)
    leftover = shell.world.engine.running().green
    stop_without_rollback(shell)
    shell.until_ended()
    shell.paste(recommended_command(shell))
    shell.paste(script, CLUSTER=SETTINGS.cluster, SERVICE=SETTINGS.service, TASK_SET=leftover.id)
    assert_settles_on(shell, V1)
    deploy(shell, "v2")
    assert_settles_on(shell, V2)


@recipe(r"aws stepfunctions start-execution .* \$HANDOVER .*", BLUE_GREEN)
@pytest.mark.parametrize("has_given_up", [False, True])
def test_restoring_the_old_version_ends_a_stuck_rollback(shell, script, has_given_up, monkeypatch):
    """The rollback is stuck until two lost blue tasks are replaced. If the reverse handover has
    timed out by then (``has_given_up``), the recipe restarts it."""
    monkeypatch.setattr("quorumshift.domain.handover.iteration.LONGEST_SECONDS", 200)
    world, service = shell.world, shell.world.service
    old = service.primary
    deploy_until_a_new_node_votes(shell)
    shell.until(lambda: V1 not in voter_images(shell))
    deployment = world.engine.running()
    world.engine.stop(deployment)
    pending = []
    with monkeypatch.context() as patch:
        patch.setattr(service, "_runs", pending.append)  # no replacement starts
        for task in old.tasks[:2]:
            service.end(task, LOST)
        shell.wait(1200 if has_given_up else 150)
    alert = next(text for _, subject, text in world.aws.messages if "is blocked" in subject)
    assert "runbook#a-rollback-is-stuck" in alert
    for task in pending:
        service._runs(task)
    if has_given_up:
        shell.wait(RECONCILE_SECONDS)
        assert V3 in voter_images(shell)
        shell.paste(script, HANDOVER=ARNS[HANDOVER], DEPLOYMENT=deployment.id)
    assert_settles_on(shell, V1)


@recipe(r"aws ecs stop-task .* \$TASK_ID", BLUE_GREEN)
def test_stopping_two_hung_voters_of_five_repairs_the_cluster(shell, script, capsys):
    shell.world.service.scale(5)
    shell.wait(RECONCILE_SECONDS)
    hung = all_tasks(shell)[1:3]
    hang(shell, *hung)
    shell.wait(RECONCILE_SECONDS)
    assert main(recommended_command(shell).split()[1:]) == 0
    assert script in capsys.readouterr().out
    for task in hung:
        shell.paste(script, CLUSTER=SETTINGS.cluster, TASK_ID=task.arn)
    shell.wait(RECONCILE_SECONDS)
    assert voter_images(shell) == [V1] * 5
    assert locked_tasks(shell) == all_tasks(shell)


@recipe(r"aws ecs update-service .*\n *--network-configuration .*", ["ecs"])
def test_a_network_change_hands_the_votes_to_new_tasks(shell, script):
    before = all_tasks(shell)
    network = {"SUBNETS": "subnet-1,subnet-2", "SECURITY_GROUPS": "sg-1"}
    shell.paste(script, CLUSTER=SETTINGS.cluster, SERVICE=SETTINGS.service, **network)
    shell.until(lambda: not shell.world.engine.running())
    assert_settles_on(shell, V1)
    assert set(before).isdisjoint(all_tasks(shell))
