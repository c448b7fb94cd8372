"""The daily snapshot, with the real functions and commands in the simulated world."""

import re

import pytest

from tests.adapters.aws.api import refusal
from tests.engines.rolling.override_scenarios import hang
from tests.engines.rolling.saving import DAYS_KEPT, HOUR, saving

pytestmark = pytest.mark.slow
OBSERVED = "static,observes"
FAILED, OVER = "the daily snapshot has failed", "no daily snapshot is missing"


def titles(at):
    subjects = (subject for _, subject, _ in at.world.aws.messages if "snapshot" in subject)
    return [subject.partition(": ")[2].removesuffix(" [not guarded]") for subject in subjects]


def wait_hours(at, hours):
    for _ in range(hours):
        at.wait(HOUR)


def test_one_is_saved_each_day_and_none_expires_while_they_fail(tmp_path):
    with saving(tmp_path) as (at, data):
        tasks = [*at.world.service.staying]
        wait_hours(at, 27)
        first, second = data.files
        assert "snapshot the latest is 3 h old (saved daily)." in at.run(0, "status")
        assert titles(at) == []
        data.refuses = True
        wait_hours(at, 24 * DAYS_KEPT)
        assert [*data.files] == [first, second]
        assert titles(at) == [FAILED] * 4
        data.refuses = False
        wait_hours(at, 2)
        (third,) = data.files
        assert third > second
        assert [*at.world.service.staying] == tasks


@pytest.mark.parametrize("shape", ["static", OBSERVED])
def test_a_failure_shows_at_once_is_reported_after_the_second_try_and_then_as_over(tmp_path, shape):
    with saving(tmp_path, shape) as (at, data):
        data.refuses = True
        at.wait(HOUR - 60)
        status = at.json(0, "status")["snapshots"]
        assert (status["newest"], titles(at)) == (None, [])
        assert "refused it" in status["failure"]
        at.wait(HOUR)
        assert "refused it" in at.message(FAILED)
        data.refuses = False
        at.wait(HOUR)
        assert titles(at) == [FAILED, OVER]
        assert at.json(0, "status")["snapshots"]["failure"] == ""


def test_a_snapshot_that_never_ends_delays_no_reconciler_and_is_reported(tmp_path):
    with saving(tmp_path) as (at, data):
        data.seconds = 10 * HOUR
        at.wait(2 * HOUR - 60)
        runs = [run for run in at.world.functions.invocations if run.state == "Keep"]
        assert len(runs) == 11
        assert max(run.ended - run.began for run in runs) < 10
        assert "overdue" in at.message(FAILED)
        assert not data.files


def test_a_cluster_with_a_node_down_is_saved(tmp_path):
    with saving(tmp_path) as (at, data):
        hang(at, "node-3")
        at.wait(60)
        assert len(data.files) == 1


@pytest.mark.parametrize("then", ["accepted", "outgrows the old log"])
def test_an_emptied_cluster_never_pushes_the_good_snapshot_out(tmp_path, then):
    with saving(tmp_path) as (at, data):
        at.wait(700)
        (good,) = data.files
        data.upload(good, [b"data"], age=1000 * HOUR)
        data.upload(f"{good}.older", [b"data"], age=1024 * HOUR)
        data.entries = 0
        at.wait(HOUR if then == "accepted" else 600)
        data.upload("2027-01-15/forced-deployment.db", [b"none"])
        assert at.json(4, "recover")["byHand"]["snapshot"]["location"].endswith(good)
        if then == "accepted":
            at.run(0, "resume --accept-cluster --yes")
        else:
            data.entries = 2000
        at.wait(HOUR)
        kept, _, empty = data.files
        assert kept == good
        assert "will not expire, because data may have been lost" in at.run(0, "status")
        choice = f"--snapshot s3://snapshots/{good}"
        said = at.run(0, "recover")
        assert all(
            text in said for text in (empty, "may have been taken after data was lost", choice)
        )
        assert f"aws s3 cp s3://snapshots/{good} snapshot.db" in at.run(0, f"recover {choice}")


def test_an_observing_guard_keeps_the_good_snapshot_and_advises_no_command_that_it_refuses(
    tmp_path,
):
    with saving(tmp_path, OBSERVED) as (at, data):
        at.wait(700)
        (good,) = data.files
        data.entries = 0
        at.wait(HOUR)
        (caution,) = at.json(0, "recover")["byHand"]["cautions"]
        assert caution.endswith(good)
        steps = at.run(0, f"recover --snapshot s3://snapshots/{good}")
        assert re.findall(r"quorumshift (\w+) --", steps) == ["verify"]


def test_new_members_continue_the_series(tmp_path):
    with saving(tmp_path, "joining,outside,unbaked") as (at, data):
        at.wait(60)
        at.somebody_deploys()
        at.until_ended()
        at.wait(HOUR)
        assert [name.startswith("daily/") for name in data.files] == [True, False]


def test_recover_prints_no_steps_for_a_sound_cluster_and_refuses_an_unknown_snapshot(tmp_path):
    with saving(tmp_path) as (at, _):
        at.wait(60)
        restore = at.json(0, "recover")["byHand"]
        assert (restore["steps"], restore["cautions"]) == ([], [])
        assert "was not found among" in at.run(2, "recover --snapshot s3://snapshots/x")
        hang(at, "node-2", "node-3")
        at.wait(60)
        assert "Restore a snapshot only if the data is lost" in at.run(4, "recover")
        at.world.watcher.wrong.clear()


def test_status_works_under_a_policy_that_cannot_list_the_bucket(tmp_path):
    def deny(**_):
        raise refusal("AccessDenied")

    with saving(tmp_path) as (at, _):
        at.world.aws.operations["s3"]["list_objects_v2"] = deny
        assert "you need s3:ListBucket" in at.run(0, "status")


def test_after_a_rollback_recover_offers_the_snapshot_from_before_the_bad_version(tmp_path):
    with saving(tmp_path, "static,unbaked") as (at, data):
        at.wait(60)
        at.somebody_deploys()
        at.until_ended()
        at.run(0, "rollback --yes")
        _, before, _ = data.files
        choice = f"--snapshot s3://snapshots/{before}"
        assert choice in at.run(0, "recover")
        assert f"aws s3 cp s3://snapshots/{before}" in at.run(0, f"recover {choice}")


def test_a_snapshot_that_waits_for_a_paused_deployment_says_so(tmp_path, monkeypatch):
    for name in ("backups.DUE_SECONDS", "backups.DAY_SECONDS"):
        monkeypatch.setattr(f"quorumshift.guard.decisions.{name}", 400)
    with saving(tmp_path, "static,unbaked") as (at, data):
        at.wait(60)
        at.somebody_deploys()
        at.wait(5)
        at.run(0, "pause")
        at.wait(6100)
        assert "A deployment delayed it" in at.message(FAILED)
        at.run(0, "resume --yes")
        at.until_ended()
        assert "A deployment delayed it" in at.run(0, "status")
        at.until(lambda: sum(name.startswith("daily/") for name in data.files) == 2)
        at.wait(10)
        assert "FAILED" not in at.run(0, "status")
