"""Runs the official etcd client against ``raft.secure``, while the users and the leader change."""

import contextlib
import itertools
import time

import pytest

from tests.etcd_clients.program import EtcdClients, EtcdLoad
from tests.etcd_releases import CURRENT, build_path
from tests.launcher.restore.real import launch_bench
from tests.launcher.secure import (
    PORT,
    Application,
    build_secure_variables,
    read_client_secret,
    write_pem_files,
)
from tests.rehearsal.fleet import PEERS, until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]


@contextlib.contextmanager
def launch_cluster(folder, **extra):
    """Yield the bench, and the options of clients that have only their certificate. They connect to
    the task that ``set_dns_record`` last named."""
    variables = build_secure_variables(CURRENT) | {"PATH": build_path()} | extra
    with launch_bench(folder, **variables) as bench:
        address = bench.list_running()[0]
        until(lambda: Application.of(variables).can_write(address))
        set_dns_record(folder, address)
        files = write_pem_files(read_client_secret(variables), folder)
        yield bench, {"endpoint": f"{PEERS}:{PORT}", "hosts": folder / "client-hosts", **files}


def set_dns_record(folder, address):
    (folder / "client-hosts").write_text(f"{address} {PEERS}\n")


def wait_for_writes(bench, count):
    def read_revision():
        return int(bench.call_etcd("/v3/maintenance/status")["header"]["revision"])

    first = read_revision()
    until(lambda: read_revision() > first + count)


def test_a_minute_of_new_users_costs_a_thousand_connections_nothing(tmp_path):
    """A token would also have expired six times."""
    with launch_cluster(tmp_path, QUORUMSHIFT_LOGIN_SECONDS="10") as (bench, options):
        with (
            EtcdLoad(**options, load="watch", connections=1000, pause="1s") as load,
            EtcdClients(**options) as clients,
        ):
            deadline, numbers = time.monotonic() + 60, itertools.count()
            while time.monotonic() < deadline:
                bench.call_etcd("/v3/auth/user/add", name=f"user{next(numbers)}", password="secret")
            bench.call_etcd("/v3/auth/user/delete", name="user0")
            assert load.read_results()["failures"] == {}
            wait_for_writes(bench, 200)
            results = load.read_results()
        print(f"added {next(numbers)} users")
        assert (results["count"] > 0, results["failures"]) == (True, {})
        clients.report.check()


@pytest.mark.parametrize("new_task_leads", [False, True], ids=["old-leader", "new-leader"])
def test_a_watch_on_an_earlier_connection_survives_the_leaders_crash(tmp_path, new_task_leads):
    """A new task forwards to the leader until it votes. Its clients then open a second connection,
    and their watches stay on the first."""
    with launch_cluster(tmp_path) as (bench, options):
        leader = bench.find_leader()
        follower = next(address for address in bench.list_running() if address != leader)
        new_task = bench.fleet.listening(**bench.variables)
        until(lambda: Application.of(bench.variables).can_write(new_task))
        set_dns_record(tmp_path, new_task)
        with EtcdClients(**options) as clients:
            wait_for_writes(bench, 100)
            set_dns_record(tmp_path, follower)
            bench.size += 1
            bench.regrow()
            wait_for_writes(bench, 200)
            if new_task_leads:
                bench.connect().transfer(bench.observe().node(new_task).raft_id, [leader])
                wait_for_writes(bench, 200)
            bench.end_task(bench.find_leader())
            wait_for_writes(bench, 100)
        clients.report.check(node_was_killed=True)
