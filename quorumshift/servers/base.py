"""What quorumshift needs to know of one kind of server.

Every function imports this module and its room's ``__init__``, so both stay light: a method imports
what it needs when it is called.
"""

from __future__ import annotations

from quorumshift.config.keys import OwnKeys


class ServerKind:
    """Everything that depends on ``raft.dialect``."""

    name: str
    """The value of ``raft.dialect``."""

    # Configuration

    @property
    def own_keys(self) -> OwnKeys:
        """Its keys, defaults and rules, which its module ``config`` declares."""
        return OwnKeys()

    # Running

    # Provisioning

    # Doctor, probe and adoption
