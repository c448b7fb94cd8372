"""``quorumshift.toml``: one service and how it is deployed."""

from quorumshift.config.reading import checked, load, override
from quorumshift.domain.description.adopt import Adopt
from quorumshift.domain.description.checks import OwnCheck
from quorumshift.domain.description.configuration import Configuration
from quorumshift.domain.description.deployment import (
    Alarms,
    Deployment,
    Functions,
    Notifications,
    Schedule,
    Trial,
)
from quorumshift.domain.description.load_balancer import LoadBalancer
from quorumshift.domain.description.raft import Database, Discovery, Raft
from quorumshift.domain.description.service import (
    Environment,
    GivenNames,
    Rehearsal,
    Scaling,
    Service,
)
from quorumshift.domain.description.sources import Build, GitHub, Images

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
