"""The steps that every ``install`` and ``uninstall`` shares: find, preview, apply and report."""

import contextlib
import json
import tempfile
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from quorumshift.adapters import clock
from quorumshift.adapters.aws.installed_services import read_installed_service
from quorumshift.cli.commands.install.task_watcher import TaskWatcher
from quorumshift.cli.errors import ExitCode
from quorumshift.cli.missing_extras import run_module
from quorumshift.cli.output import put, tell
from quorumshift.cli.prompts import ask_yes_no, format_prompt, show_environment
from quorumshift.cli.service import Service
from quorumshift.cli.stored_configuration import format_changed_keys
from quorumshift.domain.errors import InvalidRequest, Transient
from quorumshift.domain.releases import VERSION
from quorumshift.domain.text import and_list
from quorumshift.install import stack_tags, versions
from quorumshift.install.assembly import Stack, stacks_of
from quorumshift.install.bucket import PackageBucket
from quorumshift.install.changes import (
    Installed,
    Obstacle,
    ResourceChange,
    StackEnding,
    format_stack_changes,
    summarize_whole_stacks,
)
from quorumshift.install.first_tasks import compute_creation_minutes
from quorumshift.install.recreation import repair_non_ascii, with_template
from quorumshift.install.service_stacks import (
    ECS_SERVICE,
    InstalledStack,
    ServiceStacks,
    list_properties,
)
from quorumshift.install.stacks import Existing, Prepared, StackFailed, Stacks
from quorumshift.names import BLUE_GREEN_DESCRIPTION_SUFFIX, GUARD_DESCRIPTION_SUFFIX
from quorumshift.report.model.nodes import NodeRow
from quorumshift.report.render.nodes import format_node_table
from quorumshift.report.wrapping import get_page_width, wrap_with_prefix

SLOW_DELETION_NOTE = (
    "AWS can take up to 45 minutes to delete the Lambda functions' network interfaces."
)
_EXIT_CODES = {StackEnding.REFUSED: ExitCode.REFUSED, StackEnding.UNDONE: ExitCode.ROLLED_BACK}


class Installer:
    """One run of ``install`` or ``uninstall``."""

    def __init__(self, command: str, service: Service) -> None:
        self.command = command
        self.service = service
        self.options = service.options
        self.name = service.names.root
        environment = service.configuration.environment
        self.bucket = PackageBucket(service.account, self.name, environment)
        self.stacks = Stacks(
            service.account.client("cloudformation"),
            self.bucket,
            clock.SystemClock(),
            tell,
            environment.cloudformation_role,
            verbose=self.options.verbose,
            command=service.account.command,
        )
        self._watchers: dict[str, TaskWatcher] = {}
        self.new_service: TaskWatcher | None = None
        """Watches the ECS service's tasks, if this run has created the service."""
        self.changed_keys: dict[str, Any] = {}
        """The configuration keys that the update changes, for the preview and the result."""
        self.stack_version = ""
        """The stacks' quorumshift version before the update, once ``check_version`` has read it."""
        self.build_stack: Stack | None = None
        """The temporary stack that builds the first image, if this run needs one."""

    def find_stack(self, name: str) -> Existing | None:
        """Describe one of the service's stacks, or return ``None`` if it doesn't exist.

        Raises ``InvalidRequest`` if the stack's description shows that it isn't quorumshift's or
        belongs to the other deployment mode, or if it uses another package bucket, as the Terraform
        module does. ``stack.works`` means that the stack was created successfully.

        This waits for a stack operation, unless it's a creation that the command may cancel.
        """
        stack = self.stacks.find(name, self._may_cancel)
        if stack is None:
            return None
        if stack.works and not stack.description.startswith(f"Service {self.name}: "):
            raise InvalidRequest(
                f"stack {name} already exists and wasn't created by quorumshift. Choose a "
                "different service.name"
            )
        if stack.bucket not in ("", self.bucket.name):  # a stack that the CDK deployed has none
            raise InvalidRequest(
                f"stack {name} is managed by Terraform. Use Terraform to {self.command} the guard"
            )
        is_blue_green = self.service.configuration.is_blue_green
        other_mode = GUARD_DESCRIPTION_SUFFIX if is_blue_green else BLUE_GREEN_DESCRIPTION_SUFFIX
        if (stack.works or stack.is_being_created) and stack.description.endswith(other_mode):
            mode = "rolling" if is_blue_green else "blue/green"
            raise InvalidRequest(
                f"stack {name} was created for {mode} deployments. Set deployment.engine back, or "
                "choose a different service.name"
            )
        return stack

    def _may_cancel(self, stack: Existing) -> bool:
        """Return whether to stop waiting for a stack's creation, which only the ECS service can
        prolong. ``uninstall`` can always cancel it, but ``install`` only if the tasks are failing.
        """
        if not stack.description.startswith(f"Service {self.name}: "):
            return False
        if stack.id not in self._watchers and not self._read_alone(stack).owns_service:
            return False
        tasks = self.watch_tasks(stack).poll()
        return self.command == "uninstall" or (tasks is not None and tasks.are_failing)

    def watch_tasks(self, stack: Existing) -> TaskWatcher:
        """Return the watcher for the tasks of the ECS service that this stack creates."""
        if stack.id not in self._watchers:
            names = self._read_alone(stack).names
            self._watchers[stack.id] = TaskWatcher(self.service, names, stack)
        return self._watchers[stack.id]

    def has_failing_new_service(self) -> bool:
        """Print any new problem of the service that this run created, and return whether its tasks
        keep failing. CloudFormation sometimes completes a service whose tasks then fail
        (aws-cloudformation/cloudformation-coverage-roadmap, issue 1391)."""
        return self.new_service is not None and self.new_service.keep_failing()

    def _read_alone(self, stack: Existing) -> ServiceStacks:
        installed = InstalledStack(stack, self.stacks.read_template(stack))
        return ServiceStacks(self.service.configuration, (installed,))

    def build_own_app_error(self, stack_name: str) -> InvalidRequest:
        """Return the error for a stack that belongs to the team's own CDK app."""
        verb = "deploy" if self.command == "install" else "destroy"
        return InvalidRequest(
            f"stack {stack_name} is managed by your own CDK app. Run `cdk {verb}` in that app"
        )

    def synthesize(
        self, find_retained_log: Callable[[], str] = lambda: "", *, first_image: str = ""
    ) -> tuple[int, list[Stack]]:
        """Run the CDK app, and return its exit code and its stacks in dependency order.

        ``find_retained_log`` returns the name of an existing log group that the stacks should reuse
        instead of creating, or an empty string. ``first_image`` is the tag for
        ``build_stack`` to push, if that stack is needed.
        """
        options = self.options
        with tempfile.TemporaryDirectory(prefix="quorumshift-assembly-") as folder:
            tell("Generating the CloudFormation templates...")
            arguments = ["--config", str(options.config), "--output", folder]
            if options.libraries:
                arguments += ["--libraries", str(options.libraries)]
            if first_image:
                arguments += ["--first-image", first_image]
            if exit_code := run_module("install", "infra", *arguments):
                return exit_code, []
            stacks = {stack.name: stack for stack in stacks_of(Path(folder), find_retained_log())}
        self.build_stack = stacks.pop(self.service.names.first_image, None)
        return ExitCode.OK, list(stacks.values())

    def _find_updatable(self, name: str) -> Existing | None:
        """Describe a stack after any update has ended. Don't wait for a creation, which may be
        one that this command is about to cancel."""
        return self.stacks.find(name, lambda _: True)

    def check_version(self, stack_names: Iterable[str]) -> list[Obstacle]:
        """Read the stacks' version, and return an obstacle if the update would downgrade them."""
        existing = filter(None, map(self._find_updatable, stack_names))
        self.stack_version = versions.find_newest_version(existing)
        if self.options.allow_downgrade:
            return []
        return versions.check_no_downgrade(self.stack_version)

    def keep_outside_tags(self, stack: Stack) -> Stack:
        """Return the stack with any tag changes that were made outside quorumshift."""
        existing = self._find_updatable(stack.name)
        if not (existing and existing.works):
            return stack
        installed = InstalledStack(existing, self.stacks.read_template(existing))
        old_tags = stack_tags.read_configured_tags(installed, self.name)
        tags = stack_tags.merge_tags(existing.tags, old_tags, stack.tags)
        if keys := stack_tags.list_outside_changes(tags, stack.tags):
            tell(
                f"Keeping the tags of stack {stack.name} that were changed outside quorumshift: "
                f"{and_list(keys)}. Set tags only in environment.tags, because tagging a stack "
                "updates its resources without any safety check."
            )
        return replace(stack, tags=tags)

    def read_exactly(self, existing: Existing) -> Stack | None:
        """Return a stack as it's deployed, or ``None`` if its template can't be read back exactly.
        The proof is a change set that finds nothing to change."""
        stack = self.stacks.as_it_is(existing)
        if guard := read_installed_service(self.service.client("cloudformation"), self.name):
            stored = guard.stored or guard.stored_blue_green
            stack = with_template(stack, repair_non_ascii(stack.template, stored))
        with self.stacks.prepared(stack, existing) as plan:
            return None if plan else stack

    def prune_packages(self, stacks: Sequence[Stack], old_keys: Collection[str]) -> None:
        """Delete the objects that a successful update has made obsolete.

        A colleague may be updating the stacks too. So this deletes only from ``old_keys``, which
        the bucket had before the update, and keeps whatever the stacks' current templates use.
        """
        existing = filter(None, (self.stacks.find(stack.name) for stack in stacks))
        templates = json.dumps([self.stacks.read_template(stack) for stack in existing])
        ours = {key for stack in stacks for key in stack.objects}
        self.bucket.delete_objects(
            key for key in old_keys if key not in ours and key not in templates
        )

    def _describe_environment(self) -> str:
        """Return the installed environment's name. If there is none or it's unknown, ``install``
        shows the name that the stacks will get, and where that comes from."""
        service = self.service
        if service.installed_environment or self.command != "install":
            return service.installed_environment
        return f"{service.configuration.environment.name} (from {self.options.config.name})"

    def show_config_changes(self) -> None:
        """Print the environment, the account, the versions and the changed configuration keys."""
        account = self.service.account
        show_environment(self._describe_environment())
        tell(f"account {account.id} in {account.region}")
        if self.stack_version:
            tell(f"quorumshift {self.stack_version} in the stacks, {VERSION} in this CLI")
        if self.changed_keys:
            tell("\n".join(("configuration changes", *format_changed_keys(self.changed_keys))))

    def show_changes(self, changes: Sequence[ResourceChange], *, is_update: bool) -> None:
        """Print the changes to each stack's resources. Only name the stacks that are created or
        deleted, unless the operator has asked for details."""
        if changes and not (is_update or self.options.verbose or self.options.dry_run):
            verb = "creates" if self.command == "install" else "deletes"
            tell(summarize_whole_stacks(changes, verb))
            return
        text = format_stack_changes(
            changes, get_page_width(), keeps_stack=self.command == "install"
        )
        tell(text or "Only the stack outputs will change.")

    def confirm(self, question: str) -> StackEnding | None:
        """Ask for confirmation. Return ``None`` to continue, or else how the command ends."""
        if self.options.dry_run:
            return StackEnding.PREVIEWED
        if self.options.yes or ask_yes_no(format_prompt(self._describe_environment(), question)):
            return None
        return StackEnding.REFUSED

    def apply(self, prepared: Prepared, on_failure: str = "DELETE") -> None:
        """Create or update one stack. Raises ``StackFailed``.

        ``on_failure`` is what CloudFormation does with a stack whose creation fails.
        """
        with self.explain_interruption():
            if prepared.change_set or not list_properties(prepared.stack.template, ECS_SERVICE):
                self.stacks.apply(prepared, on_failure)
            else:
                self._create_service_stack(prepared)

    def _create_service_stack(self, prepared: Prepared) -> None:
        """Create the stack that has the ECS service, and report on its tasks meanwhile. If that
        fails, the stack is rolled back and not deleted, so the next run knows what to clean up."""

        def start_watching() -> None:
            if self.new_service is None and (stack := self.stacks.describe(name)):
                self.new_service = self.watch_tasks(stack)

        def check_tasks() -> None:
            with contextlib.suppress(Transient):  # the next poll tries again
                start_watching()
                if self.new_service:
                    self.new_service.give_up_if_failing(self.stacks)

        name = prepared.stack.name
        minutes = compute_creation_minutes(self.service.configuration.service.health_grace_seconds)
        tell(f"Stack {name} rolls back if its tasks aren't healthy within {minutes} minutes.")
        try:
            self.stacks.apply(prepared, "ROLLBACK", minutes, check_tasks)
        except StackFailed:
            if self.new_service:  # the last tasks may have stopped since the last poll
                self.new_service.poll()
            raise
        with contextlib.suppress(Transient):
            start_watching()  # the stack may have completed before the first poll

    @contextlib.contextmanager
    def explain_interruption(self) -> Iterator[None]:
        """Tell an operator who presses Ctrl-C how to continue."""
        try:
            yield
        except KeyboardInterrupt:
            tell(
                "The CloudFormation operation is still running. Run "
                f"`quorumshift {self.command}` again to continue."
            )
            raise

    def print_result(
        self,
        ending: StackEnding,
        changes: Sequence[ResourceChange],
        message: str,
        nodes: Sequence[NodeRow] = (),
        notes: Sequence[str] = (),
        **details: Any,
    ) -> int:
        """Print the result, and return its exit code.

        In text, the lines in ``notes`` come before ``message``. ``details`` are for ``Installed``.
        """
        lines = [*format_node_table(nodes, width=get_page_width())] if nodes else []
        lines += [*notes, *wrap_with_prefix("", message, get_page_width())]
        document = Installed(
            ending, message, tuple(changes), tuple(nodes), self.changed_keys, **details
        )
        put(self.options.output, document, lambda: "\n".join(lines))
        return _EXIT_CODES.get(ending, ExitCode.OK)

    def refuse(self, obstacles: Sequence[Obstacle]) -> int:
        """Print each obstacle with the commands that remove it, and return the exit code."""
        lines = []
        for obstacle in obstacles:
            lines += wrap_with_prefix("", obstacle.reason, get_page_width())
            lines += [f"  {command}" for command in obstacle.commands]
        return self.print_result(
            StackEnding.REFUSED, (), "Nothing was changed.", notes=lines, obstacles=tuple(obstacles)
        )
