"""A team's own service, installed from the starter, keeps its data.

Each test runs this module as a program, because a process can hold only one simulated account.
"""

import contextlib
import re
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from quorumshift.adapters.access import Access
from quorumshift.adapters.connection import CallFailed
from quorumshift.adapters.http import post
from quorumshift.servers.http.control import HttpRaft
from quorumshift.servers.http.snapshots import HttpSnapshots
from tests.docs.blocks import ROOT
from tests.servers.examples.planted import build_with_bugs
from tests.servers.examples.programs import build_hashicorp, build_openraft
from tests.service_lifecycle.terminal import Terminal
from tests.service_lifecycle.test_backups import Service
from tests.service_lifecycle.test_outages import wait_until

EXAMPLES = {"hashicorp": build_hashicorp, "openraft": build_openraft}
ROLLED_BACK = 3
GUARDED = """
format = 4
service = { name = "orders", port = 8080, health_path = "/health", image_tag = "v1" }
notifications.email = "on-call@example.com"
discovery.cloud_map = "orders.internal"
deployment.engine = "rolling"

[raft]
dialect = "http"
port = 8081
peer_port = 7000
bootstrap_port = 2381
recovery_port = 2381
snapshot_days = 30
"""


@pytest.mark.slow
@pytest.mark.timeout(3600)
@pytest.mark.parametrize(
    ("scenario", "program", "engine"),
    [
        ("survive_disasters", "openraft", "codedeploy"),
        ("survive_disasters", "hashicorp", "rolling"),
        ("reject_a_bad_leader", "version 2 fails as the leader", "codedeploy"),
        ("roll_back_late", "hashicorp", "codedeploy"),
        ("protect_the_rollback", "version 1 misreads version 2's snapshots", "codedeploy"),
        ("free_a_stranded_rollback", "version 1 misreads version 2's snapshots", "codedeploy"),
        ("deploy_a_minimal_server", "no snapshots + no page at the root", "codedeploy"),
    ],
)
def test_the_starter(scenario, program, engine, tmp_path):
    command = [sys.executable, "-m", __name__, scenario, program, engine, tmp_path]
    subprocess.run(command, cwd=ROOT, check=True)


class OwnService(Service):
    """The installed service, with a client of the examples' API."""

    def call(self, method, key, **body):
        """Return the first task's successful response."""
        responses = []

        def attempt():
            for task in self.list_running():
                with contextlib.suppress(CallFailed):
                    response = post(task.address, 8080, f"/kv/{key}", body, 10, method=method)
                    if response.ok:
                        responses.append(response.body)
                        return True
            return False

        wait_until(attempt, f"{method} {key}")
        return responses[0]

    def put(self, key, value="paid"):
        self.call("PUT", key, value=value)

    def get(self, key):
        return self.call("GET", key)["value"]

    @contextlib.contextmanager
    def writing(self):
        """Keep writing in the background."""
        done = threading.Event()

        def write():
            while not done.wait(0.02):
                self.put("busy", str(time.monotonic_ns()))

        with ThreadPoolExecutor(1) as pool:
            writer = pool.submit(write)
            try:
                yield
            finally:
                done.set()
            writer.result()

    @contextlib.contextmanager
    def writing_until_refused(self, prefix):
        """Write new keys to the leader, and yield the list of those that it has acknowledged."""
        statuses = {
            task.address: post(task.address, 8081, "/raft/status", {}, 10, method="GET").body
            for task in self.list_running()
        }
        (leader,) = (address for address, one in statuses.items() if one["id"] == one["leader"])
        keys, done = [], threading.Event()

        def write():
            with contextlib.suppress(CallFailed):
                while not done.wait(0.02):
                    key = f"{prefix}-{len(keys)}."
                    body = {"value": "paid"}
                    if not post(leader, 8080, f"/kv/{key}", body, 10, method="PUT").ok:
                        return
                    status = post(leader, 8081, "/raft/status", {}, 10, method="GET").body
                    if (status.get("hold") or {}).get("paused"):
                        return  # it may have forwarded this write to a restored cluster
                    keys.append(key)

        with ThreadPoolExecutor(1) as pool:
            writer = pool.submit(write)
            try:
                wait_until(lambda: keys, "a write")
                yield keys
            finally:
                done.set()
            writer.result()

    def list_running(self):
        return [task for task in self.account.ecs.tasks() if task.pid]

    def lose_tasks(self, count):
        lost = {task.arn for task in self.list_running()[:count]}
        for arn in lost:
            self.account.ecs.kill(arn)
        wait_until(lambda: len(self.account.list_tasks().keys() - lost) == 3, "new tasks")

    def wait_until_whole(self):
        def is_whole():
            self.fire(self.names.reconciler)
            return list(self.account.list_tasks().values()) == [True] * 3

        wait_until(is_whole, "three locked voters")

    def follow_the_alert(self, terminal, text):
        command = self.wait_for_alert(rf"{text}.*?(quorumshift recover( --\w+ [\w-]+)*)")[1]
        output = terminal.run(f"{command} --confirm orders")
        assert "etcd" not in output
        self.wait_until_whole()


def install(account, terminal):
    output = terminal.run("quorumshift install --yes")
    assert "NO BACKUP" not in output
    return OwnService(account)


def survive_disasters(account, terminal):
    service = install(account, terminal)
    service.put("first")
    service.lose_tasks(2)
    service.follow_the_alert(terminal, "1 of 3 voters responded")
    assert service.get("first") == "paid"

    service.put("second")
    service.fire(service.names.backup)
    service.lose_tasks(3)
    service.follow_the_alert(terminal, "no task has the cluster's data")
    assert (service.get("first"), service.get("second")) == ("paid", "paid")

    undo_a_restore(service, terminal)
    assert "Data matches on 3 members" in terminal.run("quorumshift verify")
    uninstall_under_writes(service, terminal)


def undo_a_restore(service, terminal):
    """An undone restore has every write of a steady client."""
    service.put("second", "overwritten")
    location = terminal.run_for_json("quorumshift snapshot")[0]["snapshot"]["location"]
    with service.writing_until_refused("before-restore") as keys:
        output = terminal.run(
            f"quorumshift recover --snapshot {location} --overwrite --confirm orders"
        )
    assert service.get("second") == "paid"
    service.wait_until_whole()
    undo = re.search("quorumshift recover .* --overwrite", output.partition("To undo")[2])[0]
    terminal.run(f"{undo} --confirm orders")
    assert {service.get(key) for key in keys} == {"paid"}
    service.wait_until_whole()


def uninstall_under_writes(service, terminal):
    """The final snapshot has every write of a steady client."""
    with service.writing_until_refused("before-uninstall") as keys:
        removal = terminal.run_for_json("quorumshift uninstall --yes --delete-service orders")
    bucket, _, name = removal["snapshot"].removeprefix("s3://").partition("/")
    final = service.account.world.client("s3").get_object(Bucket=bucket, Key=name)["Body"].read()
    assert [key for key in keys if key.encode() not in final] == []


def reject_a_bad_leader(account, terminal):
    """The starter has no trial path, and there is no traffic that could fire an alarm."""
    service = install(account, terminal)
    service.put("first")
    output = terminal.run("quorumshift deploy --image v2 --yes", ROLLED_BACK)
    assert "blue stops 7 min after the last step" in output
    assert "test requests fail while the new version leads" in output
    assert service.get("first") == "paid"


def stop_after_the_handover(service, terminal, options="", key="second"):
    """Deploy version 2, compact its log so that the old tasks need a snapshot, and stop it."""
    old = {task.address for task in service.list_running()}
    terminal.run(f"quorumshift deploy --image v2 --yes --no-wait {options}")

    def has_only_new_voters():
        addresses = [task.address for task in service.list_running()]
        view = HttpRaft(8081).observe(addresses)
        return view.members and old.isdisjoint(member.address for member in view.members)

    wait_until(has_only_new_voters, "the last old voter to leave")
    for number in range(40):
        service.put("large", f"{number:x<1000000}")
    service.put(key)
    terminal.run("quorumshift snapshot --save")
    terminal.run("quorumshift stop --no-wait")
    return old


def roll_back_late(account, terminal):
    terminal.edit_configuration({"deployment.termination_wait_minutes": 120})
    service = install(account, terminal)
    service.put("first")
    old = stop_after_the_handover(service, terminal)
    terminal.run("quorumshift watch", ROLLED_BACK)
    service.wait_until_whole()
    snapshots = HttpSnapshots(HttpRaft(8081), 8081, Access())
    for address in old:
        content = b"".join(snapshots.snapshot(address, 60))
        assert b"/first" in content
        assert b"/second" in content
    assert "Data matches on 3 members" in terminal.run("quorumshift verify")


def protect_the_rollback(account, terminal):
    service = install(account, terminal)
    service.put("first")
    with service.writing():
        output = terminal.run("quorumshift deploy --image v2 --yes", ROLLED_BACK)
    assert "old version can't read the new version's snapshots" in output
    assert "deploy with --irreversible" in output
    assert service.get("first") == "paid"
    terminal.run("quorumshift deploy --image v2 --yes --irreversible")
    assert service.get("first") == "paid"


def free_a_stranded_rollback(account, terminal):
    """Follow the advice of `status` and of the runbook."""
    terminal.edit_configuration({"deployment.termination_wait_minutes": 120})
    service = install(account, terminal)
    service.put("first")
    stop_after_the_handover(service, terminal, "--accept-data-loss")
    service.wait_for_alert("refused the leader's snapshot.*--replace and --accept-data-loss")
    assert "--replace and --accept-data-loss" in terminal.run("quorumshift status || true")
    assert service.get("first") == "paid"

    location = terminal.run_for_json("quorumshift snapshot --save")[0]["snapshot"]["location"]
    terminal.run("quorumshift deploy --image v2 --replace --accept-data-loss --irreversible --yes")
    terminal.run(f"quorumshift recover --snapshot {location} --overwrite --confirm orders")
    assert (service.get("first"), service.get("second")) == ("paid", "paid")


def deploy_a_minimal_server(account, terminal):
    """Follow the advice of the failed installation. The server also has no page at its root."""
    for _ in range(2):
        output = terminal.run("quorumshift install --yes", 1)
        assert "does not implement GET /raft/snapshot" in output
    assert "set raft.snapshot_days = 0 and run `quorumshift install` again" in output
    terminal.edit_configuration({"raft.snapshot_days": 0})
    terminal.run("quorumshift install --yes")
    output = terminal.run("quorumshift deploy --image v2 --yes")
    assert "Once green leads, GET / must not return a 5xx" in output


@contextlib.contextmanager
def open_account(scenario, command, engine, folder):
    """Yield an empty account with two versions of the program, and a terminal after `init`."""
    from tests.service_lifecycle.empty_account import EmptyAccount  # slow to import
    from tests.service_lifecycle.service import SETTINGS

    terminal = Terminal(folder)
    terminal.install_quorumshift()
    terminal.run("git init --quiet && git remote add origin git@github.com:acme/orders.git")
    assert "NO BACKUP" not in terminal.run("quorumshift init --server http --email a@example.com")
    if engine == "rolling":
        terminal.file.write_text(GUARDED)
    elif scenario != "survive_disasters":
        waits = ("deployment.", "raft.", "trial.", "alarms.")
        terminal.edit_configuration({k: v for k, v in SETTINGS.items() if k.startswith(waits)})
    if scenario == "survive_disasters":  # so that the stacks have no deletion protection
        terminal.edit_configuration({"environment.name": "dev"})
    with EmptyAccount(terminal, command=(command,)) as account:
        account.aws.schedules.hold(account.configuration.names.backup)  # the test fires it
        account.ecs.checks_localhost = True
        client = account.world.client
        client("ecr").create_repository(repositoryName="orders", imageTagMutability="IMMUTABLE")
        client("iam").create_open_id_connect_provider(
            Url="https://token.actions.githubusercontent.com", ClientIDList=["sts.amazonaws.com"]
        )
        for tag in ("v1", "v2"):
            account.push_image(tag)
        yield account, terminal


def main(scenario, program, engine, folder):
    command = EXAMPLES[program]() if program in EXAMPLES else build_with_bugs(*program.split(" + "))
    with open_account(scenario, command, engine, folder) as (account, terminal):
        globals()[scenario](account, terminal)


if __name__ == "__main__":
    main(*sys.argv[1:4], Path(sys.argv[4]))
