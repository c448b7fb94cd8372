"""Predicts what an update would do to the blue/green stacks, without changing them."""

import json
import re
from collections.abc import Callable, Sequence
from typing import Any

from quorumshift.adapters.aws.account import readable_errors
from quorumshift.config import Configuration
from quorumshift.config.effects import read_checked_keys, read_previous_keys
from quorumshift.config.reading import as_stored
from quorumshift.domain.errors import ObservationFailed
from quorumshift.install.assembly import Json
from quorumshift.install.changes import Action, Obstacle, ResourceChange
from quorumshift.install.service_stacks import ServiceStacks
from quorumshift.updates.aws import AwsRunningService
from quorumshift.updates.model import Edit
from quorumshift.updates.requests import read_configuration_before_upgrade
from quorumshift.updates.rules import list_refusals

_IMPORT = re.compile(r'"Fn::ImportValue": "([^"]+)"')
_ROUTE_TYPES = (
    "AWS::ElasticLoadBalancingV2::Listener",
    "AWS::ElasticLoadBalancingV2::ListenerRule",
)


def check_edit(installed: ServiceStacks, client: Callable[..., Any]) -> list[Obstacle]:
    """Return an obstacle for each configuration edit that is unsafe for the running tasks.

    These are the checks that the stacks themselves run during an update.
    """
    # Reduce the local configuration to the keys that an update checks, as the stacks do.
    new = read_checked_keys(as_stored(installed.written))
    refusals = []
    try:
        with readable_errors(new.names):
            for old in _list_old_configurations(installed, new, client("cloudformation")):
                refusals += list_refusals(Edit(old, new), AwsRunningService(old, client))
    except ObservationFailed as error:
        refusals.append(f"Cannot check that this edit is safe for the running tasks: {error}.")
    return [Obstacle(refusal) for refusal in dict.fromkeys(refusals)]


def check_listeners(
    installed: ServiceStacks, changes: Sequence[ResourceChange], client: Callable[..., Any]
) -> list[Obstacle]:
    """Return an obstacle if the changes would update a listener or rule while green serves traffic.

    Unlike ``check_edit``, this also covers updates that the configuration doesn't explain.
    """
    if not updates_listeners(changes):
        return []
    try:
        with readable_errors(installed.names):
            refusal = AwsRunningService(installed.written, client).find_listener_refusal()
    except ObservationFailed as error:
        refusal = f"Cannot check that it's safe to update the listeners: {error}."
    return [Obstacle(refusal)] if refusal else []


def updates_listeners(changes: Sequence[ResourceChange]) -> bool:
    """Whether the changes modify or replace a listener or rule, which resets its weights."""
    return any(
        change.type in _ROUTE_TYPES and change.action in (Action.MODIFY, Action.REPLACE)
        for change in changes
    )


def _list_old_configurations(
    installed: ServiceStacks, new: Configuration, cloudformation: Any
) -> list[Configuration]:
    """Return the configurations that ``new`` replaces. An interrupted update can leave several."""
    configurations: list[Configuration] = []
    for stack in installed.stacks:
        # Skip a stack whose creation failed.
        if stack.summary.works:
            if stack.checked_keys:
                old = read_previous_keys(stack.checked_keys, as_stored(installed.written))
            else:  # the stack predates the update check
                old = read_configuration_before_upgrade(cloudformation, new)
            if old not in (new, *configurations):
                configurations.append(old)
    return configurations


def has_new_imports(old: Json, new: Json) -> bool:
    """Return whether a template imports an export that its previous version didn't.

    An earlier stack may create that export in the same update, and CloudFormation can't be relied
    on to resolve it in a change set that was made before. Exports that are already imported are
    safe, because they can't change.
    """
    return bool({*_IMPORT.findall(json.dumps(new))} - {*_IMPORT.findall(json.dumps(old))})


def compare_templates(stack_name: str, old: Json, new: Json) -> tuple[ResourceChange, ...]:
    """List the resources that differ. Unlike a change set, this can't detect a replacement."""
    before, after = old["Resources"], new["Resources"]
    changes = []
    for logical_id, resource in (before | after).items():
        if logical_id not in before:
            action = Action.ADD
        elif logical_id not in after:
            action = Action.REMOVE
        elif before[logical_id] != resource:
            action = Action.MODIFY
        else:
            continue
        changes.append(ResourceChange(stack_name, action, logical_id, resource["Type"]))
    return tuple(changes)
