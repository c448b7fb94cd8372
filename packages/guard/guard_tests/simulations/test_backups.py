"""Tests the guard's scheduled snapshots, in the simulation.

``data`` fakes the server and S3: ``data.files`` is the bucket, and ``data.entries = 0`` shortens
the Raft log, as data loss would.

Setups (see ``packages/guard/guard_tests/crash/world.py``): ``static`` (one service per node at
0/100, static membership), ``joining`` (one service whose new nodes vote automatically), ``outside``
(another tool deploys), ``unbaked`` (no bake) and ``observes`` (observe-only mode). The first
argument of ``run`` and ``json`` is the expected exit code (2: invalid usage, 4: refused or
unhealthy).

The schedule fires at once and then every minute, and ``DAYS_KEPT`` is 2. ``data.entries`` starts
at 1,000, ``data.refuses`` makes snapshots fail, and ``data.seconds`` is how long one takes. In
``world``, ``service`` is ECS (``staying``: the tasks that aren't stopping), and ``watcher.wrong``
has the violated invariants, which fail the test unless cleared. ``message(TEXT)`` is the last
notification with TEXT in its subject. The periodic reconciler runs every 600 seconds.
"""

import re
from pathlib import Path

import pytest

from guard_tests.simulations.daily_snapshots import open_terminal_with_snapshots
from guard_tests.simulations.override_scenarios import hang_services
from quorumshift import registry
from tests.adapters.aws.api import make_client_error
from tests.crash.fake_snapshots import DAYS_KEPT, HOUR

pytestmark = pytest.mark.extended
OBSERVED = "static,observes"
FAILED, OVER = "the scheduled snapshot has failed", "no snapshot is missing"


def list_snapshot_subjects(cli):
    subjects = (subject for _, subject, _ in cli.world.aws.messages if "snapshot" in subject)
    return [subject.partition(": ")[2].removesuffix(" [not guarded]") for subject in subjects]


def test_snapshots_are_thinned_out_and_stay_out_of_the_action_log(tmp_path):
    with open_terminal_with_snapshots(tmp_path) as (cli, data):
        tasks = [*cli.world.service.staying]
        data.write_for(2 * HOUR + 180)
        assert len(data.files) == 14  # the last hour's, and one from the hour before
        assert "is 3 min old (saved every 5 min if the data changes)." in cli.run(0, "status")
        assert "snapshot" not in cli.run(0, "history --actions")
        assert list_snapshot_subjects(cli) == []
        assert [*cli.world.service.staying] == tasks


def test_no_snapshot_is_skipped_if_the_log_does_not_show_the_writes(tmp_path, monkeypatch):
    monkeypatch.setattr(registry.server_kind("etcd"), "logs_every_write", False)
    with open_terminal_with_snapshots(tmp_path) as (cli, data):
        cli.wait(660)
        assert len(data.files) == 3
    assert not registry.server_kind("nats").logs_every_write


def test_a_stray_copy_does_not_hide_how_old_the_latest_snapshot_is(tmp_path):
    with open_terminal_with_snapshots(tmp_path) as (cli, data):
        cli.wait(HOUR + 60)
        (latest,) = data.files
        data.upload("keep/year-end.db", [b"old"])
        assert "the latest is 1 h old" in cli.run(0, "status")
        assert cli.json(0, "recover")["byHand"]["snapshot"]["location"].endswith(latest)
        assert "copied at this time from elsewhere s3://snapshots/keep/" in cli.run(0, "snapshot")


def test_snapshots_do_not_expire_while_new_ones_fail(tmp_path):
    with open_terminal_with_snapshots(tmp_path, schedule_seconds=600) as (cli, data):
        cli.wait(60)
        first = data.backdate(*data.files, hours=24 * DAYS_KEPT + 1)
        data.refuses = True
        data.write_for(2 * HOUR)
        assert [*data.files] == [first]
        assert list_snapshot_subjects(cli) == [FAILED] * 2  # the alert, and a reminder
        data.refuses = False
        cli.wait(600)
        (second,) = data.files
        assert second > first


@pytest.mark.parametrize(
    "shape", [pytest.param("static", id="guarded"), pytest.param(OBSERVED, id="observe-only mode")]
)
def test_snapshot_failure_shows_in_status_alerts_after_more_attempts_and_resolves(tmp_path, shape):
    with open_terminal_with_snapshots(tmp_path, shape) as (cli, data):
        data.refuses = True
        cli.wait(900)
        status = cli.json(0, "status")["snapshots"]
        assert (status["newest"], list_snapshot_subjects(cli)) == (None, [])
        assert "refused it" in status["failure"]
        cli.wait(1800)
        assert "refused it" in cli.message(FAILED)
        data.refuses = False
        cli.wait(1200)
        assert list_snapshot_subjects(cli) == [FAILED, OVER]
        assert cli.json(0, "status")["snapshots"]["failure"] == ""


def test_hung_snapshot_is_reported_and_does_not_delay_the_periodic_reconciler(tmp_path):
    with open_terminal_with_snapshots(tmp_path) as (cli, data):
        data.seconds = 10 * HOUR
        cli.wait(HOUR - 60)
        runs = [run for run in cli.world.functions.invocations if run.state == "Keep"]
        assert len(runs) == 5  # `Keep`, the periodic reconciler, runs every ten minutes
        assert max(run.ended - run.began for run in runs) < 10
        assert "overdue" in cli.message(FAILED)
        assert not data.files


def test_snapshot_is_saved_as_soon_as_one_node_is_down(tmp_path):
    with open_terminal_with_snapshots(tmp_path) as (cli, data):
        data.write_for(60)
        hang_services(cli, "node-3")
        data.write_for(120)
        assert len(data.files) == 2


@pytest.mark.parametrize("then", ["accepted", "outgrows the old log"])
def test_last_snapshot_from_before_data_loss_does_not_expire(tmp_path, then):
    with open_terminal_with_snapshots(tmp_path) as (cli, data):
        cli.wait(700)
        (saved,) = data.files
        good = data.backdate(saved, hours=1000)
        data.upload(saved, [b"data"])
        data.backdate(saved, hours=1024)
        data.entries = 0
        cli.wait(600)
        data.upload("2027-01-15/forced-deployment.db", [b"none"])
        assert cli.json(4, "recover")["byHand"]["snapshot"]["location"].endswith(good)
        if then == "accepted":
            cli.run(0, "resume --accept-cluster --yes")
        else:
            data.entries = 2000
        cli.wait(120)
        kept, _, empty = data.files  # the oldest has expired, and `empty` is from after the loss
        assert kept == good
        assert "will not expire, because data may have been lost" in cli.run(0, "status")
        listing = cli.run(0, "recover")
        assert f"scheduled s3://snapshots/{empty}" in listing
        assert f"(data may have been lost after it) s3://snapshots/{good}" in listing
        choice = f"--snapshot s3://snapshots/{good}"
        warning = cli.run(0, f"recover --snapshot s3://snapshots/{empty}")
        assert "may have been taken after data was lost" in warning
        assert choice in warning
        steps = cli.run(0, f"recover {choice}")
        assert f"aws s3 cp s3://snapshots/{good} snapshot.db" in steps
        assert "quorumshift resume --accept-cluster" in steps
        assert "--yes" not in steps


def test_observe_only_recover_offers_the_good_snapshot_and_only_allowed_commands(
    tmp_path,
):
    with open_terminal_with_snapshots(tmp_path, OBSERVED) as (cli, data):
        cli.wait(700)
        (good,) = data.files
        data.entries = 0
        cli.wait(120)
        (caution,) = cli.json(0, "recover")["byHand"]["cautions"]
        assert caution.endswith(good)
        steps = cli.run(0, f"recover --snapshot s3://snapshots/{good}")
        assert re.findall(r"quorumshift (\w+) --", steps) == ["verify"]


def test_replacing_every_member_continues_the_series(tmp_path):
    with open_terminal_with_snapshots(tmp_path, "joining,outside,unbaked") as (cli, data):
        cli.wait(60)
        cli.somebody_deploys()
        cli.until_ended()
        data.write_for(600)
        series = [name.split("/")[1] for name in data.files if name.startswith("daily/")]
        assert len(series) > 1
        assert len(set(series)) == 1


def test_recover_has_no_steps_for_a_healthy_cluster_and_rejects_an_unknown_snapshot(tmp_path):
    with open_terminal_with_snapshots(tmp_path) as (cli, _):
        cli.wait(60)
        restore = cli.json(0, "recover")["byHand"]
        assert (restore["steps"], restore["cautions"]) == ([], [])
        assert "was not found among" in cli.run(2, "recover --snapshot s3://snapshots/x")
        hang_services(cli, "node-2", "node-3")
        cli.wait(60)
        assert "Restore a snapshot only if the data is lost" in cli.run(4, "recover")
        cli.world.watcher.wrong.clear()


def test_status_works_under_a_policy_that_cannot_list_the_bucket(tmp_path):
    def deny(**_):
        raise make_client_error("AccessDenied")

    with open_terminal_with_snapshots(tmp_path) as (cli, _):
        cli.world.aws.operations["s3"]["list_objects_v2"] = deny
        assert "you need s3:ListBucket" in cli.run(0, "status")


def test_after_a_rollback_recover_offers_the_snapshot_from_before_the_bad_version(tmp_path):
    with open_terminal_with_snapshots(tmp_path, "static,unbaked") as (cli, data):
        cli.wait(60)
        cli.somebody_deploys()
        cli.until_ended()
        cli.run(0, "rollback --yes")
        before, _ = (name for name in data.files if not name.startswith("daily/"))
        location = f"s3://snapshots/{before}"
        execution = Path(before).name.partition(".")[0]
        assert f"before deployment {execution} {location}" in cli.run(0, "recover")
        assert f"aws s3 cp {location}" in cli.run(0, f"recover --snapshot {location}")


def test_snapshots_continue_during_a_paused_deployment(tmp_path):
    with open_terminal_with_snapshots(tmp_path, "static,unbaked") as (cli, data):
        cli.wait(60)
        cli.somebody_deploys()
        cli.wait(5)
        cli.run(0, "pause")
        data.write_for(1200)
        assert cli.json(0, "status")["snapshots"]["ageSeconds"] <= 360
        cli.run(0, "resume --yes")
        cli.until_ended()
