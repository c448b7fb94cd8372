"""Gives etcd the users in the service's secrets, without undoing what an administrator did.

Each login is applied once. The *record* of that is an empty role, such as
``quorumshift:1f0c9a2e:app:8d41c7b05e3a``, which has hashes of the service and of the password.
Unlike a key, a role is out of the applications' reach. It's also in every snapshot, so a restored
cluster gets exactly the logins that it has missed.
"""

from __future__ import annotations

import base64
import hmac
import json
import logging
from collections import defaultdict
from dataclasses import dataclass, field
from typing import Any

from quorumshift.domain.etcd_users import APP, ROOT, strip_rotation
from quorumshift.servers.etcd.launcher.client import Declined, Gateway, Unauthenticated

_CHANGE_SECONDS = 8.0
"""etcd gives up on a proposal after seven seconds."""
_UNFINISHED = "unfinished"
"""Takes the place of the password's hash while a user is being created."""
log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Login:
    """``prefix`` is the keys of a user from ``quorumshift user``, and ``None`` for the stack's."""

    name: str
    password: str = field(repr=False)
    prefix: str | None = None

    def succeeds(self, other: str) -> bool:
        """Whether this user replaces that one. A rotation turns ``app`` into ``app.2``, and someone
        who edits the client secret may choose any name."""
        if other == self.name:
            return False
        if self.prefix is None and strip_rotation(self.name) == self.name:
            return self.name != APP and other.startswith(APP)
        return strip_rotation(other) == strip_rotation(self.name)


class Users:
    """The users of the cluster whose leader is at ``address``. ``gateway`` must sign its requests
    as root. Methods raise ``NoAnswer``, and any of them can be repeated."""

    def __init__(self, gateway: Gateway, address: str, token_key: str) -> None:
        self._gateway = gateway
        self._address = address
        self._key = token_key.encode()
        self._record_prefix = f"quorumshift:{self._hash('service')[:8]}:"

    async def read_revision(self) -> int:
        """Return the number that counts the changes to users and roles."""
        return int((await self._call("status")).get("authRevision", 0))

    async def list_names(self) -> frozenset[str]:
        return frozenset((await self._call("user/list")).get("users", ()))

    async def enable_authentication(self, root: Login) -> None:
        if (await self._call("status")).get("enabled"):
            return
        await self._change("user/add", name=ROOT, password=root.password)
        await self._call("user/grant", user=ROOT, role=ROOT)
        await self._call("enable")
        log.info("turned authentication on")

    async def create_once(self, login: Login) -> None:
        """Create the user, unless it exists or an administrator has deleted it."""
        names, records = await self.list_names(), await self._list_records()
        is_new = login.name not in names and login.name not in records
        if not is_new and records.get(login.name) != {_UNFINISHED}:
            return
        await self._change("role/add", name=self._name_record(login.name, _UNFINISHED))
        if any(map(login.succeeds, names | records.keys())):
            roles = await self._find_shared_roles(sorted(filter(login.succeeds, names)))
        else:
            roles = {await self._create_role(login.prefix)}
        await self._change("user/add", name=login.name, password=login.password)
        for role in roles:
            await self._call("user/grant", user=login.name, role=role)
        if await self._can_log_in(login):
            await self._record(login, {_UNFINISHED})
        log.info("created user %s with roles: %s", login.name, ", ".join(sorted(roles)) or "none")

    async def set_password_once(self, login: Login) -> bool:
        """Set a password that the cluster has never had. Return ``False`` if the cluster already
        has it without a record, as it does after an upgrade from 0.11.0."""
        records = (await self._list_records()).get(login.name, set())
        if self._hash(login.password) in records or login.name not in await self.list_names():
            return True
        if not await self._can_log_in(login):
            await self._call("user/changepw", name=login.name, password=login.password)
            log.info("set the password of %s", login.name)
        elif not records:
            return False
        await self._record(login, records)
        return True

    async def record_if_missing(self, login: Login) -> None:
        """Record a login that the cluster has had."""
        if login.name not in await self._list_records():
            await self._record(login, set())

    async def _find_shared_roles(self, names: list[str]) -> set[str]:
        """Return the roles that all these users have, so that their successor gains nothing."""
        roles = [set((await self._call("user/get", name=name)).get("roles", ())) for name in names]
        return set.intersection(*roles) if roles else set()

    async def _create_role(self, prefix: str | None) -> str:
        """Return the role for these keys. It keeps any permissions that it already has."""
        role = APP if prefix is None else f"keys:{prefix}*"
        await self._change("role/add", name=role)
        if not (await self._call("role/get", role=role)).get("perm"):
            first = (prefix or "").encode()
            end = first[:-1] + bytes([first[-1] + 1]) if first else b"\0"
            keys = {"key": _encode(first or b"\0"), "range_end": _encode(end)}
            await self._call("role/grant", name=role, perm={"permType": "READWRITE", **keys})
        return role

    async def _can_log_in(self, login: Login) -> bool:
        try:
            await self._call("authenticate", name=login.name, password=login.password)
        except Unauthenticated:
            return False
        return True

    async def _list_records(self) -> dict[str, set[str]]:
        """Return each recorded user's password hashes."""
        records = defaultdict(set)
        for role in (await self._call("role/list")).get("roles", ()):
            if role.startswith(self._record_prefix):
                name, _, password_hash = role.removeprefix(self._record_prefix).rpartition(":")
                records[name].add(password_hash)
        return dict(records)

    async def _record(self, login: Login, replaced: set[str]) -> None:
        await self._change(
            "role/add", name=self._name_record(login.name, self._hash(login.password))
        )
        for password_hash in replaced:
            await self._change("role/delete", role=self._name_record(login.name, password_hash))

    def _name_record(self, name: str, password_hash: str) -> str:
        return f"{self._record_prefix}{name}:{password_hash}"

    def _hash(self, text: str) -> str:
        return hmac.digest(self._key, f"record of {text}".encode(), "sha256").hex()[:12]

    async def _change(self, path: str, **body: object) -> None:
        """Add or delete something, unless another task already has."""
        try:
            await self._call(path, **body)
        except Declined as error:
            if "already exists" not in str(error) and "role name not found" not in str(error):
                raise

    async def _call(self, path: str, **body: object) -> Any:
        request = json.dumps(body).encode()
        return await self._gateway.call(self._address, f"/v3/auth/{path}", request, _CHANGE_SECONDS)


def _encode(key: bytes) -> str:
    return base64.b64encode(key).decode()
