"""Keeps authentication on in a cluster that has ``raft.secure``, and knows who may connect.

Before a launcher forwards anything to a cluster that it hasn't seen before, it turns authentication
on and applies the logins in its secrets. That one repeatable step covers a new cluster, a restore
of any snapshot, and a new password.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from quorumshift.domain.etcd_users import KEYS_URI, ROOT, derive_password
from quorumshift.launcher.task import CA, LaunchError
from quorumshift.servers.etcd.launcher.client import (
    CALM_SECONDS,
    Declined,
    Gateway,
    Invalid,
    NoAnswer,
    Status,
    View,
    expect_etcd_response,
)
from quorumshift.servers.etcd.launcher.users import Login, Users
from quorumshift.servers.etcd.tokens import sign_root_token

TOKEN_KEY = "QUORUMSHIFT_TOKEN_KEY"
ROOT_PASSWORD = "QUORUMSHIFT_ROOT_PASSWORD"
CLIENT_USER, CLIENT_PASSWORD = "QUORUMSHIFT_CLIENT_USER", "QUORUMSHIFT_CLIENT_PASSWORD"
LOGIN_SECONDS = "QUORUMSHIFT_LOGIN_SECONDS"
_DEFAULT_LOGIN_SECONDS = "86400"
_MAX_PASSWORD_BYTES = 72
"""bcrypt's limit."""
_ANY_KEY = b'{"key":"AA==","serializable":true,"count_only":true}'
_READ_SECONDS = 2.0
_NO_USER = (403, "the user of this certificate does not exist")
_OTHER_KEYS = (
    403,
    "this certificate's user already existed, with access outside its prefix. Create a secret "
    "with another name, or revoke the user's other roles",
)
_UNCHECKED = (503, "cannot check this certificate's prefix, because etcd has no leader. Try again")


@dataclass(frozen=True, slots=True)
class Secrets:
    """What the task gets from the service's two secrets, and how long a password's token lasts."""

    token_key: str = field(repr=False)
    root: Login
    client: Login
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
        root=Login(ROOT, environment[ROOT_PASSWORD]),
        client=Login(environment[CLIENT_USER], environment[CLIENT_PASSWORD]),
        login_seconds=int(seconds),
    )


class Caller(NamedTuple):
    """What a client's certificate says. ``user`` is empty without a common name or a certificate,
    and ``prefix`` is set if ``quorumshift user`` issued it."""

    user: str = ""
    prefix: str | None = None


def identify_caller(certificate: Mapping[str, Any]) -> Caller:
    """Read the result of ``getpeercert``."""
    subject = dict(pair for part in certificate.get("subject", ()) for pair in part)
    uri = dict(certificate.get("subjectAltName", ())).get("URI", "")
    has_keys = uri.startswith(KEYS_URI)
    prefix = bytes.fromhex(uri.removeprefix(KEYS_URI)).decode() if has_keys else None
    return Caller(subject.get("commonName", ""), prefix)


class ClusterSecurity:
    """Secures each cluster that this task finds, and follows the changes to its users.

    ``gateway`` must sign its requests as root.
    """

    def __init__(self, secrets: Secrets, gateway: Gateway, own_address: str) -> None:
        self._secrets = secrets
        self._gateway = gateway
        self._own_address = own_address
        self._secured_clusters: set[str] = set()
        self._unrecorded: list[Login] = []
        """Their records wait for another change to the users, because any change makes every token
        stale, and some clients never recover from that."""
        self._auth_revision = 1
        self._names: frozenset[str] = frozenset()
        self._confined: set[Caller] = set()
        """The callers whose users are known to fit their prefixes, in the current cluster."""
        self._user_deleted = asyncio.Event()
        self._reading_users = asyncio.Lock()
        self._anonymous_reads: dict[str, asyncio.Task[bool]] = {}

    async def secure_once(self, address: str, leader: Status) -> None:
        """Secure the cluster that the member at ``address`` leads, unless this task already has.
        Raises ``NoAnswer``."""
        if leader.cluster in self._secured_clusters:
            return
        users, root, client = self._connect(address), self._secrets.root, self._secrets.client
        # A task from before a restore may have outdated passwords, unless it was started for it.
        sets_passwords = not self._secured_clusters or address == self._own_address
        with expect_etcd_response(address):
            self._auth_revision, self._unrecorded = await users.read_revision(), []
            await users.enable_authentication(root)
            await users.create_once(client)
            for login in (root, client) if sets_passwords else ():
                if not await users.set_password_once(login):
                    self._unrecorded.append(login)
            await self._read_users(users)
        self._confined.clear()
        self._secured_clusters.add(leader.cluster)

    async def find_refusal(self, caller: Caller, view: View) -> tuple[int, str] | None:
        """Return the HTTP status and the reason, unless the caller may connect. A user from
        ``quorumshift user`` is created when it first connects. Without a quorum, the member that's
        asked decides whether a user exists."""
        is_confined = not caller.prefix or caller in self._confined
        if not caller.user or (caller.user in self._names and is_confined):
            return None
        if leader := await view.find_leader(_READ_SECONDS):
            with contextlib.suppress(NoAnswer), expect_etcd_response(leader.address):
                users = self._connect(leader.address)
                if caller.prefix is not None and caller.user not in self._names:
                    password = derive_password(self._secrets.token_key, caller.user)
                    await users.create_once(Login(caller.user, password, caller.prefix))
                await self._notice_user_changes(leader.address)
                if caller.user not in self._names:
                    return _NO_USER
                if caller.prefix and not await users.confine(caller.user, caller.prefix):
                    return _OTHER_KEYS
                self._confined.add(caller)
                return None
        return None if is_confined else _UNCHECKED

    async def wait_for_deletion(self, *users: str) -> None:
        """Return when one of these users is deleted, because etcd would keep its watches open. If
        none has a name, the connection's user is unknown, and any deleted user counts."""
        named = set(users) - {""}
        await self._user_deleted.wait()
        while named and named <= self._names:
            await self._user_deleted.wait()

    async def is_closed(self, address: str) -> bool:
        """Whether the member is known to reject anonymous requests. This needs no quorum. Clients
        that connect at the same time share one request."""
        reads = self._anonymous_reads
        if address not in reads:
            reads[address] = asyncio.create_task(self._rejects_anonymous_read(address))
            reads[address].add_done_callback(lambda _: reads.pop(address))
        return await asyncio.shield(reads[address])

    async def _rejects_anonymous_read(self, address: str) -> bool:
        """etcd takes auth revision 0 for no user. Without any token, it would look up the empty
        name in our certificate, and log an error each time."""
        try:
            await self._read_a_key(address, sign_root_token(self._secrets.token_key, 0))
        except NoAnswer as error:
            return "user name is empty" in str(error)
        return False

    async def follow(self, view: View) -> None:
        """Until cancelled, notice changes to the users, and undo ``etcdctl auth disable``."""
        while True:
            await asyncio.sleep(CALM_SECONDS)
            if (leader := view.leader) is None:
                continue
            address = leader.address
            with contextlib.suppress(NoAnswer), expect_etcd_response(address):
                await self._notice_user_changes(address)
                if address == self._own_address and not await self.is_closed(address):
                    await self._connect(address).enable_authentication(self._secrets.root)

    async def _notice_user_changes(self, address: str) -> None:
        """Read a key with the auth revision that we know. Asking for the revision itself would add
        an entry to the Raft log each time."""
        try:
            token = sign_root_token(self._secrets.token_key, self._auth_revision)
            await self._read_a_key(address, token)
        except Declined:
            await self._read_users(self._connect(address))

    async def _read_users(self, users: Users) -> None:
        async with self._reading_users:
            revision = await users.read_revision()
            if revision != self._auth_revision:
                for login in self._unrecorded:
                    await users.record_if_missing(login)
                self._unrecorded = []
            names = await users.list_names()
            if self._names - names:
                self._user_deleted.set()  # wakes those that wait now
                self._user_deleted.clear()
            self._auth_revision, self._names = revision, names

    def _connect(self, address: str) -> Users:
        return Users(self._gateway, address, self._secrets.token_key)

    async def _read_a_key(self, address: str, token: str) -> None:
        try:
            await self._gateway.call_with_token(
                address, "/v3/kv/range", _ANY_KEY, _READ_SECONDS, token
            )
        except Invalid as error:
            raise Declined(str(error)) from None
