"""What the secrets of ``raft.secure`` and the launchers agree on about etcd's users.

The launcher's archive includes this module, so it can import only the standard library.
"""

from __future__ import annotations

import hmac
import re
from collections import defaultdict
from collections.abc import Iterable

ROOT = "root"
APP = "app"
"""The first user of the client secret that the stack creates."""
KEYS_URI = "quorumshift:keys:"
"""Begins the URI in a certificate from ``quorumshift user``. The user's key prefix follows, in
hexadecimal."""
KEYS_ROLE = "keys:"
"""Begins the name of the role for a key prefix."""
UNFINISHED = "unfinished"
"""Takes the place of the password's hash in a user's record, while the user is being created."""


def derive_password(token_key: str, user: str) -> str:
    """Return the password of a user from ``quorumshift user``. The command stores it in the user's
    secret, and a launcher gives it to etcd, without either of them calling the other."""
    return hmac.digest(token_key.encode(), f"password of {user}".encode(), "sha256").hex()[:48]


def name_successor(user: str) -> str:
    """Return the user that a rotation creates: ``app.2`` for ``app``, then ``app.3``."""
    name, dot, number = user.rpartition(".")
    return f"{name}.{int(number) + 1}" if dot and number.isdecimal() else f"{user}.2"


def strip_rotation(user: str) -> str:
    """Return the name that a user shares with its predecessors and successors."""
    name, dot, number = user.rpartition(".")
    return name if dot and number.isdecimal() else user


def is_named_like_app(user: str) -> bool:
    """Whether this may be a user of the client secret, such as ``app.2`` or ``app-new``."""
    return bool(re.match(rf"{APP}(?![a-z])", user))


def hash_for_record(token_key: str, text: str) -> str:
    return hmac.digest(token_key.encode(), f"record of {text}".encode(), "sha256").hex()[:12]


def name_record(token_key: str, user: str, password_hash: str) -> str:
    """Return the empty role that records a user (``servers/etcd/launcher/users.py``)."""
    return f"{_begin_record(token_key)}{user}:{password_hash}"


def parse_records(token_key: str, roles: Iterable[str]) -> dict[str, set[str]]:
    """Return each recorded user's password hashes."""
    start, records = _begin_record(token_key), defaultdict(set)
    for role in roles:
        if role.startswith(start):
            user, _, password_hash = role.removeprefix(start).rpartition(":")
            records[user].add(password_hash)
    return dict(records)


def _begin_record(token_key: str) -> str:
    return f"quorumshift:{hash_for_record(token_key, 'service')[:8]}:"
