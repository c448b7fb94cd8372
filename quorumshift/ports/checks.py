"""Functions and metrics with which a team checks its own new version."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Protocol

from quorumshift.domain.rollout.checks.own_checks import Answer

if TYPE_CHECKING:
    from quorumshift.domain.rollout.checks.analysis import Series
    from quorumshift.domain.rollout.checks.metrics import Metric


class CheckFunctions(Protocol):
    """Functions of the team's. Never raises."""

    def ask(self, function: str, event: Mapping[str, Any], seconds: float) -> Answer:
        """What ``function``, a name or an ARN, answers within about so many seconds."""


class MetricReader(Protocol):
    """The metrics of the account."""

    def read(self, metrics: Mapping[str, Metric], since: float, until: float) -> Series:
        """Each of them by the minute, between two times in epoch seconds. Raises ``Transient``."""
