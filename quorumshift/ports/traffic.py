"""Where the service's users are sent, and how the service answers them."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Protocol

from quorumshift.domain.deployment.checks import Answer
from quorumshift.domain.deployment.serving import ForwardedGroup

if TYPE_CHECKING:
    from quorumshift.domain.deployment.analysis import Metric, Series


@dataclass(frozen=True, slots=True)
class Reply:
    """A probe's result. ``ok``: the response was as expected. ``text``: for the operator."""

    ok: bool
    text: str


@dataclass(frozen=True, slots=True)
class StatusSeen:
    """A response's status ``code``; 0: there was no response. ``text``: for the operator."""

    code: int
    text: str


@dataclass(frozen=True, slots=True)
class LoadSeen:
    """How many requests were sent at a steady rate, and how they were answered.

    ``failed``: why, a text for each that failed.
    ``p99_ms``: 99 percent were answered within so many milliseconds from when they were due.
    """

    total: int
    failed: tuple[str, ...]
    p99_ms: int


class Probe(Protocol):
    """Sends requests to the service as its users do. Never raises."""

    def get(self, url: str) -> Reply:
        """Whether ``GET url`` is answered with 200 to 299."""

    def status(self, url: str, seconds: float) -> StatusSeen:
        """How ``GET url`` is answered within about so many seconds."""

    def load(self, url: str, requests: int, seconds: int) -> LoadSeen:
        """Send so many ``GET url``, evenly over this time."""

    def websocket(self, url: str) -> Reply:
        """Whether a WebSocket opens at ``url`` (``http://…`` or ``https://…``)."""


class ProductionRoute(Protocol):
    """The listener that users connect to."""

    def leads_to(self) -> tuple[ForwardedGroup, ...]:
        """The target groups of its default action, with their weights and healthy targets."""


class TrialRoute(Protocol):
    """The listener through which the new tasks are tried before they get users."""

    def healthy_targets(self) -> frozenset[str]:
        """The addresses that it sends requests to now."""


class CheckFunctions(Protocol):
    """Functions of the team's. Never raises."""

    def ask(self, function: str, event: Mapping[str, Any], seconds: float) -> Answer:
        """What ``function``, a name or an ARN, answers within about so many seconds."""


class MetricReader(Protocol):
    """The metrics of the account."""

    def read(self, metrics: Mapping[str, Metric], since: float, until: float) -> Series:
        """Each of them by the minute, between two times in epoch seconds. Raises ``Transient``."""
