"""``quorumshift complete``: what a shell needs to complete verbs and options."""

from __future__ import annotations

import argparse
from pathlib import Path
from typing import Any

from quorumshift.cli.output import put_out

WRITTEN = 0
_SHELLS = ("bash", "zsh", "tcsh")


def add_to(verb: Any) -> None:
    """Add what the verb does, and its options."""
    verb.description = (
        "Write a script with which your shell completes verbs, options and their values. For bash, "
        "add this line to ~/.bashrc: source <(quorumshift complete bash)"
    )
    verb.epilog = "exit codes: 0 written; 2 bad usage."
    verb.add_argument("shell", choices=_SHELLS, help="your shell")
    verb.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Write the script; return the exit code."""
    import shtab

    from quorumshift.cli.main import parser

    every = parser()
    for action in _actions(every):
        if action.type is Path:
            vars(action)["complete"] = shtab.FILE
    put_out(shtab.complete(every, options.shell))
    return WRITTEN


def _actions(parser: argparse.ArgumentParser) -> list[argparse.Action]:
    """Those of a parser and of the verbs below it."""
    found = list(parser._actions)
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            found += [one for verb in action.choices.values() for one in _actions(verb)]
    return found
