"""Names the optional interfaces of a server's client. Each ``ServerKind`` declares its own."""

from enum import Enum, auto


class Ability(Enum):
    """An interface in ``ports/raft.py`` that a client may implement besides ``RaftControl``."""

    COMPARE = auto()
    """``Comparing``"""
    FENCE = auto()
    """``Fencing``"""
    INSPECT_SNAPSHOTS = auto()
    """``RestoreInspector``"""
    OBSERVE_TASKS = auto()
    """``Ready``"""
    REPORT_USAGE = auto()
    """``HasQuota``"""
