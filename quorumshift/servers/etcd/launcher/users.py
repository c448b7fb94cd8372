"""Gives etcd the users in the service's secrets, without undoing what an administrator did.

Each login is applied once. The *record* of that is an empty role, such as
``quorumshift:1f0c9a2e:app:8d41c7b05e3a``, which has hashes of the service and of the password.
Unlike a key, a role is out of the applications' reach. It's also in every snapshot, so a restored
cluster gets exactly the logins that it has missed.
"""

from __future__ import annotations

import base64
import json
import logging
from dataclasses import dataclass, field
from typing import Any

from quorumshift.domain.etcd_users import (
    APP,
    KEYS_ROLE,
    ROOT,
    UNFINISHED,
    derive_password,
    hash_for_record,
    is_named_like_app,
    name_record,
    parse_records,
    strip_rotation,
)
from quorumshift.servers.etcd.launcher.client import Declined, Gateway, Unauthenticated

_CHANGE_SECONDS = 8.0
"""etcd gives up on a proposal after seven seconds."""
_ALREADY_DONE = ("already exists", "role name not found", "role is not granted")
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
            return self.name != APP and is_named_like_app(other)
        return strip_rotation(other) == strip_rotation(self.name)


class Users:
    """The users of the cluster whose leader is at ``address``. ``gateway`` must sign its requests
    as root. Methods raise ``NoAnswer``, and any of them can be repeated."""

    def __init__(self, gateway: Gateway, address: str, token_key: str) -> None:
        self._gateway = gateway
        self._address = address
        self._key = token_key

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
        if not is_new and records.get(login.name) != {UNFINISHED}:
            return
        await self._change("role/add", name=self._name_record(login.name, UNFINISHED))
        predecessors = set(filter(login.succeeds, names | records.keys()))
        if login.prefix is None:
            predecessors -= self._find_further_users(records)
        if predecessors:
            roles = await self._find_shared_roles(sorted(predecessors & names))
        else:
            roles = {await self._create_role(login.prefix)}
        await self._change("user/add", name=login.name, password=login.password)
        for role in roles:
            await self._call("user/grant", user=login.name, role=role)
        if await self._can_log_in(login):
            await self._record(login, {UNFINISHED})
        log.info("created user %s with roles: %s", login.name, ", ".join(sorted(roles)) or "none")

    async def confine(self, name: str, prefix: str) -> bool:
        """Return whether a certificate for these keys may act as this user, who may have been
        created for other keys. A user who was only created for more keys is narrowed first.

        With the prefix's own role, any further role is an administrator's choice.
        """
        roles = (await self._call("user/get", name=name)).get("roles", ())
        if _name_role(prefix) in roles:
            return True
        if len(roles) == 1 and roles[0] in (_name_role(prefix[:n]) for n in range(len(prefix))):
            role = await self._create_role(prefix)
            await self._change("user/revoke", name=name, role=roles[0])
            await self._call("user/grant", user=name, role=role)
            log.info("narrowed user %s from role %s to %s", name, roles[0], role)
            return True
        first, end = _find_range(prefix)
        for role in roles:
            for permission in (await self._call("role/get", role=role)).get("perm", ()):
                low, high = (base64.b64decode(permission.get(k, "")) for k in ("key", "range_end"))
                if not first <= low < end or high == b"\0" or high > end:
                    return False
        return ROOT not in roles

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
        role = APP if prefix is None else _name_role(prefix)
        await self._change("role/add", name=role)
        if not (await self._call("role/get", role=role)).get("perm"):
            first, end = _find_range(prefix or "")
            keys = {"key": _encode(first), "range_end": _encode(end)}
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
        return parse_records(self._key, (await self._call("role/list")).get("roles", ()))

    def _find_further_users(self, records: dict[str, set[str]]) -> set[str]:
        """Return the users that ``quorumshift user`` created, apart from rotations of ``app``."""
        return {
            name
            for name, hashes in records.items()
            if strip_rotation(name) != APP
            and self._hash(derive_password(self._key, name)) in hashes
        }

    async def _record(self, login: Login, replaced: set[str]) -> None:
        await self._change(
            "role/add", name=self._name_record(login.name, self._hash(login.password))
        )
        for password_hash in replaced:
            await self._change("role/delete", role=self._name_record(login.name, password_hash))

    def _name_record(self, name: str, password_hash: str) -> str:
        return name_record(self._key, name, password_hash)

    def _hash(self, text: str) -> str:
        return hash_for_record(self._key, text)

    async def _change(self, path: str, **body: object) -> None:
        """Add or delete something, unless another task already has."""
        try:
            await self._call(path, **body)
        except Declined as error:
            if not any(words in str(error) for words in _ALREADY_DONE):
                raise

    async def _call(self, path: str, **body: object) -> Any:
        request = json.dumps(body).encode()
        return await self._gateway.call(self._address, f"/v3/auth/{path}", request, _CHANGE_SECONDS)


def _name_role(prefix: str) -> str:
    return f"{KEYS_ROLE}{prefix}*"


def _find_range(prefix: str) -> tuple[bytes, bytes]:
    """Return the first key and the end of a prefix's range. To etcd, a zero byte means no limit."""
    first = prefix.encode()
    return (first, first[:-1] + bytes([first[-1] + 1])) if first else (b"\0", b"\0")


def _encode(key: bytes) -> str:
    return base64.b64encode(key).decode()
