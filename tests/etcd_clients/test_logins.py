"""Runs the official etcd client against ``raft.secure`` when it has to log in again."""

import contextlib
import time

import pytest

from tests.etcd_clients.program import EtcdClients
from tests.etcd_releases import CURRENT, build_path
from tests.launcher.restore.real import launch_bench
from tests.launcher.secure import PORT, Application, build_secure_variables
from tests.rehearsal.fleet import PEERS, until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

LOGIN_SECONDS = 10


@contextlib.contextmanager
def launch_cluster(folder, **extra):
    """Yield the bench, and a function that returns clients of one of the cluster's ports.
    They connect to the task that ``set_dns_record`` last named."""
    variables = build_secure_variables(CURRENT) | {"PATH": build_path()} | extra
    application = Application.of(variables)
    (folder / "ca.pem").write_text(variables["QUORUMSHIFT_TLS_CA"])
    user = f"{application.username}:{application.password}"
    with launch_bench(folder, **variables) as bench:
        address = bench.list_running()[0]
        until(lambda: application.can_write(address))
        set_dns_record(folder, address)
        options = {"hosts": folder / "client-hosts", "cacert": folder / "ca.pem", "user": user}
        yield bench, lambda port: EtcdClients(f"{PEERS}:{port}", **options)


def set_dns_record(folder, address):
    (folder / "client-hosts").write_text(f"{address} {PEERS}\n")


def wait_for_writes(bench, count):
    def read_revision():
        return int(bench.call_etcd("/v3/maintenance/status")["header"]["revision"])

    first = read_revision()
    until(lambda: read_revision() > first + count)


def test_clients_notice_nothing_when_their_tokens_expire(tmp_path):
    with launch_cluster(tmp_path, QUORUMSHIFT_LOGIN_SECONDS=str(LOGIN_SECONDS)) as (_, connect):
        with connect(PORT) as clients:
            time.sleep(3 * LOGIN_SECONDS)
        clients.report.check()
        assert (clients.report.failed_calls, clients.report.failed_opens) == ([], [])


def test_watches_and_locks_survive_a_change_to_the_users(tmp_path):
    """On etcd's own port, the launcher can't renew the connections. That shows what it prevents."""
    with launch_cluster(tmp_path) as (bench, connect):
        with connect(PORT) as clients, connect(2379) as direct:
            for name in ("reports", "billing"):
                bench.call_etcd("/v3/auth/user/add", name=name, password="secret")
                wait_for_writes(bench, 400)
        clients.report.check()
        assert clients.report.failed_calls == []
        with pytest.raises(AssertionError, match="can no longer open a watch"):
            direct.report.check()


@pytest.mark.parametrize("new_task_leads", [False, True], ids=["old-leader", "new-leader"])
def test_a_watch_on_an_earlier_connection_survives_the_leaders_crash(tmp_path, new_task_leads):
    """A new task forwards to the leader until it votes. Its clients then open a second connection,
    over which they log in as soon as the watches on the first one end."""
    with launch_cluster(tmp_path) as (bench, connect):
        leader = bench.find_leader()
        follower = next(address for address in bench.list_running() if address != leader)
        new_task = bench.fleet.listening(**bench.variables)
        until(lambda: Application.of(bench.variables).can_write(new_task))
        set_dns_record(tmp_path, new_task)
        with connect(PORT) as clients:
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
