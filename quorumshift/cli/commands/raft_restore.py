"""``quorumshift raft restore``: loads a snapshot into a server that has no tool for that."""

import argparse
from pathlib import Path
from typing import TYPE_CHECKING, Any

from quorumshift import registry
from quorumshift.cli.errors import ExitCode, report_exit
from quorumshift.cli.output import tell
from quorumshift.domain.errors import InvalidRequest

if TYPE_CHECKING:
    from quorumshift.adapters.access import Access
    from quorumshift.probe.nodes import Nodes


def add_restore_options(command: Any) -> None:
    """Define the options of the ``restore`` action."""
    command.add_argument(
        "--snapshot",
        type=Path,
        metavar="FILE",
        help="for restore, the downloaded snapshot of NATS; `quorumshift recover` prints the steps",
    )
    command.add_argument(
        "--overwrite",
        action="append",
        default=[],
        metavar="ACCOUNT/STREAM",
        help="let restore replace this stream's messages, after saving them to a file; can be "
        "repeated",
    )


def restore(options: argparse.Namespace, nodes: Nodes, access: Access) -> int:
    """Load the snapshot, print what wasn't restored, and return the exit code."""
    if not options.snapshot:
        raise InvalidRequest("restore requires --snapshot FILE")
    problems = registry.server_kind(options.dialect).load_snapshot(options, nodes, access, tell)
    for problem in problems:
        tell(problem)
    if problems:
        return report_exit("raft", "the snapshot was not completely restored", ExitCode.REFUSED)
    return ExitCode.OK
