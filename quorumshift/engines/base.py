"""What quorumshift needs to know of one way to replace the tasks.

Every function imports this module and its room's ``__init__``, so both stay light: a method imports
what it needs when it is called.
"""

from __future__ import annotations


class Engine:
    """Everything that depends on ``deployment.engine``."""

    name: str
    """The value of ``deployment.engine``."""

    # Configuration

    # Running

    # Provisioning

    # Doctor, probe and adoption
