"""Works out which access an administrator has taken away in etcd, and how to keep it that way.

A snapshot includes etcd's users and roles, so a restore would bring a deleted user back. Successive
observations of one cluster show what was taken away, and that *record* is kept outside the data.

The launcher's archive includes this module, so it can import only the standard library.
"""

from __future__ import annotations

import base64
import shlex
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Set
from dataclasses import dataclass
from typing import Any, NamedTuple

from quorumshift.domain.etcd_users import (
    APP,
    KEYS_ROLE,
    ROOT,
    derive_password,
    is_named_like_app,
    name_record,
    strip_rotation,
)

Change = tuple[str, dict[str, Any]]
"""A path below ``/v3/auth/``, and the request's body. Each may fail because it's already done."""
_RESTORED = "restored"
"""Takes the place of the password's hash in a user's record."""


class Grant(NamedTuple):
    """One piece of access: a ``user`` exists, a ``user`` has a ``role``, or a ``role`` may ``READ``
    or ``WRITE`` (the ``verb``) a range of keys. ``key`` and ``end`` are in Base64."""

    user: str = ""
    role: str = ""
    verb: str = ""
    key: str = ""
    end: str = ""


@dataclass(frozen=True, slots=True)
class AccessRecord:
    """``grants``: what the ``cluster`` (an ID) had at its auth ``revision``. ``cut_off``: what was
    taken away, there or in an earlier cluster, and hasn't been given back. ``restricted``: the
    users that a launcher created, and that have lost their first role, perhaps between two
    observations."""

    cluster: str = ""
    revision: int = 0
    grants: frozenset[Grant] = frozenset()
    cut_off: frozenset[Grant] = frozenset()
    restricted: frozenset[str] = frozenset()

    @classmethod
    def parse(cls, body: Mapping[str, Any]) -> AccessRecord:
        """Raises ``ValueError``, ``LookupError`` or ``TypeError``."""
        grants, cut_off = (
            frozenset(Grant(*map(str, fields)) for fields in body[key])
            for key in ("grants", "cutOff")
        )
        restricted = frozenset(map(str, body.get("restricted", ())))
        return cls(str(body["cluster"]), int(body["revision"]), grants, cut_off, restricted)

    def to_json(self) -> dict[str, object]:
        lists = {"grants": sorted(self.grants), "cutOff": sorted(self.cut_off)}
        restricted = sorted(self.restricted)
        return {
            "cluster": self.cluster,
            "revision": self.revision,
            **lists,
            "restricted": restricted,
        }

    def update(self, seen: AccessRecord) -> AccessRecord:
        """Return the record after a new observation. Another cluster's differences come from a
        restore or a new start, and not from an administrator."""
        cut_off = self.cut_off
        if seen.cluster == self.cluster:
            cut_off = (cut_off | (self.grants - seen.grants)) - (seen.grants - self.grants)
        cut_off = frozenset(grant for grant in cut_off | seen.cut_off if grant.user != ROOT)
        return AccessRecord(seen.cluster, seen.revision, seen.grants, cut_off, seen.restricted)

    @property
    def changes_a_restore(self) -> bool:
        return bool(self.cut_off or self.restricted)

    @property
    def deleted_users(self) -> list[str]:
        return sorted(grant.user for grant in self.cut_off if not grant.role)

    @property
    def limited_users(self) -> list[str]:
        """The remaining users who have lost some access, or who succeed one that has. If a snapshot
        lacks one of them, a launcher must not create it, because it would get its first role."""
        narrowed = {grant.role for grant in self.cut_off if grant.verb}
        losers = {grant.user for grant in self.cut_off if grant.user} | self.restricted
        losers |= {grant.user for grant in self.grants if grant.user and grant.role in narrowed}
        users = {grant.user for grant in self.grants - self.cut_off if not grant.role} - {ROOT}
        return sorted(user for user in users if any(_succeeds(user, other) for other in losers))


def find_restricted(users: Iterable[str], grants: Set[Grant]) -> frozenset[str]:
    """Return those of the users who can't read and write through a role that a launcher gives."""
    verbs = _join_verbs(g for g in grants if g.role == APP or g.role.startswith(KEYS_ROLE))
    intact = {role for (role, _, _), verb in verbs.items() if verb == "READWRITE"}
    return frozenset(users) - {ROOT} - {grant.user for grant in grants if grant.role in intact}


def list_changes(record: AccessRecord, token_key: str) -> Iterator[Change]:
    """Yield the requests that take the access away again in a restored cluster.

    What an administrator gave in exchange comes back too, such as a narrower role or a rotation's
    new user, because the application would otherwise be left with nothing.
    """
    for grant in sorted(record.cut_off):
        if grant.verb:
            yield "role/revoke", {"role": grant.role, "key": grant.key, "range_end": grant.end}
        elif grant.role:
            yield "user/revoke", {"name": grant.user, "role": grant.role}
        else:
            yield "user/delete", {"name": grant.user}
    kept, limited = record.grants - record.cut_off, record.limited_users
    for user in (*record.deleted_users, *limited):  # or a launcher would create it after a deletion
        yield "role/add", {"name": name_record(token_key, user, _RESTORED)}
    for user in limited:
        yield "user/add", {"name": user, "password": derive_password(token_key, user)}
    memberships = sorted(grant for grant in kept if grant.user in limited and grant.role)
    roles = {grant.role for grant in memberships} | {g.role for g in record.cut_off if g.verb}
    for role in sorted(roles):
        yield "role/add", {"name": role}
    for (role, key, end), verb in _join_verbs(g for g in kept if g.role in roles).items():
        yield "role/grant", {"name": role, "perm": {"permType": verb, "key": key, "range_end": end}}
    for grant in memberships:
        yield "user/grant", {"user": grant.user, "role": grant.role}


def _succeeds(user: str, other: str) -> bool:
    are_apps = is_named_like_app(user) and is_named_like_app(other)
    return are_apps or strip_rotation(user) == strip_rotation(other)


def _join_verbs(grants: Iterable[Grant]) -> dict[tuple[str, str, str], str]:
    """Return etcd's permission type, such as ``READWRITE``, for each role, key and end."""
    verbs: dict[tuple[str, str, str], str] = defaultdict(str)
    for grant in sorted(grant for grant in grants if grant.verb):
        verbs[grant.role, grant.key, grant.end] += grant.verb
    return verbs


def describe_cut_offs(record: AccessRecord) -> list[str]:
    """Return a phrase for each user, role and permission that a restore doesn't bring back."""
    deleted = record.deleted_users
    phrases = [f"the user {user}" for user in deleted]
    for grant in sorted(record.cut_off):
        if grant.verb:
            phrases.append(f"a permission of the role {grant.role}")
        elif grant.user not in deleted:
            phrases.append(f"{grant.user}'s role {grant.role}")
    return list(dict.fromkeys(phrases))


def list_readmissions(record: AccessRecord) -> list[str]:
    """Return the shell commands that give the access back, with one line for each user."""
    by_user: dict[str, list[str]] = defaultdict(list)
    for grant in sorted(grant for grant in record.cut_off if grant.user):
        words = ("grant-role", grant.user, grant.role) if grant.role else ("add", grant.user)
        by_user[grant.user].append(shlex.join(("etcdctl", "user", *words)))
    commands = [" && ".join(steps) for steps in by_user.values()]
    narrowed = _join_verbs(record.cut_off)
    for (role, key, end), verb in _join_verbs(record.cut_off | record.grants).items():
        if (role, key, end) in narrowed:
            start = shlex.join(("etcdctl", "role", "grant-permission", role, verb.lower()))
            commands.append(f"{start} {_format_range(key, end)}")
    return commands


def _format_range(key: str, end: str) -> str:
    first, last = (base64.b64decode(text) for text in (key, end))
    if last == b"\0":
        return "--from-key " + _quote(b"" if first == b"\0" else first)
    return " ".join(map(_quote, filter(None, (first, last))))


def _quote(key: bytes) -> str:
    if key.isascii() and key.decode().isprintable():
        return shlex.quote(key.decode())
    return "$'" + "".join(f"\\x{byte:02x}" for byte in key) + "'"
