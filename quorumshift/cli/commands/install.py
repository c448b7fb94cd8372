"""``quorumshift install`` and ``uninstall``: put the guard into an account, and take it out."""

from __future__ import annotations

import argparse
import contextlib
import sys
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from quorumshift.cli.errors import ExitCode, say
from quorumshift.cli.installation import run_module
from quorumshift.cli.service import Service, add_options, explained, put, tell
from quorumshift.domain.errors import InvalidRequest, ObservationFailed
from quorumshift.report.wrapping import folded, width

if TYPE_CHECKING:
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
        "Install the guard of rolling deployments, or upgrade it. This runs `doctor`, shows what "
        "CloudFormation would change, asks, and ends when each voter is locked. No task restarts. "
        "It needs the extra cdk, but neither npx nor `cdk bootstrap`."
    )
    command.epilog = (
        "exit codes: 0 installed, or nothing to do; 1 it failed, or a voter is not locked; 2 bad "
        "usage; 4 refused before anything was touched; 130 interrupted."
    )
    _add_shared(command, "install", _install)
    add_libraries(command)


def add_uninstall(command: Any) -> None:
    """Define ``quorumshift uninstall``."""
    command.description = (
        "Remove the guard's stack and its packages, and release every lock. The services stay, "
        "and no task restarts. It is refused while a deployment is under way or held."
    )
    command.epilog = (
        "exit codes: 0 removed, or nothing to do; 1 it failed; 2 bad usage; 4 refused before "
        "anything was touched; 130 interrupted."
    )
    _add_shared(command, "uninstall", _uninstall)


def _add_shared(command: Any, name: str, act: Callable[[_Installer], int]) -> None:
    command.add_argument("--dry-run", action="store_true", help="only show what would change")
    command.add_argument("--yes", action="store_true", help="do not ask")
    add_options(command)

    def run(options: argparse.Namespace) -> int:
        if not (options.yes or options.dry_run or (sys.stdin.isatty() and sys.stderr.isatty())):
            what = f"there is no terminal to ask you on; add --yes to {name} without a question"
            return say(name, what, ExitCode.USAGE)
        return explained(name, options, lambda service: act(_Installer(name, service)))

    command.set_defaults(run=run)


class _Installer:
    """What both commands share."""

    def __init__(self, command: str, service: Service) -> None:
        from quorumshift.adapters.clock import SystemClock
        from quorumshift.install.bucket import PackageBucket
        from quorumshift.install.stacks import Stacks

        if service.configuration.layout.has_load_balancer:
            raise InvalidRequest(
                'this is for the engine "rolling"; for blue/green, run `quorumshift synth` and use '
                "the CDK (docs/getting-started.md)"
            )
        self.command, self.service, self.options = command, service, service.options
        self.name = service.configuration.service.name
        self.bucket: PackageBucket = PackageBucket(service.account, self.name)
        client = service.account.client("cloudformation")
        self.stacks: Stacks = Stacks(client, self.bucket, SystemClock(), tell)
        self.guard = f"{self.name}-deployment"

    def find(self, name: str) -> Existing | None:
        """Describe one of our stacks. Raises ``InvalidRequest`` if it is somebody else's."""
        found = self.stacks.find(name)
        if found and found.works and not found.description.startswith(f"Service {self.name}: "):
            raise InvalidRequest(f"the stack {name} is not quorumshift's; change service.name")
        if found and found.bucket not in ("", self.bucket.name):
            raise InvalidRequest(f"Terraform manages the stack {name}, so {self.command} it there")
        return found

    def declined(self, changes: Sequence[ResourceChange]) -> StackEnding | None:
        """Show the changes, and ask. ``None``: go on."""
        from quorumshift.cli.commands.deploy import confirmed
        from quorumshift.install.changes import StackEnding, changes_text

        account = self.service.account
        tell(f"account {account.id} in {account.region}")
        tell(changes_text(changes, width()) or "only outputs change")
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
    ) -> int:
        """Print the result, and return its exit code."""
        from quorumshift.domain.data import to_json
        from quorumshift.install.changes import StackEnding
        from quorumshift.report.nodes import node_table

        lists = {"changes": to_json(tuple(changes)), "nodes": to_json(tuple(nodes))}
        lines = [*(node_table(nodes, width=width()) if nodes else ()), *folded("", text, width())]
        document = {"ending": ending, "message": text, **lists}
        put(self.options.output, document, lambda: "\n".join(lines))
        return ExitCode.REFUSED if ending is StackEnding.REFUSED else ExitCode.OK


def _install(job: _Installer) -> int:
    from quorumshift.cli.commands.build import warn_of_open_points
    from quorumshift.install.assembly import stacks_of
    from quorumshift.install.changes import StackEnding

    options, guard = job.options, job.find(job.guard)
    warn_of_open_points(options.config)
    # An upgrade may be what mends a check, and must not wait for a healthy cluster.
    if _fails_checks(job.service) and not (guard and guard.works):
        return job.end(StackEnding.REFUSED, (), "Nothing was installed: mend each FAIL first.")
    with tempfile.TemporaryDirectory(prefix="quorumshift-assembly-") as folder:
        tell("writing the templates")
        libraries = ["--libraries", str(options.libraries)] if options.libraries else []
        where = ("--config", str(options.config), "--output", folder)
        if code := run_module("install", "infra", *where, *libraries):
            return code
        stacks = stacks_of(Path(folder))
    ending, changes = _apply(job, stacks)
    if ending in (StackEnding.PREVIEWED, StackEnding.REFUSED):
        return job.end(ending, changes, "Nothing was changed.")
    return _show_locks(job, ending, changes)


def _fails_checks(service: Service) -> bool:
    """Run ``doctor``, and show the checks that fail or warn."""
    from quorumshift.cli.commands.doctor import diagnosis
    from quorumshift.doctor.checks import CheckState
    from quorumshift.doctor.report import troubles

    groups = diagnosis(service)
    tell(troubles(groups))
    return any(group.state is CheckState.FAIL for group in groups)


def _apply(job: _Installer, stacks: Sequence[Stack]) -> tuple[StackEnding, list[ResourceChange]]:
    """Prepare all stacks, ask once, and change them in their order. The bucket keeps what the
    stacks use, and after a failed update the packages of both versions."""
    from quorumshift.install.changes import StackEnding
    from quorumshift.install.stacks import StackFailed

    before = job.bucket.keys()
    with contextlib.ExitStack() as opened:
        each = (opened.enter_context(job.stacks.prepared(s, job.find(s.name))) for s in stacks)
        prepared = [one for one in each if one]
        changes = [change for one in prepared for change in one.changes]
        if ending := job.declined(changes) if prepared else StackEnding.UNCHANGED:
            job.bucket.keep_only(before)
            return ending, changes
        try:
            for one in prepared:
                job.stacks.apply(one)
        except StackFailed:
            if not any(job.stacks.find(one.name) for one in stacks):
                job.bucket.keep_only(None)
            raise
        except KeyboardInterrupt:
            tell("CloudFormation goes on; run `quorumshift install` again to see how it ends")
            raise
    job.bucket.keep_only([key for one in stacks for key in one.objects])
    return StackEnding.DONE, changes


def _show_locks(job: _Installer, ending: StackEnding, changes: Sequence[ResourceChange]) -> int:
    """Wait until each voter is locked. During a deployment one may lack its lock."""
    from quorumshift.adapters.aws.functions import call
    from quorumshift.adapters.clock import SystemClock
    from quorumshift.cli.commands.status import look_at_cluster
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
            tell("waiting for the locks")
            with contextlib.suppress(ObservationFailed):
                call(service.client("lambda"), service.names, KEEP, "{}")
        reconciled = True
        clock.sleep(_PAUSE_SECONDS)
    count = found["trouble"] or f"{locked} of {len(voters)} voters are locked"
    text = f"Guarded: {count}. Deploy as you always do."
    if not guarded:
        text = f"Installed, but {count}. `quorumshift status` says why."
    code = job.end(ending, changes, text, nodes)
    return code if guarded or busy else ExitCode.BROKEN


def _uninstall(job: _Installer) -> int:
    from quorumshift.install.changes import StackEnding

    if (guard := job.find(job.guard)) is None:
        if not job.options.dry_run:
            job.bucket.keep_only(None)
        return job.end(StackEnding.UNCHANGED, (), f"There is no stack {job.guard} here.")
    changes = job.stacks.resources(guard)
    # Also after the question, which may have taken long.
    if not (why := job.service.views.why_needed()) and (ending := job.declined(changes)):
        return job.end(ending, changes, "Nothing was changed.")
    if why := why or job.service.views.why_needed():
        return job.end(StackEnding.REFUSED, (), why)
    kept = job.stacks.delete(guard)
    job.bucket.keep_only(None)
    text = "Removed. No lock of the guard is left, and nothing guards the next deployment."
    if kept:
        text += f" Kept, until you delete it before you install again: {', '.join(kept)}."
    return job.end(StackEnding.DONE, changes, text)
