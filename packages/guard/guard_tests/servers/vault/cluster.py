"""Runs real Vault servers on their own loopback addresses, auto-unsealed by the simulated KMS."""

import contextlib
import os
import shutil
import time
from dataclasses import replace
from pathlib import Path

import pytest
import trustme

from awsstage.core.block import take_block
from awsstage.core.processes import Spawner
from awsstage.core.world import CREDENTIALS, REGION
from awsstage.testing.isolation import NO_ACCOUNT
from quorumshift import starter
from quorumshift.adapters.access import Access, NodeCredentials
from quorumshift.adapters.connection import CallFailed
from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift_guard.servers.vault import KIND
from quorumshift_guard.servers.vault.client import RAFT, VaultClient
from quorumshift_guard.servers.vault.control import VaultRaft
from tests.servers.bench import find_agreed_leader, retry_while_transient, until

OLD, NEW = "1.21.4", "2.0.1"
TLS_NAME = "vault.example"
POLICY = starter.build_files("vault", "vault")["policy.hcl"].decode()


def find_vault_binary(version=""):
    """Return the path of Vault's binary, or skip the test if it is missing."""
    folder = Path(os.environ.get("QUORUMSHIFT_TEST_SERVERS", ""), f"vault-{version}", "bin")
    path = shutil.which("vault", path=folder if version else None)
    return path or pytest.skip(f"vault {version} is missing: run scripts/servers.sh")


class VaultBench:
    """A ``RaftBench`` of real servers. The adapter, ``control``, has only the starter's policy."""

    reports_voters = False

    def __init__(self, world, directory, version="", *, secured=False, header=True):
        """Prepare a cluster without starting it.

        ``secured``: enable TLS with client certificates.
        ``header``: make the nodes report their IDs in a response header.
        """
        find_vault_binary(version)
        self._endpoint, self._directory, self._version = world.endpoint, directory, version
        self.key = world.client("kms").create_key()["KeyMetadata"]["KeyId"]
        self._block, self._spawner, self._processes = take_block(), Spawner(), {}
        self._authority, self._header = trustme.CA() if secured else None, header
        self.voters, self._untouched = (), False
        self.listener_options = ""
        """More options for the listener of each node that starts."""

    def found(self, size=3):
        """Start a cluster: initialise one node, and add the others through the adapter."""
        first, *others = addresses = [self._block.task(number) for number in range(size)]
        self.boot(*addresses)
        shares = {"recovery_shares": 1, "recovery_threshold": 1}
        self.root = self.client(self.public(first, "sys/init", shares)["root_token"])
        until(self, "an active node", lambda: self.is_active(first))
        self.voters = (first,)
        self.admin(f"{RAFT}/autopilot/configuration", {"server_stabilization_time": "1s"})
        self.admin("sys/mounts/kv", {"type": "kv"})
        self.token = self.token_with(POLICY)
        self.control = self.raft(self.client(self.token))
        self.join(*others)
        self.voters = tuple(addresses)

    def join(self, *addresses):
        for address in addresses:
            retry_while_transient(
                self, lambda address=address: self.control.admit(address, self.voters)
            )
        self.wait_healthy(*self.voters, *addresses)

    def wait_healthy(self, *addresses):
        def healthy():
            view = self.control.observe(addresses)
            healthy_nodes = [
                address
                for address, report in view.reports.items()
                if report.term and not report.unhealthy_reason
            ]
            all_healthy = (
                len(healthy_nodes) == len(addresses)
                and view.membership is MemberListSource.CONFIRMED
            )
            return all_healthy and find_agreed_leader(view) is not None

        until(self, "healthy voters", healthy)

    def save(self):
        """Keep the voters' disks for :meth:`restore`."""
        self.crash(*self._processes)
        shutil.copytree(self._directory / "disks", self._directory / "saved")

    def restore(self):
        """Go back to the saved disks, if a process has been started or ended since."""
        if self._untouched:
            return
        self.crash(*self._processes)
        shutil.rmtree(self._directory / "disks")
        shutil.copytree(self._directory / "saved", self._directory / "disks")
        self.boot(*self.voters)
        self.wait_healthy(*self.voters)
        self._untouched = True

    def credentials(self, token=""):
        credentials = NodeCredentials(token=token)
        if not self._authority:
            return credentials
        issued = self._authority.issue_cert("client.example")
        return replace(
            credentials,
            ca=self._authority.cert_pem.bytes().decode(),
            certificate=issued.cert_chain_pems[0].bytes().decode(),
            key=issued.private_key_pem.bytes().decode(),
        )

    def client(self, token="", login=None):
        credentials = self.credentials(token)
        access = Access(lambda: credentials, tls=bool(self._authority), name=TLS_NAME)
        access.refresh()
        return VaultClient(8200, access, login)

    def raft(self, client, *, managed=True):
        return VaultRaft(client, KIND.full_capabilities, managed=managed)

    def public(self, address, path, body=None):
        """Call a node without a token, and return the response body."""
        return self.client().call_without_token(address, path, body, 30).body

    def admin(self, path, body=None):
        """Call the active node with the root token."""
        return self.root.call_with_token(next(filter(self.is_active, self.voters)), path, body, 30)

    def token_with(self, policy, **more):
        name = f"policy-{abs(hash(policy))}"
        self.admin(f"sys/policies/acl/{name}", {"policy": policy})
        token = f"token-{time.monotonic_ns()}"
        self.admin("auth/token/create", {"id": token, "policies": [name], **more})
        return token

    def is_active(self, address):
        try:
            return self.public(address, "sys/leader")["is_self"]
        except CallFailed:
            return False

    def spare(self, number):
        return self._block.task(20 + number)

    def boot(self, *addresses, version="", seal="awskms", answers=True, **variables):
        """Start a node at each address. If ``answers`` is true, wait until they respond."""
        self._untouched = False
        for address in addresses:
            disk = self._directory / "disks" / address
            disk.mkdir(parents=True, exist_ok=True)
            (disk / "vault.hcl").write_text(self._configuration(address, disk, seal))
            self._processes[address] = self._spawner.program(
                [find_vault_binary(version or self._version), "server", "-config=vault.hcl"],
                {**NO_ACCOUNT, **CREDENTIALS, "AWS_REGION": REGION, "HOME": str(disk), **variables},
                self._directory / f"{address}.log",
                disk,
            )
        adapter = self.raft(self.client())
        if answers:
            until(self, "their answers", lambda: not any(map(adapter.why_unreachable, addresses)))

    def _configuration(self, address, disk, seal):
        scheme, tls = "http", "tls_disable = true"
        if self._authority:
            self._authority.cert_pem.write_to_path(disk / "ca.pem")
            issued = self._authority.issue_cert(TLS_NAME)
            issued.private_key_and_cert_chain_pem.write_to_path(disk / "pair.pem")
            scheme = "https"
            tls = """
                tls_cert_file = "pair.pem"
                tls_key_file = "pair.pem"
                tls_client_ca_file = "ca.pem"
                tls_require_and_verify_client_cert = true"""
        kms = f'seal "awskms" {{\n kms_key_id = "{self.key}"\n endpoint = "{self._endpoint}"\n}}'
        return f"""
            api_addr = "{scheme}://{address}:8200"
            cluster_addr = "https://{address}:8201"
            disable_mlock = true
            enable_response_header_raft_node_id = {str(self._header).lower()}
            listener "tcp" {{
                address = "{address}:8200"
                {tls}
                {self.listener_options}
            }}
            storage "raft" {{
                path = "{disk}"
                performance_multiplier = 2
                autopilot_reconcile_interval = "500ms"
                autopilot_update_interval = "500ms"
            }}
            {kms if seal == "awskms" else ""}
        """

    def crash(self, *addresses):
        self._untouched = False
        for address in addresses:
            self._processes[address].kill()
            self._processes[address].wait()

    def move(self, address, to):
        """Start the node on its disk at an address that the others do not know."""
        self.crash(address)
        (self._directory / "disks" / address).rename(self._directory / "disks" / to)
        self.boot(to)

    def write(self, key, value, via):
        try:
            self.root.call_with_token(via, f"kv/{key}", {"value": value})
        except CallFailed:
            return False
        return True

    def read(self, key, via):
        with contextlib.suppress(CallFailed):
            return self.root.call_with_token(via, f"kv/{key}")["value"]

    def pause(self):
        time.sleep(0.1)

    def close(self):
        self._spawner.close(grace=0)
        self._block.lock.close()
