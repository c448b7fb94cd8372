"""Moves a running service of 0.11.0 to client certificates, as the manual says, under load.

The test runs this module as a program, like test_deployments.py.
"""

import contextlib
import os
import subprocess
import sys
import threading
from dataclasses import asdict
from pathlib import Path

import pytest

from quorumshift import starter
from quorumshift.adapters.connection import CallFailed
from tests import etcd_releases
from tests.etcd_clients.program import EtcdClients
from tests.etcd_clients.test_deployments import (
    ROLLED_BACK,
    install_starter,
    list_voters,
    wait_for_votes_to_move,
)
from tests.launcher.secure import Application
from tests.launcher.test_secure_cluster import RELEASE_0_11_0
from tests.releases.checkout import check_out
from tests.service_lifecycle.restoring import read_credentials, wait_until_whole


@pytest.mark.slow
@pytest.mark.timeout(3600)
def test_a_running_service_moves_to_certificates_without_downtime(tmp_path):
    subprocess.run(
        [sys.executable, "-m", __name__, tmp_path],
        cwd=etcd_releases.ROOT,
        env=os.environ | {"PATH": etcd_releases.build_path()},
        check=True,
    )


def read_secret_now(service):
    """Return an application that has just read the secret."""
    port = service.configuration.service.port
    return Application(asdict(read_credentials(service)), service.configuration.peers_name, port)


@contextlib.contextmanager
def keep_writing(service, application):
    """Write over JSON through every voter's task. Each round must succeed at one of them."""
    done, rounds = threading.Event(), []

    def write():
        while not done.wait(0.5):
            addresses = [task.address for task in service.ecs.tasks() if task.pid]
            rounds.append(any(application.can_write(address) for address in addresses * 2))

    writer = threading.Thread(target=write)
    writer.start()
    try:
        yield
    finally:
        done.set()
        writer.join()
    print(f"JSON client: {sum(rounds)} of {len(rounds)} rounds succeeded", flush=True)
    assert set(rounds) == {True}


@contextlib.contextmanager
def run_applications(service, terminal):
    """Run the official client and a JSON one, with the password and any certificate."""
    application = read_secret_now(service)
    with EtcdClients.of(service) as clients, keep_writing(service, application):
        yield
        wait_until_whole(service, terminal, nodes=3)
    clients.report.check()


def deploy_and_roll_back_halfway(service, terminal, options):
    old_voters = list_voters(service)
    terminal.run(f"quorumshift deploy {options} --yes --no-wait")
    wait_for_votes_to_move(service, old_voters, 2)
    terminal.run("quorumshift stop", ROLLED_BACK)
    wait_until_whole(service, terminal, nodes=3)


def main(folder):
    release = check_out(RELEASE_0_11_0, folder)
    with install_starter("codedeploy", folder, release) as (service, terminal):
        without_certificate = read_secret_now(service)
        with run_applications(service, terminal):
            terminal.install_quorumshift()
            terminal.update_stacks()
            (terminal.project / starter.LAUNCHER).write_bytes(starter.build_launcher("etcd"))
            service.push_image("v5")
            terminal.run("quorumshift deploy --image v5 --yes")
        assert read_credentials(service).certificate

        with run_applications(service, terminal):
            terminal.update_stacks({"raft.client_certificates": True})
            deploy_and_roll_back_halfway(service, terminal, "--apply-settings")
            assert all(map(without_certificate.can_write, list_voters(service)))
            terminal.run("quorumshift deploy --apply-settings --yes")

        for address in list_voters(service):
            with pytest.raises(CallFailed):
                without_certificate.log_in(address)
        with EtcdClients.of(service, user="") as clients:
            terminal.run("quorumshift verify")
        clients.report.check()


if __name__ == "__main__":
    main(Path(sys.argv[1]))
