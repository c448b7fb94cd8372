"""Helpers that back up a ``NatsBench``, lose all its data, and run ``quorumshift raft restore``."""

import json
import shutil
from unittest import mock

from guard_tests.servers.nats.cluster import PASSWORD, PORT
from quorumshift.cli.main import main
from quorumshift_guard.servers.nats import loading
from quorumshift_guard.servers.nats.snapshots import StreamSnapshots


def save(bench, name="snapshot.db"):
    file = bench.directory / name
    with file.open("wb") as output:
        output.writelines(StreamSnapshots(bench.client).snapshot(bench.voters[0], 600))
    return file


def lose_everything(bench):
    """Kill all servers, and start them again with empty disks."""
    for address in bench.running():
        bench.crash(address)
        shutil.rmtree(bench.directory / address)
    for address in bench.voters:
        bench.boot(address)
    bench.wait_whole()
    # The leader places no replica on a server until it has received that server's statistics.
    bench.do(lambda js: js.add_stream(name="probe", num_replicas=3))
    bench.do(lambda js: js.delete_stream("probe"))


def build_restore_arguments(bench, file):
    secret = bench.directory / "secret.json"
    secret.write_text(json.dumps({"username": "guard", "password": PASSWORD}))
    options = ["--dialect", "nats", "--snapshot", str(file), "--secret-file", str(secret)]
    return ["raft", "restore", f"{bench.voters[1]}:{PORT}", *options]


def restore(bench, file, *options, settling=0):
    """Return the command's exit code. ``settling``: how old the servers must be, in seconds."""
    with mock.patch.object(loading, "SETTLING_SECONDS", settling):
        return main([*build_restore_arguments(bench, file), *options])
