"""``quorumshift report``: a deployment as one page that can be kept and sent."""

from __future__ import annotations

import argparse
import time
from pathlib import Path
from typing import Any

from quorumshift.cli.errors import ExitCode, say
from quorumshift.cli.service import Service, add_execution, add_options, explained, put
from quorumshift.domain.errors import QuorumshiftError
from quorumshift.report.findings import table

WRITTEN = 0


def add_to(verb: Any) -> None:
    """Add what the verb does, and its options."""
    verb.description = (
        "Write what happened in a deployment as one HTML file: move through time, and see the "
        "traffic, the Raft cluster, the path of the votes, and what each hook found."
    )
    verb.epilog = (
        "exit codes: 0 written; 1 AWS could not be asked, or the file could not be written; 2 bad "
        "usage."
    )
    add_execution(verb)
    verb.add_argument(
        "-o",
        "--file",
        type=Path,
        metavar="FILE",
        help="where to write it (default: the execution's name with .html, in this folder)",
    )
    verb.add_argument(
        "--share",
        action="store_true",
        help="leave out account ids, addresses, and who asked for the deployment",
    )
    add_options(verb)
    verb.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Write it; return the exit code."""
    return explained("report", options, lambda service: _run(service, options))


def _run(service: Service, options: argparse.Namespace) -> int:
    from quorumshift.report.web.page import as_html
    from quorumshift.report.web.reading import read_page_model
    from quorumshift.report.web.sharing import shared

    execution = service.execution(options.execution)
    policy = service.configuration.raft.policy
    story = read_page_model(service.executions, service.handover_histories, execution.id, policy)
    document = story.whole(execution, time.time())
    if document["tasks"] and not options.share:
        revision = str(table(story.document, "revision").get("to") or "")
        document["tasks"] = _with_logs(service, revision, document["tasks"])
    if options.share:
        document = shared(document)
    file = options.file or Path(f"{document['execution']}.html")
    try:
        file.write_text(as_html(document), encoding="utf-8")
    except OSError as error:
        return say("report", f"cannot write {file}: {error.strerror}", ExitCode.BROKEN)
    written = {"file": str(file), "execution": execution.name, "ending": document["ending"]}
    put(options.output, written, lambda: f"{document['title']}: {file}")
    return WRITTEN


def _with_logs(
    service: Service, revision: str, tasks: list[dict[str, Any]]
) -> list[dict[str, Any]]:
    """The tasks of this revision, with what each of them wrote. Whoever may not read it gets the
    rest of the report."""
    from quorumshift.adapters.aws.account import readable_errors

    try:
        with readable_errors(service.names):
            logs = service.task_logs(revision)
            return [{**one, "log": logs.last(one["task"])} for one in tasks]
    except QuorumshiftError as error:
        return [{**one, "log": f"(its log could not be read: {error})"} for one in tasks]
