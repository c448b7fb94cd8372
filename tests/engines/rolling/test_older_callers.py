"""Tests that the CLI and the IAM policy of 0.3.0 either work with this guard, or fail clearly.

Setups (see ``tests/crash/rolling/world.py``): ``static`` (one service per node at 0/100, static
membership), ``double`` (one service at 100/200), ``outside`` (another tool deploys), ``hold`` (a
failed deployment is held), ``tagged`` (every build moves the same image tag) and ``forced`` (a
moved tag is redeployed without a new revision). ``BOTH_SHAPES`` is the first two. Faults include
``CRASHES`` (new voters crash after 60 seconds). ``DIGEST`` is the good version's image. The first
argument of ``run`` and ``json`` is the expected exit code (1: failed or held, 4: refused or
unhealthy).

The periodic reconciler runs every 600 seconds.
"""

from dataclasses import replace

import pytest
from greenlet import getcurrent

from quorumshift.cli.commands import resume
from quorumshift.domain.deployment.progress import EndedBy
from quorumshift.domain.identity import Identity
from quorumshift.guard.decisions import legacy_records
from quorumshift.guard.model.record import DeploymentRecord, RecordStatus
from tests.adapters.aws.api import make_client_error
from tests.engines.rolling.scenarios import (
    BOTH_SHAPES,
    CRASHES,
    change_reports,
    cluster,
    list_subjects,
    list_voter_digests,
    push_and_deploy,
)
from tests.sample import DIGEST

pytestmark = pytest.mark.extended

__all__ = ["cluster"]


def deny_to_cli(cli, api, operation, action):
    """Deny the operation to commands, but not to the Lambda functions."""
    original = cli.world.aws.operations[api][operation]

    def denied(**request):
        if cli.world.functions.running[id(getcurrent())].state == "command":
            raise make_client_error("AccessDeniedException", action)
        return original(**request)

    cli.world.aws.operations[api][operation] = denied


def run_as_old_cli(cli, act):
    """Call ``act`` inside a command, with the CLI's deployments adapter."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(resume, "_run", lambda service, _: act(service.deployments) or 0)
        cli.run(0, "resume")


def stop_like_old_cli(deployments):
    """Do what ``stop`` does in 0.3.0: log the record, and deploy the previous revisions without
    pinning their tags."""
    record = legacy_records.as_logged(deployments.read_newest_record())
    failed_ids = tuple(target.id for target in record.targets.values())
    stopped = replace(
        record,
        status=RecordStatus.ROLLING_BACK,
        ended_by=EndedBy.REQUEST,
        failed_deployment_ids=failed_ids,
    )
    deployments.store.stream(DeploymentRecord, "deployments").write(stopped)
    for name, revision in record.before.items():
        if record.targets[name].revision != revision:
            deployments.fleet.deploy(name, revision)
        else:
            deployments.fleet.abandon(name)


def change_cluster_id(cli, name):
    """Make the nodes report this cluster ID, and wait for the periodic reconciler."""
    change_reports(cli, lambda report: replace(report, cluster=name))
    cli.wait(610)


@BOTH_SHAPES
@pytest.mark.parametrize("how", ["tagged", "forced"])
def test_stop_from_an_old_cli_restores_the_good_image_even_if_its_tag_has_moved(
    cluster, shape, how
):
    cli = cluster(f"{shape},outside,{how}")
    cli.wait(700)
    cli.somebody_deploys()
    cli.wait(120)
    assert list_voter_digests(cli).count(DIGEST) == 2  # the third voter is the canary
    run_as_old_cli(cli, stop_like_old_cli)
    cli.wait(1500)
    assert list_voter_digests(cli) == [DIGEST] * 3
    assert list_subjects(cli)[-1].startswith("rolled back")
    assert [push_and_deploy(cli, "fix")] * 3 == list_voter_digests(cli)


def test_stop_from_an_old_cli_rolls_back_a_held_deployment(cluster):
    cli = cluster("static,outside,tagged,hold", CRASHES)
    cli.wait(700)
    cli.somebody_deploys()
    cli.wait(120)
    cli.until_ended()
    assert list_subjects(cli)[-1].startswith("held")
    run_as_old_cli(cli, stop_like_old_cli)
    cli.wait(1500)
    assert list_voter_digests(cli) == [DIGEST] * 3


def test_accept_cluster_from_an_old_cli_covers_only_the_current_cluster_id(cluster):
    cli = cluster("static")
    change_cluster_id(cli, "one")
    change_cluster_id(cli, "two")
    cli.run(4, "verify")
    # In 0.3.0, `resume --accept-cluster` logs an empty identity.
    run_as_old_cli(cli, lambda one: one.store.stream(Identity, "identity").write(Identity()))
    cli.wait(610)
    cli.run(0, "verify")
    change_cluster_id(cli, "three")
    cli.run(4, "verify")


@pytest.mark.parametrize(
    "command", ["resume --accept-cluster --yes", "pause", "resume --skip baking --yes"]
)
@pytest.mark.parametrize("call", ["get_item", "put_item"])
def test_command_without_dynamodb_access_fails_with_the_missing_iam_action(cluster, command, call):
    cli, action = cluster("static,outside"), f"dynamodb:{call.title().replace('_', '')}"
    cli.somebody_deploys()
    cli.wait(120)
    deny_to_cli(cli, "dynamodb", call, action)
    assert action in cli.run(1, command)


def test_stop_works_without_permission_to_read_the_dynamodb_table(cluster):
    cli = cluster("static,outside,tagged")
    cli.somebody_deploys()
    cli.wait(120)
    deny_to_cli(cli, "dynamodb", "get_item", "dynamodb:GetItem")
    assert "dynamodb:GetItem" in cli.run(0, "stop --no-wait")
    cli.wait(1500)
    assert list_voter_digests(cli) == [DIGEST] * 3


def test_unlock_fails_without_permission_to_list_tasks(cluster):
    cli = cluster("static")
    deny_to_cli(cli, "ecs", "list_tasks", "ecs:ListTasks")
    assert "ecs:ListTasks" in cli.run(1, "unlock --all --yes")
