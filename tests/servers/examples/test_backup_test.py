"""With the starter, a release gets no traffic until it has restored the latest backup.

One language is enough for each scenario, because ``test_faulty_snapshots.py`` gives both packages
the same faults.

Each test runs this module as a program, because a process can hold only one simulated account.
"""

import subprocess
import sys
from pathlib import Path

import pytest

from quorumshift.adapters.access import Access
from quorumshift.adapters.aws.logs import SentMessageLog
from quorumshift.config.settings import evidence_group
from quorumshift.domain.cluster.warnings import NO_CHECKSUMS
from quorumshift.servers.http.control import HttpRaft
from quorumshift.servers.http.snapshots import HttpSnapshots
from tests.docs.blocks import ROOT
from tests.servers.examples import faulty_releases as releases
from tests.servers.examples.test_from_a_repository import run_canary
from tests.servers.examples.test_starter import (
    GUARDED,
    ROLLED_BACK,
    OwnService,
    install,
    stop_after_the_handover,
)
from tests.service_lifecycle.terminal import Terminal

USAGE, REFUSED = 2, 4
TRAFFIC_MOVED = "green 100%"
BUILDERS = {
    "hashicorp": releases.build_hashicorp_releases,
    "openraft": releases.build_openraft_releases,
    "no-checksums": releases.build_without_checksums,
}


@pytest.mark.slow
@pytest.mark.timeout(3600)
@pytest.mark.parametrize(
    ("scenario", "program", "engine"),
    [
        ("refuse_lossy_releases", "hashicorp", "codedeploy"),
        ("repair_spoiled_backups", "openraft", "ecs"),
        ("accept_the_loss", "hashicorp", "ecs"),
        ("keep_what_only_the_tasks_have", "hashicorp", "codedeploy"),
        ("report_a_lossy_recovery", "openraft", "codedeploy"),
        ("roll_back_from_a_lossy_writer", "openraft", "codedeploy"),
        ("refuse_a_lossy_reader_with_a_guard", "hashicorp", "rolling"),
        ("keep_uncompared_copies", "no-checksums", "codedeploy"),
    ],
)
def test_the_test_restore(scenario, program, engine, tmp_path):
    command = [sys.executable, "-m", __name__, scenario, program, engine, tmp_path]
    subprocess.run(command, cwd=ROOT, check=True)


def deploy(terminal, tag, exit_code=0, options=""):
    return terminal.run(f"quorumshift deploy --image {tag} --yes {options}", exit_code)


def assert_refused(terminal, tag, cause):
    output = deploy(terminal, tag, ROLLED_BACK)
    assert f"AfterInstall failed: {cause}" in output
    assert "--accept-data-loss" in output
    assert TRAFFIC_MOVED not in output
    return output


def refuse_lossy_releases(account, terminal):
    service = install(account, terminal)
    service.put("first")
    assert "No backup has passed a test restore yet" in terminal.run("quorumshift status")
    old_tasks = account.list_tasks().keys()
    with service.writing():
        assert_refused(terminal, releases.LOSSY_WRITER, "the new version would spoil every later")
        assert_refused(terminal, releases.LOSSY_READER, "the new version misreads s3://")
        assert_refused(terminal, releases.NEW_FORMAT, "the new version shares no checksum")
        assert old_tasks <= account.list_tasks().keys()
        assert "No backup has passed a test restore yet" in terminal.run("quorumshift snapshot")
        output = deploy(terminal, releases.HEALTHY)
    assert "each time with the original's checksum" in output
    assert TRAFFIC_MOVED in output
    assert service.get("first") == "paid"
    for command in ("status", "snapshot"):
        assert "was last restored successfully" in terminal.run(f"quorumshift {command}")


def spoil_backups(account, terminal):
    """Write a key that the running release leaves out of its snapshots."""
    service = install(account, terminal)
    service.put("first")
    service.put("rare")
    output = assert_refused(terminal, releases.HEALTHY, "the running version spoils its backups")
    assert "the-running-version-spoils-its-backups" in output
    assert service.get("rare") == "paid"
    return service


def repair_spoiled_backups(account, terminal):
    service = spoil_backups(account, terminal)
    with service.writing():
        assert run_canary(account) == "RolledBack"
    assert "the running version spoils its backups" in terminal.run(
        "quorumshift watch", ROLLED_BACK
    )
    with service.writing():
        assert "each time with the original's checksum" in deploy(terminal, releases.REPAIRING)
    assert (service.get("first"), service.get("rare")) == ("paid", "paid")


def accept_the_loss(account, terminal):
    service = spoil_backups(account, terminal)
    with service.writing():
        output = deploy(terminal, releases.HEALTHY, options="--accept-data-loss")
    assert "not test-restored, because of --accept-data-loss" in output
    assert "any data that the new tasks don't get from the old ones will be lost" in output
    assert (service.get("first"), service.get("rare")) == ("paid", None)
    assert "Data matches on 3 members" in terminal.run("quorumshift verify")

    service.put("rare")  # which the second release spoils too
    assert "--accept-data-loss" in terminal.run("quorumshift rollback --yes", ROLLED_BACK)
    terminal.run("quorumshift rollback --yes --to orders:1 --accept-data-loss")
    assert service.get("first") == "paid"


def roll_back_from_a_lossy_writer(account, terminal):
    """A lossy leader must not refill the old tasks, although its log starts after the first one
    left. The release first passes its tests because the key doesn't exist yet, and then because of
    the override."""
    terminal.edit_configuration({"deployment.termination_wait_minutes": 120})
    service = install(account, terminal)
    snapshots = HttpSnapshots(HttpRaft(8081), 8081, Access())

    def count_whole_copies(addresses):
        service.wait_until_whole()
        return sum(b"first" in b"".join(snapshots.snapshot(one, 60)) for one in addresses)

    with service.writing():
        old = stop_after_the_handover(service, terminal, key="first")
        terminal.run("quorumshift watch", ROLLED_BACK)
        assert count_whole_copies(old) == 3
        deploy(terminal, releases.LOSSY_WRITER, ROLLED_BACK, "--accept-data-loss")
        assert count_whole_copies(old) == 3


def refuse_a_lossy_reader_with_a_guard(account, terminal):
    """The guard runs no test, so the new node has to refuse the leader's snapshot. Then follow the
    manual's two ways past a running release that spoils its snapshots."""
    service = install(account, terminal)
    service.put("first")
    old_tasks = account.list_tasks().keys()
    with service.writing():
        output = deploy(terminal, releases.LOSSY_READER, ROLLED_BACK)
    assert "refused the leader's snapshot" in output.partition("Rolled back to")[2]
    assert "promote" not in output
    assert old_tasks <= account.list_tasks().keys()
    assert service.get("first") == "paid"

    service.put("rare")
    deploy(terminal, releases.REPAIRING)
    assert (service.get("first"), service.get("rare")) == ("paid", "paid")
    assert "share no checksum format" in deploy(terminal, releases.NEW_FORMAT)
    assert service.get("first") is None


def keep_what_only_the_tasks_have(account, terminal):
    """Neither a safety snapshot nor a final one may be trusted with data that it lacks."""
    terminal.edit_configuration({"environment.name": "staging"})  # which may be deleted
    service = install(account, terminal)
    service.put("first")
    location = terminal.run_for_json("quorumshift snapshot --save")[0]["snapshot"]["location"]
    service.put("rare")
    tasks = account.list_tasks()
    restore = f"quorumshift recover --snapshot {location} --overwrite --confirm orders"
    for command in (restore, "quorumshift uninstall --delete-service orders --yes"):
        assert "only in the tasks' memory" in terminal.run(command, REFUSED)
        assert (account.list_tasks(), service.get("rare")) == (tasks, "paid")
    terminal.run(f"{restore} --accept-data-loss")
    assert (service.get("first"), service.get("rare")) == ("paid", None)
    service.wait_until_whole()

    fix = f"quorumshift deploy --image {releases.HEALTHY} --yes --no-snapshot"
    assert "requires --allow-degraded" in terminal.run(fix, USAGE)
    assert "SaveSnapshot" not in terminal.run(f"{fix} --ignore-firing-alarms")
    assert "The final snapshot is" in terminal.run(
        "quorumshift uninstall --delete-service orders --yes"
    )


def report_a_lossy_recovery(account, terminal):
    service = install(account, terminal)
    for key, exit_code in (("first", 0), ("rare", 1)):
        service.put(key)
        terminal.run("quorumshift snapshot --save")
        service.lose_tasks(3)
        output = terminal.run("quorumshift recover --confirm orders", exit_code)
        assert ("DATA IS MISSING OR WRONG" in output) is bool(exit_code)
        service.wait_until_whole()
    assert (service.get("first"), service.get("rare")) == ("paid", None)


def keep_uncompared_copies(account, terminal):
    """Follow the advice of the failed installation, which gives the file of an existing server."""
    output = terminal.run("quorumshift install --yes", 1)
    assert "does not implement POST /raft/checksum" in output
    assert "remove raft.checksums" in output
    service = OwnService(account)
    terminal.edit_configuration({"raft.checksums": False})
    terminal.run("quorumshift install --yes")
    service.put("first")

    tasks = account.list_tasks().keys()
    assert run_canary(account) == "Skipped"
    assert account.list_tasks().keys() == tasks
    assert "the server has no checksums" in terminal.run("quorumshift watch", REFUSED)
    # The alert is sent only once, perhaps before the mailbox subscribed, so read its record.
    service.fire(service.names.reconciler)
    sent = SentMessageLog(account.world.client("logs"), evidence_group("orders"))
    assert sent.was_sent(NO_CHECKSUMS)
    assert "canary and zone rebalancing won't run" in terminal.run("quorumshift status")

    output = deploy(terminal, "v2")
    assert "not test-restored, because" in output
    assert "does not implement POST /raft/test-restore" in output
    assert service.get("first") == "paid"


def main(scenario, program, engine, folder):
    from tests.service_lifecycle.empty_account import EmptyAccount  # slow to import
    from tests.service_lifecycle.service import SETTINGS

    command = BUILDERS[program]()
    terminal = Terminal(folder)
    terminal.install_quorumshift()
    terminal.run("git init --quiet && git remote add origin git@github.com:acme/orders.git")
    terminal.run("quorumshift init --server http --email a@example.com")
    waits = ("deployment.", "raft.", "trial.", "alarms.")
    settings = {key: value for key, value in SETTINGS.items() if key.startswith(waits)}
    if engine == "ecs":
        del settings["deployment.termination_wait_minutes"]
        settings |= {"deployment.engine": "ecs", "deployment.config": "blue-green"}
    if engine == "rolling":
        terminal.file.write_text(GUARDED)
        settings = {
            "deployment.node_minutes": 1,
            "deployment.node_bake_seconds": 0,
            "raft.stabilisation_seconds": 1,
            "raft.checksums": True,
        }
    terminal.edit_configuration(settings)
    with EmptyAccount(terminal, command=(command,)) as account:
        client = account.world.client
        client("ecr").create_repository(repositoryName="orders", imageTagMutability="IMMUTABLE")
        client("iam").create_open_id_connect_provider(
            Url="https://token.actions.githubusercontent.com", ClientIDList=["sts.amazonaws.com"]
        )
        for version in range(1, 7):
            account.push_image(f"v{version}")
        globals()[scenario](account, terminal)


if __name__ == "__main__":
    main(*sys.argv[1:4], Path(sys.argv[4]))
