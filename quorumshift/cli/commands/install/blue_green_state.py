"""Reads the state of a blue/green installation, for both ``install`` and ``uninstall``."""

import copy

from quorumshift.cli.commands.install.installer import Installer
from quorumshift.cli.environments import InstalledEnvironment, check_environment
from quorumshift.cli.options import command_line
from quorumshift.cli.output import tell
from quorumshift.cli.service import Service
from quorumshift.config.effects import read_checked_keys
from quorumshift.doctor.inventory import list_stack_names
from quorumshift.domain.environments import STATED_NAME_OUTPUT
from quorumshift.install.changes import Obstacle
from quorumshift.install.service_stacks import InstalledStack, ServiceStacks


def read_stacks(installer: Installer) -> ServiceStacks:
    """Read the existing stacks. Raises ``InvalidRequest`` if another tool manages them, and
    ``WrongEnvironment``."""
    stacks = []
    for name in list_stack_names(installer.name):
        if summary := installer.find_stack(name):
            stack = InstalledStack(summary, installer.stacks.read_template(summary))
            if stack.is_in_own_app(installer.name):
                raise installer.build_own_app_error(name)
            stacks.append(stack)
    service = installer.service
    # The command has checked the deployment stack, but that one is created last and deleted first.
    checked_keys = next(filter(None, (stack.checked_keys for stack in stacks)), "")
    if checked_keys and not service.installed_environment:
        is_stated = any(STATED_NAME_OUTPUT in stack.summary.outputs for stack in stacks)
        environment = InstalledEnvironment.of(read_checked_keys(checked_keys), is_stated=is_stated)
        service.installed_environment = environment.name
        if warning := check_environment(service, service.configuration, environment):
            tell(warning)
    return ServiceStacks(service.configuration, tuple(stacks))


def copy_with_deployed_configuration(service: Service) -> Service:
    """Return a copy of ``service`` that uses the stacks' configuration, because the configuration
    file may have been edited."""
    deployed = copy.copy(service)
    deployed.use_deployed_configuration()
    return deployed


def check_no_deployment(deployed: Service) -> list[Obstacle]:
    """Return an obstacle if an execution or a deployment is in progress, whoever started it."""
    wiring = deployed.wiring
    execution = wiring.executions.latest()
    name = execution.name if execution and execution.running else wiring.deployments.active()
    if not name:
        return []
    status_command = command_line("status", deployed.options, with_file=True)
    reason = (
        f"Deployment {name} is in progress. Wait for it to finish or stop it, then try again. To "
        f"see its progress, run `{status_command}`."
    )
    return [Obstacle(reason)]
