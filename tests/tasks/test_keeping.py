"""The periodic reconciler, run by run: what it repairs, and that it reports what it cannot guard.

``tests/workflows/test_kept.py`` has it over hours.
"""

from __future__ import annotations

import json
from dataclasses import replace
from types import SimpleNamespace

import pytest
from botocore.exceptions import ClientError

from quorumshift.cli import service as cluster
from quorumshift.cli.commands import status
from quorumshift.cli.views import Views
from quorumshift.domain.cluster.state import parse_cluster_state
from quorumshift.domain.errors import ChangeRefused, MissingResource, Transient
from quorumshift.domain.recovery.periodic import EVERY_SECONDS, GRACE_SECONDS
from quorumshift.report.pages import status_page
from tasks.wiring import wiring
from tests.crash.scripted import B1, B2, B3, BLUE, DENIED, DEPLOYMENT, DOWN, G1
from tests.sample import DEFINITION, SETTINGS

WHOLE = SETTINGS.policy.lock_minutes
PROTECT = "ecs.update_task_protection"


def keep(world):
    return world.call("Keep")


def counted(capsys):
    """The data points of the alarm's metric."""
    lines = [json.loads(one) for one in capsys.readouterr().out.splitlines() if "_aws" in one]
    for line in lines:
        (described,) = line["_aws"]["CloudWatchMetrics"]
        assert described["Metrics"][0]["Name"] == "GuardGaps"
        assert line["Service"] == "sample"
    return [line["GuardGaps"] for line in lines]


def orphan(world, ago=GRACE_SECONDS):
    """A deployment whose execution and handover have died, so many seconds ago."""
    world.deploy()
    world.hook()
    for one in world.machines.all.values():
        world.machines.stop(one, "FAILED")
    world.sleep(ago)


def foreign(world, *, hooked):
    world.engine.create("by hand", f"{DEFINITION}11", ignores_alarms=False)
    world.reach("BeforeInstall")
    if hooked:
        world.hook()
    world.reach("AfterInstall")


def test_it_leaves_alone_what_the_execution_or_the_watchdog_looks_after(world):
    orphan(world, ago=GRACE_SECONDS - 1)
    assert keep(world) == {"deeds": [], "failed": [], "news": [], "gaps": []}
    for one in world.machines.all.values():
        one.status, one.stopped = "RUNNING", None
    world.sleep(GRACE_SECONDS)
    assert keep(world)["deeds"] == []
    assert world.messages == []


@pytest.mark.parametrize("mark", ["]", " a-word-of-a-later-release]"])
def test_a_deployment_that_nobody_follows_is_answered_and_stopped(world, mark):
    orphan(world)
    world.deployment.description = world.deployment.description.replace("]", mark)
    kept = keep(world)
    assert kept["deeds"] == ["hold", "answer", "stop"]
    assert world.heard == "Failed"
    assert world.locked == {B1, B2}
    (message,) = world.messages
    assert " ".join(kept["news"]) in " ".join(message.split())


@pytest.mark.parametrize("error", [Transient, ChangeRefused])
def test_an_action_that_fails_does_not_hold_up_the_next(world, error):
    orphan(world)
    world.answer(PROTECT, error("not now"))
    kept = keep(world)
    assert kept["deeds"] == ["answer", "stop"]
    assert kept["failed"] == ["hold: not now"]


def test_between_deployments_locks_are_renewed_or_released_without_a_message(world):
    world.lock(B1, minutes=60)
    world.service.scale(4)
    world.sleep(20)
    world.lock(G1, minutes=60)
    assert keep(world)["deeds"] == ["renew", "letGo", "reconcile"]
    assert world.locked == {B1}
    assert world.minutes_locked(B1) == WHOLE
    assert world.messages == []


@pytest.mark.parametrize(
    "begin",
    [
        lambda w: w.machines.start("handover", "d-9-green", "{}"),
        lambda w: w.engine.create("by hand", f"{DEFINITION}11", ignores_alarms=False),
    ],
    ids=["a-handover", "a-deployment"],
)
def test_a_lock_stays_if_something_has_begun_since_the_observation(world, begin):
    world.service.scale(4)
    world.sleep(20)
    world.lock(G1, minutes=60)
    observe = world.raft.observe
    world.raft.observe = lambda addresses: (begin(world), observe(addresses))[1]
    keep(world)
    assert G1 in world.locked


def test_without_reconcile_only_our_own_old_locks_are_released(world):
    world.configure(policy=replace(SETTINGS.policy, reconcile=False))
    world.lock(B1, B2, minutes=WHOLE)
    world.service.lock(world.task(B3), world.hub.now + 600 * 60)
    assert "letGo" not in keep(world)["deeds"], "they are new"
    world.sleep(EVERY_SECONDS)
    moving = world.machines.start("handover", "reconcile-1", "{}")
    assert "letGo" not in keep(world)["deeds"]
    world.machines.stop(moving)
    assert "letGo" in keep(world)["deeds"]
    assert world.locked == {B3}
    assert world.minutes_locked(B3) == 600 - EVERY_SECONDS // 60


@pytest.mark.parametrize("desired", [0, 1, 2])
def test_too_few_tasks_are_reported_once_a_day_and_counted_until_they_are_enough(
    world, capsys, desired
):
    world.lock(*BLUE, minutes=48 * 60)
    for hours, tasks in ((0, desired), (1, desired), (24, desired), (0, 3)):
        world.service.scale(tasks)
        world.sleep(hours * 3600)
        keep(world)
    assert [bool(gaps) for gaps in counted(capsys)] == [True, True, True, False]
    assert ["2027-01-17 08:00 UTC" in message for message in world.messages] == [True, True]


def test_a_renewal_that_is_refused_is_reported_with_the_end_of_the_locks(world):
    world.lock(*BLUE, minutes=240)
    world.answer(PROTECT, DENIED)
    keep(world)
    (message,) = world.messages
    assert "2027-01-15 12:00 UTC" in message


def test_an_action_that_fails_once_is_repeated_without_a_message(world):
    world.lock(*BLUE, minutes=240)
    mend = world.answer(PROTECT, lambda **_: mend() or DOWN)
    assert keep(world)["gaps"] == []
    assert world.messages == []
    assert world.minutes_locked(B1) == WHOLE


@pytest.mark.parametrize(("answer", "error"), [(DOWN, Transient), (DENIED, ClientError)])
@pytest.mark.parametrize(("before", "after"), [(60, WHOLE), (WHOLE - 5, WHOLE - 5)])
def test_a_run_that_fails_is_reported_and_still_renews_old_locks(
    world, capsys, answer, error, before, after
):
    world.lock(*BLUE, minutes=before)
    world.answer("codedeploy.list_deployments", answer)
    with pytest.raises(error):
        keep(world)
    assert len(world.messages) == 1
    assert counted(capsys) == [1]
    assert world.minutes_locked(B1) == after


def test_a_service_that_is_not_created_yet_is_no_gap(world):
    world.answer("ecs.describe_services", {"services": []})
    with pytest.raises(MissingResource):
        keep(world)
    assert world.messages == []


def test_a_message_is_sent_by_the_next_run_if_sns_fails_and_does_not_need_the_logs(world):
    world.lock(*BLUE, minutes=WHOLE)
    world.service.scale(1)
    mend = world.answer("sns.publish", DOWN)
    with pytest.raises(Transient):
        keep(world)
    mend()
    keep(world)
    assert len(world.messages) == 1
    for call in ("logs.get_log_events", "logs.create_log_stream"):
        world.answer(call, DOWN)
    keep(world)
    assert len(world.messages) == 2


@pytest.mark.parametrize("hooked", [False, True])
def test_a_foreign_deployment_is_stopped_unless_it_has_our_hooks(world, hooked):
    foreign(world, hooked=hooked)
    assert world.call("Observe", {"deploymentId": DEPLOYMENT})["unguarded"] == (
        "" if hooked else DEPLOYMENT
    )
    assert keep(world)["gaps"] == []
    assert world.deployment.stopped == (not hooked)
    assert len(world.messages) == int(not hooked)


def test_our_deployment_is_not_foreign_while_its_execution_is_not_listed(world):
    world.deploy("AfterInstall")
    world.answer("stepfunctions.list_executions", {"executions": []})
    keep(world)
    assert world.deployment.stopped is False
    assert world.messages == []


def test_a_quorum_that_is_lost_during_a_foreign_deployment_is_reported_once(world):
    foreign(world, hooked=True)
    world.lose(B2, B3)
    world.sleep(3)
    keep(world)
    keep(world)
    (message,) = world.messages
    assert "quorumshift recover" in message


def test_records_that_cannot_be_read_are_reported(world):
    world.lock(*BLUE, minutes=WHOLE)
    world.task(B2).tags = {"quorumshift:lock:1": "ends:tomorrow"}
    world.aws.tags["quorumshift:suspended:d-0"] = "was:i"
    keep(world)
    (message,) = world.messages
    assert all(part in message for part in ("quorumshift:lock:1", B2, "quorumshift:suspended:d-0"))


def test_status_shows_the_gaps(world, monkeypatch):
    foreign(world, hooked=False)
    world.service.desired, w = 1, wiring()

    def made(self, _):
        self.policy, self.dialect = w.policy, w.dialect
        self._function = SimpleNamespace(
            look=lambda one: parse_cluster_state(world.call("Observe", {"deploymentId": one}))
        )

    monkeypatch.setattr(cluster.Cluster, "__init__", made)
    monkeypatch.setattr(w, "views", Views(w), raising=False)
    found, _, _ = status.look_at_cluster(w, w.deployments.describe(DEPLOYMENT))
    assert [gap["code"] for gap in found["gaps"]] == [f"no-hooks-{DEPLOYMENT}", "too-few-tasks"]
    rest = dict.fromkeys(("service", "deployment", "execution", "last"))
    serving = {"taskDefinition": "sample:11", "image": "", "users": ""}
    assert "unguarded" in status_page({**found, **rest, "serving": serving})
