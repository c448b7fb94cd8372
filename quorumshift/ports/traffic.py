"""Interfaces for reading traffic routes, probing the service, and running the team's checks."""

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
class StatusProbeResult:
    """An HTTP status ``code`` (0 without a response), and ``text`` that describes it to the
    operator."""

    code: int
    text: str


@dataclass(frozen=True, slots=True)
class LoadProbeResult:
    """The result of sending ``total`` requests at a steady rate.

    ``failed``: the reason for each failed request.
    ``p99_ms``: the 99th percentile latency, measured from each request's scheduled time.
    """

    total: int
    failed: tuple[str, ...]
    p99_ms: int


class Probe(Protocol):
    """Sends requests to the service as its users do. Never raises."""

    def get(self, url: str) -> Reply:
        """Whether ``GET url`` is answered with 200 to 299."""

    def status(self, url: str, seconds: float) -> StatusProbeResult:
        """Send ``GET url``, and return its status. The timeout is approximate."""

    def load(self, url: str, requests: int, seconds: int) -> LoadProbeResult:
        """Send ``GET url`` this many times, at a steady rate over ``seconds``."""

    def websocket(self, url: str) -> Reply:
        """Whether a WebSocket opens at ``url`` (``http://…`` or ``https://…``)."""


class ProductionRoute(Protocol):
    """The listener that users connect to."""

    def read_target_groups(self) -> tuple[ForwardedGroup, ...]:
        """Return the target groups that the listener forwards to, with their weights and healthy
        targets."""


class TrialRoute(Protocol):
    """The test listener, which reaches the new tasks before they get production traffic."""

    def healthy_targets(self) -> frozenset[str]:
        """The addresses that the test listener sends requests to now."""

    def list_metric_dimensions(self) -> list[dict[str, str]]:
        """Return the CloudWatch dimensions of each target group that gets those requests."""


class CheckFunctions(Protocol):
    """Invokes the team's check functions. Never raises."""

    def ask(self, function: str, event: Mapping[str, Any], seconds: float) -> Answer:
        """Invoke ``function`` (name or ARN) with an approximate timeout; return its result."""


class MetricReader(Protocol):
    """Reads the account's metrics."""

    def read(self, metrics: Mapping[str, Metric], since: float, until: float) -> Series:
        """Read each metric by the minute, between two epoch times. Raises ``Transient``."""
