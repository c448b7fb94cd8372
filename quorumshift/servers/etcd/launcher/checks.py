"""Answers the Lambda functions' questions about this task: can it join the cluster, and does its
member serve clients?

Each problem is the rest of a sentence that begins with the task's address.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Callable
from dataclasses import dataclass

from quorumshift.launcher import wire
from quorumshift.launcher.task import CA, Certificate, LaunchError, Task
from quorumshift.servers.etcd.launcher.client import (
    CALM_SECONDS,
    USER,
    Gateway,
    Invalid,
    NoAnswer,
    Unauthenticated,
    Untrusted,
    View,
)
from quorumshift.servers.etcd.launcher.security import TOKEN_KEY, Secrets
from quorumshift.servers.etcd.tokens import sign_root_token

SENDS_CERTIFICATES = "/sends-certificates"
"""A control request that succeeds if the launcher shows etcd a certificate for each client."""
_ANY_AUTH_REVISION = 2**52
"""A write accepts a token from any later revision of the users."""
_ASK_SECONDS = 2.0
_FAILING_SECONDS = 8.0
"""How long the writes must keep failing. etcd drops them while the leadership moves."""
_TRIAL_WRITE = b'{"success":[{"request_delete_range":{"key":"AHF1b3J1bXNoaWZ0LWNoZWNr"}}]}'
"""Deletes "\\0quorumshift-check", which doesn't exist. That goes through the Raft log like any
write, but creates no revision, and works even if the database is full."""


@dataclass(frozen=True, slots=True)
class TaskChecks:
    """``connect`` returns a new client that has only the task's own credentials."""

    task: Task
    view: View
    connect: Callable[[], Gateway]
    certificate: Certificate | None
    secrets: Secrets | None

    async def check_access(self, _request: object) -> dict[str, object]:
        """Report whether any member rejects this task's login or certificate."""
        addresses = {member.address for member in self.view.members} | await self.task.peers()
        with contextlib.closing(self.connect()) as gateway:
            errors = await asyncio.gather(
                *(self._try_member(gateway, address) for address in sorted(addresses))
            )
        error = next(filter(None, errors), None)
        return {
            "problem": self._explain(error) if error else "",
            "lockedOut": isinstance(error, Unauthenticated),
        }

    def _explain(self, error: NoAnswer) -> str:
        if isinstance(error, Untrusted):
            return f"and the members don't trust each other's certificates ({error}). Check {CA}"
        if self.secrets:
            return f"has a {TOKEN_KEY} that the members reject ({error})"
        if os.environ.get(USER):
            return f"cannot log in to etcd with {USER} ({error})"
        return f"cannot log in to etcd, because {USER} is not set ({error})"

    async def _try_member(self, gateway: Gateway, address: str) -> NoAnswer | None:
        try:
            await gateway.status(address, _ASK_SECONDS)
        except (Unauthenticated, Untrusted) as error:
            return error
        except NoAnswer:  # no member runs there
            return None
        return await self._try_peer_port(self.certificate, address) if self.certificate else None

    async def _try_peer_port(self, certificate: Certificate, address: str) -> Untrusted | None:
        """Connect as a peer. Unlike the client port, this one always checks our certificate."""
        if address == self.task.address:
            return None
        connections = wire.Connections(self.task.peer_port, certificate.build_client_context())
        try:
            with contextlib.closing(connections):
                async with asyncio.timeout(_ASK_SECONDS), connections.to(address) as peer:
                    await peer.ask("GET", "/version", [(b"host", address.encode())], b"")
        except (TimeoutError, wire.NotSent):
            return None
        except wire.BROKEN as error:
            return Untrusted(f"{address} rejected this task as a peer: {error}")
        return None

    async def check_clients(self, _request: object) -> dict[str, object]:
        """Report the result of :meth:`find_client_problem`."""
        return {"problem": await self.find_client_problem()}

    async def find_client_problem(self) -> str:
        """Return why this task's own member keeps failing a client's write, or an empty string."""
        clock = asyncio.get_running_loop().time
        deadline = clock() + _FAILING_SECONDS
        with contextlib.closing(self.connect()) as gateway:
            while (problem := await self._try_write(gateway)) and clock() < deadline:
                await asyncio.sleep(CALM_SECONDS)
        return problem

    async def _try_write(self, gateway: Gateway) -> str:
        """Without a leader, the failure isn't this member's. A task without a vote forwards its
        clients to other members."""
        address = self.task.address
        try:
            if self.view.leader is None or (await gateway.status(address, _ASK_SECONDS)).learner:
                return ""
        except NoAnswer:
            if not self.view.votes(address):
                return ""
        try:
            await self._write_as_client(gateway, address)
        except (NoAnswer, Invalid) as error:
            # An administrator decides which keys a user may write.
            is_expected = "permission denied" in str(error) or (
                isinstance(error, Unauthenticated) and not self.secrets
            )
            return "" if is_expected else f"failed a client's write ({error})"
        return ""

    async def _write_as_client(self, gateway: Gateway, address: str) -> None:
        request = address, "/v3/kv/txn", _TRIAL_WRITE, _ASK_SECONDS
        if self.secrets is None:
            await gateway.call(*request)
            return
        # As root, because an administrator may have changed or deleted the application's user.
        token = sign_root_token(self.secrets.token_key, _ANY_AUTH_REVISION)
        await gateway.call_with_token(*request, token=token)


async def refuse_launchers_without_certificates(task: Task) -> None:
    """Raise :class:`LaunchError` if another task forwards its clients without a certificate. They
    would all fail once this task's member led."""

    async def is_too_old(address: str) -> bool:
        try:
            await control_ports.call(address, SENDS_CERTIFICATES, b"{}", _ASK_SECONDS)
        except (NoAnswer, Invalid) as error:
            return "returned 404" in str(error)
        return False

    peers = sorted(await task.peers() - {task.address})
    with contextlib.closing(Gateway(task.control_port)) as control_ports:
        results = await asyncio.gather(*map(is_too_old, peers))
    if any(results):
        raise LaunchError(
            f"the launcher of {peers[results.index(True)]} is too old for "
            "raft.client_certificates. Deploy this image without that key first, and then set it"
        )
