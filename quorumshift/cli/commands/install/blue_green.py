"""Creates and updates the stacks of a blue/green service.

The *pipeline* is the stack that runs deployments. An *obstacle* is a reason to refuse the command.
The installer's S3 bucket holds the stacks' templates and Lambda packages. A *working* stack is one
that was created successfully, and isn't half deleted.
"""

import contextlib
import shlex
from collections.abc import Sequence
from dataclasses import replace
from functools import cached_property

from quorumshift.adapters.aws.installed_services import parse_deployment_template
from quorumshift.adopt.cost import describe_installed_cost
from quorumshift.cli.commands import doctor
from quorumshift.cli.commands.build import warn_about_todo_comments
from quorumshift.cli.commands.install import new_service, unfinished
from quorumshift.cli.commands.install.blue_green_state import (
    check_no_deployment,
    copy_with_deployed_configuration,
    read_stacks,
)
from quorumshift.cli.commands.install.hostname import choose_zone
from quorumshift.cli.commands.install.installer import Installer
from quorumshift.cli.commands.install.prerequisites import Prerequisites
from quorumshift.cli.commands.install.recreate import describe_deleted, explain_doomed_update
from quorumshift.cli.commands.install.settings import report_or_deploy_settings
from quorumshift.cli.commands.install.waiting import ClusterStatus, advise, wait_for_cluster
from quorumshift.cli.errors import ExitCode
from quorumshift.cli.options import command_line
from quorumshift.cli.output import tell
from quorumshift.cli.service import Service
from quorumshift.cli.snapshot_saving import back_up_installation
from quorumshift.cli.stored_configuration import find_changed_keys
from quorumshift.config.clients import warn_of_rule_quota
from quorumshift.config.effects import find_effect
from quorumshift.doctor.report import format_problems
from quorumshift.doctor.risks import list_blue_green_blockers
from quorumshift.doctor.snapshot_access import why_backups_would_leak
from quorumshift.domain.text import and_list
from quorumshift.install import creation
from quorumshift.install.assembly import Stack
from quorumshift.install.changes import Obstacle, ResourceChange, StackEnding
from quorumshift.install.edits import (
    check_edit,
    check_listeners,
    compare_templates,
    has_new_imports,
)
from quorumshift.install.lambda_memory import warn_of_less_memory
from quorumshift.install.obstacles import explain_dashboard_conflict
from quorumshift.install.reservations import fit_reservations
from quorumshift.install.service_stacks import ServiceStacks
from quorumshift.install.stacks import Prepared, StackFailed
from quorumshift.report.wrapping import get_page_width, wrap_with_prefix

_NEW_CLUSTER_SECONDS = 660.0
"""How long to wait for a new cluster's quorum and locks. This includes one scheduled run of the
periodic reconciler, in case the tasks weren't ready for its first run."""
_RUNNING_CLUSTER_SECONDS = 180.0
_STACK_INDEPENDENT_GROUPS = ("account", "images", "limits")
"""The groups of ``doctor`` that still make sense when only some of the stacks exist."""


def install(service: Service) -> int:
    """Create or update the stacks, and return the exit code."""
    installer = Installer("install", service)
    return _Installation(installer, read_stacks(installer)).run()


class _Installation:
    """One run of ``install``. ``installed`` describes the stacks as they were at its start."""

    def __init__(self, installer: Installer, installed: ServiceStacks) -> None:
        self._installer = installer
        self._service = installer.service
        self._installed = installed
        self._deployed = (
            copy_with_deployed_configuration(self._service) if installed.pipeline else None
        )
        """The service with the stacks' configuration, or ``None`` in a first installation."""

    @cached_property
    def _prerequisites(self) -> Prerequisites:
        return Prerequisites(self._installer, is_first=not self._deployed)

    def run(self) -> int:
        """Run the checks, generate the templates, change the stacks, and return the exit code."""
        installer = self._installer
        warn_about_todo_comments(installer.options.config)
        downgrade = self._check_version()
        self._show_config_changes()
        obstacles = downgrade or self._check_backups() or self._check_stacks()
        if obstacles := obstacles or self._check_prerequisites():
            return installer.refuse(obstacles)
        zone, obstacles = choose_zone(self._service, self._installed)
        if obstacles:
            return installer.refuse(obstacles)
        exit_code, stacks = installer.synthesize(first_image=self._prerequisites.tag_to_build)
        if exit_code:
            return exit_code
        failed_creations = creation.read_failed_creations(installer.stacks, self._installed)
        new_stacks = [stack for stack in stacks if not self._installed.find_working(stack.name)]
        obstacles = creation.check_name_conflicts(
            self._service.account, new_stacks, failed_creations
        )
        obstacles = obstacles + self._check_dashboard()
        if obstacles:
            return installer.refuse(obstacles)
        stacks = [replace(installer.keep_outside_tags(stack), hosted_zone=zone) for stack in stacks]
        lambdas, find = self._service.client("lambda"), self._installed.find_working
        stacks = [fit_reservations(stack, find(stack.name), lambdas) for stack in stacks]
        return self._change_stacks(stacks, failed_creations)

    def _show_config_changes(self) -> None:
        """Print the account and, for an update, each changed configuration key with its effect."""
        if self._deployed:
            keys = find_changed_keys(self._deployed.configuration, self._service.configuration)
            self._installer.changed_keys = {
                key: {**values, "effect": find_effect(key)} for key, values in keys.items()
            }
        self._installer.show_config_changes()

    def _check_stacks(self) -> list[Obstacle]:
        """Return the reasons why the existing stacks must not change now."""
        client = self._service.client
        if self._installed.is_creating_service:  # its tasks are failing, so any edit is safe
            return unfinished.check_can_cancel(self._installer, self._installed)
        return (
            creation.check_can_resume(self._installed, client)
            or self._check_no_deployment()
            or check_edit(self._installed, client)
        )

    def _check_backups(self) -> list[Obstacle]:
        installed = self._deployed.configuration if self._deployed else None
        why = why_backups_would_leak(self._service.configuration, installed, self._service.client)
        return [Obstacle(why)] if why else []

    def _check_version(self) -> list[Obstacle]:
        return self._installer.check_version(stack.summary.name for stack in self._installed.stacks)

    def _check_listeners(self, changes: Sequence[ResourceChange]) -> list[Obstacle]:
        return check_listeners(self._installed, changes, self._service.client)

    def _check_no_deployment(self) -> list[Obstacle]:
        return check_no_deployment(self._deployed) if self._deployed else []

    def _check_prerequisites(self) -> list[Obstacle]:
        """Run ``doctor`` before a first installation. An update skips it, because the update may
        be the fix, and ``doctor`` would report every edit as a difference from the stacks."""
        if self._deployed:
            return []
        if obstacles := [
            *new_service.check_access(self._installer),
            *new_service.check_package(self._service),
        ]:
            return obstacles
        groups = doctor.run_checks(self._service)
        recipient = new_service.explain_missing_recipient(self._service, groups)
        obstacles = [Obstacle(recipient)] if recipient else []
        if self._installed.stacks:  # some stacks exist, but no working pipeline
            groups = tuple(group for group in groups if group.name in _STACK_INDEPENDENT_GROUPS)
        tell(format_problems(groups))
        blockers = list_blue_green_blockers(groups, self._service.options.skip_check or ())
        if not blockers:
            return obstacles
        overrides = " ".join(f"--skip-check {shlex.quote(name)}" for name in blockers)
        reason = (
            f"Fix the failed checks, then run this command again: {and_list(blockers)}. To "
            f"override an incorrect result, add `{overrides}`."
        )
        return [Obstacle(reason), *obstacles]

    def _check_dashboard(self) -> list[Obstacle]:
        """Return an obstacle if a new pipeline's CloudWatch dashboard name is already in use."""
        service = self._service
        if self._installed.find(service.names.stack):
            return []
        conflict = explain_dashboard_conflict(
            service.client("cloudwatch"), service.names, service.account.region
        )
        return [Obstacle(conflict)] if conflict else []

    def _change_stacks(
        self, stacks: Sequence[Stack], failed_creations: Sequence[creation.FailedCreation]
    ) -> int:
        """Preview all the stacks, ask once, change them in order, and return the exit code.

        Planning uploads packages to the bucket. Unused ones are deleted only after a successful
        change.
        """
        installer = self._installer
        old_keys = installer.bucket.list_keys() or set()
        with contextlib.ExitStack() as change_sets:
            plans = [plan for stack in stacks if (plan := self._plan_stack(stack, change_sets))]
            changes = [change for plan in plans for change in plan.changes]
            if plans:
                if obstacles := self._check_listeners(changes):
                    installer.show_changes(changes, is_update=True)
                    return installer.refuse(obstacles)
                if reason := explain_doomed_update(installer, plans):
                    return installer.refuse([Obstacle(reason)])
                if ending := self._preview_and_ask(changes, failed_creations):
                    return installer.print_result(ending, changes, "Nothing was changed.")
                self._prerequisites.create()
                # Check again, because the answer and the build may have taken a long time.
                if obstacles := (
                    self._check_version() or self._check_stacks() or self._check_listeners(changes)
                ):
                    return installer.refuse(obstacles)
                if not self._deployed:
                    creation.prepare_account(self._service.client, failed_creations)
                    unfinished.cancel_creation(installer, self._installed)
            for plan in plans:
                self._apply_plan(plan)
        if installer.options.dry_run:
            message = f"The stacks are up to date. {describe_deleted(installer)}".strip()
            return installer.print_result(StackEnding.UNCHANGED, (), message)
        for stack in stacks:  # an earlier run may have been interrupted before this step
            installer.stacks.protect_if_configured(stack)
        if plans:
            installer.prune_packages(stacks, old_keys)
        return self._finish(StackEnding.DONE if plans else StackEnding.UNCHANGED, changes)

    def _plan_stack(self, stack: Stack, change_sets: contextlib.ExitStack) -> Prepared | None:
        """Find out what would change in a stack. Return ``None`` if it's up to date.

        A new import may refer to an export that an earlier stack has yet to create. In that case,
        this only compares the templates, and ``_apply_plan`` creates the change set later. Closing
        ``change_sets`` deletes any change set that wasn't executed.
        """
        current = self._installed.find_working(stack.name)
        if current and has_new_imports(current.template, stack.template):
            return Prepared(stack, compare_templates(stack.name, current.template, stack.template))
        summary = current.summary if current else None
        return change_sets.enter_context(self._installer.stacks.prepared(stack, summary))

    def _preview_and_ask(
        self, changes: Sequence[ResourceChange], failed_creations: Sequence[creation.FailedCreation]
    ) -> StackEnding | None:
        """Print the changes and ask for confirmation. Return ``None`` to continue, or else how the
        command ends. A first installation also shows its cost and the cleanup of failed attempts.
        """
        self._installer.show_changes(changes, is_update=bool(self._deployed))
        self._prerequisites.show()
        if pipeline := self._installed.pipeline:
            installed = parse_deployment_template(pipeline.template, self._installer.name)
            if warning := warn_of_less_memory(installed, self._service.configuration):
                tell(warning)
            if warning := warn_of_rule_quota(self._service.configuration):
                tell(f"{warning}.")
            return self._installer.confirm("Update the stacks?")
        for attempt in failed_creations:
            tell(attempt.describe_cleanup())
        tell(describe_installed_cost(self._service.configuration))
        return self._installer.confirm("Create the stacks?")

    def _apply_plan(self, plan: Prepared) -> None:
        """Create or update one stack. Raises ``StackFailed`` if that fails, or has become unsafe
        in the meantime."""
        installer = self._installer
        self._stop_if_unsafe(plan)
        current = self._installed.find_working(plan.stack.name)
        if current and not plan.change_set:  # postponed until the stack's new imports exist
            with installer.stacks.prepared(plan.stack, current.summary) as prepared:
                if prepared:
                    self._stop_if_unsafe(prepared)
                    installer.apply(prepared)
        else:
            # A stack that is rolled back instead of deleted tells the next run what to clean up.
            installer.apply(plan, on_failure="ROLLBACK")

    def _stop_if_unsafe(self, plan: Prepared) -> None:
        if obstacles := self._check_no_deployment() or self._check_listeners(plan.changes):
            raise StackFailed(f"stopped before stack {plan.stack.name}. {obstacles[0].reason}")

    def _finish(self, ending: StackEnding, changes: Sequence[ResourceChange]) -> int:
        """Wait for the cluster, handle pending task settings, print the result, and return
        the exit code."""
        service = self._service
        cluster = self._wait_for_cluster()
        exit_code, settings_note = report_or_deploy_settings(service)
        if settings_note and self._is_ready(cluster):  # a deployment may have replaced the nodes
            cluster = self._wait_for_cluster()
        is_ready = self._is_ready(cluster)
        no_backup = ""
        if cluster.has_quorum and not service.options.dry_run:
            no_backup = back_up_installation(service, is_first=not self._deployed)
        stack = self._installer.stacks.find(f"{service.names.root}-service")
        address = stack.outputs.get("ProductionUrl", "") if stack else ""
        deleted = describe_deleted(self._installer) if self._deployed else ""
        sentences = [no_backup or self._describe_cluster(cluster), deleted, settings_note]
        if cluster.misrouting:
            sentences.append(f"{cluster.misrouting.cause}. To fix it, {cluster.misrouting.fix}")
        elif is_ready and not (deleted or settings_note or no_backup):
            sentences.append(self._suggest_next_command())
        client_group = new_service.read_client_group(self._installer)
        # With raft.secure, clients connect to the tasks, and the load balancer admits none.
        shown_address = service.configuration.https_address or address
        if service.configuration.raft.secure:
            shown_address = ""
        notes = wrap_with_prefix("address  ", shown_address, get_page_width())
        self._installer.print_result(
            ending,
            changes,
            " ".join(filter(None, sentences)),
            cluster.nodes,
            notes + (new_service.describe_access(service, client_group) if cluster.voters else []),
            address=address,
            client_security_group=client_group,
        )
        return exit_code if is_ready and not (deleted or no_backup) else ExitCode.BROKEN

    def _wait_for_cluster(self) -> ClusterStatus:
        seconds = _RUNNING_CLUSTER_SECONDS if self._deployed else _NEW_CLUSTER_SECONDS
        return wait_for_cluster(self._service, self._is_settled, seconds, "a quorum and its locks")

    def _is_settled(self, cluster: ClusterStatus) -> bool:
        """Return whether to stop waiting for the cluster."""
        if self._is_ready(cluster) or cluster.needs_rerouting or cluster.needs_recovery:
            return True
        return self._installer.has_failing_new_service()

    def _is_ready(self, cluster: ClusterStatus) -> bool:
        return self._is_protected(cluster) and not cluster.traffic_problem

    def _is_protected(self, cluster: ClusterStatus) -> bool:
        """Return whether the cluster has a quorum and its voters are locked. If ``raft.reconcile``
        is false, voters are locked only during deployments, so a quorum is enough."""
        return cluster.has_quorum and (
            cluster.all_locked or not self._service.wiring.policy.reconcile
        )

    def _describe_cluster(self, cluster: ClusterStatus) -> str:
        locks = cluster.describe_locks()
        if self._is_ready(cluster):
            if not self._service.wiring.policy.reconcile:
                locks = "is locked only during deployments, because raft.reconcile is false"
            return f"Installed: the cluster has a quorum, and {locks}."
        problem = cluster.error or (locks if cluster.has_quorum else "the cluster has no quorum")
        if self._is_protected(cluster):
            problem = cluster.traffic_problem
        return f"The stacks are up to date, but {problem}. {advise(self._installer, cluster)}"

    def _suggest_next_command(self) -> str:
        deploy = command_line("deploy", self._service.options, with_file=True)
        gets_hooks_from_deployment = self._service.configuration.layout.brings_hooks
        is_new_engine = not self._deployed or "deployment.engine" in self._installer.changed_keys
        if gets_hooks_from_deployment and is_new_engine:
            return f"Next: run `{deploy}` to add the lifecycle hooks that protect deployments."
        if self._service.configuration.github.repository:
            return ""  # the advice about the workflow follows
        return f"Next: push an image, and run `{deploy} --image TAG`."
