"""Implements ``CreateDeployment`` and the other states that run before a deployment's first poll.

``data`` is always the execution's data. A *record* is the stored data of one deployment. It's
*open* while the deployment or its rollback is in progress, and *orphaned* if its execution has
ended meanwhile. A *restart* request redeploys one service unchanged, to replace its node.
"""

from collections.abc import Mapping
from dataclasses import replace
from datetime import datetime
from itertools import takewhile
from typing import Any, cast

from quorumshift.domain.deployment.budgets import PREEMPTION_TIMEOUT_SECONDS
from quorumshift.domain.deployment.stop_records import build_preemption_record as preempted_by
from quorumshift.domain.errors import DeploymentActive, StoppedForAnother
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.identity import Identity
from quorumshift.usecases.deployment.make_room import Preemption, PreemptionDecision
from quorumshift_guard.aws.fleet import AlarmsAtStart, NamedAlarms
from quorumshift_guard.decisions import endings, requests, revisions, snapshots
from quorumshift_guard.deployments import RollingDeployments
from quorumshift_guard.model.actions import AddEvidence, Deploy, RegisterVersion
from quorumshift_guard.model.cache import AppliedChange, Cache
from quorumshift_guard.model.events import Orphaned, Stopped, Updated
from quorumshift_guard.model.payload_compaction import pack_cache
from quorumshift_guard.model.record import DeploymentRecord, RecordStatus, derive_record_id
from quorumshift_guard.model.services import EcsDeploymentRef, Services, primary_revisions


def preempt_open_deployment(deployments: RollingDeployments, data: DeployState) -> Preemption:
    """Roll back the deployment in progress to make way for this one, and return the progress so
    far.

    The state machine repeats this until the decision is ``FREE``. A deployment that has lost its
    execution or can't roll back is held, and then superseded. Raises ``DeploymentActive`` on
    timeout.
    """
    # This state (``MakeRoom``) left its previous result under ``room``.
    preemption = data.read_optional_section(Preemption, "room") or Preemption(
        PreemptionDecision.WAIT
    )
    other = deployments.read_newest_record()
    # Preempt only one deployment, even if yet another has started since.
    if other is None or not other.is_open or preemption.deployment not in ("", other.id):
        return replace(preemption, decision=PreemptionDecision.FREE)
    if preemption.waited >= PREEMPTION_TIMEOUT_SECONDS:
        raise DeploymentActive(
            f"deployment {other.id} was still rolling back after "
            f"{PREEMPTION_TIMEOUT_SECONDS // 60} minutes. "
            "Wait for it to finish (see `quorumshift status`), then deploy again"
        )
    preemption = replace(preemption, waited=preemption.waited + data.timing.poll_seconds)
    event = _choose_preemption_event(deployments, other)
    if isinstance(event, Stopped):
        evidence = preempted_by(
            data.execution.name, data.request.initiator, data.request.describe()
        )
        deployments.executor.execute(AddEvidence(other.id, evidence))
    if event:
        deployments.apply(event)
    if isinstance(event, Orphaned):
        return replace(preemption, reason=f"no Step Functions execution is tracking {other.id}")
    return replace(
        preemption, reason=f"{other.id} is being rolled back", deployment=other.id, stopped=True
    )


def _choose_preemption_event(
    deployments: RollingDeployments, record: DeploymentRecord
) -> Orphaned | Stopped | None:
    """Return the event that ends an open deployment: ``Orphaned`` if no execution tracks it,
    ``Stopped`` to roll it back, or ``None`` to wait."""
    return endings.event_to_preempt(
        record, deployments.find_execution(record), deployments.clock.now()
    )


def is_repair(deployments: RollingDeployments, data: DeployState) -> bool:
    """Return whether the deployment is a repair, which may start on an unhealthy cluster. The guard
    still checks each lock release separately."""
    return requests.is_repair_by_request(data) or requests.awaits_fix(
        deployments.read_state(), deployments.fleet.read_services()
    )


def save_snapshot(
    deployments: RollingDeployments, data: DeployState, until: float
) -> dict[str, Any]:
    """Save a snapshot by ``until`` (epoch seconds), and return its location or error as JSON. The
    location is empty if an earlier deployment's snapshot should be kept instead."""
    if not data.saved:  # this is the execution's first attempt
        services = deployments.fleet.read_services_with_tasks()
        if snapshots.keeps_earlier_snapshot(
            data, deployments.read_full_state(services), services, deployments.clock.now()
        ):
            return {"location": ""}
    result = deployments.executor.execute(
        snapshots.snapshot_action(data, deployments.clock.now(), until)
    )
    if result.error:
        earlier = data.saved.location if data.saved else ""  # that one still exists
        return {"location": earlier, "error": str(result.error), "at": result.at}
    location, size = result.value
    return {"location": location, "bytes": size, "at": result.at}


def read_alarms(deployments: RollingDeployments, data: DeployState) -> AlarmsAtStart:
    """Read the team's alarms, unless the request ignores them all."""
    alarms = cast(NamedAlarms, deployments.executor.ports.alarms)
    return AlarmsAtStart({}) if data.request.ignore_alarms else alarms.read_at_start()


def record_request(
    deployments: RollingDeployments, data: DeployState, alarms: AlarmsAtStart
) -> AppliedChange:
    """Store that the execution's deployment has begun, with the alarms that are already firing.
    If it can't begin, the result's ``refusal`` says why."""
    return deployments.apply(requests.build_requested_event(data, alarms.firing_since))


def _update_services(
    deployments: RollingDeployments,
    data: DeployState,
    services: Services,
    planned: Mapping[str, Deploy | EcsDeploymentRef],
) -> Updated:
    """Start the planned ECS deployments that don't exist yet, and return the event that records
    them.

    Only a rollback, which has service settings to revert, may omit a setting that ECS rejects.
    """
    running = primary_revisions(services)
    targets: dict[str, EcsDeploymentRef] = {}
    omitted: dict[str, tuple[str, ...]] = {}
    for name, deployment in planned.items():
        if isinstance(deployment, EcsDeploymentRef):
            targets[name] = deployment
        elif data.revision.setups:
            revision_differs = deployment.revision != running[name]
            targets[name], omitted[name] = deployments.revert(
                deployment, reverts_revision=revision_differs
            )
        else:
            targets[name] = deployments.executor.execute(deployment).value
    return Updated(derive_record_id(data.execution.id), targets, omitted=omitted)


def _require_no_newer_release(deployments: RollingDeployments, data: DeployState) -> None:
    """Raise ``StoppedForAnother`` if another version has been deployed since this execution
    started, as can happen before a stopped execution is redriven."""
    started = datetime.fromisoformat(data.execution.start_time).timestamp()
    records = deployments.store.records(deployments.read_state())
    for record in takewhile(lambda record: record.began > started, records):
        is_release = record.targets and not (record.rolls_back or record.only_restarts)
        if is_release and record.status is RecordStatus.SUCCEEDED:
            raise StoppedForAnother(
                f"deployment {record.id} deployed another version after this execution had "
                "started. To replace that version, start a new deployment"
            )


def _undoes_hold(deployments: RollingDeployments, record: DeploymentRecord) -> bool:
    """Whether the record follows a rollback that the guard began for a held deployment. If the
    team's tool reverts one instead, its record stays held."""
    previous = deployments.store.archived(record.after) if record.rolls_back else None
    return bool(
        previous and previous.status is RecordStatus.SUPERSEDED and previous.primaries_when_held
    )


def create_deployment(deployments: RollingDeployments, data: DeployState) -> dict[str, Any]:
    """Record the deployment, update the services, and return the state's JSON output.

    A retry skips the services that are already updated. Raises ``DeploymentActive``,
    ``DeploymentRefused`` and ``StoppedForAnother``.
    """
    executor = deployments.executor
    deployment_id = derive_record_id(data.execution.id)
    newest = deployments.read_newest_record()
    is_retry = newest is not None and newest.id == deployment_id
    if not (is_retry or data.request.restart or data.request.follow):
        _require_no_newer_release(deployments, data)
    # An open record makes ``record_request`` refuse, so first close one that is orphaned. A restart
    # may not take over: it would follow the other services' deployments without checking alarms.
    if newest and newest.is_open and not (is_retry or data.request.restart):
        event = _choose_preemption_event(deployments, newest)
        if isinstance(event, Orphaned):
            deployments.apply(event)

    services = deployments.fleet.read_services()
    target_revisions = revisions.wanted_revisions(data, services)
    arns = {
        name: executor.resolve_revision(revision) for name, revision in target_revisions.items()
    }
    alarms = read_alarms(deployments, data)
    applied = record_request(deployments, data, alarms)
    if applied.refusal or not applied.state.record:
        raise DeploymentActive(applied.refusal)
    if not is_retry:
        # Log each safeguard that the request overrides, such as the bake or a freeze.
        for overrule in requests.list_overrules(data):
            executor.execute(overrule)
    # When resuming a hold, redeploy the services whose deployment the hold had cancelled.
    for name, version in applied.state.record.withdrawn.items():
        arns[name] = executor.resolve_revision(RegisterVersion(version))
    if planned := revisions.plan_first_deployments(
        data, applied.state, services, arns, is_retry=is_retry
    ):
        applied = deployments.apply(_update_services(deployments, data, services, planned))

    record = applied.state.record
    if not record or record.id != deployment_id:
        raise DeploymentActive("a later deployment superseded this one")
    watched = cast(NamedAlarms, executor.ports.alarms).names
    ignored = [name for name in watched if name in record.ignored_alarms_and_tasks]
    ignored += [name for name in alarms.missing if name not in ignored]
    lists_alarms = data.request.ignore_firing_alarms or alarms.missing
    return {
        "id": deployment_id,
        **({"ignoredAlarms": ignored} if lists_alarms else {}),
        "adopted": is_retry,  # whether an earlier attempt had already created the deployment
        "scalingSuspended": False,  # all engines return this; only blue/green suspends auto scaling
        "undoesHold": _undoes_hold(deployments, record),
        **requests.build_start_details(
            record, deployments.build_transition_context(applied.services)
        ),
        # The execution carries a copy of the record, so that it can continue without DynamoDB.
        **pack_cache(
            Cache(record, deployments.store.identity.read() or Identity()),
            data.data,
            result_key="deployment",
        ),
    }
