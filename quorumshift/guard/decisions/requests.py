"""Reads the requests that only a guard takes, and says what kind of deployment a request is.

``{"follow": true}`` deploys nothing, and guards what ECS is deploying. ``{"restart": SERVICE}``
replaces the nodes of one service.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.last_execution import LastExecution
from quorumshift.domain.maintenance.plan import DUE
from quorumshift.domain.request.request import PREVIOUS, SKIP, Request
from quorumshift.domain.rules import ReplacementReason, Rule
from quorumshift.domain.serialization import get_mapping
from quorumshift.guard.decisions.change.irreversible import converts
from quorumshift.guard.model.actions import Overrule
from quorumshift.guard.model.events import Requested, TransitionContext
from quorumshift.guard.model.record import LAG_SECONDS, DeploymentRecord, id_for
from quorumshift.guard.model.services import Services
from quorumshift.guard.model.state import GuardState

FOLLOW = "follow"
"""The key of a request to follow what ECS deploys, and the start of such an execution's name."""

RESTART = "restart"
"""The key of a request to deploy one service again."""

SKIP_BAKE = "skipBake"

_NAME_A_VERSION = {"image", "source", "taskDefinition", "applySettings", "whenBusy"}


@dataclass(frozen=True, slots=True)
class Translated:
    """A request of the guard's, in terms of the validation that all engines share."""

    given: Any
    """What that validation gets."""
    overrides: Mapping[str, Any] = field(default_factory=dict)
    """Keys that are set in the request which it returns."""
    more: Mapping[str, Any] = field(default_factory=dict)
    """Keys that are set beside that request."""

    def complete(self, validated: Mapping[str, Any]) -> dict[str, Any]:
        """Return the execution's first data. A restart saves no snapshot."""
        data = {**validated, "request": {**validated["request"], **self.overrides}, **self.more}
        if RESTART in self.overrides:
            data.pop("snapshot", None)
        return {**data, "nodeByNode": True}


def translate(
    given: Any, services: Sequence[str], restartable: Sequence[str], *, automatic: bool
) -> Translated:
    """Translate an execution's input. ``restartable``: those ``services`` that the operator may
    restart alone. Raises ``InvalidRequest``."""
    if isinstance(given, dict) and RESTART in given:
        return _translate_restart(dict(given), services if given.get(DUE) else restartable)
    if isinstance(given, dict) and FOLLOW in given:
        return _translate_follow(dict(given), automatic=automatic)
    return Translated(given)


def _translate_follow(given: dict[str, Any], *, automatic: bool) -> Translated:
    """Translate a request to follow. A freeze cannot refuse what has begun, and holds the nodes."""
    if given.pop(FOLLOW) is not True or given.keys() & _NAME_A_VERSION:
        raise InvalidRequest(
            "follow: must be true, and cannot be combined with a version to deploy"
        )
    overrides = {"overrideFreeze": given.get("overrideFreeze", ""), FOLLOW: True}
    if automatic:  # two reconcilers may each have started one
        overrides["whenBusy"] = SKIP
    return Translated({"overrideFreeze": FOLLOW, **given}, overrides, {FOLLOW: True})


def _translate_restart(given: dict[str, Any], services: Sequence[str]) -> Translated:
    """Translate a request to restart a service.

    It deploys nothing new, and the node may be why an alarm fires or a snapshot fails. So no alarm,
    approval, freeze or snapshot holds it up. The reconciler adds ``"due"``: task → why AWS is going
    to stop it. It has waited for a freeze or an approval by then.
    """
    service = given.pop(RESTART)
    due = given.pop(DUE, {})
    if not isinstance(due, dict) or any(why not in list(ReplacementReason) for why in due.values()):
        raise InvalidRequest(f"{DUE}: is reserved for the guard. Remove this key")
    overrides = {"overrideFreeze": "", "ignoreAlarms": True, RESTART: service}
    if due and given.pop(SKIP_BAKE, None) is True:
        overrides[SKIP_BAKE] = True
    if service not in services or given.keys() - {"description", "initiator"}:
        raise InvalidRequest(
            f"restart: must be one of cluster.services ({', '.join(services) or 'none'}), and can "
            "only be combined with description and initiator"
        )
    return Translated(
        {"overrideFreeze": RESTART, "approval": False, **given}, overrides, {DUE: due}
    )


def is_automatic(data: DeployState) -> bool:
    """Whether the reconciler has started this execution, and not the operator."""
    return data.execution.name.startswith(f"{FOLLOW}-")


def goes_back(request: Request) -> bool:
    """Whether the operator asks for a version that has served."""
    return request.as_served or request.task_definition == PREVIOUS


def is_repair_by_request(data: DeployState) -> bool:
    """Whether the request itself needs no healthy cluster: ECS has begun already, it restarts a
    node, or it goes back."""
    return bool(data.data.get(FOLLOW) or data.request.restart) or goes_back(data.request)


def awaits_fix(state: GuardState, services: Services) -> bool:
    """Whether any request counts as a repair: a deployment is held, or has failed late."""
    return bool(state.record and state.record.holds(services)) or state.has_failed_late


def requested(data: DeployState, firing: Mapping[str, float]) -> Requested:
    """Return the event with which an execution begins its deployment. ``firing``: alarm → since."""
    lacks_snapshot = "no snapshot was saved" if data.snapshot else ""
    return Requested(
        execution=data.execution.id,
        request=replace(data.request, follow=bool(data.data.get(FOLLOW))),
        revision=data.revision.new,
        automatic=is_automatic(data),
        irreversible=data.irreversible,
        unfit=data.revision.unfit,
        due={task: ReplacementReason(why) for task, why in get_mapping(data.data, DUE).items()},
        firing=tuple(firing),
        firing_since=firing,
        lacks_snapshot=data.saved.error if data.saved else lacks_snapshot,
    )


def overrules(data: DeployState) -> list[Overrule]:
    """Return what an operator's request overrules, for the log. A restart's keys are our own."""
    request = data.request
    if request.restart or is_automatic(data):
        return []
    asked = {
        "resume": data.data.get(FOLLOW),
        "skip baking": request.skip_bake,
        "ignore alarms": request.ignore_alarms or request.ignore_firing_alarms,
    }
    own = id_for(data.execution.id)
    actions = [
        Overrule(how, node=own, why=request.description)
        for how, is_asked in asked.items()
        if is_asked
    ]
    if request.override_freeze:
        actions.append(Overrule("override freeze", node=own, why=request.override_freeze))
    return actions


def is_followed_by(record: DeploymentRecord, execution: LastExecution, now: float) -> bool:
    """Whether the execution of a deployment runs. A new one may not be listed yet."""
    return execution.running or (not execution.arn and now - record.began < LAG_SECONDS)


def promises(record: DeploymentRecord, situation: TransitionContext) -> dict[str, Any]:
    """Return what the message about its start says of a deployment."""
    is_forbidden = record.started_externally and not situation.roll_back_others
    bakes = not (record.rolls_back or record.baked or Rule.BAKING in record.skips)
    return {
        "services": list(record.own_targets),
        "restores": record.rolls_back,
        "adoptsLeftovers": True,
        "pausedBy": record.paused_by,
        "heldIfBad": is_forbidden or not record.has_way_back(situation.services),
        "converts": any(converts(record, service, situation) for service in situation.services),
        "bakeSeconds": situation.bake_seconds if bakes else 0,
    }
