"""Plays the ECS engine for the tests of the data plane: real tasks on addresses of their own."""

from __future__ import annotations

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
from typing import Any, TypeVar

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
from quorumshift_rehearsal.programs.images import with_etcd
from quorumshift_rehearsal.service.peer_files import FOLDER

T = TypeVar("T")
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

    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps({"Networks": [{"IPv4Addresses": [self.path[1:]]}]}).encode())

    def log_message(self, *_):
        pass


def control(address, path, **body):
    """Status and JSON of one request to a control port; (0, {}) when nobody listens."""
    connection = http_client.HTTPConnection(address, 2381, timeout=60)
    with contextlib.closing(connection), contextlib.suppress(ConnectionRefusedError):
        connection.request("POST", path, json.dumps(body))
        response = connection.getresponse()
        return response.status, json.load(response)
    return 0, {}


class Fleet:
    """Tasks of the sample service. ``world`` is theirs; :meth:`close` ends everything."""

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
        """Start one more task, with more in its environment, and return its address."""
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
        """What the task at ``address`` gets from AWS and its template."""
        host, port = self._metadata.server_address
        return {
            **TEMPLATE,
            **with_etcd(self.world.directory),
            **build_resolver_variables(self.world.directory / "hosts", self.python_path),
            "ECS_CONTAINER_METADATA_URI_V4": f"http://{host}:{port}/{address}",
        }

    def spawn(self, variables, log, directory):
        return self.world.processes.python(self.module, env=variables, log=log, cwd=directory)

    def record(self, cluster="first"):
        """A bootstrap record that names all tasks, once they listen."""
        nodes = {at: until(lambda at=at: control(at, "/member")[1])["node"] for at in self.tasks}
        return {"cluster": cluster, "nodes": [{"address": a, "node": n} for a, n in nodes.items()]}

    def bootstrap(self):
        """Do what the function does."""
        record = self.record()
        assert {control(at, "/bootstrap", **record)[0] for at in self.tasks} == {202}

    def log(self, address: str) -> Path:
        """Where the task at ``address`` writes."""
        return self.world.directory / f"{address}.log"

    def etcd(self, address: str) -> int | None:
        """The process id of the task's etcd, when it runs."""
        front = self.tasks[address].pid
        for each in Path("/proc").glob("[0-9]*/stat"):
            try:
                name, _, rest = each.read_text().partition("(")[2].rpartition(")")
            except OSError:
                continue  # it has just ended
            if name == "etcd" and int(rest.split()[1]) == front:
                return int(each.parent.name)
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
        """The exit code of a task that ends by itself."""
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
def running(
    directory: Path, size: int = 3, behaviour: str = "normal", **environment: str
) -> Iterator[Fleet]:
    """A fleet whose cluster has been founded, by all of them: on a busy machine some come late, and
    serve by forwarding before their own etcd is ready. The member list does not show that, since it
    names all founders from the start. An etcd that is not ready stays silent without a quorum."""
    fleet = Fleet(directory, size)
    try:
        addresses = [fleet.start(behaviour=behaviour, **environment) for _ in range(size)]
        fleet.bootstrap()
        until(lambda: all(sees_leader(address) for address in addresses))
        until(lambda: all(status(address) for address in addresses))
        yield fleet
    finally:
        fleet.close()


def http(method: str, address: str, path: str, body: str = "") -> tuple[int, dict[str, Any]]:
    """One request to a front: status and JSON; (0, {}) when nobody listens."""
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
    """The front at ``address`` can serve, whatever its health check was made to say."""
    return http("GET", address, "/kv/nothing")[0] == 404


def ask(question: Callable[[Gateway], Coroutine[Any, Any, T]]) -> T:
    """Ask etcd something, from a test that is not asynchronous."""

    async def run() -> T:
        gateway = Gateway(2379)
        try:
            return await question(gateway)
        finally:
            gateway.close()

    return asyncio.run(run())


def until(holds: Callable[[], T | None], seconds: float = 60.0) -> T:
    """The first true answer of ``holds``. Raises ``AssertionError`` when none comes in time. A node
    that a busy machine leaves without an answer has not said yes yet, nor has one that closes its
    port while it is asked."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            if answer := holds():
                return answer
            seen = repr(answer)
        except (Silent, TimeoutError, ConnectionResetError) as error:
            seen = repr(error)
        assert time.monotonic() < deadline, f"{holds} did not hold within {seconds} s: {seen}"
        time.sleep(0.05)


def status(address: str) -> Status | None:
    """The status of the etcd at ``address``; ``None`` when nobody listens there."""

    async def question(gateway: Gateway) -> Status | None:
        try:
            return await gateway.status(address, 10.0)
        except Refused:
            return None

    return ask(question)


def leader(addresses: list[str]) -> str | None:
    """The address of the member that says that it leads."""
    for address in addresses:
        said = status(address)
        if said is not None and said.leads:
            return address
    return None


def members(address: str) -> dict[str, Member]:
    """The member list, by address."""
    told = ask(lambda gateway: gateway.members(address, 10.0))
    return {member.address: member for member in told.members}


def change(address: str, verb: str, **body: Any) -> Any:
    """A membership change through etcd's gateway, asked again while etcd says "not yet"."""

    async def question(gateway: Gateway) -> Any:
        deadline = time.monotonic() + 60
        while True:
            try:
                path = f"/v3/cluster/member/{verb}"
                return await gateway.call(address, path, json.dumps(body).encode(), 3.0)
            except NoAnswer:
                assert time.monotonic() < deadline, f"etcd refuses to {verb} {body}"
                await asyncio.sleep(0.05)

    return ask(question)
