"""Provides simulated tasks that run the packaged launcher with a real etcd, and clients for them.

Each task listens on 8080 (the launcher's proxy), 2379 (etcd clients), 2380 (etcd peers) and 2381
(the launcher's control port).
"""

import base64
import contextlib
import json
import subprocess
import sys
from http import client as http_client
from pathlib import Path

from awsstage.ecs.tasks.processes import Reaper
from quorumshift import starter
from quorumshift_rehearsal.programs.etcd import find_etcd
from tests.rehearsal.fleet import Fleet, get_etcd_status, until

PYTHON = str(Path(sys.executable).resolve())
"""The interpreter outside the virtual environment, so that the launcher can't import the
environment's packages."""


class LauncherFleet(Fleet):
    """A fleet of tasks that run the launcher.

    ``options``: extra command-line options for each etcd.
    ``disks``: each task's working directory, in the order in which the tasks started.
    """

    python_path = ""
    options = ()

    def __init__(self, directory):
        super().__init__(directory)
        self.launcher = directory / starter.LAUNCHER
        self.launcher.write_bytes(starter.build_launcher("etcd"))
        self.disks = []
        self._reaper = Reaper()

    def spawn(self, variables, log, directory):
        self.disks.append(directory)
        self._reaper.watch(f"FLEET={self.world.directory}")
        command = [PYTHON, str(self.launcher), "etcd", *self.options]
        environment = {**variables, "FLEET": str(self.world.directory)}
        return self.world.processes.program(command, environment, log, directory)

    def close(self):
        self._reaper.close()
        super().close()

    def listening(self, **environment):
        """Start another task, wait until ``/livez`` returns 200, and return the task's address."""
        address = self.start(**environment)
        until(lambda: request_json(address, "/livez")[0] == 200)
        return address

    def says(self, address, words):
        """Wait until the task's log contains ``words``."""
        until(lambda: words in self.log(address).read_text())


@contextlib.contextmanager
def launch_fleet(directory, size=3):
    """Yield a fleet of ``size`` tasks that form a healthy cluster. With size 0, the test starts the
    tasks."""
    with contextlib.closing(LauncherFleet(directory)) as fleet:
        addresses = [fleet.start() for _ in range(size)]
        if addresses:
            fleet.bootstrap()
            until(lambda: all(get_etcd_status(address) for address in addresses))
            until(lambda: all(request_json(address, "/health")[0] == 200 for address in addresses))
        yield fleet


def request_json(address, path, body=None, port=8080, headers=None):
    """POST ``body``, or send a GET if there's none. Return the status and the parsed response, or
    ``(0, None)`` if the connection is refused."""
    connection = http_client.HTTPConnection(address, port, timeout=60)
    with contextlib.closing(connection), contextlib.suppress(ConnectionRefusedError):
        method = "GET" if body is None else "POST"
        connection.request(method, path, None if body is None else json.dumps(body), headers or {})
        response = connection.getresponse()
        return response.status, json.load(response)
    return 0, None


def b64(text):
    return base64.b64encode(text.encode()).decode()


def put_key(address, key, value, **options):
    """Write a key, and return the HTTP status."""
    return request_json(address, "/v3/kv/put", {"key": b64(key), "value": b64(value)}, **options)[0]


def get_key(address, key, **options):
    """Return the key's value, or ``None`` if the key doesn't exist or the request fails."""
    code, response = request_json(address, "/v3/kv/range", {"key": b64(key)}, **options)
    entries = response.get("kvs") if code == 200 else None
    return base64.b64decode(entries[0]["value"]).decode() if entries else None


def build_etcdctl_command(address, *arguments):
    """Return an etcdctl command line that connects through the launcher's proxy."""
    return [str(find_etcd().files["etcdctl"]), f"--endpoints={address}:8080", *arguments]


def run_command(command):
    return subprocess.run(command, capture_output=True, text=True, env={})
