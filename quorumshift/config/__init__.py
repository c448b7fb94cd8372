"""``quorumshift.toml``: one service and how it is deployed.

The public names are imported on first use, because a Lambda function needs ``settings`` alone.
"""

from importlib import import_module
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from quorumshift.config.configuration import Configuration
    from quorumshift.config.reading import checked, load, override
    from quorumshift.config.tables.adopt import Adopt
    from quorumshift.config.tables.checks import OwnCheck
    from quorumshift.config.tables.deployment import (
        Alarms,
        Deployment,
        Functions,
        Notifications,
        Schedule,
        Trial,
    )
    from quorumshift.config.tables.load_balancer import LoadBalancer
    from quorumshift.config.tables.raft import Database, Discovery, Raft
    from quorumshift.config.tables.service import (
        Build,
        Environment,
        GitHub,
        GivenNames,
        Images,
        Rehearsal,
        Scaling,
        Service,
    )

__all__ = [
    "Adopt",
    "Alarms",
    "Build",
    "Configuration",
    "Database",
    "Deployment",
    "Discovery",
    "Environment",
    "Functions",
    "GitHub",
    "GivenNames",
    "Images",
    "LoadBalancer",
    "Notifications",
    "OwnCheck",
    "Raft",
    "Rehearsal",
    "Scaling",
    "Schedule",
    "Service",
    "Trial",
    "checked",
    "load",
    "override",
]

_MODULES = (
    ".configuration",
    ".reading",
    ".tables.adopt",
    ".tables.checks",
    ".tables.deployment",
    ".tables.load_balancer",
    ".tables.raft",
    ".tables.service",
)


def __getattr__(name: str) -> Any:
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    modules = (import_module(each, __name__) for each in _MODULES)
    return next(getattr(each, name) for each in modules if hasattr(each, name))
