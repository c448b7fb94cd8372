"""Tests the guard's daily snapshots, in the simulation.

``data`` fakes the server and S3: ``data.files`` is the bucket, and ``data.entries = 0`` shortens
the Raft log, as data loss would.

Setups (see ``tests/crash/rolling/world.py``): ``static`` (one service per node at 0/100, static
membership), ``joining`` (one service whose new nodes vote automatically), ``outside`` (another tool
deploys), ``unbaked`` (no bake) and ``observes`` (observe-only mode). The first argument of ``run``
and ``json`` is the expected exit code (2: invalid usage, 4: refused or unhealthy).

The snapshot schedule fires at once and then hourly, and ``DAYS_KEPT`` is 2. ``data.entries`` starts
at 1,000, ``data.refuses`` makes snapshots fail, and ``data.seconds`` is how long one takes. In
``world``, ``service`` is ECS (``staying``: the tasks that aren't stopping), and ``watcher.wrong``
has the violated invariants, which fail the test unless cleared. ``message(TEXT)`` is the last
notification with TEXT in its subject. The periodic reconciler runs every 600 seconds.
"""

import re
from pathlib import Path

import pytest

from quorumshift.domain.snapshots import backups
from tests.adapters.aws.api import make_client_error
from tests.engines.rolling.daily_snapshots import DAYS_KEPT, HOUR, open_terminal_with_snapshots
from tests.engines.rolling.override_scenarios import hang_services

pytestmark = pytest.mark.extended
OBSERVED = "static,observes"
FAILED, OVER = "the daily snapshot has failed", "no daily snapshot is missing"


def list_snapshot_subjects(cli):
    subjects = (subject for _, subject, _ in cli.world.aws.messages if "snapshot" in subject)
    return [subject.partition(": ")[2].removesuffix(" [not guarded]") for subject in subjects]


def wait_hours(cli, hours):
    for _ in range(hours):
        cli.wait(HOUR)


def test_snapshots_are_saved_daily_and_do_not_expire_while_new_ones_fail(tmp_path):
    with open_terminal_with_snapshots(tmp_path) as (cli, data):
        tasks = [*cli.world.service.staying]
        wait_hours(cli, 27)
        first, second = data.files
        assert "snapshot the latest is 3 h old (saved daily)." in cli.run(0, "status")
        assert list_snapshot_subjects(cli) == []
        data.refuses = True
        wait_hours(cli, 24 * DAYS_KEPT)
        assert [*data.files] == [first, second]
        # The alert, and reminders after gaps of 1, 4 and 16 hours.
        assert list_snapshot_subjects(cli) == [FAILED] * 4
        data.refuses = False
        wait_hours(cli, 2)
        (third,) = data.files
        assert third > second
        assert [*cli.world.service.staying] == tasks


@pytest.mark.parametrize(
    "shape", [pytest.param("static", id="guarded"), pytest.param(OBSERVED, id="observe-only mode")]
)
def test_snapshot_failure_shows_in_status_alerts_after_two_attempts_and_resolves(tmp_path, shape):
    with open_terminal_with_snapshots(tmp_path, shape) as (cli, data):
        data.refuses = True
        cli.wait(HOUR - 60)
        status = cli.json(0, "status")["snapshots"]
        assert (status["newest"], list_snapshot_subjects(cli)) == (None, [])
        assert "refused it" in status["failure"]
        cli.wait(HOUR)
        assert "refused it" in cli.message(FAILED)
        data.refuses = False
        cli.wait(HOUR)
        assert list_snapshot_subjects(cli) == [FAILED, OVER]
        assert cli.json(0, "status")["snapshots"]["failure"] == ""


def test_hung_snapshot_is_reported_and_does_not_delay_the_periodic_reconciler(tmp_path):
    with open_terminal_with_snapshots(tmp_path) as (cli, data):
        data.seconds = 10 * HOUR
        cli.wait(2 * HOUR - 60)
        runs = [run for run in cli.world.functions.invocations if run.state == "Keep"]
        assert len(runs) == 11  # `Keep`, the periodic reconciler, runs every ten minutes
        assert max(run.ended - run.began for run in runs) < 10
        assert "overdue" in cli.message(FAILED)
        assert not data.files


def test_snapshot_is_saved_while_one_node_is_down(tmp_path):
    with open_terminal_with_snapshots(tmp_path) as (cli, data):
        hang_services(cli, "node-3")
        cli.wait(60)
        assert len(data.files) == 1


@pytest.mark.parametrize("then", ["accepted", "outgrows the old log"])
def test_last_snapshot_from_before_data_loss_does_not_expire(tmp_path, then):
    with open_terminal_with_snapshots(tmp_path) as (cli, data):
        cli.wait(700)
        (good,) = data.files
        data.upload(good, [b"data"], age=1000 * HOUR)
        data.upload(f"{good}.older", [b"data"], age=1024 * HOUR)
        data.entries = 0
        cli.wait(HOUR if then == "accepted" else 600)
        data.upload("2027-01-15/forced-deployment.db", [b"none"])
        assert cli.json(4, "recover")["byHand"]["snapshot"]["location"].endswith(good)
        if then == "accepted":
            cli.run(0, "resume --accept-cluster --yes")
        else:
            data.entries = 2000
        cli.wait(HOUR)
        kept, _, empty = data.files  # `.older` has expired, and `empty` is from after the loss
        assert kept == good
        assert "will not expire, because data may have been lost" in cli.run(0, "status")
        listing = cli.run(0, "recover")
        assert f"daily s3://snapshots/{empty}" in listing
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
        cli.wait(HOUR)
        (caution,) = cli.json(0, "recover")["byHand"]["cautions"]
        assert caution.endswith(good)
        steps = cli.run(0, f"recover --snapshot s3://snapshots/{good}")
        assert re.findall(r"quorumshift (\w+) --", steps) == ["verify"]


def test_replacing_every_member_does_not_trigger_another_daily_snapshot(tmp_path):
    """The second file is the deployment's own snapshot."""
    with open_terminal_with_snapshots(tmp_path, "joining,outside,unbaked") as (cli, data):
        cli.wait(60)
        cli.somebody_deploys()
        cli.until_ended()
        cli.wait(HOUR)
        assert [name.startswith("daily/") for name in data.files] == [True, False]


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
        _, before, _ = data.files  # daily, before the deployment, and before the rollback
        location = f"s3://snapshots/{before}"
        assert f"before deployment {Path(before).stem} {location}" in cli.run(0, "recover")
        assert f"aws s3 cp {location}" in cli.run(0, f"recover --snapshot {location}")


def test_snapshot_delayed_by_a_paused_deployment_is_reported_with_that_reason(
    tmp_path, monkeypatch
):
    for name in ("DUE_SECONDS", "DAY_SECONDS"):
        monkeypatch.setattr(backups, name, 400)
    with open_terminal_with_snapshots(tmp_path, "static,unbaked") as (cli, data):
        cli.wait(60)
        cli.somebody_deploys()
        cli.wait(5)
        cli.run(0, "pause")
        cli.wait(6100)
        assert "A deployment or a restore delayed it" in cli.message(FAILED)
        cli.run(0, "resume --yes")
        cli.until_ended()
        assert "A deployment or a restore delayed it" in cli.run(0, "status")
        cli.until(lambda: sum(name.startswith("daily/") for name in data.files) == 2)
        cli.wait(10)
        assert "FAILED" not in cli.run(0, "status")
