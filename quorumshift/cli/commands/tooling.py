"""``quorumshift schema`` and ``complete``: describe the command line to scripts and shells."""

import argparse
from pathlib import Path
from typing import Any

from quorumshift.cli.documents import DOCUMENTS
from quorumshift.cli.errors import ExitCode, report_exit
from quorumshift.cli.output import print_result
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
    command_names = (*DOCUMENTS, REHEARSE)
    command.add_argument(
        "of",
        choices=command_names,
        metavar="COMMAND",
        help=f"the command whose schema to print: {', '.join(command_names)}",
    )
    command.set_defaults(run=_print_schema)


def _print_schema(options: argparse.Namespace) -> int:
    """Print the JSON Schema of a command's output, and return the exit code.

    Only ``rehearse`` can lack a schema, because it comes from an optional package.
    """
    from quorumshift.cli.json_schema import build_schema
    from quorumshift.cli.missing_extras import why_no_rehearsals

    output_type = DOCUMENTS.get(options.of) or find_plugin_output_type(options.of)
    if output_type is None:
        return report_exit("schema", why_no_rehearsals(), ExitCode.USAGE)
    print_result(as_json(build_schema(options.of, output_type)))
    return ExitCode.OK


def find_plugin_output_type(command: str) -> Any:
    """Return the type of the JSON output of a command from another package, such as ``rehearse``,
    or ``None`` if that package isn't installed.

    Such a command sets its parser's ``document`` default to a function that returns the type.
    """
    from quorumshift.cli.main import build_parser

    get_output_type = vars(build_parser(command).parse_args([command])).get("document")
    return get_output_type() if get_output_type else None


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
    command.set_defaults(run=_print_completion_script)


def _print_completion_script(options: argparse.Namespace) -> int:
    """Print the shell's completion script, in which path options complete to file names."""
    import shtab

    from quorumshift.cli.main import build_parser

    full_parser = build_parser()
    for action in _list_actions(full_parser):
        if action.type is Path:
            vars(action)["complete"] = shtab.FILE
    print_result(shtab.complete(full_parser, options.shell))
    return ExitCode.OK


def _list_actions(parser: argparse.ArgumentParser) -> list[argparse.Action]:
    """List the actions of a parser and of its subcommands."""
    actions = list(parser._actions)
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            actions += [
                subaction
                for command in action.choices.values()
                for subaction in _list_actions(command)
            ]
    return actions
