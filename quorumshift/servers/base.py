"""What quorumshift needs to know of one kind of server.

Every function imports this module and its room's ``__init__``, so both stay light: a method imports
what it needs when it is called.
"""

from __future__ import annotations


class ServerKind:
    """Everything that depends on ``raft.dialect``."""

    name: str
    """The value of ``raft.dialect``."""

    # Configuration

    # Running

    # Provisioning

    # Doctor, probe and adoption
