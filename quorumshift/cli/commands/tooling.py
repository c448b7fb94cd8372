"""``quorumshift schema`` and ``complete``: describe the command line to scripts and shells."""

from __future__ import annotations

import argparse
from pathlib import Path
from typing import Any

from quorumshift.cli.documents import DOCUMENTS, schema
from quorumshift.cli.errors import ExitCode, report_exit
from quorumshift.cli.output import put_out
from quorumshift.domain.text import as_json


def add_schema(command: Any) -> None:
    """Define ``quorumshift schema``."""
    from quorumshift.cli.main import REHEARSE

    command.description = (
        "Print the JSON Schema (draft 2020-12) for a command's --output json result, for use in "
        "scripts and editors. Pass `actions` to get the schema for `history --actions`. This "
        "command doesn't call AWS."
    )
    command.epilog = "exit codes: 0 success; 2 bad usage."
    known = (*DOCUMENTS, REHEARSE)
    command.add_argument(
        "of",
        choices=known,
        metavar="COMMAND",
        help=f"the command whose schema to print: {', '.join(known)}",
    )
    command.set_defaults(run=_schema)


def _schema(options: argparse.Namespace) -> int:
    from quorumshift.cli.installation import why_no_rehearsals

    document = DOCUMENTS.get(options.of) or document_of_another(options.of)
    if document is None:
        return report_exit("schema", why_no_rehearsals(), ExitCode.USAGE)
    put_out(as_json(schema(options.of, document)))
    return ExitCode.OK


def document_of_another(command: str) -> Any:
    """The type of what a command of another distribution prints, as its parser names it. ``None``:
    it is not installed."""
    from quorumshift.cli.main import parser

    added = vars(parser(command).parse_args([command])).get("document")
    return added() if added else None


def add_complete(command: Any) -> None:
    """Define ``quorumshift complete``."""
    command.description = (
        "Print a shell completion script for commands, options and option values. For example, to "
        "enable completion in bash, add `source <(quorumshift complete bash)` to ~/.bashrc."
    )
    command.epilog = "exit codes: 0 success; 2 bad usage."
    command.add_argument(
        "shell", choices=("bash", "zsh", "tcsh"), help="the shell to generate the script for"
    )
    command.set_defaults(run=_complete)


def _complete(options: argparse.Namespace) -> int:
    import shtab

    from quorumshift.cli.main import parser

    every = parser()
    for action in _actions(every):
        if action.type is Path:
            vars(action)["complete"] = shtab.FILE
    put_out(shtab.complete(every, options.shell))
    return ExitCode.OK


def _actions(parser: argparse.ArgumentParser) -> list[argparse.Action]:
    """List the actions of a parser and of its subcommands."""
    found = list(parser._actions)
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            found += [one for command in action.choices.values() for one in _actions(command)]
    return found
