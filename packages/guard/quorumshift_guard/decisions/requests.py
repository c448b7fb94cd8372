"""Reads the requests that only a guard takes, and says what kind of deployment a request is.

``{"follow": true}`` deploys nothing, and guards what ECS is deploying. ``{"restart": SERVICE}``
replaces the nodes of one service.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from quorumshift.domain.ecs.services import ECS_LAG_SECONDS
from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.last_execution import LastExecution
from quorumshift.domain.maintenance.plan import DUE
from quorumshift.domain.request.request import PREVIOUS, SKIP, Request
from quorumshift.domain.rules import ReplacementReason, Rule
from quorumshift.domain.serialization import get_mapping
from quorumshift_guard.decisions.change.irreversible import converts_data_on_start
from quorumshift_guard.model.actions import Overrule
from quorumshift_guard.model.events import Requested, TransitionContext
from quorumshift_guard.model.record import DeploymentRecord, derive_record_id
from quorumshift_guard.model.services import Services
from quorumshift_guard.model.state import GuardState

FOLLOW = "follow"
"""The key of a request to follow what ECS deploys, and the start of such an execution's name."""

RESTART = "restart"
"""The key of a request to deploy one service again."""

SKIP_BAKE = "skipBake"

_KEYS_INCOMPATIBLE_WITH_FOLLOW = {"image", "source", "taskDefinition", "applySettings", "whenBusy"}


@dataclass(frozen=True, slots=True)
class TranslatedRequest:
    """A guard request, adapted for the validation that all engines share."""

    given: Any
    """The input to validate."""
    overrides: Mapping[str, Any] = field(default_factory=dict)
    """The keys to set in the request after validation."""
    more: Mapping[str, Any] = field(default_factory=dict)
    """The keys to set at the top level of the execution's data."""

    def complete(self, validated: Mapping[str, Any]) -> dict[str, Any]:
        """Build the execution's initial data from the validated input. A restart saves no
        snapshot."""
        data = {**validated, "request": {**validated["request"], **self.overrides}, **self.more}
        if RESTART in self.overrides:
            data.pop("snapshot", None)
        return {**data, "nodeByNode": True}  # marks the execution as a rolling deployment


def translate(
    execution_input: Any, services: Sequence[str], restartable: Sequence[str], *, automatic: bool
) -> TranslatedRequest:
    """Translate an execution's input. ``restartable``: those ``services`` that the operator may
    restart alone. Raises ``InvalidRequest``. The reconciler's maintenance restarts, which have a
    ``due`` key, may name any service."""
    if isinstance(execution_input, dict) and RESTART in execution_input:
        return _translate_restart(
            dict(execution_input), services if execution_input.get(DUE) else restartable
        )
    if isinstance(execution_input, dict) and FOLLOW in execution_input:
        return _translate_follow(dict(execution_input), automatic=automatic)
    return TranslatedRequest(execution_input)


def _translate_follow(execution_input: dict[str, Any], *, automatic: bool) -> TranslatedRequest:
    """Translate a ``follow`` request. ECS has already begun, so validation bypasses any freeze. The
    original setting is then put back, so that the freeze still holds the nodes."""
    if (
        execution_input.pop(FOLLOW) is not True
        or execution_input.keys() & _KEYS_INCOMPATIBLE_WITH_FOLLOW
    ):
        raise InvalidRequest(
            "follow: must be true, and cannot be combined with a version to deploy"
        )
    overrides = {"overrideFreeze": execution_input.get("overrideFreeze", ""), FOLLOW: True}
    if automatic:  # two reconcilers may each have started one
        overrides["whenBusy"] = SKIP
    return TranslatedRequest(
        {"overrideFreeze": FOLLOW, **execution_input}, overrides, more={FOLLOW: True}
    )


def _translate_restart(
    execution_input: dict[str, Any], services: Sequence[str]
) -> TranslatedRequest:
    """Translate a request to restart a service.

    It deploys nothing new, and the node may be why an alarm fires or a snapshot fails. So no alarm,
    approval, freeze or snapshot holds it up. The reconciler adds ``"due"``: task → why AWS is going
    to stop it. It has waited for a freeze or an approval by then.
    """
    service = execution_input.pop(RESTART)
    due = execution_input.pop(DUE, {})
    if not isinstance(due, dict) or any(why not in list(ReplacementReason) for why in due.values()):
        raise InvalidRequest(f"{DUE}: is reserved for the guard. Remove this key")
    overrides = {"overrideFreeze": "", "ignoreAlarms": True, RESTART: service}
    if due and execution_input.pop(SKIP_BAKE, None) is True:
        overrides[SKIP_BAKE] = True
    if service not in services or execution_input.keys() - {"description", "initiator"}:
        raise InvalidRequest(
            f"restart: must be one of cluster.services ({', '.join(services) or 'none'}), and can "
            "only be combined with description and initiator"
        )
    return TranslatedRequest(
        {"overrideFreeze": RESTART, "approval": False, **execution_input},
        overrides,
        more={DUE: due},
    )


def is_automatic(data: DeployState) -> bool:
    """Whether the reconciler has started this execution, and not the operator."""
    return data.execution.name.startswith(f"{FOLLOW}-")


def is_rollback_request(request: Request) -> bool:
    """Whether the operator requests a version that has run before. ``as_served`` asks for the image
    digests that a revision ran with."""
    return request.as_served or request.task_definition == PREVIOUS


def is_repair_by_request(data: DeployState) -> bool:
    """Whether this kind of request needs no healthy cluster: a ``follow``, a restart or a
    rollback."""
    return bool(data.data.get(FOLLOW) or data.request.restart) or is_rollback_request(data.request)


def awaits_fix(state: GuardState, services: Services) -> bool:
    """Whether every request counts as a repair, because a deployment is held or failed shortly
    after finishing."""
    return bool(state.record and state.record.is_still_held(services)) or state.has_failed_late


def build_requested_event(data: DeployState, firing: Mapping[str, float]) -> Requested:
    """Build the event that begins an execution's deployment. ``firing`` maps each firing alarm to
    the time when it started."""
    # ``data.snapshot`` is set if a snapshot is required, and ``data.saved`` once it was attempted.
    lacks_snapshot = "no snapshot was saved" if data.snapshot else ""
    return Requested(
        execution=data.execution.id,
        request=replace(data.request, follow=bool(data.data.get(FOLLOW))),
        revision=data.revision.new,
        automatic=is_automatic(data),
        irreversible=data.irreversible,
        unguardable_reason=data.revision.unfit,
        due={task: ReplacementReason(why) for task, why in get_mapping(data.data, DUE).items()},
        firing_alarms=tuple(firing),
        firing_since=firing,
        lacks_snapshot=data.saved.error if data.saved else lacks_snapshot,
    )


def list_overrules(data: DeployState) -> list[Overrule]:
    """Return an action that logs each safeguard that the operator's request overrides. Restarts and
    automatic requests have none, because the guard sets their options."""
    request = data.request
    if request.restart or is_automatic(data):
        return []
    options = {
        "resume": data.data.get(FOLLOW),
        "skip baking": request.skip_bake,
        "ignore alarms": request.ignore_alarms or request.ignore_firing_alarms,
    }
    deployment_id = derive_record_id(data.execution.id)
    actions = [
        Overrule(option, node=deployment_id, why=request.description)
        for option, is_set in options.items()
        if is_set
    ]
    if request.override_freeze:
        actions.append(Overrule("override freeze", node=deployment_id, why=request.override_freeze))
    return actions


def is_followed_by(record: DeploymentRecord, execution: LastExecution, now: float) -> bool:
    """Whether the deployment's execution is running, or may be too new to be listed."""
    return execution.running or (not execution.arn and now - record.began < ECS_LAG_SECONDS)


def build_start_details(record: DeploymentRecord, context: TransitionContext) -> dict[str, Any]:
    """Return the details for the notification that a deployment has started."""
    is_rollback_forbidden = record.started_externally and not context.roll_back_others
    bakes = not (record.rolls_back or record.baked or Rule.BAKING in record.skips)
    return {
        "services": list(record.own_targets),
        "restores": record.rolls_back,
        "adoptsLeftovers": True,
        "pausedBy": record.paused_by,
        "heldIfBad": is_rollback_forbidden or not record.has_rollback_target(context.services),
        # Whether a node's data becomes unreadable to the old version once the new one starts.
        "converts": any(
            converts_data_on_start(record, service, context) for service in context.services
        ),
        "bakeSeconds": context.bake_seconds if bakes else 0,
    }
