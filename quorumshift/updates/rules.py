"""Decides whether an edit of the configuration may be applied to a running service.

A resource is *adopted* if it's the team's own, listed under ``[adopt]``, and the stacks don't
create it.
"""

import json
from collections.abc import Iterator

from quorumshift.config import Configuration
from quorumshift.config.effects import list_effects
from quorumshift.config.keys import FIXED
from quorumshift.config.tags import build_stack_tags
from quorumshift.domain.environments import (
    ENVIRONMENT_KEY,
    ID_KEY,
    explain_how_to_rename,
    explain_other_id,
    is_forced,
)
from quorumshift.domain.text import and_list
from quorumshift.updates.access import check_images, check_kms_key, check_secrets
from quorumshift.updates.clients import check_clients
from quorumshift.updates.health import check_health_check
from quorumshift.updates.model import Edit, RunningService, get_value
from quorumshift.updates.outage_risks import check_health_check_in_outages, check_spot

_CAN_BE_ADDED = (
    "discovery.list_tasks",
    "raft.bootstrap_port",
    "raft.launcher",
    "raft.recovery_port",
)
"""Keys that are fixed only once they're set, because no task can depend on them until then."""
_ENGINE_KEYS = ("deployment.engine", "deployment.moved_from_codedeploy")
_ECS_SERVICE_KEYS = (
    "discovery.cloud_map",
    "raft.reconcile",
    "service.capacity_providers",
    "service.desired_count",
    "service.health_grace_seconds",
    "service.on_demand_base",
)
_DNS_RECORD_KEYS = ("load_balancer.certificate", "load_balancer.host", "load_balancer.plain_http")
_HOOK_KEYS = ("alarms.own", "deployment.hook_minutes")
_TAG_KEYS = ("environment.name", "environment.tags")


def list_refusals(edit: Edit, service: RunningService) -> list[str]:
    """Return each reason to refuse the edit, with what to do instead."""
    if not service.exists():
        return []
    # The other checks assume that both configurations describe the same resources.
    if refusals := list(_check_environment(edit)) or list(_check_fixed_keys(edit, service)):
        return refusals
    if edit.old.adopt.service:  # the stacks own none of the resources that are checked below
        return list(_check_desired_count(edit, service))
    checks = (
        check_health_check,
        check_health_check_in_outages,
        check_spot,
        check_secrets,
        check_images,
        check_kms_key,
        _check_dns_record,
        _check_listeners,
        _check_ecs_service,
    )
    return [*check_clients(edit), *(reason for check in checks for reason in check(edit, service))]


def _check_environment(edit: Edit) -> Iterator[str]:
    """Yield a refusal if the new configuration is another environment's or service's."""
    old, new = edit.old.environment, edit.new.environment
    forced_keys = old.force_changes, new.force_changes
    if old.name != new.name and not is_forced(ENVIRONMENT_KEY, *forced_keys):
        yield (
            f"The configuration is for the {new.name} environment, but these stacks are "
            f"{old.name}. Check the account and the Region. "
            f"{explain_how_to_rename(old.force_changes)}."
        )
    elif edit.old.service.id != edit.new.service.id and not is_forced(ID_KEY, *forced_keys):
        advice = explain_other_id(edit.old.service.id, old.force_changes)
        yield f"The configuration and these stacks differ in {ID_KEY}. {advice}."


def _check_fixed_keys(edit: Edit, service: RunningService) -> Iterator[str]:
    """Yield a refusal for each edited key that must stay fixed while the service runs, unless the
    change is supported or the user forces it."""
    fixed = (key for key, effect in list_effects().items() if effect is FIXED)
    for key in edit.list_changed(fixed):
        if key not in edit.forced_keys and not _is_supported_change(key, edit, service):
            value = json.dumps(get_value(edit.old, key))
            yield f"{key} cannot be changed while the service is running. Set it back to {value}."


def _is_supported_change(key: str, edit: Edit, service: RunningService) -> bool:
    """Return whether this is a documented way to change a fixed key: migrating from CodeDeploy to
    ECS, or setting certain keys for the first time."""
    if key in _ENGINE_KEYS:
        return _is_engine_migration(edit, service)
    if get_value(edit.old, key):
        return False
    if key == "discovery.cloud_map":
        return not service.is_deployed_by_codedeploy()
    return key in _CAN_BE_ADDED


def _is_engine_migration(edit: Edit, service: RunningService) -> bool:
    """Return whether the edit starts the move from CodeDeploy to ECS, or cancels the move while
    CodeDeploy still controls the service. Both engine keys must change together."""
    both_blue_green = edit.old.is_blue_green and edit.new.is_blue_green
    if not both_blue_green or len(edit.list_changed(_ENGINE_KEYS)) < len(_ENGINE_KEYS):
        return False
    return edit.new.deployment.moved_from_codedeploy or service.is_deployed_by_codedeploy()


def _check_dns_record(edit: Edit, _: RunningService) -> Iterator[str]:
    """Yield a refusal if the edit would delete the DNS record through which clients connect."""
    changed = edit.list_changed(_DNS_RECORD_KEYS)
    if edit.old.creates_certificate and changed and edit.forced_keys.isdisjoint(changed):
        yield (
            f"Changing {and_list(changed)} would delete the DNS record of "
            f"{edit.old.load_balancer.host}, so its clients couldn't connect. Undo the edit, or "
            f"add {changed[0]} to environment.force_changes."
        )


def _check_listeners(edit: Edit, service: RunningService) -> Iterator[str]:
    """Yield a refusal if the edit would update a listener while green serves traffic, because
    CloudFormation would reset the weights to blue.

    ``adapters/aws/listener_guard.py`` checks this too, but only after the network stack has closed
    the old listener port.
    """
    changes_routes = _list_route_settings(edit.old) != _list_route_settings(edit.new)
    if changes_routes and (refusal := service.find_listener_refusal()):
        yield refusal


def _list_route_settings(configuration: Configuration) -> list[object]:
    """Return the settings that, if edited, make CloudFormation update a listener or rule whose
    weights deployments change.

    These belong to listener rules if the stack creates the service for ECS blue/green. Otherwise,
    they belong to the listeners that weren't adopted.
    """
    balancer, adopt = configuration.load_balancer, configuration.adopt
    tags = build_stack_tags(configuration)
    if configuration.created_for_ecs:
        routes_by_host = adopt.production_listener and not balancer.plain_http
        return [tags, balancer.rule_priority, balancer.host if routes_by_host else ""]
    if not configuration.is_blue_green or adopt.test_listener:
        return []
    production_port = None if adopt.production_listener else balancer.listener_port
    certificate = balancer.host if configuration.creates_certificate else balancer.certificate
    return [tags, certificate, balancer.test_listener_port, production_port]


def _list_ecs_service_keys(configuration: Configuration) -> tuple[str, ...]:
    """Return the keys that, if edited, make CloudFormation update the ECS service.

    As in the ``KeepRevision`` custom resource, the stack's tags count unless the service was
    created for CodeDeploy, which is the last case.
    """
    if configuration.created_for_ecs:
        return (*_ECS_SERVICE_KEYS, *_HOOK_KEYS, *_TAG_KEYS)
    if not configuration.is_blue_green:
        return (*_ECS_SERVICE_KEYS, *_TAG_KEYS)
    return _ECS_SERVICE_KEYS


def _check_desired_count(edit: Edit, service: RunningService) -> Iterator[str]:
    """Yield a refusal if the edit asks for a task count that a stack update can't apply."""
    names, count = edit.old.names, edit.new.service.desired_count
    if count == edit.old.service.desired_count or not service.is_deployed_by_codedeploy():
        return
    if count != service.read_desired_count():
        yield (
            "A stack update doesn't scale a service that CodeDeploy deploys. Set "
            f"service.desired_count back to {edit.old.service.desired_count}, and run `aws ecs "
            f"update-service --cluster {names.cluster} --service {names.service} --desired-count "
            f"{count}`."
        )


def _check_ecs_service(edit: Edit, service: RunningService) -> Iterator[str]:
    """Yield a refusal if updating the ECS service would send an outdated deployment controller, or
    scale in by accident or unsafely. CloudFormation resends every property, even unchanged ones."""
    changed = edit.list_changed(_list_ecs_service_keys(edit.new))
    if not changed:
        return
    if edit.new.deployment.moved_from_codedeploy and not service.is_deployed_by_codedeploy():
        yield (
            f"Changing {and_list(changed)} would update the ECS service, whose template still "
            "specifies CodeDeploy. Undo the edit, and use `aws ecs update-service` instead."
        )
        return
    if refusals := list(_check_desired_count(edit, service)):
        yield from refusals
        return
    current, configured = service.read_desired_count(), edit.new.service.desired_count
    if configured >= current:
        return
    if "service.desired_count" not in changed:
        yield (
            f"Changing {and_list(changed)} would also scale the service in from {current} tasks to "
            f"{configured}. Set service.desired_count to at least {current}, or scale in first."
        )
    elif not (edit.old.raft.reconcile and edit.new.raft.reconcile):
        yield (
            f"Lowering service.desired_count to {configured} would stop voters without removing "
            "them from the cluster. First update the stacks with only raft.reconcile = true."
        )
