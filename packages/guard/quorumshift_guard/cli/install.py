"""Installs, updates and removes the guard.

In *observe-only* mode, a guard watches deployments but locks nothing. An *unlock* is an override,
stored in the ECS services' tags, that keeps the guard from locking nodes for a while. The
installer's S3 bucket holds the Lambda packages, and ``keep_only(None)`` deletes the whole bucket.

A stack ``works`` if it was created successfully. ``build_overruler`` returns the object that starts
and ends unlocks.
"""

import contextlib
from collections.abc import Sequence
from functools import cached_property

from quorumshift.adapters import clock
from quorumshift.adapters.aws.client import paginate
from quorumshift.adapters.aws.functions import find_aws_error_code, invoke_function
from quorumshift.adapters.aws.installed_services import (
    InstalledService,
    has_services,
    read_installed_service,
)
from quorumshift.cli.commands.build import warn_about_todo_comments
from quorumshift.cli.commands.install import new_service, unfinished
from quorumshift.cli.commands.install.first_image import delete_bucket
from quorumshift.cli.commands.install.installer import SLOW_DELETION_NOTE, Installer
from quorumshift.cli.commands.install.prerequisites import Prerequisites
from quorumshift.cli.commands.install.recreate import describe_deleted, explain_doomed_update
from quorumshift.cli.commands.install.removal import why_uninstall_must_wait
from quorumshift.cli.commands.install.settings import report_or_deploy_settings
from quorumshift.cli.commands.install.stranding import check_not_stranded
from quorumshift.cli.commands.install.waiting import advise, wait_for_cluster
from quorumshift.cli.errors import ExitCode
from quorumshift.cli.options import command_line, somebody
from quorumshift.cli.output import tell
from quorumshift.cli.service import Service
from quorumshift.cli.snapshot_saving import back_up_installation
from quorumshift.cli.stored_configuration import find_changed_keys, find_stored_configuration
from quorumshift.doctor.snapshot_access import why_backups_would_leak
from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.observe_only_text import NOT_GUARDED
from quorumshift.domain.releases import is_too_old
from quorumshift.install import creation, kms_key, reachability
from quorumshift.install.assembly import Stack
from quorumshift.install.changes import Obstacle, ResourceChange, StackEnding
from quorumshift.install.lambda_memory import warn_of_less_memory
from quorumshift.install.service_stacks import ServiceStacks
from quorumshift.install.stacks import Existing, StackFailed
from quorumshift.names import KEEP
from quorumshift.report.read.status import read_cluster
from quorumshift.report.wrapping import get_page_width, wrap_with_prefix
from quorumshift_guard.cli import install_checks as guard_checks
from quorumshift_guard.cli.overrule import build_overruler
from quorumshift_guard.cli.switching import unlock_during_update, why_must_guard
from quorumshift_guard.report.fleet import estimate_deployment_time

_LOCK_TIMEOUT_SECONDS = 180.0


class GuardInstaller(Installer):
    """An installer that also tracks whether the update turns observe-only mode on or off."""

    def __init__(self, command: str, service: Service) -> None:
        super().__init__(command, service)
        self.stack_name = service.names.stack
        self.is_first = service.installed is None
        installed_config = find_stored_configuration(service.installed)
        self.changed_keys = find_changed_keys(installed_config, service.configuration)
        was_observe_only = bool(installed_config and installed_config.deployment.observe_only)
        self.observes = bool(service.wiring.settings.observe_only)
        self.starts_guarding = was_observe_only and not self.observes
        self.stops_guarding = (
            self.observes and service.installed is not None and not was_observe_only
        )

    @cached_property
    def prerequisites(self) -> Prerequisites:
        return Prerequisites(self, is_first=self.is_first)

    @cached_property
    def failed_service(self) -> ServiceStacks:
        """The stack that creates the ECS service if an earlier attempt failed, or else no stack."""
        configuration = self.service.configuration
        stack = None if configuration.adopt.service else self.find_stack(f"{self.name}-service")
        if stack is None or stack.works:
            return ServiceStacks(configuration, ())
        return self._read_alone(stack)

    @cached_property
    def failed_creations(self) -> list[creation.FailedCreation]:
        """What must be deleted before the service's stack can be created again."""
        return creation.read_failed_creations(self.stacks, self.failed_service)

    def check_failed_service(self) -> str:
        """Return a refusal if the failed stack's service may be in use, or else an empty string."""
        obstacles = [
            *creation.check_can_resume(self.failed_service, self.service.client),
            *unfinished.check_can_cancel(self, self.failed_service),
        ]
        return " ".join(obstacle.reason for obstacle in obstacles)

    def check_backups(self) -> str:
        """Return a refusal if clients could download the snapshots, or else an empty string."""
        installed = find_stored_configuration(self.service.installed)
        return why_backups_would_leak(self.service.configuration, installed, self.service.client)

    def check_upgrade(self) -> str:
        """Return a refusal if a deployment is running under a guard that is too old, or else an
        empty string. That execution would keep its definition, but call the new functions."""
        version = self.service.stack_version
        if not is_too_old(version):
            return ""
        try:
            execution = self.service.wiring.executions.latest()
        except Exception as error:
            if find_aws_error_code(error) != "StateMachineDoesNotExist":
                raise
            return ""
        if not (execution and execution.running):
            return ""
        watch = command_line("watch", self.service.options, with_file=True)
        return (
            f"The guard runs quorumshift {version}, which can't be upgraded during a deployment, "
            f"and execution {execution.name} is running. Wait for it with `{watch}`, or stop it "
            f"with the CLI of {version}. Then try again."
        )

    def check_name_conflicts(self, stacks: Sequence[Stack]) -> list[Obstacle]:
        """Return obstacles for the log groups and secrets that an earlier service left behind. The
        guard's own stack isn't checked, because it reuses the log group that it retains."""
        others = (stack for stack in stacks if stack.name != self.stack_name)
        new_stacks = [
            stack
            for stack in others
            if not ((existing := self.stacks.describe(stack.name)) and existing.works)
        ]
        if not new_stacks:
            return []
        return creation.check_name_conflicts(
            self.service.account, new_stacks, self.failed_creations
        )

    def read_installed_service(self, stack: Existing | None) -> InstalledService | None:
        """Read the installed guard, or return ``None`` if its stack was never created successfully.

        Raises ``InvalidRequest`` if the user's own CDK app manages the stack. Only stacks that the
        CDK deployed have no package bucket.
        """
        if not (stack and stack.works):
            return None
        guard = read_installed_service(self.service.client("cloudformation"), self.name)
        if guard and guard.in_own_app and not stack.bucket:
            raise self.build_own_app_error(stack.name)
        return guard

    def preview_and_ask(self, changes: Sequence[ResourceChange]) -> StackEnding | None:
        """Print the changes and ask for confirmation. Return ``None`` to continue, or else how the
        command ends."""
        self.show_config_changes()
        self.show_changes(changes, is_update=self.command == "install" and not self.is_first)
        if self.command == "install":
            self.prerequisites.show()
            for attempt in self.failed_creations:
                tell(attempt.describe_cleanup())
            if warning := warn_of_less_memory(self.service.installed, self.service.configuration):
                tell(warning)
        return self.confirm(f"{self.command.title()} the guard?")


def install(service: Service) -> int:
    """Install or update the guard, and return the exit code."""
    installer = GuardInstaller("install", service)
    stack = installer.find_stack(installer.stack_name)
    guard = installer.read_installed_service(stack)
    warn_about_todo_comments(service.options.config)
    if obstacles := new_service.check_access(installer):
        return installer.refuse(obstacles)
    if not stack and (obstacles := new_service.check_package(service)):
        return installer.refuse(obstacles)
    if refusal := _find_refusal(installer, guard, has_stack=bool(stack)):
        return installer.print_result(StackEnding.REFUSED, (), f"Nothing was installed. {refusal}")
    exit_code, stacks = installer.synthesize(
        lambda: _find_retained_log_group(installer, stack),
        first_image=installer.prerequisites.tag_to_build,
    )
    if exit_code:
        return exit_code
    if obstacles := installer.check_version(stack.name for stack in stacks):
        return installer.refuse(obstacles)
    if obstacles := installer.check_name_conflicts(stacks):
        return installer.refuse(obstacles)
    stacks = [_grant_keys_to_creator(installer, stack) for stack in stacks]
    stacks = [installer.keep_outside_tags(stack) for stack in stacks]
    ending, changes, reason = _change_stacks(installer, stacks, stack if guard else None)
    if ending not in (StackEnding.DONE, StackEnding.UNCHANGED):
        return installer.print_result(ending, changes, reason or "Nothing was changed.")
    if guard and (deleted := describe_deleted(installer)):
        # Don't wait for locks, because the function that sets them may be what is missing.
        _, settings_note = report_or_deploy_settings(service)
        message = f"The stacks are up to date. {deleted} {settings_note}"
        installer.print_result(ending, changes, message.strip())
        return ExitCode.BROKEN
    if installer.observes:
        return _finish_observe_only(installer, ending, changes)
    return _finish_guarded(installer, ending, changes)


def _find_refusal(
    installer: GuardInstaller, guard: InstalledService | None, *, has_stack: bool
) -> str:
    """Return the first reason not to install or update the guard, or an empty string.

    Leaving observe-only mode must pass ``doctor`` like a first installation. IAM permissions are
    checked only if no guard is installed yet.
    """
    service = installer.service
    if refusal := guard_checks.find_conflicts(service, guard, has_stack=has_stack):
        return refusal
    if refusal := installer.check_failed_service() or installer.check_upgrade():
        return refusal
    if refusal := installer.check_backups():
        return refusal
    if installer.stops_guarding and (refusal := why_must_guard(service)):
        return refusal
    is_update = bool(guard) and not installer.starts_guarding
    if refusal := guard_checks.run_doctor(service, is_update=is_update, is_first=not guard):
        return refusal
    return "" if guard else guard_checks.find_missing_permissions(service)


def _find_retained_log_group(installer: GuardInstaller, guard_stack: Existing | None) -> str:
    """Return the name of the evidence log group if an earlier guard left it behind, so that the
    stack reuses it. Return an empty string if the group doesn't exist or the stack already owns it.
    """
    resources = installer.stacks.resources(guard_stack) if guard_stack and guard_stack.works else ()
    # "Evidence" begins the log group's logical ID in the template.
    if any(entry.resource.startswith("Evidence") for entry in resources):
        return ""
    name = installer.service.wiring.settings.evidence_group
    logs = installer.service.client("logs")
    log_groups = paginate(logs.describe_log_groups, "logGroups", logGroupNamePrefix=name)
    return name if any(group["logGroupName"] == name for group in log_groups) else ""


def _grant_keys_to_creator(installer: GuardInstaller, stack: Stack) -> Stack:
    """Return the stack with KMS key policies that let each key's creator manage it.

    No IAM policy can name a key before it exists. An update keeps the original creator.
    """
    existing = installer.stacks.describe(stack.name)
    installed = installer.stacks.read_template(existing) if existing and existing.works else {}
    role = installer.service.configuration.environment.cloudformation_role
    creator = role or installer.service.client("sts").get_caller_identity()["Arn"]
    return kms_key.grant_keys_to_creator(stack, installed, creator)


def _change_stacks(
    installer: GuardInstaller, stacks: Sequence[Stack], guard_stack: Existing | None
) -> tuple[StackEnding, list[ResourceChange], str]:
    """Preview all the stacks, ask once, and change them in order.

    ``guard_stack`` is the existing stack if this is an update. Without ``--force``, the update is
    rolled back if the guard can no longer reach tasks that it reached before. Old packages
    are deleted only if the update succeeds.

    Returns the outcome, the resource changes, and any message about a refusal or rollback.
    """

    def observe_cluster() -> ClusterObservation:
        return installer.service.live.observe.observe(None).cluster

    old_keys = installer.bucket.list_keys() or set()
    with contextlib.ExitStack() as cleanup:
        all_plans = (
            cleanup.enter_context(
                installer.stacks.prepared(stack, installer.find_stack(stack.name))
            )
            for stack in stacks
        )
        plans = [plan for plan in all_plans if plan]
        changes = [change for plan in plans for change in plan.changes]
        if refusal := explain_doomed_update(installer, plans):
            return StackEnding.REFUSED, changes, f"Nothing was installed. {refusal}"
        ending = installer.preview_and_ask(changes) if plans else StackEnding.UNCHANGED
        if ending:
            return ending, changes, ""
        installer.prerequisites.create()
        # Recheck after the prompt and the build.
        if refusal := installer.check_failed_service() or installer.check_upgrade():
            return StackEnding.REFUSED, changes, f"Nothing was installed. {refusal}"
        if installer.failed_creations:
            creation.prepare_account(installer.service.client, installer.failed_creations)
            unfinished.cancel_creation(installer, installer.failed_service)
        may_roll_back = guard_stack and not installer.options.force
        reachable_tasks = (
            reachability.list_reachable_tasks(observe_cluster) if may_roll_back else set()
        )
        previous_stacks = []
        if reachable_tasks:  # save the current templates, for a rollback
            existing = (installer.find_stack(plan.stack.name) for plan in plans)
            previous_stacks = [installer.read_exactly(stack) for stack in existing if stack]
        if not guard_stack:  # an interrupted `uninstall` may have left unlock tags
            build_overruler(installer.service).remove_unlock_tags()
        elif installer.starts_guarding:  # end any unlock left from the switch to observe-only mode
            if unlock := build_overruler(installer.service).deployments.read_active_unlock():
                build_overruler(installer.service).relock(unlock)
        elif installer.stops_guarding:
            if refusal := why_must_guard(installer.service):  # recheck after the prompt
                return StackEnding.REFUSED, changes, f"Nothing was installed. {refusal}"
            cleanup.enter_context(unlock_during_update(installer.service))
        try:
            for plan in plans:
                installer.apply(plan)
        except StackFailed:
            # CloudFormation deletes a stack whose creation fails, which leaves the bucket unused.
            if not any(installer.stacks.describe(stack.name) for stack in stacks):
                installer.bucket.keep_only(None)
            raise
    reason = ""
    if reachable_tasks:
        reason = reachability.wait_until_reachable(
            observe_cluster, reachable_tasks, clock.SystemClock()
        )
    if reason and None in previous_stacks:
        raise StackFailed(
            f"the update was applied, but {reason}. It wasn't rolled back, because CloudFormation "
            "didn't return the previous template exactly, which happens if it has characters that "
            "aren't ASCII. Undo your edit, and run `quorumshift install` again"
        )
    if reason:
        tell(f"Rolling back the update because {reason}.")
        for stack in filter(None, reversed(previous_stacks)):
            with installer.stacks.prepared(stack, installer.find_stack(stack.name)) as rollback:
                if rollback:
                    installer.stacks.apply(rollback)
        advice = (
            "Check raft.port, raft.secret and [adopt]. To apply the update anyway, add --force."
        )
        return StackEnding.UNDONE, changes, f"The update was rolled back because {reason}. {advice}"
    installer.prune_packages(stacks, old_keys)
    return StackEnding.DONE, changes, ""


def _finish_observe_only(
    installer: GuardInstaller, ending: StackEnding, changes: Sequence[ResourceChange]
) -> int:
    """Run the periodic reconciler (``KEEP``), print the result, and return the exit code.

    That run records the current version, so that the guard recognizes the next deployment.
    """
    if not installer.options.dry_run:
        invoke_function(installer.service.client("lambda"), installer.service.names, KEEP, "{}")
    nodes = read_cluster(installer.service.live).health.nodes or ()
    return installer.print_result(ending, changes, f"Installed. {NOT_GUARDED}", nodes)


def _finish_guarded(
    installer: GuardInstaller, ending: StackEnding, changes: Sequence[ResourceChange]
) -> int:
    """Report or deploy pending task settings, wait until every voter is locked, print the result,
    and return the exit code. During a deployment, an unlocked voter isn't a failure."""
    service = installer.service
    exit_code, settings_note = report_or_deploy_settings(service)
    is_dry_run = installer.options.dry_run  # must not wait, because waiting runs the reconciler
    cluster = wait_for_cluster(
        service,
        lambda status: (
            is_dry_run
            or status.all_locked
            or status.is_deploying
            or installer.has_failing_new_service()
        ),
        _LOCK_TIMEOUT_SECONDS,
        "the guard to lock the voters",
    )
    locks = cluster.error or cluster.describe_locks()
    client_group = new_service.read_client_group(installer)
    notes = new_service.describe_access(service, client_group) if cluster.voters else []
    notes += wrap_with_prefix("", settings_note, get_page_width())
    message = f"Installed, but {locks}. {advise(installer, cluster)}"
    can_back_up = cluster.all_locked and not is_dry_run
    if can_back_up and (no_backup := back_up_installation(service, is_first=installer.is_first)):
        message, exit_code = no_backup, ExitCode.BROKEN
    elif cluster.all_locked:
        estimate = estimate_deployment_time(service.live)
        notes += wrap_with_prefix("", f"A deployment takes {estimate.text}.", get_page_width())
        message = f"Guarded: {locks}. You can deploy as usual."
        if cluster.is_deploying:
            message = f"Guarded: {locks}. A deployment is unfinished; see `quorumshift status`."
    installer.print_result(
        ending, changes, message, cluster.nodes, notes, client_security_group=client_group
    )
    return exit_code if cluster.all_locked or cluster.is_deploying else ExitCode.BROKEN


def has_unfinished_service(service: Service) -> bool:
    """Return whether the stacks create the ECS service, but haven't finished doing so."""
    if service.configuration.adopt.service:
        return False
    stacks = Installer("uninstall", service).stacks
    if stacks.describe(service.names.stack):  # the guard is created after the service
        return False
    stack = stacks.describe(f"{service.names.root}-service")
    return stack is not None and not (stack.works or stack.status.startswith("DELETE_"))


def uninstall(service: Service) -> int:
    """Unlock the nodes, delete the guard's stack and bucket, and return the exit code.

    This is refused while a deployment is unfinished, because ECS would then stop the old voters.
    """
    installer = GuardInstaller("uninstall", service)
    if (guard_stack := installer.find_stack(installer.stack_name)) is None:
        if not installer.options.dry_run:
            delete_bucket(installer)
        return installer.print_result(
            StackEnding.UNCHANGED,
            (),
            f"Nothing to uninstall: stack {installer.stack_name} doesn't exist in this account "
            "and region.",
        )
    guard = installer.read_installed_service(guard_stack)  # raises if a CDK app manages it
    changes = installer.stacks.resources(guard_stack)
    if refusal := why_uninstall_must_wait(installer.service.live):
        return installer.print_result(StackEnding.REFUSED, (), refusal)
    installed = find_stored_configuration(service.installed) or service.configuration
    is_running = guard is not None and has_services(service.client("ecs"), guard)
    if is_running and (obstacles := check_not_stranded(service, installed)):
        return installer.refuse(obstacles)
    if ending := installer.preview_and_ask(changes):
        return installer.print_result(ending, changes, "Nothing was changed.")
    # Check again, because the prompt may have taken a long time.
    if refusal := why_uninstall_must_wait(installer.service.live):
        return installer.print_result(StackEnding.REFUSED, (), refusal)
    if not installer.observes:  # an observe-only guard sets no locks
        tell(build_overruler(installer.service).unlock_for_removal(somebody()))
    tell(SLOW_DELETION_NOTE)
    retained = installer.stacks.delete(guard_stack)
    installer.bucket.keep_only(None)
    build_overruler(installer.service).remove_unlock_tags()
    text = "Removed the guard and all its locks. Deployments are no longer protected."
    if retained:
        text += f" Kept: {', '.join(retained)}."
    return installer.print_result(StackEnding.DONE, changes, text)
