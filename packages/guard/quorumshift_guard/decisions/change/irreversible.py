"""Detects upgrades that can't be rolled back, because the old version can't read the new data."""

from dataclasses import replace

from quorumshift.domain.text import and_list
from quorumshift.domain.upgrades import IrreversibleUpgrades
from quorumshift_guard.model.events import TransitionContext
from quorumshift_guard.model.record import DeploymentRecord
from quorumshift_guard.model.services import ServiceState

_REVERSIBLE = IrreversibleUpgrades(images=(), numbers=0, at_first_start=False)


def _get_upgrade_rule(context: TransitionContext) -> IrreversibleUpgrades:
    """Return the server's rule for irreversible upgrades, or a rule that matches no upgrade."""
    return context.irreversible_upgrades or _REVERSIBLE


def is_irreversible(
    record: DeploymentRecord, service: ServiceState, context: TransitionContext
) -> bool:
    """Whether the request or the server's upgrade rules make this service's update irreversible. A
    change that only affects the ECS service's own settings (``setup_fingerprint``) never is."""
    good = record.get_good_version(service.name)
    version = service.version
    is_new = good.differs(replace(version, setup_fingerprint=""))
    rule = _get_upgrade_rule(context)
    tags_show_it = rule.covers_images(good.image_names, version.image_names)
    members_show_it = rule.covers(context.old_release, context.new_release)
    return is_new and (record.irreversible or tags_show_it or members_show_it)


def converts_data_on_start(
    record: DeploymentRecord, service: ServiceState, context: TransitionContext
) -> bool:
    """Whether this service's node converts its data as soon as the new version starts. A managed
    member starts with an empty directory, so only a static one has data to convert."""
    rule = _get_upgrade_rule(context)
    has_data = context.static and (service.version.keeps_data or rule.external_data)
    at_first_start = record.irreversible or rule.at_first_start
    return has_data and at_first_start and is_irreversible(record, service, context)


def find_converted_service(record: DeploymentRecord, context: TransitionContext) -> str:
    """Return the name of a service that has converted its data, or might do so before ECS acts on a
    rollback. Return an empty string if there is none."""
    starting = (
        service.name
        for service in context.services
        if converts_data_on_start(record, service, context) and _is_starting(service)
    )
    return record.converted or next(starting, "")


def why_ecs_could_undo_conversion(record: DeploymentRecord, context: TransitionContext) -> str:
    """Return how ECS could start the old version on converted data, or an empty string.

    Every service counts, even one that hasn't been updated yet, because stopping halfway would
    leave two versions. Once data is converted, only going forward is safe, so nothing is refused.
    """
    services = context.services
    names = [service.name for service in services if service.rolls_back_automatically]
    converts = any(converts_data_on_start(record, service, context) for service in services)
    if not (names and converts) or record.rolls_back or find_converted_service(record, context):
        return ""
    return (
        f"this upgrade is irreversible, and if it failed, ECS would roll back {and_list(names)} "
        "and start the old version on data that the new version has converted. Set rollback to "
        "false in the circuit breaker and the deployment alarms of every service, and deploy again"
    )


def _is_starting(service: ServiceState) -> bool:
    """Whether a new task may be starting: none has failed, and either ECS has created one or no old
    task is left to block it."""
    if service.list_task_failures(service.primary.id):  # for example, the image can't be pulled
        return False
    return bool(service.primary_tasks) or not service.wanted_tasks


def why_rollback_impossible(record: DeploymentRecord, context: TransitionContext) -> str:
    """Return why the old version couldn't start after a rollback, or an empty string."""
    if converted := find_converted_service(record, context):
        store = "database" if _get_upgrade_rule(context).external_data else "volume"
        return (
            f"the new version has already opened the {store} used by {converted}, so it is unsafe "
            "to run the old version"
        )
    if record.is_past_rollback(context.services):
        return "the change is irreversible and the last old node has left the cluster"
    # Empty unless an image of the good version can no longer be pulled.
    return context.image_gone
