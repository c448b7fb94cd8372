"""Keeps authentication on in a cluster that has ``raft.secure``.

Before a launcher forwards anything to a cluster that it hasn't seen before, it turns authentication
on and gives root and the application's user the passwords from its secrets. That one repeatable
step covers a new cluster, a restore of any snapshot, and a new password.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import logging
import os
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from quorumshift.launcher.task import CA, LaunchError
from quorumshift.servers.etcd.launcher.client import (
    CALM_SECONDS,
    Declined,
    Gateway,
    Invalid,
    NoAnswer,
    Status,
    Unauthenticated,
    View,
    expect_etcd_response,
)
from quorumshift.servers.etcd.tokens import ROOT, sign_root_token

TOKEN_KEY = "QUORUMSHIFT_TOKEN_KEY"
ROOT_PASSWORD = "QUORUMSHIFT_ROOT_PASSWORD"
CLIENT_USER, CLIENT_PASSWORD = "QUORUMSHIFT_CLIENT_USER", "QUORUMSHIFT_CLIENT_PASSWORD"
LOGIN_SECONDS = "QUORUMSHIFT_LOGIN_SECONDS"
_DEFAULT_LOGIN_SECONDS = "86400"
_MAX_PASSWORD_BYTES = 72
"""bcrypt's limit."""
_CLIENT_ROLE = "app"
_ALL_KEYS = {"permType": "READWRITE", "key": "AA==", "range_end": "AA=="}
_ANY_KEY = b'{"key":"AA==","serializable":true,"count_only":true}'
_READ_SECONDS = 2.0
_CHANGE_SECONDS = 8.0
"""etcd gives up on a proposal after seven seconds."""
log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Secrets:
    """What the task gets from the service's two secrets, and how long a client's login lasts."""

    token_key: str = field(repr=False)
    root_password: str = field(repr=False)
    client_user: str
    client_password: str = field(repr=False)
    login_seconds: int


def read_secrets(environment: Mapping[str, str] = os.environ) -> Secrets | None:
    """Return ``None`` unless the stack has ``raft.secure``. Raises :class:`LaunchError`."""
    if TOKEN_KEY not in environment:
        return None
    for name in (TOKEN_KEY, CA, ROOT_PASSWORD, CLIENT_USER, CLIENT_PASSWORD):
        if not environment.get(name):
            raise LaunchError(f"{name} is empty. Restore its value in the service's secrets")
    for name in (ROOT_PASSWORD, CLIENT_PASSWORD):
        if len(environment[name].encode()) > _MAX_PASSWORD_BYTES:
            raise LaunchError(
                f"{name} is longer than the {_MAX_PASSWORD_BYTES} bytes that etcd accepts. Store a "
                "shorter password in the secret"
            )
    if environment[CLIENT_USER] == ROOT:
        raise LaunchError(f"{CLIENT_USER} must not be root. Store another username in the secret")
    seconds = environment.get(LOGIN_SECONDS, _DEFAULT_LOGIN_SECONDS)
    if not seconds.isdecimal() or int(seconds) < 10:
        raise LaunchError(f"{LOGIN_SECONDS} must be a number from 10 up, not {seconds!r}")
    return Secrets(
        token_key=environment[TOKEN_KEY],
        root_password=environment[ROOT_PASSWORD],
        client_user=environment[CLIENT_USER],
        client_password=environment[CLIENT_PASSWORD],
        login_seconds=int(seconds),
    )


class ClusterSecurity:
    """Secures each cluster that this task finds, and follows the changes to its users.

    ``gateway`` must sign its requests as root. Except where noted, methods raise ``NoAnswer``.
    """

    def __init__(self, secrets: Secrets, gateway: Gateway) -> None:
        self.secrets = secrets
        self._gateway = gateway
        self._secured_clusters: set[str] = set()
        self._auth_revision = 1
        self._users_changed = asyncio.Event()
        self._anonymous_reads: dict[str, asyncio.Task[bool]] = {}

    async def secure_once(self, address: str, leader: Status) -> None:
        """Secure the cluster that the member at ``address`` leads, unless this task already has."""
        if leader.cluster in self._secured_clusters:
            return
        secrets = self.secrets
        with expect_etcd_response(address):
            await self._enable_authentication(address)
            await self._set_up_user(address, ROOT, secrets.root_password)
            await self._set_up_user(address, secrets.client_user, secrets.client_password)
            await self._give_client_access(address)
            await self._read_auth_revision(address)
        self._secured_clusters.add(leader.cluster)

    async def is_closed(self, address: str) -> bool:
        """Whether the member is known to reject anonymous requests. This needs no quorum, and never
        raises. Clients that connect at the same time share one request."""
        reads = self._anonymous_reads
        if address not in reads:
            reads[address] = asyncio.create_task(self._rejects_anonymous_read(address))
            reads[address].add_done_callback(lambda _: reads.pop(address))
        return await asyncio.shield(reads[address])

    async def _rejects_anonymous_read(self, address: str) -> bool:
        try:
            await self._read_a_key(address, token="")
        except NoAnswer as error:
            return isinstance(error, Unauthenticated)
        return False

    async def wait_until_logins_are_stale(self) -> None:
        """Return when a gRPC connection that opens now has to be replaced.

        A stream keeps the token that it was opened with. Once that expires, or any user or role
        changes, etcd cancels each new watch on the stream, and the Go client doesn't recover.
        """
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(self._users_changed.wait(), self.secrets.login_seconds / 2)

    async def follow(self, view: View, own_address: str) -> None:
        """Until cancelled, notice changes to the users, and undo ``etcdctl auth disable``."""
        while True:
            await asyncio.sleep(CALM_SECONDS)
            if (leader := view.leader) is None:
                continue
            with contextlib.suppress(NoAnswer), expect_etcd_response(leader.address):
                await self._notice_user_changes(leader.address)
                if leader.address == own_address and not await self.is_closed(own_address):
                    await self._enable_authentication(own_address)

    async def _notice_user_changes(self, address: str) -> None:
        """Read a key with the auth revision that we know. Asking for the revision itself would add
        an entry to the Raft log each time."""
        try:
            token = sign_root_token(self.secrets.token_key, self._auth_revision)
            await self._read_a_key(address, token)
        except Declined:
            await self._read_auth_revision(address)

    async def _read_auth_revision(self, address: str) -> None:
        revision = int((await self._call(address, "status"))["authRevision"])
        if revision != self._auth_revision:
            self._auth_revision = revision
            self._users_changed.set()
            self._users_changed.clear()

    async def _enable_authentication(self, address: str) -> None:
        if (await self._call(address, "status")).get("enabled"):
            return
        await self._set_up_user(address, ROOT, self.secrets.root_password)
        await self._call(address, "user/grant", user=ROOT, role=ROOT)
        await self._call(address, "enable")
        log.info("turned authentication on")

    async def _set_up_user(self, address: str, name: str, password: str) -> None:
        """Create the user or reset its password, unless it can already log in. Any change to a user
        makes every client log in again."""
        try:
            await self._call(address, "authenticate", name=name, password=password)
        except Unauthenticated:
            if not await self._add(address, "user", name=name, password=password):
                await self._call(address, "user/changepw", name=name, password=password)
            log.info("set the password of %s", name)

    async def _give_client_access(self, address: str) -> None:
        """Let the application read and write every key, unless an administrator has chosen its
        roles or their permissions."""
        name = self.secrets.client_user
        if (await self._call(address, "user/get", name=name)).get("roles"):
            return
        await self._add(address, "role", name=_CLIENT_ROLE)
        if not (await self._call(address, "role/get", role=_CLIENT_ROLE)).get("perm"):
            await self._call(address, "role/grant", name=_CLIENT_ROLE, perm=_ALL_KEYS)
        await self._call(address, "user/grant", user=name, role=_CLIENT_ROLE)

    async def _add(self, address: str, kind: str, **body: object) -> bool:
        """Add a user or a role. Return ``False`` if it already exists."""
        try:
            await self._call(address, f"{kind}/add", **body)
        except Declined as error:
            if "already exists" in str(error):
                return False
            raise
        return True

    async def _call(self, address: str, path: str, **body: object) -> Any:
        request = json.dumps(body).encode()
        return await self._gateway.call(address, f"/v3/auth/{path}", request, _CHANGE_SECONDS)

    async def _read_a_key(self, address: str, token: str) -> None:
        try:
            await self._gateway.call_with_token(
                address, "/v3/kv/range", _ANY_KEY, _READ_SECONDS, token
            )
        except Invalid as error:
            raise Declined(str(error)) from None
