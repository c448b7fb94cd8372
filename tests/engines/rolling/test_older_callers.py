"""Somebody still has the command or the IAM policy of 0.3.0. It works, or fails aloud."""

from dataclasses import replace

import pytest
from greenlet import getcurrent

from quorumshift.cli.commands import resume
from quorumshift.domain.deployment.progress import EndedBy
from quorumshift.guard.decisions import legacy_records
from quorumshift.guard.model.journals import Identity
from quorumshift.guard.model.record import DeploymentRecord, RecordStatus
from tests.adapters.aws.api import refusal
from tests.engines.rolling.scenarios import (
    BOTH,
    CRASHES,
    change_reports,
    cluster,
    deploys,
    digests,
    subjects,
)
from tests.sample import DIGEST

pytestmark = pytest.mark.extended

__all__ = ["cluster"]


def deny(at, api, operation, action):
    """Only to commands."""
    answer = at.world.aws.operations[api][operation]

    def denied(**given):
        if at.world.functions.running[id(getcurrent())].state == "command":
            raise refusal("AccessDeniedException", action)
        return answer(**given)

    at.world.aws.operations[api][operation] = denied


def as_old_command(at, act):
    """Run ``act`` with the deployments that a command sees."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(resume, "_run", lambda service, _: act(service.deployments) or 0)
        at.run(0, "resume")


def old_stop(deployments):
    """It logs the record, and deploys the revisions from before, with their tags."""
    record = legacy_records.as_logged(deployments.read_newest_record())
    bad = tuple(one.id for one in record.targets.values())
    stopped = replace(
        record,
        status=RecordStatus.ROLLING_BACK,
        ended_by=EndedBy.REQUEST,
        failed_deployment_ids=bad,
    )
    deployments.store.stream(DeploymentRecord, "deployments").write(stopped)
    for name, revision in record.before.items():
        if record.targets[name].revision != revision:
            deployments.fleet.deploy(name, revision)
        else:
            deployments.fleet.abandon(name)


def another_cluster(at, name):
    change_reports(at, lambda report: replace(report, cluster=name))
    at.wait(610)


@BOTH
@pytest.mark.parametrize("how", ["tagged", "forced"])
def test_an_old_stop_brings_the_good_image_back_although_its_tag_has_moved(cluster, shape, how):
    at = cluster(f"{shape},outside,{how}")
    at.wait(700)
    at.somebody_deploys()
    at.wait(120)
    assert digests(at).count(DIGEST) == 2
    as_old_command(at, old_stop)
    at.wait(1500)
    assert digests(at) == [DIGEST] * 3
    assert subjects(at)[-1].startswith("rolled back")
    assert [deploys(at, "fix")] * 3 == digests(at)


def test_an_old_stop_rolls_a_held_deployment_back(cluster):
    at = cluster("static,outside,tagged,hold", CRASHES)
    at.wait(700)
    at.somebody_deploys()
    at.wait(120)
    at.until_ended()
    assert subjects(at)[-1].startswith("held")
    as_old_command(at, old_stop)
    at.wait(1500)
    assert digests(at) == [DIGEST] * 3


def test_an_old_command_accepts_one_cluster_and_not_the_next(cluster):
    at = cluster("static")
    another_cluster(at, "one")
    another_cluster(at, "two")
    at.run(4, "verify")
    as_old_command(at, lambda one: one.store.stream(Identity, "identity").write(Identity()))
    at.wait(610)
    at.run(0, "verify")
    another_cluster(at, "three")
    at.run(4, "verify")


@pytest.mark.parametrize(
    "command", ["resume --accept-cluster --yes", "pause", "resume --skip baking --yes"]
)
@pytest.mark.parametrize("call", ["get_item", "put_item"])
def test_a_command_that_may_not_use_the_table_fails_and_names_the_action(cluster, command, call):
    at, action = cluster("static,outside"), f"dynamodb:{call.title().replace('_', '')}"
    at.somebody_deploys()
    at.wait(120)
    deny(at, "dynamodb", call, action)
    assert action in at.run(1, command)


def test_a_stop_works_without_the_right_to_read_the_table(cluster):
    at = cluster("static,outside,tagged")
    at.somebody_deploys()
    at.wait(120)
    deny(at, "dynamodb", "get_item", "dynamodb:GetItem")
    assert "dynamodb:GetItem" in at.run(0, "stop --no-wait")
    at.wait(1500)
    assert digests(at) == [DIGEST] * 3


def test_an_unlock_that_may_not_list_the_tasks_fails(cluster):
    at = cluster("static")
    deny(at, "ecs", "list_tasks", "ecs:ListTasks")
    assert "ecs:ListTasks" in at.run(1, "unlock --all --yes")
