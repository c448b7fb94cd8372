"""Defines ``quorumshift install`` and ``uninstall``, and selects blue/green or the guard."""

import argparse
from collections.abc import Callable
from typing import Any

from quorumshift import registry
from quorumshift.cli.errors import ExitCode, report_exit
from quorumshift.cli.options import add_options
from quorumshift.cli.output import tell
from quorumshift.cli.prompts import NO_TERMINAL, has_terminal
from quorumshift.cli.running import explained
from quorumshift.cli.service import Service
from quorumshift.domain.errors import InvalidRequest


def add_install(command: Any) -> None:
    """Define ``quorumshift install``."""
    from quorumshift.cli.commands.build import add_libraries_option

    command.description = (
        "Create or update the CloudFormation stacks: a blue/green service with its pipeline, or "
        "the guard for rolling deployments. The command checks the prerequisites, previews the "
        "changes, and asks for confirmation. If they're missing, it also creates the ECR "
        "repository and GitHub's identity provider, and has CodeBuild build a new service's first "
        "image from your tracked files. It finishes when the voting nodes are locked with ECS "
        "task scale-in protection. For blue/green, it refuses an edit that would harm the running "
        "tasks, and any update during a deployment. A guard's update is rolled back if the guard "
        "can no longer reach the nodes. You must have installed quorumshift with its `cdk` extra, "
        "but you don't need npx or `cdk bootstrap`."
    )
    command.epilog = (
        "exit codes: 0 installed, or already up to date; 1 the installation failed, a voter isn't "
        "locked, traffic is misrouted, a resource was deleted, or the task settings weren't "
        "deployed; 2 bad usage; 3 the update or the deployment was rolled back; 4 a precondition "
        "wasn't met or you cancelled, so nothing was changed; 130 interrupted."
    )
    _add_shared_options(command, "install", _run_install)
    command.add_argument(
        "--apply-settings",
        action="store_true",
        help="after the update, deploy any pending task settings, such as environment variables, "
        "with the image that is serving",
    )
    command.add_argument(
        "--skip-check",
        action="append",
        metavar="NAME",
        help="install even if this `doctor` check fails; can be repeated",
    )
    command.add_argument(
        "--force",
        action="store_true",
        help="for a guard, keep the update even if it can no longer reach some nodes",
    )
    command.add_argument(
        "--allow-downgrade",
        action="store_true",
        help="update the stacks even if a newer version of quorumshift installed them",
    )
    command.add_argument(
        "--restore-deleted",
        action="store_true",
        help="only recreate the stacks' resources that were deleted by hand, such as an alarm; "
        "this applies no edit or upgrade, and works whichever tool manages the stacks",
    )
    add_libraries_option(command)


def add_uninstall(command: Any) -> None:
    """Define ``quorumshift uninstall``."""
    command.description = (
        "Remove the locks (ECS task scale-in protection) from all tasks, and delete the guard or "
        "the blue/green stacks. If the stacks created the service, --delete-service deletes it "
        "too. Otherwise, the service keeps running, and no tasks are restarted. That requires "
        "--keep-service if quorumshift manages the cluster's members. "
        "If a first installation is still waiting for its tasks, this cancels it. "
        "You can't uninstall while a deployment is in progress or held (halted without a rollback)."
    )
    command.epilog = (
        "exit codes: 0 removed, or nothing to remove; 1 the removal failed; 2 bad usage; 4 a "
        "precondition wasn't met or you cancelled, so nothing was changed; 130 interrupted."
    )
    _add_shared_options(command, "uninstall", _run_uninstall)
    service_choice = command.add_mutually_exclusive_group()
    service_choice.add_argument(
        "--delete-service",
        metavar="NAME",
        help="delete the service that the stacks created, and its data; NAME must match "
        "service.name",
    )
    service_choice.add_argument(
        "--keep-service",
        action="store_true",
        help="leave the service running, even though nothing will add its new tasks to the cluster",
    )
    command.add_argument(
        "--no-snapshot",
        action="store_true",
        help="don't save a final snapshot",
    )


def _add_shared_options(command: Any, name: str, handler: Callable[[Service], int]) -> None:
    """Add the options that ``install`` and ``uninstall`` share, and make the command ``name`` run
    ``handler``. The command exits early if it would have to prompt without a terminal."""
    command.add_argument(
        "--dry-run", action="store_true", help="preview the changes without applying them"
    )
    command.add_argument("--yes", action="store_true", help="skip the confirmation prompt")
    command.add_argument(
        "--verbose", action="store_true", help="list each resource as CloudFormation completes it"
    )
    add_options(command, needs_file=name == "install")

    def run(options: argparse.Namespace) -> int:
        if not (options.yes or options.dry_run or has_terminal()):
            return report_exit(name, NO_TERMINAL, ExitCode.USAGE)
        return explained(name, options, run_handler)

    def run_handler(service: Service) -> int:
        from quorumshift.install.stacks import StackFailed

        try:
            return handler(service)
        except StackFailed as error:  # `explained` would cut off the commands at its end
            if service.options.debug:
                raise
            return report_exit(name, error, ExitCode.BROKEN)

    command.set_defaults(run=run)


def _run_install(service: Service) -> int:
    """Reject options that don't apply, and install the blue/green stacks or the guard."""

    from quorumshift.cli.commands.install import blue_green, recreate, takeover, workflow

    if service.options.restore_deleted:
        if service.options.apply_settings:
            raise InvalidRequest("--restore-deleted can't be combined with --apply-settings")
        return recreate.recreate_deleted(service)
    # An adopted service is one that existed already, and that the stacks didn't create.
    if service.options.apply_settings and service.configuration.adopt.service:
        raise InvalidRequest(
            "--apply-settings doesn't apply to an adopted service, because the stacks don't manage "
            "its task definition. Remove the option"
        )
    if service.options.force and service.configuration.is_blue_green:
        raise InvalidRequest(
            "--force applies only to a guard. For blue/green, see environment.force_changes in "
            "`quorumshift manual changes`"
        )
    takeover.refuse_takeover(service)
    is_blue_green = service.configuration.is_blue_green
    installer = blue_green if is_blue_green else registry.guard_module("cli.install")
    exit_code: int = installer.install(service)
    if exit_code == ExitCode.OK and (note := workflow.connect_workflow(service)):
        tell(note)
    return exit_code


def _run_uninstall(service: Service) -> int:
    """Remove only the guard, or else all the stacks."""

    from quorumshift.cli.commands.install import removal

    configuration = service.configuration
    if configuration.is_blue_green:
        return removal.uninstall(service)
    guard = registry.guard_module("cli.install")
    if guard.has_unfinished_service(service):
        return removal.uninstall(service)
    if service.options.delete_service is None:
        return int(guard.uninstall(service))
    if configuration.adopt.service:
        raise InvalidRequest(
            "--delete-service doesn't apply to an adopted service, which quorumshift never "
            "deletes. Remove the option"
        )
    return removal.uninstall(service)
