"""Tests that ``deploy --dry-run`` exits as the real deployment does."""

import json

import pytest

from quorumshift.domain.cluster.replica_consistency import Agreement, Comparison
from quorumshift.usecases.cluster.observer import Observer
from tests.cli.simulated import on_call as scenarios
from tests.cli.simulated.on_call import faults, shell
from tests.cli.simulated.shell import BLUE_GREEN, GUARDED, PER_NODE
from tests.crash.aws import ALARM

__all__ = ["faults", "shell"]
pytestmark = pytest.mark.extended
REFUSED = 4


def assert_both_refuse(shell, reason, options="--image v2"):
    assert reason in shell.run(REFUSED, f"deploy {options} --dry-run")
    assert not [name for name in shell.world.machines.all if "-deploy:" in name]
    assert reason in shell.run(REFUSED, f"deploy {options} --yes")


def edit_responses(shell, api, operation, edit):
    operations = shell.world.aws.operations[api]
    original = operations[operation]

    def respond(**request):
        response = original(**request)
        edit(response)
        return response

    operations[operation] = respond


@pytest.mark.parametrize("layout", [*BLUE_GREEN, *GUARDED])
def test_a_healthy_cluster_passes_and_nothing_changes(shell):
    assert shell.json(0, "deploy --image v2 --dry-run")["ending"] == "skipped"
    assert shell.json(0, "history") == []


@pytest.mark.parametrize("layout", [*BLUE_GREEN, GUARDED[0]])
def test_a_lost_quorum_is_refused(shell):
    scenarios.suspend_invariants(shell)
    scenarios.hang(shell, *scenarios.voter_tasks(shell)[:2])
    assert_both_refuse(shell, "timed out waiting for the cluster to stabilize")


@pytest.mark.parametrize("layout", [PER_NODE])
def test_a_fix_that_the_guard_accepts_during_an_outage_passes(shell):
    scenarios.suspend_invariants(shell)
    scenarios.hang(shell, *scenarios.voter_tasks(shell)[:2])
    shell.run(0, "deploy --image v2 --dry-run")
    shell.run(0, "deploy --image v2 --yes --no-wait")
    shell.wait(120)
    assert shell.json(0, "history")[0]["deployment"]


@pytest.mark.parametrize("layout", ["codedeploy"])
def test_a_quorum_that_comes_back_in_time_passes(shell):
    scenarios.suspend_invariants(shell)
    hung = scenarios.voter_tasks(shell)[:2]
    scenarios.hang(shell, *hung)

    def wake():
        for task in hung:
            shell.world.cluster.at(task.address).up = True
        shell.world.service.touch()

    shell.world.hub.after(shell.world.settings.policy.settle_deadline_seconds / 2, wake)
    assert "will wait for the cluster to settle" in shell.run(0, "deploy --image v2 --dry-run")


@pytest.mark.parametrize("layout", ["codedeploy", PER_NODE])
def test_copies_that_differ_are_refused(shell, monkeypatch):
    different = Comparison(Agreement.DIFFER, "hash")
    monkeypatch.setattr(Observer, "compare", lambda *_: different)
    assert_both_refuse(shell, different.sentence.partition(". ")[0])


@pytest.mark.parametrize("layout", BLUE_GREEN)
def test_a_new_version_is_refused_while_an_alarm_is_missing(shell):
    edit_responses(
        shell, "cloudwatch", "describe_alarms", lambda page: page["MetricAlarms"].clear()
    )
    shell.run(0, "deploy --dry-run")
    shell.run(0, "deploy --image v2 --ignore-firing-alarms --dry-run")
    assert_both_refuse(shell, f"alarm {ALARM} doesn't exist")


@pytest.mark.parametrize("layout", ["codedeploy"])
def test_another_listener_on_the_serving_target_group_is_refused(shell, monkeypatch):
    monkeypatch.setattr(
        "quorumshift.adapters.aws.listeners.ListenerRoute.list_other_routes",
        lambda route, _: [f"a sibling of {route._production}"],
    )
    assert_both_refuse(shell, f"a sibling of {shell.world.settings.listener} also forwards")


@pytest.mark.parametrize("layout", ["codedeploy"])
def test_a_commit_of_another_repository_is_refused(shell):
    shell.record_stack_revision()
    shell.run(0, "deploy --source team/sample@3f2a9c1 --dry-run")
    assert_both_refuse(shell, "use the project's repository", "--source other/name@3f2a9c1")


@pytest.mark.parametrize("layout", ["codedeploy"])
def test_an_earlier_deployments_handover_is_refused(shell, monkeypatch):
    monkeypatch.setattr(
        "quorumshift.adapters.aws.stepfunctions.handovers.StepFunctionsHandovers.running",
        lambda _: ["d-EARLIER"],
    )
    assert_both_refuse(shell, "d-EARLIER is still moving votes")


@pytest.mark.parametrize("layout", ["ecs"])
def test_a_service_that_has_lost_its_hooks_is_refused(shell):
    def remove_hooks(response):
        for page in (response, *(one for one in response.values() if isinstance(one, dict))):
            for service in page.get("services", ()):
                configuration = service["deploymentConfiguration"]
                service["deploymentConfiguration"] = configuration | {"lifecycleHooks": []}

    edit_responses(shell, "ecs", "describe_services", remove_hooks)
    assert_both_refuse(shell, "lifecycle hook, so its Raft cluster would be unprotected")


@pytest.mark.parametrize("layout", [PER_NODE])
def test_a_task_definition_file_that_the_guard_cannot_deploy_is_refused(shell):
    describe = shell.world.aws.operations["ecs"]["describe_task_definition"]
    definition = describe(taskDefinition="sample:11")["taskDefinition"]
    definition["volumes"] = [{"name": "data", "efsVolumeConfiguration": {"fileSystemId": "fs-1"}}]
    file = shell.folder / "app.json"
    file.write_text(json.dumps(definition))
    shell.run(0, f"deploy --task-definition {file} --dry-run")
    file.write_text(json.dumps(definition | {"volumes": [{"name": "data"}]}))
    output = shell.run(REFUSED, f"deploy --task-definition {file} --dry-run")
    assert "there is no persistent volume" in output
