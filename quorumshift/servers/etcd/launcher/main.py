"""Starts the launcher's parts, and stops them when the task ends."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import logging
import os
import signal
import ssl
import sys
from collections.abc import Mapping, Sequence

from quorumshift.launcher.control import ControlPort, Handler
from quorumshift.launcher.task import LaunchError, Task, check_ports, issue_certificate, read_task
from quorumshift.servers.etcd.launcher import memory
from quorumshift.servers.etcd.launcher.checks import (
    SENDS_CERTIFICATES,
    TaskChecks,
    refuse_launchers_without_certificates,
)
from quorumshift.servers.etcd.launcher.client import USER, Gateway, View
from quorumshift.servers.etcd.launcher.cut_offs import CutOffs
from quorumshift.servers.etcd.launcher.member import Etcd, Membership
from quorumshift.servers.etcd.launcher.proxy import Proxy
from quorumshift.servers.etcd.launcher.security import ClusterSecurity, read_secrets
from quorumshift.servers.etcd.launcher.settings import check_etcd_setup

log = logging.getLogger(__name__)
_STOP_RESERVE_SECONDS = 3.0
"""The part of the stop timeout that is reserved for stopping etcd."""


def launch(options: Sequence[str], health_socket: str) -> int:
    """Run the launcher, passing ``options`` to etcd. Return 0 after SIGTERM, or 1 after an
    error."""
    logging.basicConfig(stream=sys.stdout, level=logging.INFO, format="launcher: %(message)s")
    try:
        asyncio.run(_run_launcher(read_task(), options, health_socket))
    except LaunchError as error:
        log.error("%s", error)
        return 1
    return 0


async def _run_launcher(task: Task, options: Sequence[str], health_socket: str) -> None:
    """Validate the setup, open the proxy, control port and health socket, and supervise etcd until
    a stop signal arrives or a background job fails."""
    stopping = asyncio.Event()
    for signal_number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(signal_number, stopping.set)
    version = await check_etcd_setup(options)
    ports = {
        "service.port": task.service_port,
        "raft.port": task.raft_port,
        "raft.peer_port": task.peer_port,
        "raft.bootstrap_port": task.control_port,
    }
    check_ports(task.address, ports)
    if not os.access(task.directory, os.W_OK):
        raise LaunchError(f"cannot write to {task.directory}, where etcd stores its data")
    secrets = read_secrets()
    certificate = await issue_certificate(task)
    os.environ.setdefault("GOMEMLIMIT", str(memory.limit_heap(task.memory)))  # etcd inherits it
    options = [*await memory.build_log_options(task.memory, options), *options]
    etcd = Etcd(task, options, certificate, secrets=secrets)
    requires_certificates = etcd.requires_client_certificates
    if secrets and requires_certificates:
        await refuse_launchers_without_certificates(task)
    connect_to = functools.partial(
        Gateway,
        tls=certificate.build_client_context() if certificate else None,
        user=os.environ.get(USER, ""),
        token_key=secrets.token_key if secrets else "",
    )
    connect = functools.partial(connect_to, task.raft_port)
    gateway = connect()
    security = ClusterSecurity(secrets, gateway, task.address) if secrets else None
    view = View(gateway, task.peers, prepare=security.secure_once if security else None)
    membership = Membership(task, etcd, gateway, view)
    checks = TaskChecks(task, view, connect, certificate, secrets)
    clients = ssl.CERT_REQUIRED if requires_certificates else ssl.CERT_OPTIONAL
    proxy = Proxy(task, view, certificate, security, checks, clients)
    if task.service_port != task.raft_port:  # else users connect to etcd itself
        proxy.listen()
    handlers = _build_handlers(membership, gateway, proxy, checks)
    if secrets:
        membership.cut_offs = CutOffs(task.address, secrets.token_key, connect_to)
        handlers["/cut-offs"] = membership.cut_offs.receive
    # The control port has etcd's requirement, so that the functions can try their certificate.
    functions = ssl.CERT_REQUIRED if requires_certificates else ssl.CERT_NONE
    control_tls = certificate.build_server_context(functions) if certificate else None
    ControlPort(task, membership, version, handlers).listen(control_tls)
    # The container's health check only tests that this socket accepts a connection.
    await asyncio.start_unix_server(lambda _, writer: writer.close(), health_socket)
    log.info("using etcd %s, client endpoint %s:%d", version, task.address, task.service_port)

    async def shut_down() -> None:
        """After SIGTERM keep etcd running, so that its vote can be removed first."""
        await stopping.wait()
        log.info("stopping")
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(task.stop_seconds - _STOP_RESERVE_SECONDS):
                await proxy.drain()
                await etcd.wait_for_exit()
                await proxy.drain()  # of requests that came meanwhile

    jobs = [
        asyncio.create_task(job) for job in (shut_down(), membership.supervise(), view.follow())
    ]
    if security:
        jobs.append(asyncio.create_task(security.follow(view)))
    finished, _ = await asyncio.wait(jobs, return_when=asyncio.FIRST_COMPLETED)
    for job in jobs:
        job.cancel()
    await etcd.stop()
    for job in finished:
        job.result()


def _build_handlers(
    membership: Membership, gateway: Gateway, proxy: Proxy, checks: TaskChecks
) -> dict[str, Handler]:
    """Return the control port's requests that only etcd's launcher has."""

    async def redirect_clients(_request: object) -> dict[str, object]:
        log.info("this member is about to be removed; sending gRPC clients to the leader")
        if busy := await proxy.grpc.redirect():
            log.warning("%d connections still have open calls, which the removal will fail", busy)
        return {"redirected": True}

    async def borrow_login(request: Mapping[str, str]) -> dict[str, object]:
        log.warning("etcd rejects %s, so this task is using quorumshift's login", USER)
        gateway.borrow_login(f"{request['username']}:{request['password']}")
        return {}

    async def note_used_revision(request: Mapping[str, int]) -> dict[str, object]:
        membership.used_revision = int(request["revision"])
        return {}

    async def confirm(_request: object) -> dict[str, object]:
        return {}

    return {
        SENDS_CERTIFICATES: confirm,
        "/redirect-clients": redirect_clients,
        "/check-access": checks.check_access,
        "/check-clients": checks.check_clients,
        "/login": borrow_login,
        "/used-revision": note_used_revision,
    }
