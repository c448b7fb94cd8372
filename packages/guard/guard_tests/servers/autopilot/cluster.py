"""Runs real Consul or Nomad servers on their own block of loopback addresses.

No client agents are started.
"""

import json
import os
import shutil
import signal
import time
import uuid
from dataclasses import replace
from pathlib import Path

import pytest
import trustme

from awsstage.core.block import take_block
from awsstage.core.processes import Spawner
from quorumshift import registry
from quorumshift.adapters import http
from quorumshift.adapters.access import Access, NodeCredentials
from quorumshift.adapters.connection import CallFailed
from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift_guard.servers.autopilot.control import AutopilotRaft
from tests.servers.bench import find_agreed_leader, until
from tests.source_files import ROOT

AUTOPILOT_PATH = "operator/autopilot/configuration"
MANAGEMENT_TOKEN = "2b778dd9-f5f1-6f29-b4b4-9a5fa948757a"
"""The ACL token with all permissions."""


def find_server_binary(name, version=""):
    """Return the path of the server's binary, or skip the test if it is missing."""
    folder = Path(os.environ.get("QUORUMSHIFT_TEST_SERVERS", ""), f"{name}-{version}", "bin")
    path = shutil.which(name, path=folder if version else None)
    return path or pytest.skip(f"{name} {version} is missing: run scripts/servers.sh")


def build_consul_config(address, peers, slowness):
    return {
        "server": True,
        "node_name": address.replace(".", "-"),
        "client_addr": address,
        "bootstrap_expect": len(peers),
        "retry_join": peers,
        "retry_interval": "200ms",
        "ports": {"dns": -1, "serf_wan": -1},
        "performance": {"raft_multiplier": slowness, "leave_drain_time": "100ms"},
    }


def build_nomad_config(address, peers, slowness):
    return {
        "name": address.replace(".", "-"),
        "advertise": dict.fromkeys(("http", "rpc", "serf"), address),
        "server": {
            "enabled": True,
            "raft_multiplier": slowness,
            "bootstrap_expect": len(peers),
            "server_join": {"retry_join": peers, "retry_interval": "200ms"},
        },
        "consul": {
            "address": f"{address}:8500",
            **dict.fromkeys(("auto_advertise", "server_auto_join", "client_auto_join"), False),
        },
    }


class AutopilotBench:
    """A ``RaftBench`` of real servers. ``control`` is the adapter under test.

    Autopilot's dead server cleanup is disabled, so that the tests can remove dead servers.
    """

    def __init__(self, name, directory, *, secured=False, version="", size=3, slowness=1, more=()):
        """Start the servers.

        ``secured``: enable ACLs, and TLS with client certificates.
        ``slowness``: the multiplier for Raft's timeouts.
        ``more``: extra configuration for each server that starts.
        """
        self.more = dict(more)
        self._slowness = slowness
        self.name, self.kind = name, registry.server_kind(name)
        self.port = self.kind.defaults["raft.port"]
        self._program, self.directory = find_server_binary(name, version), directory
        self._block, self._spawner, self.processes = take_block(), Spawner(), {}
        self._authority = trustme.CA() if secured else None
        self._access = self.access(MANAGEMENT_TOKEN if secured else "")
        self.control = self.client(self._access)
        self.voters = tuple(self._block.task(number) for number in range(size))
        for address in self.voters:
            self.boot(address, self.voters)

    def access(self, token):
        credentials = NodeCredentials(token=token)
        if self._authority:
            issued = self._authority.issue_cert("client.example")
            credentials = replace(
                credentials,
                ca=self._authority.cert_pem.bytes().decode(),
                certificate=issued.cert_chain_pems[0].bytes().decode(),
                key=issued.private_key_pem.bytes().decode(),
            )
        access = Access(lambda: credentials, tls=bool(self._authority))
        access.refresh()
        return access

    def client(self, access, **options):
        capabilities = self.kind.capabilities(self.kind.defaults.get("raft.without", ()))
        return AutopilotRaft(self.kind, self.port, access, capabilities, **options)

    def wait_ready(self):
        if self._authority and self.name == "nomad":
            body, first = {"BootstrapSecret": MANAGEMENT_TOKEN}, self.voters[0]

            def bootstrapped():
                """Bootstrap succeeds only once and may time out, so test the token instead."""
                self.call(first, "POST", "acl/bootstrap", body)
                return self.call(first, "GET", "acl/tokens")

            until(self, "ACLs", bootstrapped)
        self.wait_whole(self.voters)
        # The first leader accepts writes early, but returns 500 until it stores these settings.
        until(
            self, "Autopilot's settings", lambda: self.call(self.voters[0], "GET", AUTOPILOT_PATH)
        )
        if self.name == "nomad":
            until(self, "the keyring", self._has_key)
        else:
            until(self, "the catalog sync", self._has_synced_catalog)

    def _has_synced_catalog(self):
        """Return whether every Consul server has written its node to the catalog.

        That write holds a lock that ``agent/self`` needs. If a test breaks the quorum first, the
        write hangs and the server appears unreachable.
        """
        logs = (self.directory / f"{address}.log" for address in self.voters)
        return all("Synced node info" in log.read_text() for log in logs)

    def _has_key(self):
        """Return whether Nomad has created its encryption key. It rejects variables until then."""
        keys = self.call(self.voters[0], "GET", "operator/keyring/keys")
        return keys and keys.body

    def wait_whole(self, addresses):
        """Wait until exactly these servers are healthy voters and agree on the member list."""

        def whole():
            view = self.control.observe(addresses)
            ids = {member.raft_id for member in view.members}
            healthy = [
                report
                for report in view.reports.values()
                if report.voters == ids and not report.unhealthy_reason
            ]
            confirmed = view.membership is MemberListSource.CONFIRMED
            return (
                confirmed
                and find_agreed_leader(view)
                and len(healthy) == len(ids) == len(addresses)
            )

        until(self, "a whole cluster", whole)

    def boot(self, address, peers=(), version=""):
        """Start a server. Without ``peers``, it waits to be joined to a cluster."""
        settings = {
            "data_dir": str(self.directory / address),
            "bind_addr": address,
            "disable_update_check": True,
            "autopilot": {"cleanup_dead_servers": False, "server_stabilization_time": "1s"},
            **{"consul": build_consul_config, "nomad": build_nomad_config}[self.name](
                address, list(peers), self._slowness
            ),
            **self.more,
        }
        file = self.directory / f"{address}.json"
        file.write_text(json.dumps(settings | (self._secured(address) if self._authority else {})))
        self.processes[address] = self._spawner.python(
            "tests.servers.etcd.process",
            find_server_binary(self.name, version) if version else self._program,
            "agent",
            f"-config{'-file' if self.name == 'consul' else ''}={file}",
            env={**os.environ, "CHECKPOINT_DISABLE": "1"},
            log=self.directory / f"{address}.log",
            cwd=ROOT,
        )

    def _secured(self, address):
        ca_file, pair = self.directory / "ca.pem", self.directory / f"{address}.pem"
        self._authority.cert_pem.write_to_path(ca_file)
        issued = self._authority.issue_cert(address)
        pair.write_bytes(issued.cert_chain_pems[0].bytes() + issued.private_key_pem.bytes())
        files = {"ca_file": str(ca_file), "cert_file": str(pair), "key_file": str(pair)}
        if self.name == "nomad":
            tls = {"http": True, "verify_https_client": True, **files}
            return {"acl": {"enabled": True}, "tls": tls}
        tokens = {"master": MANAGEMENT_TOKEN, "agent": MANAGEMENT_TOKEN}
        return {
            "primary_datacenter": "dc1",
            "acl": {"enabled": True, "default_policy": "deny", "tokens": tokens},
            "ports": {"dns": -1, "serf_wan": -1, "http": -1, "https": self.port},
            "verify_incoming_https": True,
            **files,
        }

    def token(self, rules):
        """Create an ACL token with these rules, and return its secret."""
        address, name = self.voters[0], uuid.uuid4().hex
        policy = {"Name": name, "Rules": rules}
        if self.name == "nomad":
            assert self.call(address, "PUT", f"acl/policy/{name}", policy)
            token = {"Type": "client", "Policies": [name]}
        else:
            # Consul starts in legacy ACL mode, which has no policies.
            until(self, "policies", lambda: self.call(address, "PUT", "acl/policy", policy))
            token = {"Policies": [{"Name": name}]}
        secret = self.call(address, "PUT", "acl/token", token).body["SecretID"]
        self.wait_whole(self.voters)
        return secret

    def call(self, address, method, path, body=None, seconds=2.0):
        """Call the HTTP API, and return the response, or ``None`` if the call fails."""
        request = (f"/v1/{path}", body or {}, seconds, self._access.security, method)
        try:
            response = http.post(address, self.port, *request, strict=False)
        except CallFailed:
            return None
        return response if response.ok else None

    def write(self, key, value, via):
        path = f"kv/{key}" if self.name == "consul" else f"var/{key}"
        return bool(self.call(via, "PUT", path, {"Items": {"value": value}}))

    def read(self, key, via):
        response = self.call(via, "GET", f"kv/{key}?raw" if self.name == "consul" else f"var/{key}")
        return response and response.body["Items"]["value"]

    def spare(self, number):
        """Return an address for an additional server."""
        return self._block.task(len(self.voters) + number)

    def crash(self, address):
        self.processes[address].kill()
        self.processes[address].wait()

    def freeze(self, address):
        process = self.processes[address]
        process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, process.pid, os.WSTOPPED)

    def pause(self):
        time.sleep(0.1)

    def close(self):
        for address in self.processes:
            self.crash(address)
            shutil.rmtree(self.directory / address, ignore_errors=True)
        self._spawner.close()
        self._block.lock.close()


MINIMAL_ACL_RULES = {"consul": 'operator = "write"\nagent_prefix "" { policy = "write" }'}
