"""Runs real tasks of the sample service, each on its own loopback address, without simulating ECS.

A task is an HTTP front end on port 8080 that supervises an etcd process.
"""

import asyncio
import contextlib
import itertools
import json
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Coroutine, Iterator
from http import client as http_client
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingTCPServer
from typing import Any

from awsstage.cloudmap.hosts import build_resolver_variables, write_hosts
from awsstage.core.block import take_block
from awsstage.core.world import World
from quorumshift.servers.etcd.launcher.client import (
    Gateway,
    Member,
    NoAnswer,
    Refused,
    Silent,
    Status,
)
from quorumshift_rehearsal.programs.images import prepare_etcd_environment
from quorumshift_rehearsal.service.peer_files import FOLDER

PEERS = "sample.sample.internal"
TEMPLATE = {
    "QUORUMSHIFT_PEERS": PEERS,
    "QUORUMSHIFT_SERVICE_PORT": "8080",
    "QUORUMSHIFT_RAFT_PORT": "2379",
    "QUORUMSHIFT_PEER_PORT": "2380",
    "QUORUMSHIFT_BOOTSTRAP_PORT": "2381",
    "QUORUMSHIFT_STOP_SECONDS": "30",
}
"""The variables that the stack gives a task."""


class Metadata(BaseHTTPRequestHandler):
    """The task metadata endpoint of the task whose address is the path."""

    mebibytes = 2048

    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        body = {"Networks": [{"IPv4Addresses": [self.path[1:]]}]}
        if self.path.endswith("/task"):
            body = {"Limits": {"CPU": 1, "Memory": self.mebibytes}}
        self.wfile.write(json.dumps(body).encode())

    def log_message(self, *_):
        pass


def post_to_control_port(address, path, **body):
    """Return the response's status and JSON body, or ``(0, {})`` if the connection is refused."""
    connection = http_client.HTTPConnection(address, 2381, timeout=60)
    with contextlib.closing(connection), contextlib.suppress(ConnectionRefusedError):
        connection.request("POST", path, json.dumps(body))
        response = connection.getresponse()
        return response.status, json.load(response)
    return 0, {}


class Fleet:
    """A set of sample service tasks with a ``world`` of their own. Call :meth:`close` to stop
    them."""

    module = "quorumshift_rehearsal.service"
    python_path = str(Path(__file__).parents[2])

    def __init__(self, directory: Path, size: int = 3) -> None:
        self.world = World(block=take_block(), speed=60.0, directory=directory)
        self.instances = directory / "instances.json"
        self.size = size
        self.tasks: dict[str, subprocess.Popen[bytes]] = {}
        self._metadata = ThreadingTCPServer((self.world.block.aws, 0), Metadata)
        threading.Thread(target=self._metadata.serve_forever, args=(0.05,), daemon=True).start()
        self._numbers = itertools.count()

    def close(self) -> None:
        """End all processes and give the addresses back."""
        self.world.processes.close(grace=0)
        self._metadata.shutdown()
        self._metadata.server_close()
        self.world.block.lock.close()

    def start(self, version="1", behaviour="normal", *, address="", **environment):
        """Start a task with extra ``environment`` variables, and return its address."""
        number = next(self._numbers)
        address = address or self.world.block.task(number)
        directory = self.world.directory / f"task-{number}"
        directory.mkdir()
        variables = {
            **self.environment(address),
            "QUORUMSHIFT_IMAGE_VERSION": version,
            "QUORUMSHIFT_IMAGE_BEHAVIOUR": behaviour,
            "QUORUMSHIFT_IMAGE_NETWORK": str(self.world.directory / FOLDER),
            **environment,
        }
        self._write(address)
        self.tasks[address] = self.spawn(variables, self.log(address), directory)
        return address

    def environment(self, address):
        """Return the variables that the task at ``address`` gets from AWS and its task
        definition."""
        host, port = self._metadata.server_address
        return {
            **TEMPLATE,
            **prepare_etcd_environment(self.world.directory),
            **build_resolver_variables(self.world.directory / "hosts", self.python_path),
            "ECS_CONTAINER_METADATA_URI_V4": f"http://{host}:{port}/{address}",
        }

    def spawn(self, variables, log, directory):
        return self.world.processes.python(self.module, env=variables, log=log, cwd=directory)

    def record(self, cluster="first"):
        """A bootstrap record that names all tasks, once they listen."""
        nodes = {
            at: until(lambda at=at: post_to_control_port(at, "/member")[1])["node"]
            for at in self.tasks
        }
        return {"cluster": cluster, "nodes": [{"address": a, "node": n} for a, n in nodes.items()]}

    def bootstrap(self):
        """Bootstrap a cluster from all the tasks, as the Lambda function does."""
        record = self.record()
        assert {
            post_to_control_port(address, "/bootstrap", **record)[0] for address in self.tasks
        } == {202}

    def log(self, address: str) -> Path:
        """Return the log file of the task at ``address``."""
        return self.world.directory / f"{address}.log"

    def etcd(self, address: str) -> int | None:
        """Return the process ID of the task's etcd, or ``None`` if it isn't running."""
        parent_pid = self.tasks[address].pid
        for stat_file in Path("/proc").glob("[0-9]*/stat"):
            try:
                name, _, rest = stat_file.read_text().partition("(")[2].rpartition(")")
            except OSError:
                continue  # it has just ended
            if name == "etcd" and int(rest.split()[1]) == parent_pid:
                return int(stat_file.parent.name)
        return None

    def kill(self, address: str) -> None:
        """SIGKILL the task, as a lost host would."""
        self.tasks[address].kill()
        self._gone(address)

    def terminate(self, address: str) -> int:
        """SIGTERM the task and return its exit code."""
        self.tasks[address].send_signal(signal.SIGTERM)
        return self._gone(address)

    def wait(self, address: str, seconds: float = 10.0) -> int:
        """Wait for a task to exit, and return its exit code."""
        code = self.tasks[address].wait(seconds)
        self._gone(address)
        return code

    def _gone(self, address: str) -> int:
        code = self.tasks.pop(address).wait(10)
        self._write()
        return code

    def _write(self, *starting):
        addresses = [*self.tasks, *starting]
        write_hosts(self.world.directory / "hosts", {PEERS: addresses}, ["sample.internal"])
        listed = [{"address": address} for address in addresses]
        draft = self.instances.with_suffix(".draft")
        draft.write_text(json.dumps({"instances": listed}))
        draft.replace(self.instances)


@contextlib.contextmanager
def run_fleet(
    directory: Path, size: int = 3, behaviour: str = "normal", **environment: str
) -> Iterator[Fleet]:
    """Start and bootstrap a fleet, and wait until every task's own etcd responds.

    On a busy machine, a late task serves requests by forwarding them before its own etcd is ready.
    The member list doesn't show that, because it has all the initial members from the start. An
    etcd that isn't ready doesn't respond without a quorum.
    """
    fleet = Fleet(directory, size)
    try:
        addresses = [fleet.start(behaviour=behaviour, **environment) for _ in range(size)]
        fleet.bootstrap()
        until(lambda: all(sees_leader(address) for address in addresses))
        until(lambda: all(get_etcd_status(address) for address in addresses))
        yield fleet
    finally:
        fleet.close()


def send_http_request(
    method: str, address: str, path: str, body: str = ""
) -> tuple[int, dict[str, Any]]:
    """Call a task's front end. Return the status and JSON body, or ``(0, {})`` if the connection is
    refused."""
    connection = http_client.HTTPConnection(address, 8080, timeout=10)
    try:
        connection.request(method, path, body.encode() or None)
        response = connection.getresponse()
        answer = json.loads(response.read())
        assert response.headers["X-Version"] == answer["version"]
        assert response.headers["X-Node"] == answer["node"] == address
        return response.status, answer
    except ConnectionRefusedError:
        return 0, {}
    finally:
        connection.close()


def sees_leader(address: str) -> bool:
    """Return whether the task can serve a read, regardless of what its health check reports."""
    return send_http_request("GET", address, "/kv/nothing")[0] == 404


def call_etcd[T](question: Callable[[Gateway], Coroutine[Any, Any, T]]) -> T:
    """Run an async function that takes an etcd client, from a synchronous test."""

    async def run() -> T:
        gateway = Gateway(2379)
        try:
            return await question(gateway)
        finally:
            gateway.close()

    return asyncio.run(run())


def until[T](condition: Callable[[], T | None], seconds: float = 60.0) -> T:
    """Poll ``condition`` and return its first truthy result, or raise ``AssertionError`` after
    ``seconds``.

    Timeouts and connection resets are retried, because the machine may be busy, or a node may close
    its port during a request.
    """
    deadline = time.monotonic() + seconds
    while True:
        try:
            if result := condition():
                return result
            last_result = repr(result)
        except (Silent, TimeoutError, ConnectionResetError) as error:
            last_result = repr(error)
        assert time.monotonic() < deadline, (
            f"{condition} did not hold within {seconds} s: {last_result}"
        )
        time.sleep(0.05)


def get_etcd_status(address: str) -> Status | None:
    """Return ``None`` if the connection is refused."""

    async def question(gateway: Gateway) -> Status | None:
        try:
            return await gateway.status(address, 10.0)
        except Refused:
            return None

    return call_etcd(question)


def find_etcd_leader(addresses: list[str]) -> str | None:
    """Return the address of the first member that reports itself as the leader."""
    for address in addresses:
        node_status = get_etcd_status(address)
        if node_status is not None and node_status.leads:
            return address
    return None


def list_etcd_members(address: str) -> dict[str, Member]:
    """The member list, by address."""
    response = call_etcd(lambda gateway: gateway.members(address, 10.0))
    return {member.address: member for member in response.members}


def change_membership(address: str, verb: str, **body: Any) -> Any:
    """Call etcd's member API (``verb`` is ``add``, for example), retrying for up to a minute."""

    async def question(gateway: Gateway) -> Any:
        deadline = time.monotonic() + 60
        while True:
            try:
                path = f"/v3/cluster/member/{verb}"
                return await gateway.call(address, path, json.dumps(body).encode(), 3.0)
            except NoAnswer:
                assert time.monotonic() < deadline, f"etcd refuses to {verb} {body}"
                await asyncio.sleep(0.05)

    return call_etcd(question)
