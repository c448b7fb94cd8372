"""Moves a cluster that runs the launcher of 0.11.0 to client certificates, as the manual says.

tests/tasks/test_fill_secrets.py covers the stack update that gives the secrets their certificates.
"""

import contextlib
import threading

import pytest

from quorumshift import starter
from quorumshift.adapters.connection import CallFailed
from quorumshift.config.secure import CLIENT_CERTIFICATES_VARIABLE
from tests.etcd_clients.program import EtcdClients
from tests.etcd_clients.replacing import Deployer
from tests.etcd_releases import CURRENT, build_path
from tests.launcher.restore.real import launch_bench
from tests.launcher.secure import (
    PORT,
    Application,
    build_secure_variables,
    read_client_secret,
    write_pem_files,
)
from tests.launcher.test_secure_cluster import RELEASE_0_11_0
from tests.rehearsal.fleet import PEERS, until


@contextlib.contextmanager
def run_applications(deployer, secret, folder, *, has_password=True):
    """Run the official client, and write over JSON through each task in turn. A write may fail
    while the leadership moves, but no task that Cloud Map lists may keep failing."""
    application, done, failures = Application(secret), threading.Event(), []

    def write():
        while not done.wait(0.2):
            for address in deployer.addresses:
                has_written = any(application.can_write(address) for _ in range(3))
                if not has_written and address in deployer.addresses:
                    failures.append(address)

    options = write_pem_files(secret, folder)
    options["user"] = f"{secret['username']}:{secret['password']}" if has_password else ""
    with EtcdClients(f"{PEERS}:{PORT}", hosts=deployer.hosts, **options) as clients:
        writer = threading.Thread(target=write)
        writer.start()
        try:
            yield
        finally:
            done.set()
            writer.join()
    clients.report.check()
    assert failures == []


@pytest.mark.slow
@pytest.mark.timeout(1800)
def test_a_running_cluster_moves_to_certificates_with_a_rollback_in_each_deployment(tmp_path):
    optional = build_secure_variables(CURRENT, requires_certificates=False) | {"PATH": build_path()}
    required = optional | {CLIENT_CERTIFICATES_VARIABLE: "true"}
    secret = read_client_secret(optional)
    old_secret = {key: secret[key] for key in ("ca", "username", "password")}
    new_launcher = tmp_path / "new.pyz"
    new_launcher.write_bytes(starter.build_launcher("etcd"))

    with launch_bench(tmp_path, release=RELEASE_0_11_0, **optional) as bench:
        deployer, old_launcher = Deployer(bench, tmp_path), bench.fleet.launcher

        def deploy(launcher, variables, tasks):
            bench.fleet.launcher, bench.variables = launcher, variables
            return deployer.replace(tasks)

        auth_revision = bench.call_etcd("/v3/auth/status")["authRevision"]
        with run_applications(deployer, old_secret, tmp_path):
            halfway = deploy(new_launcher, optional, deployer.addresses[:1])
            deploy(old_launcher, optional, halfway)
            deploy(new_launcher, optional, deployer.addresses)
        assert bench.call_etcd("/v3/auth/status")["authRevision"] == auth_revision  # no stale token

        with run_applications(deployer, secret, tmp_path):
            halfway = deploy(new_launcher, required, deployer.addresses[:1])
            deploy(new_launcher, optional, halfway)
            until(lambda: all(map(Application(old_secret).can_write, deployer.addresses)))
            deploy(new_launcher, required, deployer.addresses)

        with run_applications(deployer, secret, tmp_path, has_password=False):
            for address in deployer.addresses:
                with pytest.raises(CallFailed):
                    Application(old_secret).log_in(address)
            bench.call_etcd("/v3/auth/user/add", name="reports", password="secret")
