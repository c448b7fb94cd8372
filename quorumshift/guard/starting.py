"""The states of an execution before its first poll. Each reads, asks a decision, and has the
executor act. ``data`` is always the execution's data."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, cast

from quorumshift.domain.deployment.budgets import PREEMPTION_TIMEOUT_SECONDS
from quorumshift.domain.deployment.stop_records import build_preemption_record as preempted_by
from quorumshift.domain.errors import DeploymentActive
from quorumshift.domain.execution_state import DeployState
from quorumshift.guard.aws.fleet import NamedAlarms
from quorumshift.guard.decisions import endings, requests, revisions, snapshots
from quorumshift.guard.deployments import RollingDeployments
from quorumshift.guard.model.actions import AddEvidence, Deploy, RegisterVersion
from quorumshift.guard.model.cache import Applied, Cache
from quorumshift.guard.model.events import Orphaned, Stopped, Updated
from quorumshift.guard.model.journals import Identity
from quorumshift.guard.model.payload_compaction import pack
from quorumshift.guard.model.record import DeploymentRecord, id_for
from quorumshift.guard.model.services import EcsDeploymentRef, Services, primary_revisions
from quorumshift.usecases.starting import Preemption, PreemptionDecision


def make_room(deployments: RollingDeployments, data: DeployState) -> Preemption:
    """Have the deployment that is in the way roll back. One whose execution has ended, or that
    cannot go back, is held, and then superseded. Raises ``DeploymentActive``."""
    last = data.optional(Preemption, "room") or Preemption(PreemptionDecision.WAIT)
    other = deployments.newest()
    if other is None or not other.is_open or last.deployment not in ("", other.id):
        return replace(last, decision=PreemptionDecision.FREE)
    if last.waited >= PREEMPTION_TIMEOUT_SECONDS:
        raise DeploymentActive(
            f"deployment {other.id} was still rolling back after "
            f"{PREEMPTION_TIMEOUT_SECONDS // 60} minutes. "
            "Wait for it to finish (see `quorumshift status`), then deploy again"
        )
    last = replace(last, waited=last.waited + data.timing.poll_seconds)
    event = _event_to_preempt(deployments, other)
    if isinstance(event, Stopped):
        mark = preempted_by(data.execution.name, data.request.initiator, data.request.what())
        deployments.executor.execute(AddEvidence(other.id, mark))
    if event:
        deployments.apply(event)
    if isinstance(event, Orphaned):
        return replace(last, reason=f"no Step Functions execution is tracking {other.id}")
    return replace(
        last, reason=f"{other.id} is being rolled back", deployment=other.id, stopped=True
    )


def _event_to_preempt(
    deployments: RollingDeployments, record: DeploymentRecord
) -> Orphaned | Stopped | None:
    """Look up the execution of an open deployment, and return what gets it out of the way."""
    return endings.event_to_preempt(
        record, deployments.execution_of(record), deployments.clock.now()
    )


def is_repair(deployments: RollingDeployments, data: DeployState) -> bool:
    """Whether the deployment needs no healthy cluster. Each release is checked by itself."""
    return requests.is_repair_by_request(data) or requests.awaits_fix(
        deployments.state(), deployments.fleet.services()
    )


def save_snapshot(
    deployments: RollingDeployments, data: DeployState, until: float
) -> dict[str, Any]:
    """Save the cluster's data by then, unless an earlier snapshot is the one to keep."""
    if not data.saved:
        services = deployments.fleet.survey()
        if snapshots.keeps_earlier_snapshot(
            data, deployments.known(services), services, deployments.clock.now()
        ):
            return {"location": ""}
    result = deployments.executor.execute(
        snapshots.snapshot_action(data, until - deployments.clock.now())
    )
    if result.error:
        earlier = data.saved.location if data.saved else ""  # a failure overwrites nothing
        return {"location": earlier, "error": str(result.error), "at": result.at}
    location, size = result.value
    return {"location": location, "bytes": size, "at": result.at}


def record_request(deployments: RollingDeployments, data: DeployState) -> Applied:
    """Store that the execution's deployment has begun, with the alarms that fire now."""
    alarms = cast(NamedAlarms, deployments.executor.ports.alarms)
    firing = {} if data.request.ignore_alarms else alarms.firing_since()
    return deployments.apply(requests.requested(data, firing))


def _update_services(
    deployments: RollingDeployments,
    data: DeployState,
    services: Services,
    planned: Mapping[str, Deploy | EcsDeploymentRef],
) -> Updated:
    """Start the planned deployments. Only a rollback may leave out a setting that ECS rejects."""
    running = primary_revisions(services)
    targets: dict[str, EcsDeploymentRef] = {}
    omitted: dict[str, tuple[str, ...]] = {}
    for name, todo in planned.items():
        if isinstance(todo, EcsDeploymentRef):
            targets[name] = todo
        elif data.revision.setups:
            differs = todo.revision != running[name]
            targets[name], omitted[name] = deployments.restore(todo, restores_revision=differs)
        else:
            targets[name] = deployments.executor.execute(todo).value
    return Updated(id_for(data.execution.id), targets, omitted=omitted)


def create_deployment(deployments: RollingDeployments, data: DeployState) -> dict[str, Any]:
    """Record the deployment, and update every service that an earlier try has not updated. Raises
    ``DeploymentActive`` and ``DeploymentRefused``."""
    executor = deployments.executor
    own = id_for(data.execution.id)
    last = deployments.newest()
    is_retry = last is not None and last.id == own
    if last and last.is_open and not (is_retry or data.request.restart):
        event = _event_to_preempt(deployments, last)
        if isinstance(event, Orphaned):
            deployments.apply(event)

    services = deployments.fleet.services()
    wanted = revisions.wanted_revisions(data, services)
    arns = {name: executor.revision(revision) for name, revision in wanted.items()}
    applied = record_request(deployments, data)
    if applied.refusal or not applied.state.record:
        raise DeploymentActive(applied.refusal)
    for overrule in () if is_retry else requests.overrules(data):
        executor.execute(overrule)
    for name, version in applied.state.record.withdrawn.items():
        arns[name] = executor.revision(RegisterVersion(version))
    if planned := revisions.first_deployments(
        data, applied.state, services, arns, is_retry=is_retry
    ):
        applied = deployments.apply(_update_services(deployments, data, services, planned))

    if not (record := applied.state.record) or record.id != own:
        raise DeploymentActive("a later deployment superseded this one")
    watched = cast(NamedAlarms, executor.ports.alarms).names
    ignored = [name for name in watched if name in record.ignored_alarms_and_tasks]
    return {
        "id": own,
        **({"ignoredAlarms": ignored} if data.request.ignore_firing_alarms else {}),
        "adopted": is_retry,
        "scalingSuspended": False,
        **requests.promises(record, deployments.situation(applied.services)),
        **pack(
            Cache(record, deployments.store.identity.read() or Identity()), data.data, "deployment"
        ),
    }
