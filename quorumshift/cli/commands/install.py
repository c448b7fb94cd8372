"""``quorumshift install`` and ``uninstall``: put the guard into an account, and take it out."""

from __future__ import annotations

import argparse
import contextlib
import shlex
import sys
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from quorumshift.cli.errors import ExitCode, say
from quorumshift.cli.installation import run_module
from quorumshift.cli.service import Service, add_options, explained, put, somebody, tell
from quorumshift.domain.errors import InvalidRequest, ObservationFailed
from quorumshift.domain.text import and_list
from quorumshift.names import Names
from quorumshift.report.wrapping import folded, width

if TYPE_CHECKING:
    from quorumshift.adapters.aws.guards import InstalledGuard
    from quorumshift.domain.cluster.observation import ClusterObservation
    from quorumshift.install.assembly import Stack
    from quorumshift.install.bucket import PackageBucket
    from quorumshift.install.changes import ResourceChange, StackEnding
    from quorumshift.install.stacks import Existing, Stacks
    from quorumshift.report.nodes import NodeRow

LOCKS_SECONDS = 180.0
"""For how long ``install`` waits for the locks."""
_PAUSE_SECONDS = 2.0


def add_install(command: Any) -> None:
    """Define ``quorumshift install``."""
    from quorumshift.cli.commands.build import add_libraries

    command.description = (
        "Install or upgrade the guard, the CloudFormation stack that protects the quorum during "
        "rolling deployments. The command runs `doctor`, previews the stack changes, and asks for "
        "confirmation. It finishes when every voting node is locked with ECS task scale-in "
        "protection. No tasks are restarted. If an update leaves the guard unable to reach nodes "
        "that it could reach before, the update is rolled back. You must have installed "
        "quorumshift with its `cdk` extra, but you don't need npx or `cdk bootstrap`."
    )
    command.epilog = (
        "exit codes: 0 installed, or already up to date; 1 the installation failed, or a voter "
        "isn't locked; 2 bad usage; 3 update rolled back; 4 a precondition wasn't met or you "
        "cancelled, so nothing was changed; 130 interrupted."
    )
    _add_shared(command, "install", _install)
    command.add_argument(
        "--skip-check",
        action="append",
        metavar="NAME",
        help="install even if this `doctor` check fails; can be repeated",
    )
    command.add_argument(
        "--force",
        action="store_true",
        help="keep the update even if the guard can no longer reach some nodes",
    )
    add_libraries(command)


def add_uninstall(command: Any) -> None:
    """Define ``quorumshift uninstall``."""
    command.description = (
        "Remove the locks (ECS task scale-in protection) from all tasks, and delete the guard's "
        "CloudFormation stack and Lambda packages. Your ECS services keep running, and no tasks "
        "are restarted. You can't uninstall while a deployment is in progress or held (halted "
        "without a rollback)."
    )
    command.epilog = (
        "exit codes: 0 removed, or nothing to remove; 1 the removal failed; 2 bad usage; 4 a "
        "precondition wasn't met or you cancelled, so nothing was changed; 130 interrupted."
    )
    _add_shared(command, "uninstall", _uninstall)


def _add_shared(command: Any, name: str, act: Callable[[_Installer], int]) -> None:
    command.add_argument(
        "--dry-run", action="store_true", help="preview the changes without applying them"
    )
    command.add_argument("--yes", action="store_true", help="skip the confirmation prompt")
    command.add_argument(
        "--verbose", action="store_true", help="list each resource as CloudFormation completes it"
    )
    add_options(command, needs_file=name == "install")

    def run(options: argparse.Namespace) -> int:
        if not (options.yes or options.dry_run or (sys.stdin.isatty() and sys.stderr.isatty())):
            what = (
                f"cannot ask for confirmation without a terminal. Add --yes to {name} without a "
                "prompt"
            )
            return say(name, what, ExitCode.USAGE)
        return explained(name, options, lambda service: act(_Installer(name, service)))

    command.set_defaults(run=run)


class _Installer:
    """What both commands share."""

    def __init__(self, command: str, service: Service) -> None:
        from quorumshift.adapters.clock import SystemClock
        from quorumshift.cli.installed import changed_keys, configuration_of
        from quorumshift.install.bucket import PackageBucket
        from quorumshift.install.stacks import Stacks

        if service.configuration.layout.has_load_balancer:
            raise InvalidRequest(
                'this command requires deployment.engine = "rolling". For blue/green, run '
                "`quorumshift synth` and deploy with the CDK (docs/blue-green/getting-started.md)"
            )
        self.command, self.service, self.options = command, service, service.options
        self.name, environment = service.names.root, service.configuration.environment
        self.bucket: PackageBucket = PackageBucket(service.account, self.name, environment)
        client = service.account.client("cloudformation")
        self.stacks: Stacks = Stacks(
            client,
            self.bucket,
            SystemClock(),
            tell,
            environment.cloudformation_role,
            verbose=self.options.verbose,
        )
        self.guard = service.names.stack
        installed = configuration_of(service.installed)
        self.keys = changed_keys(installed, service.configuration)
        observed = bool(installed and installed.deployment.observe_only)
        self.observes = bool(service.settings.observe_only)
        self.starts_guarding = observed and not self.observes
        self.stops_guarding = self.observes and service.installed is not None and not observed

    def find(self, name: str) -> Existing | None:
        """Describe one of our stacks. Raises ``InvalidRequest`` if it is somebody else's."""
        found = self.stacks.find(name)
        if found and found.works and not found.description.startswith(f"Service {self.name}: "):
            raise InvalidRequest(
                f"stack {name} already exists and wasn't created by quorumshift. Choose a "
                "different service.name"
            )
        if found and found.bucket not in ("", self.bucket.name):
            raise InvalidRequest(
                f"stack {name} is managed by Terraform. Use Terraform to {self.command} the guard"
            )
        return found

    def own_guard(self, found: Existing | None) -> InstalledGuard | None:
        """Read what the guard's stack has. Raises ``InvalidRequest`` if the team's app owns it."""
        from quorumshift.adapters.aws.guards import read_guard

        if not (found and found.works):
            return None
        own = read_guard(self.service.client("cloudformation"), self.name)
        if own and own.in_own_app and not found.bucket:
            what = "deploy" if self.command == "install" else "destroy"
            raise InvalidRequest(
                f"stack {found.name} is managed by your own CDK app. Run `cdk {what}` in that app"
            )
        return own

    def declined(self, changes: Sequence[ResourceChange]) -> StackEnding | None:
        """Show the changes, and ask. ``None``: go on."""
        from quorumshift.cli.commands.deploy import confirmed
        from quorumshift.cli.installed import key_lines
        from quorumshift.install.changes import StackEnding, changes_text

        account = self.service.account
        tell(f"account {account.id} in {account.region}")
        if self.keys:
            tell("\n".join(("configuration changes", *key_lines(self.keys))))
        tell(
            changes_text(changes, width(), keeps_stack=self.command == "install")
            or "Only the stack outputs will change."
        )
        if self.options.dry_run:
            return StackEnding.PREVIEWED
        if self.options.yes or confirmed(f"{self.command.title()} the guard? [y/N] "):
            return None
        return StackEnding.REFUSED

    def end(
        self,
        ending: StackEnding,
        changes: Sequence[ResourceChange],
        text: str,
        nodes: Sequence[NodeRow] = (),
        note: str = "",
    ) -> int:
        """Print the result, and return its exit code. ``note``: what to say before ``text``."""
        from quorumshift.domain.data import to_json
        from quorumshift.install.changes import StackEnding
        from quorumshift.report.nodes import node_table

        lists = {"changes": to_json(tuple(changes)), "nodes": to_json(tuple(nodes))}
        lines = [*node_table(nodes, width=width())] if nodes else []
        lines += [line for part in (note, text) if part for line in folded("", part, width())]
        document = {"ending": ending, "message": text, **lists, "keys": self.keys}
        put(self.options.output, document, lambda: "\n".join(lines))
        codes = {StackEnding.REFUSED: ExitCode.REFUSED, StackEnding.UNDONE: ExitCode.ROLLED_BACK}
        return codes.get(ending, ExitCode.OK)


def _install(job: _Installer) -> int:
    from quorumshift.cli.commands.build import warn_of_open_points
    from quorumshift.cli.commands.switching import why_must_guard
    from quorumshift.install.assembly import stacks_of
    from quorumshift.install.changes import StackEnding

    options, guard = job.options, job.find(job.guard)
    own = job.own_guard(guard)
    warn_of_open_points(options.config)
    why = _in_the_way(job.service, own, has_stack=bool(guard))
    why = why or (why_must_guard(job.service) if job.stops_guarding else "")
    why = why or _failed_checks(job.service, updates=bool(own) and not job.starts_guarding)
    if why := why or ("" if own else _lacking_permissions(job.service)):
        return job.end(StackEnding.REFUSED, (), f"Nothing was installed. {why}")
    with tempfile.TemporaryDirectory(prefix="quorumshift-assembly-") as folder:
        tell("Generating the CloudFormation templates...")
        libraries = ["--libraries", str(options.libraries)] if options.libraries else []
        where = ("--config", str(options.config), "--output", folder)
        if code := run_module("install", "infra", *where, *libraries):
            return code
        stacks = stacks_of(Path(folder), _kept_log(job, guard))
    stacks = _with_key_creator(job, stacks, guard)
    ending, changes, why = _apply(job, stacks, guard if own else None)
    if ending not in (StackEnding.DONE, StackEnding.UNCHANGED):
        return job.end(ending, changes, why or "Nothing was changed.")
    return (_show_observer if job.observes else _show_locks)(job, ending, changes)


def _in_the_way(service: Service, own: InstalledGuard | None, *, has_stack: bool) -> str:
    from quorumshift.adapters.aws.guards import every_guard
    from quorumshift.install.obstacles import obstacles, taken_dashboard

    guards = every_guard(service.client("cloudformation"), service.client("lambda"))
    why = " ".join(obstacles(service.configuration, own, guards))
    if why or has_stack:
        return why
    return taken_dashboard(service.client("cloudwatch"), service.names, service.account.region)


def _failed_checks(service: Service, *, updates: bool) -> str:
    """Run ``doctor``, show the checks that fail or warn, and say why they refuse; empty: they do
    not. An update may be what mends a check, and must not wait for a healthy cluster."""
    from quorumshift.cli.commands.doctor import diagnosis
    from quorumshift.doctor.checks import CheckState
    from quorumshift.doctor.report import troubles
    from quorumshift.doctor.risks import failures, name_of

    groups, skipped = diagnosis(service), service.options.skip_check or ()
    checks = {name_of(one): one for group in groups for one in group.checks}
    tell(troubles(groups))
    needed, risks = failures(groups, skipped, observes=bool(service.settings.observe_only))
    if needed and not updates:
        skipping = " ".join(f"--skip-check {shlex.quote(one)}" for one in needed)
        return (
            f"Fix the failed checks that the guard depends on: {and_list(needed)}. To override an "
            f"incorrect result, add {skipping}"
        )
    if risks:
        named = and_list([*dict.fromkeys(risks)])
        then = "" if service.settings.observe_only else (" Fix them once the guard is installed.")
        tell(
            "These failed checks put the cluster at risk, but don't block installation: "
            f"{named}.{then}"
        )
    messages, read = service.configuration.notifications, checks.get("subscriptions")
    if not (messages.email or messages.slack_secret or (read and read.state is CheckState.OK)):
        tell(
            "No one will receive the guard's notifications. Set notifications.email or "
            "slack_secret."
        )
    return ""


def _lacking_permissions(service: Service) -> str:
    from quorumshift.install.permissions import NAME, denied_actions
    from quorumshift.install.policies import CLOUDFORMATION, INSTALL, Policies

    if NAME in (service.options.skip_check or ()):
        return ""
    caller = service.client("sts").get_caller_identity()["Arn"]
    policies = Policies(service.configuration, service.account.arn("", ""))
    if not (denied := denied_actions(service.client("iam"), caller, policies)):
        return ""
    role = service.configuration.environment.cloudformation_role
    return (
        f"Missing IAM permissions for {role or 'your credentials'}: {and_list(denied)}. Run "
        f"`quorumshift policy {CLOUDFORMATION if role else INSTALL}` to print the required "
        f"policy. To override this check, add --skip-check {NAME}"
    )


def _kept_log(job: _Installer, guard: Existing | None) -> str:
    """The evidence log that an earlier guard has left; empty: there is none."""
    from quorumshift.adapters.aws.client import every

    made = job.stacks.resources(guard) if guard and guard.works else ()
    if any(one.resource.startswith("Evidence") for one in made):
        return ""
    name, listing = job.service.settings.evidence_group, job.service.client("logs")
    found = every(listing.describe_log_groups, "logGroups", logGroupNamePrefix=name)
    return name if any(one["logGroupName"] == name for one in found) else ""


def _with_key_creator(
    job: _Installer, stacks: Sequence[Stack], guard: Existing | None
) -> list[Stack]:
    """Name in the policy of the guard's key who creates it, or has created it."""
    from quorumshift.install import key

    if guard and guard.works:
        statements = key.kept_from(job.stacks.as_it_is(guard).template)
    else:
        role = job.service.configuration.environment.cloudformation_role
        statements = key.for_creator(role or job.service.client("sts").get_caller_identity()["Arn"])
    return [key.with_statements(stack, statements) for stack in stacks]


def _apply(
    job: _Installer, stacks: Sequence[Stack], guard: Existing | None
) -> tuple[StackEnding, list[ResourceChange], str]:
    """Prepare all stacks, ask once, and change them in their order. ``guard``: the stack, if this
    is an update. Also returns why that was undone. The bucket keeps what the stacks use, and after
    a failed update the packages of both versions."""
    from quorumshift.adapters.clock import SystemClock
    from quorumshift.cli.commands.overrule import overruler
    from quorumshift.cli.commands.switching import locks_released, why_must_guard
    from quorumshift.install import reach
    from quorumshift.install.changes import StackEnding
    from quorumshift.install.stacks import StackFailed

    def look() -> ClusterObservation:
        return job.service.observe.look(None).cluster

    before = job.bucket.keys()
    with contextlib.ExitStack() as opened:
        each = (opened.enter_context(job.stacks.prepared(s, job.find(s.name))) for s in stacks)
        prepared = [one for one in each if one]
        changes = [change for one in prepared for change in one.changes]
        if ending := job.declined(changes) if prepared else StackEnding.UNCHANGED:
            job.bucket.keep_only(before)
            return ending, changes, ""
        answering = reach.reached(look) if guard and not job.options.force else set()
        updated = (job.find(one.stack.name) for one in prepared if answering)
        earlier = [job.stacks.as_it_is(one) for one in updated if one]
        if not guard:  # an `uninstall` may have been interrupted
            overruler(job.service).forget()
        elif job.starts_guarding and (unlock := overruler(job.service).deployments.unlock_now()):
            overruler(job.service).relock(unlock)  # it is left from the change to observing
        elif job.stops_guarding:
            if refusal := why_must_guard(job.service):  # the question may have taken long
                job.bucket.keep_only(before)
                return StackEnding.REFUSED, changes, f"Nothing was installed. {refusal}"
            opened.enter_context(locks_released(job.service))
        try:
            for one in prepared:
                job.stacks.apply(one)
        except StackFailed:
            if not any(job.stacks.find(one.name) for one in stacks):
                job.bucket.keep_only(None)
            raise
        except KeyboardInterrupt:
            tell(
                "The CloudFormation operation is still running. Run `quorumshift install` again "
                "to see the result."
            )
            raise
    if why := answering and reach.why_unreached(look, answering, SystemClock()):
        tell(f"Rolling back the update because {why}.")
        for stack in reversed(earlier):
            with job.stacks.prepared(stack, job.find(stack.name)) as back:
                if back:
                    job.stacks.apply(back)
        then = "Check raft.port, raft.secret and [adopt]. To apply the update anyway, add --force."
        return StackEnding.UNDONE, changes, (f"The update was rolled back because {why}. {then}")
    job.bucket.keep_only([key for one in stacks for key in one.objects])
    return StackEnding.DONE, changes, ""


def _show_observer(job: _Installer, ending: StackEnding, changes: Sequence[ResourceChange]) -> int:
    """Have the guard note what runs now, so that it knows the next deployment as one."""
    from quorumshift.adapters.aws.functions import call
    from quorumshift.cli.commands.status import look_at_cluster
    from quorumshift.domain.observing import NOT_GUARDED
    from quorumshift.names import KEEP

    call(job.service.client("lambda"), job.service.names, KEEP, "{}")
    _, nodes, _ = look_at_cluster(job.service, None)
    return job.end(ending, changes, f"Installed. {NOT_GUARDED}", nodes)


def _show_locks(job: _Installer, ending: StackEnding, changes: Sequence[ResourceChange]) -> int:
    """Wait until each voter is locked. During a deployment one may lack its lock."""
    from quorumshift.adapters.aws.functions import call
    from quorumshift.adapters.clock import SystemClock
    from quorumshift.cli.commands.status import look_at_cluster
    from quorumshift.cli.guard_fleet import estimate_for
    from quorumshift.domain.cluster.observation import RaftRole
    from quorumshift.names import KEEP

    service, clock = job.service, SystemClock()
    deadline, reconciled = clock.now() + LOCKS_SECONDS, False
    while True:
        found, nodes, busy = look_at_cluster(service, None)
        voters = [one for one in nodes if one.standing is RaftRole.VOTER]
        locked = sum(one.locked_until is not None for one in voters)
        guarded = 0 < locked == len(voters)
        if guarded or busy or clock.now() > deadline:
            break
        if not reconciled:  # its schedule may be ten minutes away
            tell("Waiting for the guard to lock the voters...")
            with contextlib.suppress(ObservationFailed):
                call(service.client("lambda"), service.names, KEEP, "{}")
        reconciled = True
        clock.sleep(_PAUSE_SECONDS)
    count = found["trouble"] or f"{locked} of {len(voters)} voters are locked"
    text = f"Guarded: {count}. You can deploy as usual."
    if not guarded:
        text = f"Installed, but {count}. Run `quorumshift status` for details."
    takes = f"A deployment takes {estimate_for(service).text}." if guarded else ""
    code = job.end(ending, changes, text, nodes, takes)
    return code if guarded or busy else ExitCode.BROKEN


def _uninstall(job: _Installer) -> int:
    from quorumshift.adapters.aws.account import readable_errors
    from quorumshift.cli.commands.overrule import overruler
    from quorumshift.install.changes import StackEnding

    if (guard := job.find(job.guard)) is None:
        if not job.options.dry_run:
            job.bucket.keep_only(None)
        return job.end(
            StackEnding.UNCHANGED,
            (),
            f"Nothing to uninstall: stack {job.guard} doesn't exist in this account and region.",
        )
    try:
        with readable_errors(Names(job.name)):
            job.own_guard(guard)
    except ObservationFailed as error:  # the policy of an earlier release does not allow the call
        tell(f"Could not determine which tool manages stack {guard.name}: {error}")
    changes = job.stacks.resources(guard)
    # Also after the question, which may have taken long.
    if not (why := job.service.views.why_needed()) and (ending := job.declined(changes)):
        return job.end(ending, changes, "Nothing was changed.")
    if why := why or job.service.views.why_needed():
        return job.end(StackEnding.REFUSED, (), why)
    if not job.observes:
        tell(overruler(job.service).unlock_for_removal(somebody()))
    tell("AWS can take up to 45 minutes to delete the Lambda functions' network interfaces.")
    kept = job.stacks.delete(guard)
    job.bucket.keep_only(None)
    overruler(job.service).forget()
    text = "Removed the guard and all its locks. Deployments are no longer protected."
    if kept:
        text += f" Kept: {', '.join(kept)}."
    return job.end(StackEnding.DONE, changes, text)
