"""Decides how to respond to the custom resources in ``infra/update_check.py``."""

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any

from quorumshift.adapters.aws import custom_resource
from quorumshift.adapters.aws.installed_services import read_installed_service
from quorumshift.config import Configuration
from quorumshift.config.effects import read_checked_keys, read_previous_keys
from quorumshift.config.settings import PREFIX
from quorumshift.ports.system import Clock
from quorumshift.updates.aws import AwsRunningService
from quorumshift.updates.connection import check_connection, list_connection_changes
from quorumshift.updates.model import Edit
from quorumshift.updates.rules import list_refusals
from quorumshift.updates.template import list_template_refusals


def check_request(event: Mapping[str, Any], client: Callable[..., Any], clock: Clock) -> list[str]:
    """Return the reasons to fail a CloudFormation request. Deleting and rolling back a stack
    always pass, and so does creating one unless the template itself has a ``CreationRefusal``.

    The ``edit`` check runs before anything is updated, and the ``connection`` check after the
    ``Observe`` function is. A ``Create`` request in an existing stack means that an upgrade is
    adding the check.
    """
    if event["RequestType"] == "Delete":
        return []
    cloudformation = client("cloudformation")
    properties = event["ResourceProperties"]
    if event["RequestType"] == "Create":
        if custom_resource.is_being_created(cloudformation, event["StackId"]):
            return [refusal] if (refusal := properties.get("CreationRefusal")) else []
        new = read_checked_keys(properties["Configuration"])
        old = read_configuration_before_upgrade(cloudformation, new)
    else:
        if custom_resource.is_rolling_back(cloudformation, event["StackId"]):
            return []
        if refusals := list_template_refusals(event["OldResourceProperties"], properties):
            return refusals
        new = read_checked_keys(properties["Configuration"])
        old = read_previous_keys(
            event["OldResourceProperties"]["Configuration"], properties["Configuration"]
        )
    edit = Edit(old, new)
    service = AwsRunningService(old, client)
    if properties["Check"] == "edit":
        return list_refusals(edit, service)
    keys = list_connection_changes(edit)
    # DatabaseCa is a hash of the CA file's contents, which can change while its path doesn't.
    if event.get("OldResourceProperties", properties)["DatabaseCa"] != properties["DatabaseCa"]:
        keys.append("database.ca_file")
    return check_connection([key for key in keys if key not in edit.forced_keys], service, clock)


def read_configuration_before_upgrade(cloudformation: Any, new: Configuration) -> Configuration:
    """Read the old configuration for a stack that has had no update check until now.

    The deployment stack is updated last, so its template still has that configuration. Blue/green
    stacks before 0.7.0 stored only the functions' settings, which include the ports and the health
    check. Their other keys have to count as unchanged, or the stacks could never be upgraded.
    """
    deployed = read_installed_service(cloudformation, new.service.name)
    if deployed is None:
        return new
    if stored := deployed.stored or deployed.stored_blue_green:
        return read_checked_keys(stored)
    settings = {name.removeprefix(PREFIX): value for name, value in deployed.variables.items()}
    # HEALTH_URL looks like ":8080/health".
    health_port, _, health_path = settings["HEALTH_URL"].removeprefix(":").partition("/")
    service = replace(
        new.service,
        port=int(settings["PORT"]),
        health_port=int(health_port),
        health_path=f"/{health_path}",
    )
    return replace(new, service=service, raft=replace(new.raft, port=int(settings["RAFT_PORT"])))
