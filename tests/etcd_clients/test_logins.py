"""Runs the official etcd client against ``raft.secure`` while its token goes stale."""

import contextlib
import time

import pytest

from tests.etcd_clients.program import EtcdClients
from tests.etcd_releases import CURRENT, build_path
from tests.launcher.restore.real import launch_bench
from tests.launcher.secure import PORT, Application, build_secure_variables
from tests.rehearsal.fleet import until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

LOGIN_SECONDS = 10


@contextlib.contextmanager
def launch_cluster(folder, **extra):
    """Yield the bench, and a function that returns clients of one of the cluster's ports."""
    variables = build_secure_variables(CURRENT) | {"PATH": build_path()} | extra
    application = Application.of(variables)
    (folder / "ca.pem").write_text(variables["QUORUMSHIFT_TLS_CA"])
    user = f"{application.username}:{application.password}"
    with launch_bench(folder, **variables) as bench:
        address = bench.list_running()[0]
        until(lambda: application.can_write(address))
        yield (
            bench,
            lambda port: EtcdClients(f"{address}:{port}", cacert=folder / "ca.pem", user=user),
        )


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
