"""Restores a snapshot onto a running service with the commands that ``recover`` prints, while a
client writes. ``service`` is a rehearsal that has been brought up."""

import base64
import contextlib
import itertools
import re
import threading
import time
from dataclasses import asdict

from awsstage.core.limits import LoadAwareTimeout
from quorumshift.adapters.connection import CallFailed
from quorumshift.adapters.http import post
from quorumshift.domain.cluster.observation import RaftRole
from quorumshift.servers.etcd.control import EtcdRaft
from quorumshift_rehearsal.security import fetch_credentials
from tests.launcher.secure import Application

TIMEOUT_SECONDS = 400
_POLL_SECONDS = 0.5
_WRITE_PAUSE_SECONDS = 0.1
_requests = itertools.count()
_RESTORE_COMMAND = r"quorumshift recover --snapshot \S+ --overwrite"


def wait_for(condition):
    """Poll until ``condition`` returns a true value, and return that."""
    limit = LoadAwareTimeout(TIMEOUT_SECONDS, interval=_POLL_SECONDS)
    while not (result := condition()):
        assert not limit.is_over(), f"timed out waiting for {condition}"
        time.sleep(_POLL_SECONDS)
    return result


def read_credentials(service):
    return fetch_credentials(service.world, service.configuration)


def connect_as_root(service):
    """Return a client of etcd's own port."""
    return read_credentials(service).connect_as_root(service.configuration.raft.port)


def post_as_application(service, address, path, body):
    """Return the response of one task, after logging in if the service has ``raft.secure``. Raises
    ``OSError`` unless the request succeeds."""
    configuration, known = service.configuration, read_credentials(service)
    port = configuration.service.port
    try:
        if known.username:
            name = configuration.peers_name
            application = Application(asdict(known), name, port)
            response = application.call(address, path, **body)
        else:
            response = post(address, port, path, body, 15)
    except CallFailed as error:
        raise OSError(error) from None
    if not response.ok:
        raise OSError(response)
    return response.body


def call_etcd(service, operation, key, **request):
    """Send a request to the next running task, as a client of the Cloud Map name would."""
    addresses = sorted(task.address for task in service.ecs.tasks() if task.pid)
    address = addresses[next(_requests) % len(addresses)]
    body = {"key": _encode(key), **request}
    return post_as_application(service, address, f"/v3/kv/{operation}", body)


def _encode(text):
    return base64.b64encode(text.encode()).decode()


def list_keys(service, prefix):
    """Return the keys with this prefix. A task that has just started may refuse the request."""

    def read():
        with contextlib.suppress(OSError):
            end = _encode(f"{prefix}~")
            return call_etcd(service, "range", prefix, range_end=end, keys_only=True)

    entries = wait_for(read).get("kvs", ())
    return {base64.b64decode(entry["key"]).decode() for entry in entries}


@contextlib.contextmanager
def write_keys(service, prefix):
    """Write new keys one after the other, and yield the list of the acknowledged ones. There is one
    before the block starts, and another after it has ended."""
    acknowledged, is_done = [], threading.Event()

    def write():
        for number in itertools.count():
            with contextlib.suppress(OSError):
                call_etcd(service, "put", f"{prefix}{number}")
                acknowledged.append(f"{prefix}{number}")
            if is_done.wait(_WRITE_PAUSE_SECONDS):
                return

    writer = threading.Thread(target=write)
    writer.start()
    try:
        wait_for(lambda: acknowledged)
        yield acknowledged
        count = len(acknowledged)
        wait_for(lambda: len(acknowledged) > count + 1)
    finally:
        is_done.set()
        writer.join()


def observe_cluster(service):
    raft = EtcdRaft(connect_as_root(service))
    return raft.observe([task.address for task in service.ecs.tasks() if task.pid])


def wait_until_whole(service, terminal, nodes):
    """Wait until this many tasks run, and each one votes and is locked."""

    def is_whole():
        tasks = [task for task in service.ecs.tasks() if task.pid]
        members = observe_cluster(service).members
        voters = {member.address for member in members if member.role is RaftRole.VOTER}
        locked = {task.address for task in tasks if task.protected}
        return voters == locked and len(tasks) == len(voters) == nodes

    wait_for(is_whole)
    terminal.run("quorumshift verify")


def find_deployment_snapshot(terminal):
    """Choose the last deployment's snapshot from the list that ``recover`` shows."""
    listed = terminal.run_for_json("quorumshift recover")["snapshots"]
    newest = next(entry for entry in listed if entry["occasion"] == "deployment")
    location = newest["snapshot"]["location"]
    assert location in terminal.run("quorumshift recover")
    return location


def restore_and_undo(service, terminal, deleted_key, nodes=3):
    """Bring back a key that was deleted after the last deployment, and then undo that."""
    location = find_deployment_snapshot(terminal)
    output = terminal.run(f"quorumshift recover --snapshot {location} --confirm orders")
    assert deleted_key not in list_keys(service, deleted_key), "that needs --overwrite"

    with write_keys(service, "during/") as acknowledged:
        output = terminal.run(re.search(_RESTORE_COMMAND, output)[0] + " --confirm orders")
    assert deleted_key in list_keys(service, deleted_key)
    # The old cluster acknowledged the first writes, and none after the restored cluster's first.
    kept = list_keys(service, "during/")
    is_kept = [key in kept for key in acknowledged]
    assert (is_kept[0], is_kept[-1]) == (False, True)
    assert is_kept == sorted(is_kept)
    wait_until_whole(service, terminal, nodes)

    terminal.run(
        re.search(_RESTORE_COMMAND, output.partition("To undo")[2])[0] + " --confirm orders"
    )
    assert deleted_key not in list_keys(service, deleted_key)
    kept = list_keys(service, "during/")
    assert [key in kept for key in acknowledged] == [not was_kept for was_kept in is_kept]
    history = terminal.run("quorumshift history")
    assert (history.count("Snapshot restored"), f"from {location}," in history) == (2, True)
    wait_until_whole(service, terminal, nodes)
