"""State ``ValidateRequest``: turns the input into the data that all other states work on."""

from __future__ import annotations

from typing import Any

from quorumshift.config.checks import analysis_minutes, list_command_timeouts
from quorumshift.domain.data import to_json
from quorumshift.domain.deployment.budgets import (
    EVENTS_PER_POLL,
    EVENTS_PER_RETRIED_POLL,
    ROOM_SECONDS,
    list_pre_deploy_loops,
    no_failed_polls,
    pace,
)
from quorumshift.domain.errors import DeploymentsFrozen
from quorumshift.domain.execution_state import CommandStep
from quorumshift.domain.request.freeze import why_frozen
from quorumshift.domain.request.request import (
    BUILD_DEADLINE_SECONDS,
    REPLACE,
    SKIP,
    parse_request,
)
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """``{"input", "execution": {"id", "name", "startTime"}}`` → ``{"request", "execution",
    "timing", "missed", "missedOfRollback"}``; ``"skipped"``: why it ends here, if another
    deployment is in progress or nothing new is deployed now, and the request asked for that;
    ``"preDeploy"``, if there are pre-deploy steps to run; ``"commandStep"``, if any is a task; and
    ``"snapshot"``, if one must be saved. Raises ``InvalidRequest`` and ``DeploymentsFrozen``."""
    w = wiring()
    settings = w.settings
    given, usual = event.get("input"), settings.deployment_config
    request = parse_request(
        given,
        usual,
        irreversible=settings.irreversible,
        approval=settings.approve,
        check_strategy=w.engine.check_strategy,
        minutes=settings.deadline_minutes
        - settings.termination_wait_minutes
        - settings.bake_minutes
        - analysis_minutes(settings.checks),
    )
    frozen = why_frozen(settings.freezes, settings.freeze_time_zone, w.clock.now())
    overrode_freeze = bool(frozen and request.override_freeze)
    if request.override_freeze or request.goes_back:
        frozen = ""
    if frozen and request.when_busy != SKIP:
        raise DeploymentsFrozen(
            f"{frozen}. Wait for the freeze to end, or pass --override-freeze with a reason "
            "(overrideFreeze in a request). Rollbacks are always allowed"
        )
    other = w.deployments.active() if request.when_busy == SKIP else None
    skipped = frozen or (f"deployment {other} was in progress" if other else "")
    deadline = settings.deadline_minutes * 60
    build = BUILD_DEADLINE_SECONDS if request.source else 0
    room = ROOM_SECONDS if request.when_busy == REPLACE else 0
    steps = request.runs_pre_deploy and any(check.is_pre_deploy for check in settings.checks)
    commands = list_command_timeouts(settings.checks)
    loops = (
        *(list_pre_deploy_loops(commands) if steps else ()),
        *((seconds, EVENTS_PER_RETRIED_POLL) for seconds in (room, build) if seconds),
        (deadline, EVENTS_PER_POLL),
        (deadline, EVENTS_PER_POLL),  # of the rollback
    )
    poll = pace(settings.poll_seconds, loops)
    return {
        "request": {key: value for key, value in to_json(request).items() if value is not None},
        "execution": event["execution"],
        **({"skipped": skipped} if skipped else {}),
        **({"snapshot": True} if settings.snapshots and not request.skip_snapshot else {}),
        **({"preDeploy": True} if steps else {}),
        **({"commandStep": to_json(CommandStep())} if steps and commands else {}),
        **({"overrodeFreeze": overrode_freeze} if request.override_freeze else {}),
        "timing": {
            "pollSeconds": poll,
            "deadlineSeconds": deadline,
            "buildPollSeconds": poll,
            "buildDeadlineSeconds": BUILD_DEADLINE_SECONDS,
        },
        **no_failed_polls(),
    }
