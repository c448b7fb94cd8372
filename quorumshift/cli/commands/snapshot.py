"""``quorumshift snapshot``: lists the snapshots, or saves one now."""

import argparse
from typing import Any

from quorumshift.cli.errors import ExitCode
from quorumshift.cli.options import add_options, command_line
from quorumshift.cli.output import put, tell
from quorumshift.cli.running import with_service
from quorumshift.cli.service import Service
from quorumshift.domain.errors import InvalidRequest


def add_to(command: Any) -> None:
    """Define the command's description and options."""
    command.description = (
        "List the snapshots of the cluster's data, with their time, their size and what saved "
        "them, or save one now. Neither changes the cluster. To restore a snapshot, use "
        "`quorumshift recover`."
    )
    command.epilog = (
        "exit codes: 0 listed or saved; 1 the snapshots couldn't be listed, or the new one "
        "couldn't be saved; 2 bad usage, or snapshots are off."
    )
    command.add_argument(
        "--save",
        action="store_true",
        help="save a snapshot now and print only that one; it's kept for raft.snapshot_days",
    )
    add_options(command)
    command.set_defaults(run=with_service("snapshot", _run))


def _run(service: Service, options: argparse.Namespace) -> int:
    from quorumshift.cli.snapshot_saving import save_leader_snapshot
    from quorumshift.domain.snapshots.occasions import Occasion, list_snapshots
    from quorumshift.report.read.snapshots import fetch_last_test_restore, fetch_snapshots
    from quorumshift.report.render.snapshots import describe_last_test_restore, format_all_snapshots

    if not service.configuration.raft.snapshot_days:
        raise InvalidRequest(
            "snapshots are off. To turn them on, set raft.snapshot_days and run `quorumshift "
            "install`. `quorumshift manual recovery#snapshots` lists the servers that have them"
        )
    if options.save:
        tell("Saving a snapshot...")
        saved = save_leader_snapshot(service, Occasion.MANUAL)
        text = f"Saved {saved.location} ({saved.size:,} bytes)."
        put(options.output, list_snapshots([saved]), lambda: text)
        return ExitCode.OK
    if (snapshots := fetch_snapshots(service.live)) is None:  # it has printed the reason
        return ExitCode.BROKEN
    listed, command = list_snapshots(snapshots), command_line("recover", options, with_file=True)

    def format_text() -> str:
        text, at = format_all_snapshots(listed, command), fetch_last_test_restore(service.live)
        return text if at is None else f"{text}\n{describe_last_test_restore(at)}"

    put(options.output, listed, format_text)
    return ExitCode.OK
