"""A service from the starter keeps its data when its servers crash, halt or fill up.

One language is enough for each scenario, because ``tests/servers/packages`` gives both packages
the same faults.

Each test runs this module as a program, because a process can hold only one simulated account.
"""

import contextlib
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from quorumshift.adapters.connection import CallFailed
from quorumshift.adapters.http import post
from quorumshift.servers.http.control import HttpRaft
from tests.docs.blocks import ROOT
from tests.servers.examples.faulty_releases import build_failing_hashicorp, build_failing_openraft
from tests.servers.examples.programs import build_hashicorp
from tests.servers.examples.test_from_a_repository import run_canary
from tests.servers.examples.test_starter import ROLLED_BACK, install, open_account
from tests.servers.packages.programs import build_old_hashicorp
from tests.service_lifecycle.test_outages import wait_until

BUILDS = {"hashicorp": build_failing_hashicorp, "openraft": build_failing_openraft}
REFUSED = 4


@pytest.mark.slow
@pytest.mark.timeout(3600)
@pytest.mark.parametrize(
    ("scenario", "example", "engine"),
    [
        ("survive_crashes", "openraft", "codedeploy"),
        ("survive_crashes", "hashicorp", "rolling"),
        ("leave_a_halt", "hashicorp", "codedeploy"),
        ("roll_back_into_a_halt", "openraft", "codedeploy"),
        ("add_memory", "openraft", "codedeploy"),
        ("update_the_package", "hashicorp", "codedeploy"),
    ],
)
def test_failing_servers(scenario, example, engine, tmp_path):
    command = [sys.executable, "-m", __name__, scenario, example, engine, tmp_path]
    subprocess.run(command, cwd=ROOT, check=True)


def observe(service):
    return HttpRaft(8081, timeout=10).observe([task.address for task in service.list_running()])


def wait_for_servers(service, count, has_state, what):
    wait_until(lambda: sum(map(has_state, observe(service).servers.values())) >= count, what)


def crash(service, tasks):
    for task in tasks:
        service.account.ecs.signal_server(task.arn, signal.SIGKILL)


def try_put(service, key, value="paid"):
    """Send one write, and return whether it was acknowledged."""
    address = service.list_running()[0].address
    with contextlib.suppress(CallFailed):
        return post(address, 8080, f"/kv/{key}", {"value": value}, 60, method="PUT").ok
    return False


def read_status(terminal):
    return " ".join(terminal.run("quorumshift status || true").split())


def survive_crashes(account, terminal):
    """Every server crashes between deployments, and during one. Then two keep crashing."""
    service = install(account, terminal)
    old = service.list_running()
    service.put("first")
    crash(service, old)
    assert service.get("first") == "paid"
    service.wait_for_alert(r"restarted its crashed server 1 time.*quorumshift logs")
    assert "restarted its crashed server" in read_status(terminal)

    terminal.run("quorumshift deploy --image v2 --yes --no-wait")
    addresses = {task.address for task in old}
    wait_until(lambda: observe(service).reports.keys() - addresses, "a new member")
    service.put("second")
    members = observe(service).reports
    crash(service, [task for task in service.list_running() if task.address in members])
    output = " ".join(terminal.run("quorumshift watch", ROLLED_BACK).split())
    assert "has restarted its crashed server" in output
    assert (service.get("first"), service.get("second")) == ("paid", "paid")
    wait_until(lambda: len(service.list_running()) == 3, "the new tasks to stop")
    service.wait_until_whole()

    service.put("third")
    wait_until(
        lambda: len({one.last_index for one in observe(service).reports.values()}) == 1, "the write"
    )
    looping = service.list_running()[:2]
    for task in looping:
        (account.world.directory / "tasks" / task.id / "crash").touch()
    crash(service, looping)
    wait_for_servers(service, 2, lambda server: server.stuck is not None, "two stuck nodes")
    service.wait_for_alert("is stuck, because its server keeps crashing")
    terminal.run("quorumshift recover --confirm orders")
    assert [service.get(key) for key in ("first", "second", "third")] == ["paid"] * 3
    for task in looping:
        (account.world.directory / "tasks" / task.id / "crash").unlink(missing_ok=True)
    service.wait_until_whole()


def halt(service, key):
    assert not try_put(service, key)
    wait_for_servers(service, 3, lambda server: bool(server.halted_at), "three halted nodes")
    (entry,) = {server.halted_at for server in observe(service).servers.values()}
    service.wait_for_alert(f"can't apply log entry {entry}.*quorumshift recover")
    return entry


def leave_a_halt(account, terminal):
    """Take both ways out: deploy a fix, and leave the command out."""
    terminal.edit_configuration({"service.trial_path": "/kv/trial"})
    service = install(account, terminal)
    service.put("first")
    entry = halt(service, "panics-in-1")
    assert f"can't apply log entry {entry}" in read_status(terminal)
    terminal.run("quorumshift snapshot --save")
    assert run_canary(account) == "Skipped"
    terminal.run("quorumshift deploy --image v2 --yes")
    assert (service.get("first"), service.get("panics-in-1")) == ("paid", "paid")

    wait_until(lambda: len(service.list_running()) == 3, "the old tasks to stop")
    service.put("second")
    halt(service, "panics-in-2")
    terminal.run("quorumshift recover --confirm orders")
    assert [service.get(key) for key in ("first", "second", "panics-in-2")] == [
        "paid",
        "paid",
        None,
    ]
    service.wait_until_whole()
    assert "Data matches on 3 members" in terminal.run("quorumshift verify")


def roll_back_into_a_halt(account, terminal):
    """Version 2 acknowledges a command that halts version 1, and a later write."""
    terminal.edit_configuration({"deployment.termination_wait_minutes": 120})
    service = install(account, terminal)
    old = {task.address for task in service.list_running()}
    terminal.run("quorumshift deploy --image v2 --yes --no-wait")

    def has_only_new_voters():
        members = observe(service).members
        return members and old.isdisjoint(member.address for member in members)

    wait_until(has_only_new_voters, "the last old voter to leave")
    service.put("panics-in-1")
    service.put("later")
    assert "can't apply log entry" in terminal.run("quorumshift stop", ROLLED_BACK)
    assert "but the cluster has halted" in read_status(terminal)
    wait_until(lambda: len(service.list_running()) == 3, "version 2 to stop")

    assert "/halted/" in terminal.run("quorumshift snapshot --save")
    backup = terminal.run_for_json("quorumshift snapshot")[1]["snapshot"]["location"]
    restore = f"quorumshift recover --snapshot {backup} --overwrite --confirm orders"
    assert "may have been acknowledged" in terminal.run(restore, REFUSED)
    terminal.run("quorumshift recover --confirm orders", REFUSED)
    terminal.run("quorumshift recover --accept-data-loss --confirm orders")
    assert (service.get("panics-in-1"), service.get("later")) == (None, "paid")


def add_memory(account, terminal):
    """Follow the alert's advice."""
    service = install(account, terminal)
    service.put("first")
    for number in range(512):
        if not try_put(service, f"large-{number}", "x" * 10**6):
            break
    service.wait_for_alert("filled the memory.*raise service.memory.*install --apply-settings")
    assert service.get("first") == "paid"
    terminal.edit_configuration({"service.memory": 1024})
    terminal.run("quorumshift install --apply-settings --yes")
    service.put("second")
    assert (service.get("first"), len(service.get(f"large-{number - 1}"))) == ("paid", 10**6)


def update_the_package(account, terminal):
    """Version 1 has the package of 0.12.0, which can't test-restore a snapshot."""
    terminal.edit_configuration({"raft.checksums": False})
    service = install(account, terminal)
    service.put("first")
    with service.writing():
        terminal.run("quorumshift deploy --image v2 --yes")
        service.put("second")
        terminal.run("quorumshift rollback --yes")
    assert (service.get("first"), service.get("second")) == ("paid", "paid")
    assert "Data matches on 3 members" in terminal.run("quorumshift verify")


def build_both_packages(folder):
    """Return a program that runs the Go example of 0.12.0 in version 1, and today's otherwise."""
    (program := folder / "node").write_text(
        f'#!/bin/sh\ntest "$QUORUMSHIFT_IMAGE_VERSION" = 1 && exec {build_old_hashicorp()}\n'
        f"exec {build_hashicorp()}\n"
    )
    program.chmod(0o755)
    return str(program)


def main(scenario, example, engine, folder):
    program = build_both_packages(folder) if scenario == "update_the_package" else BUILDS[example]()
    with open_account(scenario, program, engine, folder) as (account, terminal):
        globals()[scenario](account, terminal)


if __name__ == "__main__":
    main(*sys.argv[1:4], Path(sys.argv[4]))
