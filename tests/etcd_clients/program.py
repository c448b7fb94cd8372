"""Runs the Go program in this folder. ``scripts/servers.sh etcd-clients`` builds it."""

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


class _Program:
    """The Go program, which runs for the duration of a ``with`` block. ``options`` are its flags.

    ``hosts`` is the simulated Cloud Map's hosts file, which is needed if ``endpoint`` is a name.
    """

    def __init__(self, endpoint, **options):
        program = shutil.which("etcd-clients")
        assert program, "Run `scripts/servers.sh etcd-clients`, and put its bin/ on the PATH."
        flags = {"endpoint": endpoint, **options}
        self._command = [program, *(f"-{name}={value}" for name, value in flags.items())]

    @classmethod
    def of(cls, service, **options):
        """Connect to a rehearsal's service as the manual advises, by its Cloud Map name."""
        configuration = service.configuration
        endpoint = f"{configuration.peers_name}:{configuration.service.port}"
        credentials = fetch_credentials(service.world, configuration)
        variables = credentials.write_etcdctl_variables(service.world.directory)
        flags = {name.removeprefix("ETCDCTL_").lower(): value for name, value in variables.items()}
        return cls(endpoint, hosts=service.ecs.cloud_map.hosts, **flags | options)

    def __enter__(self):
        pipe = subprocess.PIPE
        quiet = {"ETCD_CLIENT_DEBUG": "error"}  # the report lists the failed calls
        self.process = subprocess.Popen(
            self._command, stdin=pipe, stdout=pipe, text=True, env=quiet
        )
        assert self.process.stdout
        if self.process.stdout.readline() != "ready\n":
            self.process.communicate()
            raise AssertionError("the clients did not start; see their log above")
        return self


class EtcdLoad(_Program):
    """Official etcd clients that generate load. load.go has the options."""

    def read_results(self):
        """Return the ``count``, ``failures`` and ``p99_seconds`` since the last call."""
        assert self.process.stdout
        print(file=self.process.stdin, flush=True)
        return json.loads(self.process.stdout.readline())

    def __exit__(self, *_):
        self.process.kill()
        self.process.communicate()


class EtcdClients(_Program):
    """Official etcd clients that check their guarantees, and set ``report`` when they end."""

    report: Report

    def __exit__(self, error_type, *_):
        if error_type:
            self.process.kill()
        output, _ = self.process.communicate()  # closing its input ends the run
        if not error_type:
            assert self.process.returncode == 0, "the clients did not finish; see their log above"
            print(f"etcd clients: {output}", flush=True)
            self.report = Report(**json.loads(output))
