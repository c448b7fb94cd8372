"""What the secrets of ``raft.secure`` and the launchers agree on about etcd's users.

The launcher's archive includes this module, so it can import only the standard library.
"""

from __future__ import annotations

import hmac

ROOT = "root"
APP = "app"
"""The first user of the client secret that the stack creates."""
KEYS_URI = "quorumshift:keys:"
"""Begins the URI in a certificate from ``quorumshift user``. The user's key prefix follows, in
hexadecimal."""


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
