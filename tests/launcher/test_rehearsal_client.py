"""Tests the rehearsal's etcdctl workload against a cluster that has ``raft.secure``."""

import contextlib
import time

import pytest

from quorumshift_rehearsal.credentials import Credentials
from quorumshift_rehearsal.etcdctl import Etcdctl
from tests.launcher.secure import PORT, Application, build_secure_variables, read_client_secret
from tests.launcher.tasks import launch_fleet
from tests.rehearsal.fleet import until

pytestmark = pytest.mark.slow

SLOW_CONNECTION_SECONDS = 2.5
"""Longer than etcdctl's default for connecting and logging in."""


@contextlib.contextmanager
def connect_etcdctl(folder, *, delay=0.0, password=""):
    variables = build_secure_variables()
    application = Application.of(variables)
    with launch_fleet(folder, 0) as fleet:
        address = fleet.listening(**variables)
        fleet.bootstrap()
        until(lambda: application.can_write(address))
        secret = read_client_secret(variables)
        login = (application.username, password) if password else ()
        Credentials(secret["ca"], secret["certificate"], secret["key"], *login).save(folder)

        def resolve():
            time.sleep(delay)
            return [address]

        with contextlib.closing(Etcdctl(fleet.world, resolve, PORT)) as etcdctl:
            yield etcdctl


def test_a_slow_login_does_not_end_the_rehearsal(tmp_path):
    with connect_etcdctl(tmp_path, delay=SLOW_CONNECTION_SECONDS) as etcdctl:
        etcdctl.start()
        assert etcdctl.finish(quorum=True).lease_kept


def test_a_failed_start_reports_the_error_from_etcdctl(tmp_path):
    with (
        connect_etcdctl(tmp_path, password="wrong") as etcdctl,
        pytest.raises(RuntimeError, match="invalid user ID or password"),
    ):
        etcdctl.start()
