"""Runs the Go program in this folder. ``scripts/servers.sh etcd-clients`` builds it."""

from __future__ import annotations

import json
import shutil
import subprocess
from dataclasses import dataclass

from quorumshift_rehearsal.security import fetch_credentials

OWNERSHIP = ("lease", "lock", "election")


@dataclass(frozen=True)
class Report:
    """``problems`` lists the violations by kind: history, watch, lease, lock or election."""

    calls: int
    failed_calls: list[str]
    failed_opens: list[str]
    events: int
    longest_call_seconds: float
    problems: dict[str, list[str]]

    def check(self, node_was_killed=False):
        """Check the guarantees for clients. A crash may cost a client what it holds."""
        assert self.calls > len(self.failed_calls), "no call succeeded"
        violations = self.problems.keys() - (OWNERSHIP if node_was_killed else ())
        assert not violations, self.problems


class EtcdClients:
    """Official etcd clients that run for the duration of a ``with`` block, and then set ``report``.

    ``hosts`` is the simulated Cloud Map's hosts file, which is needed if ``endpoint`` is a name.
    """

    report: Report

    def __init__(self, endpoint, hosts="", plant="", cacert="", user=""):
        program = shutil.which("etcd-clients")
        assert program, "Run `scripts/servers.sh etcd-clients`, and put its bin/ on the PATH."
        self._command = [program, f"-endpoint={endpoint}", f"-hosts={hosts}", f"-plant={plant}"]
        self._command += [f"-cacert={cacert}", f"-user={user}"]

    @classmethod
    def of(cls, service):
        """Connect to a rehearsal's service as the manual advises, by its Cloud Map name."""
        configuration = service.configuration
        endpoint = f"{configuration.peers_name}:{configuration.service.port}"
        credentials = fetch_credentials(service.world, configuration)
        variables = credentials.write_etcdctl_variables(service.world.directory)
        cacert, user = (variables.get(f"ETCDCTL_{name}", "") for name in ("CACERT", "USER"))
        return cls(endpoint, service.ecs.cloud_map.hosts, cacert=cacert, user=user)

    def __enter__(self):
        pipe = subprocess.PIPE
        quiet = {"ETCD_CLIENT_DEBUG": "error"}  # the report lists the failed calls
        self._process = subprocess.Popen(
            self._command, stdin=pipe, stdout=pipe, text=True, env=quiet
        )
        assert self._process.stdout
        if self._process.stdout.readline() != "ready\n":
            self._process.communicate()
            raise AssertionError("the clients did not start; see their log above")
        return self

    def __exit__(self, error_type, *_):
        if error_type:
            self._process.kill()
        output, _ = self._process.communicate()  # closing its input ends the run
        if not error_type:
            assert self._process.returncode == 0, "the clients did not finish; see their log above"
            print(f"etcd clients: {output}", flush=True)
            self.report = Report(**json.loads(output))
