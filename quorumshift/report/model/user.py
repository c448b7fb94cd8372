"""The result of ``quorumshift user``."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class StoredUser:
    """A login that was stored in Secrets Manager."""

    user: str
    """The name of the etcd user."""
    secret: str
    """The name of the secret."""
    prefix: str
    """The prefix of the keys for which the secret was created. It's empty for every key."""
    previous_user: str = ""
    """After ``--rotate``, the user to delete once no application needs it."""
