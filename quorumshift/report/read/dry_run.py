"""Runs the checks that an execution makes before it changes anything, for ``--dry-run``.

A real deployment's preview leaves these to the execution, because they may wait for the cluster.
"""

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any

from quorumshift.adapters.aws.account import readable_errors
from quorumshift.config.settings import Settings
from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.cluster.replica_consistency import Comparison
from quorumshift.domain.errors import (
    BuildFailed,
    ClusterUnsafe,
    ClusterUnsettled,
    DeploymentActive,
    DeploymentRefused,
    InvalidRequest,
    ObservationFailed,
)
from quorumshift.domain.execution_state import DeployState, RevisionChange
from quorumshift.domain.request.preview import Preview
from quorumshift.domain.request.provenance import revision_number
from quorumshift.domain.request.request import Request
from quorumshift.domain.serialization import to_json
from quorumshift.report.read.live_service import LiveService
from quorumshift.report.read.modes import choose_forecaster
from quorumshift.usecases.cluster.observer import HealthWait
from quorumshift.wiring import Wiring
from quorumshift.wiring.deployment import DeploymentWiring

_REFUSALS = (BuildFailed, DeploymentActive, DeploymentRefused, InvalidRequest)


class _RemoteObserver(HealthWait):
    """Observes the cluster through the ``Observe`` function."""

    def __init__(self, service: LiveService) -> None:
        contract = service.wiring.dialect.limited_contract
        super().__init__(
            lambda _: service.look().cluster, contract, service.wiring.clock, service.wiring.policy
        )
        self._service = service

    def compare(self, seen: ClusterObservation) -> Comparison | None:
        return self._service.observe.observe(None, compare=True).copies


def find_refusal(
    service: LiveService, request: Request, preview: Preview, file: Mapping[str, Any] | None
) -> str:
    """Return why the execution would refuse the previewed request, or an empty string. ``file`` is
    a task definition that has yet to be registered."""
    family = preview.before.rpartition(":")[0]
    new = preview.after or f"{family}:{revision_number(preview.before) + 1}"
    request = replace(request, as_served=preview.as_served)
    if file:
        request = replace(request, task_definition=new)
    has_moved = new == preview.before and bool(preview.changes)  # the same tag, but another image
    revision = RevisionChange(preview.before, new, moved=has_moved or None)
    try:
        if source := request.source:
            builds = _wire_as_deployed(service).builds
            _check_if_permitted(service, "the build", lambda: builds.check_source(source))
        if preview.replaces:  # the cluster will have changed by the time that this one starts
            return ""
        if checked := choose_forecaster(service).prepare_verification(service, request, file):
            _verify(service, checked, revision)
        if service.configuration.is_blue_green:
            wiring = service.wiring
            if not request.allow_degraded:
                _check_if_permitted(
                    service, "the handovers", wiring.job(DeploymentWiring).preflight.refuse_handover
                )
            wiring.blue_green.check_start(wiring.context, service.configuration, new)
    except (*_REFUSALS, ClusterUnsafe, ClusterUnsettled) as refusal:
        return str(refusal)
    return ""


def _wire_as_deployed(service: LiveService) -> Wiring:
    """Use the Lambda functions' settings, which also name the resources that the stacks created."""
    return Wiring(Settings.read(service.observe.read_variables()), service.client)


def _check_if_permitted[T](service: LiveService, subject: str, check: Callable[[], T]) -> T | None:
    """Run a check that needs a permission that a real deployment doesn't need from its caller."""
    try:
        with readable_errors(service.names):
            return check()
    except ObservationFailed as error:
        if isinstance(error.__cause__, _REFUSALS):
            raise error.__cause__ from None
        service.warn(f"Could not check {subject}: {error}")
        return None


def _verify(service: LiveService, request: Request, revision: RevisionChange) -> None:
    """Do what the ``VerifyRaft`` state does."""

    def list_other_routes() -> list[str]:
        deployed = _wire_as_deployed(service).job(DeploymentWiring)
        return _check_if_permitted(service, "the listeners", deployed.list_other_routes) or []

    verifier = service.wiring.job(DeploymentWiring).verifier(
        _RemoteObserver(service).allow_degraded(bool(request.allow_degraded)),
        is_blue_green=service.configuration.is_blue_green,
    )
    verifier = replace(
        verifier,
        list_other_routes=list_other_routes,
        search_for_data=lambda: None,  # only the Lambda functions can reach the tasks
        find_blue_alarms=list,  # ignored alarms never cause a refusal
    )
    verifier.verify(DeployState({"request": to_json(request)}, revision=revision))
