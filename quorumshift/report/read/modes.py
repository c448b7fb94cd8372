"""Chooses the readers for a service's mode. Each reader is a module, and is imported only if it's
chosen. The guard's are in its ``report`` package."""

from typing import TYPE_CHECKING, Any, Protocol, cast

from quorumshift import registry

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

    from quorumshift.domain.cluster.observation import ClusterObservation
    from quorumshift.domain.request.preview import Preview
    from quorumshift.domain.request.request import Request
    from quorumshift.report.model.forecast import (
        DeploymentForecast,
        HandoverPlan,
        PlanQuery,
        RollingPlan,
        UnguardedPlan,
    )
    from quorumshift.report.model.nodes import NodeRow
    from quorumshift.report.model.status import Advice, ClusterHealth, Status
    from quorumshift.report.read.live_service import LiveService
    from quorumshift.usecases.deployment.revisions import RevisionChoice


class StatusReader(Protocol):
    """The parts of ``status`` and ``verify`` that depend on the mode."""

    def read_nodes(
        self, service: LiveService, observation: ClusterObservation, *, deploying: bool
    ) -> tuple[tuple[NodeRow, ...], str]:
        """Return a table row for each node, and the line that counts the tasks."""

    def diagnose(
        self,
        service: LiveService,
        health: ClusterHealth,
        observation: ClusterObservation,
        *,
        deploying: bool,
    ) -> tuple[ClusterHealth, Advice]:
        """Add the mode's problems to ``health``. The advice replaces the default one, unless its
        text is empty."""

    def recommend_repair(self, service: LiveService, observation: ClusterObservation) -> str:
        """Return the advice for an unhealthy cluster between deployments, if there is any."""

    def describe_serving(
        self, service: LiveService, healthy: Collection[str] | None
    ) -> tuple[str, str]:
        """Return the live revision's ARN, and a sentence about what is serving. ``healthy`` has the
        tasks of the healthy nodes, if they're known."""

    def complete_status(self, service: LiveService, status: Status) -> Status:
        """Add the mode's own sections to the status."""


class Forecaster(Protocol):
    """Predicts deployments, for ``plan`` and for a deployment's preview."""

    FOLLOWS_OTHER_TOOLS: bool
    """Whether a deployment that another tool starts gets an execution too."""
    REFUSES_MISSING_ALARMS: bool
    """Whether a new version is refused while one of its alarms doesn't exist."""

    def read_plan(
        self, service: LiveService, query: PlanQuery
    ) -> HandoverPlan | RollingPlan | UnguardedPlan:
        """Plan the rest of the active deployment, or else the next one. Raises ``InvalidRequest``
        if ``query`` doesn't apply to the mode."""

    def find_previous_revision(self, service: LiveService) -> str:
        """Return the ARN of the revision that ``rollback`` deploys. Raises ``InvalidRequest``."""

    def is_repair(self, service: LiveService, request: Request) -> bool:
        """Return whether the request may deploy despite an unhealthy cluster or firing alarms."""

    def excuse_degraded_alarms(
        self, service: LiveService, *, is_deploying: bool
    ) -> tuple[list[str], list[str]]:
        """Return the names of the alarms that ``--allow-degraded`` ignores, and any notes."""

    def forecast_deployment(self, service: LiveService, request: Request) -> DeploymentForecast:
        """Predict whether a deployment would start now, wait or be refused."""

    def prepare_verification(
        self, service: LiveService, request: Request, file: Mapping[str, Any] | None
    ) -> Request | None:
        """Return the request that ``VerifyRaft`` checks the cluster's health for, or ``None`` if it
        doesn't need a healthy cluster. Raises ``DeploymentRefused`` for an unsuitable ``file``."""

    def complete_preview(
        self,
        service: LiveService,
        preview: Preview,
        request: Request,
        choice: RevisionChoice,
        file: Mapping[str, Any] | None,
    ) -> Preview:
        """Add the mode's details. ``file`` is a task definition that has yet to be registered."""


def choose_status_reader(service: LiveService) -> StatusReader:
    if service.configuration.is_blue_green:
        from quorumshift.report.read import blue_green

        return blue_green
    module = "report.observer" if service.settings.observe_only else "report.status"
    return cast("StatusReader", registry.guard_module(module))


def choose_forecaster(service: LiveService) -> Forecaster:
    if service.configuration.is_blue_green:
        from quorumshift.report.read import blue_green_forecast

        return blue_green_forecast
    return cast("Forecaster", registry.guard_module("report.forecast"))
