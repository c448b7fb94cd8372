"""Tasks that run the packed launcher with a real etcd, and the clients that tests ask them with."""

from __future__ import annotations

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
from tests.rehearsal.fleet import Fleet, status, until

PYTHON = str(Path(sys.executable).resolve())
"""Outside the environment, so that the launcher finds none of its packages."""


class Launchers(Fleet):
    """``options``: for each etcd."""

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
        marked = {**variables, "FLEET": str(self.world.directory)}
        return self.world.processes.program(command, marked, log, directory)

    def close(self):
        self._reaper.close()
        super().close()

    def listening(self, **environment):
        """Start one more task, and wait until it serves."""
        address = self.start(**environment)
        until(lambda: call(address, "/livez")[0] == 200)
        return address

    def says(self, address, words):
        until(lambda: words in self.log(address).read_text())


@contextlib.contextmanager
def launched(directory, size=3):
    """A fleet whose cluster stands; with size 0 there is no task yet."""
    with contextlib.closing(Launchers(directory)) as fleet:
        addresses = [fleet.start() for _ in range(size)]
        if addresses:
            fleet.bootstrap()
            until(lambda: all(status(address) for address in addresses))
            until(lambda: all(call(address, "/health")[0] == 200 for address in addresses))
        yield fleet


def call(address, path, body=None, port=8080, headers=None):
    """Status and JSON of one request; (0, None) when nobody listens."""
    connection = http_client.HTTPConnection(address, port, timeout=60)
    with contextlib.closing(connection), contextlib.suppress(ConnectionRefusedError):
        method = "GET" if body is None else "POST"
        connection.request(method, path, None if body is None else json.dumps(body), headers or {})
        response = connection.getresponse()
        return response.status, json.load(response)
    return 0, None


def b64(text):
    return base64.b64encode(text.encode()).decode()


def put(address, key, value, **more):
    return call(address, "/v3/kv/put", {"key": b64(key), "value": b64(value)}, **more)[0]


def get(address, key, **more):
    """The value; ``None`` if there is none, or no answer."""
    code, answer = call(address, "/v3/kv/range", {"key": b64(key)}, **more)
    found = answer.get("kvs") if code == 200 else None
    return base64.b64decode(found[0]["value"]).decode() if found else None


def etcdctl(address, *arguments):
    """The command line of etcdctl for a launcher's port."""
    return [str(find_etcd().files["etcdctl"]), f"--endpoints={address}:8080", *arguments]


def run(command):
    return subprocess.run(command, capture_output=True, text=True, env={})
