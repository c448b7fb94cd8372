"""Installs, updates and removes the guard."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence

from quorumshift.adapters import clock
from quorumshift.adapters.aws.account import readable_errors
from quorumshift.adapters.aws.client import paginate
from quorumshift.adapters.aws.functions import call
from quorumshift.adapters.aws.guards import InstalledGuard, read_guard
from quorumshift.cli.commands.build import warn_of_open_points
from quorumshift.cli.commands.install import guard_checks
from quorumshift.cli.commands.install.installer import SLOW_DELETION, Installer
from quorumshift.cli.commands.install.settings import offer_settings
from quorumshift.cli.commands.install.switching import locks_released, why_must_guard
from quorumshift.cli.commands.install.waiting import wait_for_cluster
from quorumshift.cli.commands.overrule import overruler
from quorumshift.cli.commands.status import look_at_cluster
from quorumshift.cli.errors import ExitCode
from quorumshift.cli.guard_fleet import estimate_for
from quorumshift.cli.installed import changed_keys, configuration_of
from quorumshift.cli.service import Service, somebody, tell
from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.errors import ObservationFailed
from quorumshift.domain.observe_only_text import NOT_GUARDED
from quorumshift.install import kms_key, reachability
from quorumshift.install.assembly import Stack
from quorumshift.install.changes import ResourceChange, StackEnding
from quorumshift.install.stacks import Existing, StackFailed
from quorumshift.names import KEEP, Names
from quorumshift.report.wrapping import width, wrap_with_prefix

_LOCK_SECONDS = 180.0


class GuardInstaller(Installer):
    """Also knows whether the update switches between guarding and observe-only mode."""

    def __init__(self, command: str, service: Service) -> None:
        super().__init__(command, service)
        self.guard = service.names.stack
        installed = configuration_of(service.installed)
        self.changed_keys = changed_keys(installed, service.configuration)
        observed = bool(installed and installed.deployment.observe_only)
        self.observes = bool(service.settings.observe_only)
        self.starts_guarding = observed and not self.observes
        self.stops_guarding = self.observes and service.installed is not None and not observed

    def read_guard(self, stack: Existing | None) -> InstalledGuard | None:
        """Read the guard from its stack. Raises ``InvalidRequest`` if the team's app owns it."""
        if not (stack and stack.works):
            return None
        guard = read_guard(self.service.client("cloudformation"), self.name)
        if guard and guard.in_own_app and not stack.bucket:
            raise self.build_own_app_error(stack.name)
        return guard

    def preview_and_ask(self, changes: Sequence[ResourceChange]) -> StackEnding | None:
        """Return ``None`` to continue, or else how the command ends."""
        self.show_keys()
        self.show_changes(changes)
        return self.ask(f"{self.command.title()} the guard?")


def install(service: Service) -> int:
    """Install or update the guard, and return the exit code."""
    installer = GuardInstaller("install", service)
    stack = installer.find(installer.guard)
    guard = installer.read_guard(stack)
    warn_of_open_points(service.options.config)
    if refusal := _find_refusal(installer, guard, has_stack=bool(stack)):
        return installer.end(StackEnding.REFUSED, (), f"Nothing was installed. {refusal}")
    exit_code, stacks = installer.synthesize(lambda: _kept_log(installer, stack))
    if exit_code:
        return exit_code
    stacks = _with_key_creator(installer, stacks, stack)
    ending, changes, reason = _apply(installer, stacks, stack if guard else None)
    if ending not in (StackEnding.DONE, StackEnding.UNCHANGED):
        return installer.end(ending, changes, reason or "Nothing was changed.")
    return (_show_observer if installer.observes else _show_locks)(installer, ending, changes)


def _find_refusal(
    installer: GuardInstaller, guard: InstalledGuard | None, *, has_stack: bool
) -> str:
    service = installer.service
    if refusal := guard_checks.find_conflicts(service, guard, has_stack=has_stack):
        return refusal
    if installer.stops_guarding and (refusal := why_must_guard(service)):
        return refusal
    is_update = bool(guard) and not installer.starts_guarding
    if refusal := guard_checks.run_doctor(service, updates=is_update):
        return refusal
    return "" if guard else guard_checks.find_missing_permissions(service)


def _kept_log(installer: GuardInstaller, guard: Existing | None) -> str:
    """The evidence log that an earlier guard has left; empty: there is none."""
    made = installer.stacks.resources(guard) if guard and guard.works else ()
    if any(one.resource.startswith("Evidence") for one in made):
        return ""
    name, listing = installer.service.settings.evidence_group, installer.service.client("logs")
    found = paginate(listing.describe_log_groups, "logGroups", logGroupNamePrefix=name)
    return name if any(one["logGroupName"] == name for one in found) else ""


def _with_key_creator(
    installer: GuardInstaller, stacks: Sequence[Stack], guard: Existing | None
) -> list[Stack]:
    """Name in the policy of the guard's key who creates it, or has created it."""
    if guard and guard.works:
        statements = kms_key.kept_from(installer.stacks.as_it_is(guard).template)
    else:
        role = installer.service.configuration.environment.cloudformation_role
        statements = kms_key.for_creator(
            role or installer.service.client("sts").get_caller_identity()["Arn"]
        )
    return [kms_key.with_statements(stack, statements) for stack in stacks]


def _apply(
    installer: GuardInstaller, stacks: Sequence[Stack], guard: Existing | None
) -> tuple[StackEnding, list[ResourceChange], str]:
    """Prepare all stacks, ask once, and change them in their order. ``guard``: the stack, if this
    is an update. Also returns why that was undone. The bucket keeps what the stacks use, and after
    a failed update the packages of both versions."""

    def look() -> ClusterObservation:
        return installer.service.observe.look(None).cluster

    before = installer.bucket.keys()
    with contextlib.ExitStack() as opened:
        each = (
            opened.enter_context(installer.stacks.prepared(s, installer.find(s.name)))
            for s in stacks
        )
        prepared = [one for one in each if one]
        changes = [change for one in prepared for change in one.changes]
        if ending := installer.preview_and_ask(changes) if prepared else StackEnding.UNCHANGED:
            installer.bucket.keep_only(before)
            return ending, changes, ""
        answering = reachability.reached(look) if guard and not installer.options.force else set()
        updated = (installer.find(one.stack.name) for one in prepared if answering)
        earlier = [installer.stacks.as_it_is(one) for one in updated if one]
        if not guard:  # an `uninstall` may have been interrupted
            overruler(installer.service).forget()
        elif installer.starts_guarding and (
            unlock := overruler(installer.service).deployments.unlock_now()
        ):
            overruler(installer.service).relock(unlock)  # it is left from the change to observing
        elif installer.stops_guarding:
            if refusal := why_must_guard(installer.service):  # the question may have taken long
                installer.bucket.keep_only(before)
                return StackEnding.REFUSED, changes, f"Nothing was installed. {refusal}"
            opened.enter_context(locks_released(installer.service))
        try:
            for one in prepared:
                installer.apply(one)
        except StackFailed:
            if not any(installer.stacks.find(one.name) for one in stacks):
                installer.bucket.keep_only(None)
            raise
    if why := answering and reachability.why_unreached(look, answering, clock.SystemClock()):
        tell(f"Rolling back the update because {why}.")
        for stack in reversed(earlier):
            with installer.stacks.prepared(stack, installer.find(stack.name)) as back:
                if back:
                    installer.stacks.apply(back)
        then = "Check raft.port, raft.secret and [adopt]. To apply the update anyway, add --force."
        return StackEnding.UNDONE, changes, (f"The update was rolled back because {why}. {then}")
    installer.bucket.keep_only([name for stack in stacks for name in stack.objects])
    return StackEnding.DONE, changes, ""


def _show_observer(
    installer: GuardInstaller, ending: StackEnding, changes: Sequence[ResourceChange]
) -> int:
    """Have the guard note what runs now, so that it knows the next deployment as one."""
    call(installer.service.client("lambda"), installer.service.names, KEEP, "{}")
    _, nodes, _ = look_at_cluster(installer.service, None)
    return installer.end(ending, changes, f"Installed. {NOT_GUARDED}", nodes)


def _show_locks(
    installer: GuardInstaller, ending: StackEnding, changes: Sequence[ResourceChange]
) -> int:
    """Wait until each voter is locked. During a deployment one may lack its lock."""
    service = installer.service
    exit_code, settings = offer_settings(service)
    cluster = wait_for_cluster(
        service,
        lambda status: status.all_locked or status.is_deploying,
        _LOCK_SECONDS,
        "the guard to lock the voters",
    )
    locks = cluster.error or cluster.describe_locks()
    notes = wrap_with_prefix("", settings, width())
    message = f"Installed, but {locks}. Run `quorumshift status` for details."
    if cluster.all_locked:
        notes += wrap_with_prefix("", f"A deployment takes {estimate_for(service).text}.", width())
        message = f"Guarded: {locks}. You can deploy as usual."
    installer.end(ending, changes, message, cluster.nodes, notes)
    return exit_code if cluster.all_locked or cluster.is_deploying else ExitCode.BROKEN


def uninstall(service: Service) -> int:
    """Remove the guard, and return the exit code."""
    installer = GuardInstaller("uninstall", service)
    if (guard := installer.find(installer.guard)) is None:
        if not installer.options.dry_run:
            installer.bucket.keep_only(None)
        return installer.end(
            StackEnding.UNCHANGED,
            (),
            f"Nothing to uninstall: stack {installer.guard} doesn't exist in this account and "
            "region.",
        )
    try:
        with readable_errors(Names(installer.name)):
            installer.read_guard(guard)
    except ObservationFailed as error:  # the policy of an earlier release does not allow the call
        tell(f"Could not determine which tool manages stack {guard.name}: {error}")
    changes = installer.stacks.resources(guard)
    # Also after the question, which may have taken long.
    if not (why := installer.service.views.why_needed()) and (
        ending := installer.preview_and_ask(changes)
    ):
        return installer.end(ending, changes, "Nothing was changed.")
    if why := why or installer.service.views.why_needed():
        return installer.end(StackEnding.REFUSED, (), why)
    if not installer.observes:
        tell(overruler(installer.service).unlock_for_removal(somebody()))
    tell(SLOW_DELETION)
    kept = installer.stacks.delete(guard)
    installer.bucket.keep_only(None)
    overruler(installer.service).forget()
    text = "Removed the guard and all its locks. Deployments are no longer protected."
    if kept:
        text += f" Kept: {', '.join(kept)}."
    return installer.end(StackEnding.DONE, changes, text)
