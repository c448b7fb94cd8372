"""Reads the configuration that a service's blue/green stacks were deployed with.

The template has all of it, but the permission to read the template is optional. The Lambda
functions' variables cover what controls a deployment.
"""

import argparse
import contextlib
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from quorumshift.adapters.aws.account import readable_errors
from quorumshift.adapters.aws.installed_services import read_installed_service
from quorumshift.cli.stored_configuration import READ_SECONDS, find_stored_configuration
from quorumshift.config import Configuration
from quorumshift.config.drift import Drift, apply_function_settings
from quorumshift.config.settings import Settings
from quorumshift.domain.errors import InvalidConfiguration, ObservationFailed
from quorumshift.report.read.live_service import LiveService


def read_drift(service: LiveService, options: argparse.Namespace) -> Drift | None:
    """Compare the configuration file with the deployed blue/green stacks.

    Returns ``None`` if there is no file, and for a guard, whose commands have made that comparison
    already. AWS errors only make the result unknown, so that they can't block a rollback.
    """
    if getattr(options, "guard", None) or not service.configuration.is_blue_green:
        return None
    deployed = None
    with contextlib.suppress(ObservationFailed, InvalidConfiguration):
        deployed = _read_deployed_configuration(service)
    return Drift(str(options.config), service.configuration, deployed)


def _read_deployed_configuration(service: LiveService) -> Configuration | None:
    """Return the configuration stored in the template, or else rebuild it from the Lambda
    functions' variables. Return ``None`` if there is neither."""
    with contextlib.suppress(ObservationFailed), readable_errors(service.names):
        cloudformation = service.client("cloudformation", READ_SECONDS)
        stack = read_installed_service(cloudformation, service.names.root)
        if stored := find_stored_configuration(stack, of_any_mode=True):
            return stored
    variables = service.observe.read_variables()
    return _rebuild_from_variables(service, variables) if variables else None


def _rebuild_from_variables(service: LiveService, variables: Mapping[str, Any]) -> Configuration:
    """Return the file's configuration, overridden by the Lambda functions' variables.

    Of the team's custom alarms (``alarms.own``), only those that deployments really watch are kept.
    """
    settings = Settings.read(variables)
    deployed = apply_function_settings(service.configuration, settings)
    # A service that gets its hooks from each deployment gets its alarms only then, too.
    if not deployed.alarms.own or deployed.layout.brings_hooks:
        return deployed
    with readable_errors(service.names):
        # `brought_alarms` are those that each deployment adds to the team's own deployment group.
        deployed_alarms = settings.brought_alarms or [
            alarm.name for alarm in service.wiring.alarms.describe()
        ]
    custom_alarms = tuple(name for name in deployed.alarms.own if name in deployed_alarms)
    return replace(deployed, alarms=replace(deployed.alarms, own=custom_alarms))
