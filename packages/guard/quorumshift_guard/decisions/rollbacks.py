"""Decides how each service goes back to the good version.

The guard prefers ECS's built-in rollback, which restarts only the nodes that changed. It also falls
back to that if a service has reached ECS's limit of five unfinished deployments.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from quorumshift_guard.model import service_settings
from quorumshift_guard.model.actions import Abandon, Deploy, RegisterVersion
from quorumshift_guard.model.events import Outcome
from quorumshift_guard.model.record import DeploymentRecord
from quorumshift_guard.model.services import ServiceState
from quorumshift_guard.model.state import GuardState


def send_back(
    state: GuardState,
    record: DeploymentRecord,
    service: ServiceState,
    percentages: Mapping[str, Any],
    *,
    has_twins: bool,
) -> Abandon | Deploy | None:
    """Return the action that rolls a service back, or ``None`` if it's already heading for the good
    version. ``percentages`` holds any parameters needed to make its deployment percentages safe.

    ECS's built-in rollback (``Abandon``) keeps the tasks that still run the good version, and their
    digests. A ``Deploy`` restarts them, but can also correct percentages that would make the
    rollback lose the quorum. Whoever deployed may have reset those.
    """
    good = record.get_good_version(service.name)
    is_bad = service.primary.id in record.failed_deployment_ids
    is_unsafe = (is_bad and has_twins and service.has_overlapping_tasks) or (
        percentages and service.outdated_deployments
    )
    abandon = Abandon(node=service.name, why=record.message)
    if record.is_on_good_version(service) and not is_unsafe:
        # A failed redeployment of the good version must still be cancelled.
        return abandon if service.outdated_deployments and is_bad else None
    deploy = Deploy(
        RegisterVersion(good),
        {**percentages, **state.build_setup_parameters(service, good.setup_fingerprint)},
        # Used at ECS's deployment limit. If it reverts to another version, a later poll retries.
        if_full=abandon,
        # The CLI and an execution may both roll back. A second deployment of a pinned revision
        # would look like the team's fix.
        replaces=service.primary.revision,
        node=service.name,
        why=f"Rollback: {record.message}",
    )
    if is_unsafe or not (
        service.ecs_rollback_version and good.is_same(service.ecs_rollback_version)
    ):
        return deploy
    # ECS may roll back with a new deployment, whose tag may name the bad image.
    limit = service.primary.at if good.digest_of_tag else None
    return replace(abandon, otherwise=deploy, no_newer_than=limit)


def list_rollback_attempts(
    action: Abandon | Deploy, *, reverts_revision: bool
) -> list[tuple[Abandon | Deploy, tuple[str, ...]]]:
    """Return a rollback's action and its fallbacks, each with the settings that it omits. ECS may
    refuse to revert some service settings, so the fallbacks deploy without them."""
    deploy = action.otherwise if isinstance(action, Abandon) else action
    if deploy is None:
        return [(action, ())]
    planned: list[tuple[Abandon | Deploy, tuple[str, ...]]] = [(action, ())]
    for omitted in service_settings.list_retry_omissions(
        deploy.parameters, reverts_revision=reverts_revision
    ):
        parameters = {
            name: value for name, value in deploy.parameters.items() if name not in omitted
        }
        planned.append((replace(deploy, parameters=parameters), omitted))
    return planned


def plan_withdrawals(outcome: Outcome) -> list[Abandon]:
    """Return the actions that make the old tasks of the untouched services current again."""
    why = "Withdrawing the deployment before the locks expire, because ECS is not renewing them."
    return [Abandon(node=service, why=why) for service in outcome.withdraws]
