"""Validates a deployment request, and decides which optional states its execution runs."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from quorumshift.config.checks import compute_metric_wait_minutes, list_command_timeouts
from quorumshift.config.safeguards import safeguards_of_settings
from quorumshift.config.settings import Settings
from quorumshift.domain.deployment.budgets import (
    EVENTS_PER_POLL,
    EVENTS_PER_RETRIED_POLL,
    PREEMPTION_TIMEOUT_SECONDS,
    build_failed_poll_counters,
    choose_poll_seconds,
    list_pre_deploy_loops,
)
from quorumshift.domain.errors import DeploymentsFrozen, InvalidRequest
from quorumshift.domain.execution_state import CommandStep
from quorumshift.domain.request.freeze import why_frozen
from quorumshift.domain.request.request import (
    BUILD_DEADLINE_SECONDS,
    REPLACE,
    SKIP,
    Request,
    parse_request,
)
from quorumshift.domain.serialization import to_json
from quorumshift.domain.snapshots.restore_test import OVERRIDE_REFUSAL
from quorumshift.ports.system import Clock
from quorumshift.usecases.deployment.required_safeguards import require_safeguards_for_image


@dataclass(frozen=True, slots=True)
class RequestValidator:
    """Turns an execution's input into the data that the later states work on."""

    settings: Settings
    check_strategy: Callable[[str], object]
    find_active_deployment: Callable[[], str | None]
    clock: Clock

    def validate(self, execution_input: object, execution: Mapping[str, Any]) -> dict[str, Any]:
        """Validate the request, and return the execution's initial data.

        The state machine branches on whether ``skipped``, ``snapshot``, ``preDeploy`` and
        ``commandStep`` are present. The GitHub action reads ``safeguards``. Raises
        ``InvalidRequest``, ``DeploymentRefused`` and ``DeploymentsFrozen``.
        """
        settings = self.settings
        request = self._parse_request(execution_input)
        if request.accept_data_loss and not settings.tests_restores:
            raise InvalidRequest(OVERRIDE_REFUSAL)
        safeguards = safeguards_of_settings(settings)
        require_safeguards_for_image(request, settings)
        freeze = why_frozen(settings.freezes, settings.freeze_time_zone, self.clock.now())
        data: dict[str, Any] = {
            "request": {key: value for key, value in to_json(request).items() if value is not None},
            "execution": execution,
            "safeguards": to_json(safeguards),
        }
        if skip_reason := self._find_skip_reason(request, freeze):
            data["skipped"] = skip_reason
        if settings.snapshots and not request.skip_snapshot:
            data["snapshot"] = True
        if self._has_pre_deploy_steps(request):
            data["preDeploy"] = True
            if list_command_timeouts(settings.checks):
                data["commandStep"] = to_json(CommandStep())
        if request.override_freeze:
            data["overrodeFreeze"] = bool(freeze)
        return {**data, "timing": self._choose_timing(request), **build_failed_poll_counters()}

    def _parse_request(self, execution_input: object) -> Request:
        """Parse the input, taking the defaults and the time limit from the service's settings."""
        settings = self.settings
        minutes_for_traffic_shift = (
            settings.deadline_minutes
            - settings.termination_wait_minutes
            - settings.bake_minutes
            - compute_metric_wait_minutes(settings.checks)
        )
        return parse_request(
            execution_input,
            settings.deployment_config,
            irreversible=settings.irreversible,
            approval=settings.approve,
            check_strategy=self.check_strategy,
            minutes=minutes_for_traffic_shift,
        )

    def _find_skip_reason(self, request: Request, freeze: str) -> str:
        """Return why a request with ``whenBusy: skip`` is skipped, or an empty string.

        ``freeze`` describes the deployment freeze in effect, if any. If it blocks a request that
        didn't ask to be skipped, this raises ``DeploymentsFrozen``.
        """
        if request.override_freeze or request.is_explicit_rollback:
            freeze = ""
        if request.when_busy == SKIP:
            active = self.find_active_deployment()
            return freeze or (f"deployment {active} was in progress" if active else "")
        if freeze:
            raise DeploymentsFrozen(
                f"{freeze}. Wait for the freeze to end, or pass --override-freeze with a reason "
                "(overrideFreeze in a request). Rollbacks are always allowed"
            )
        return ""

    def _has_pre_deploy_steps(self, request: Request) -> bool:
        """Return whether the service has pre-deploy steps and this request runs them."""
        return request.runs_pre_deploy and any(
            check.is_pre_deploy for check in self.settings.checks
        )

    def _choose_timing(self, request: Request) -> dict[str, int]:
        """Return the execution's deadlines and polling intervals.

        The interval is lengthened if the polls could otherwise exceed Step Functions' limit on
        the number of events in an execution's history.
        """
        deadline = self.settings.deadline_minutes * 60 + self.settings.leader_watch_seconds
        loops = [(deadline, EVENTS_PER_POLL), (deadline, EVENTS_PER_POLL)]  # deployment, rollback
        if self._has_pre_deploy_steps(request):
            loops += list_pre_deploy_loops(list_command_timeouts(self.settings.checks))
        if request.when_busy == REPLACE:
            loops.append((PREEMPTION_TIMEOUT_SECONDS, EVENTS_PER_RETRIED_POLL))
        if request.source:
            loops.append((BUILD_DEADLINE_SECONDS, EVENTS_PER_RETRIED_POLL))
        poll_seconds = choose_poll_seconds(self.settings.poll_seconds, loops)
        return {
            "pollSeconds": poll_seconds,
            "deadlineSeconds": deadline,
            "buildPollSeconds": poll_seconds,
            "buildDeadlineSeconds": BUILD_DEADLINE_SECONDS,
        }
