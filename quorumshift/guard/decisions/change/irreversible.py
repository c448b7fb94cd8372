"""Detects upgrades that can't be rolled back, because the old version can't read the new data."""

from __future__ import annotations

from dataclasses import replace

from quorumshift.guard.model.events import TransitionContext
from quorumshift.guard.model.record import DeploymentRecord
from quorumshift.guard.model.services import ServiceState
from quorumshift.guard.model.versions import IrreversibleUpgrades

_REVERSIBLE = IrreversibleUpgrades(images=(), numbers=0, at_first_start=False)


def _rule(situation: TransitionContext) -> IrreversibleUpgrades:
    return situation.one_way or _REVERSIBLE


def is_irreversible(
    record: DeploymentRecord, service: ServiceState, situation: TransitionContext
) -> bool:
    """Whether the request or the server's upgrade rules make this service's update irreversible."""
    good = record.good(service.name)
    version = service.version
    is_new = good.differs(replace(version, setup=""))
    return is_new and (record.irreversible or _rule(situation).covers(good, version))


def converts(record: DeploymentRecord, service: ServiceState, situation: TransitionContext) -> bool:
    """Whether this service's node converts its data as soon as the new version starts. A managed
    member starts with an empty directory, so only a static one has data to convert."""
    rule = _rule(situation)
    has_data = situation.static and (service.version.keeps_data or rule.external_data)
    at_first_start = record.irreversible or rule.at_first_start
    return has_data and at_first_start and is_irreversible(record, service, situation)


def converted_service(record: DeploymentRecord, situation: TransitionContext) -> str:
    """Return a service that has converted its data, or might before ECS acts on a rollback."""
    starting = (
        service.name
        for service in situation.services
        if converts(record, service, situation) and _is_starting(service)
    )
    return record.converted or next(starting, "")


def _is_starting(service: ServiceState) -> bool:
    if service.failures(service.primary.id):  # for example, the image can't be pulled
        return False
    return bool(service.current) or not service.wanted


def why_no_way_back(record: DeploymentRecord, situation: TransitionContext) -> str:
    """Return why the old version couldn't start after a rollback, or an empty string."""
    if converted := converted_service(record, situation):
        store = "database" if _rule(situation).external_data else "volume"
        return (
            f"the new version has already opened the {store} used by {converted}, so it is unsafe "
            "to run the old version"
        )
    if record.is_final(situation.services):
        return "the change is irreversible and the last old node has left the cluster"
    return situation.image_gone
