"""The command ``quorumshift``.

Only what the chosen command needs is imported, so that ``--help`` answers at once.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Iterable, Sequence
from importlib import import_module
from typing import Any, NoReturn

from quorumshift.cli.errors import ExitCode, say
from quorumshift.cli.output import put_out
from quorumshift.domain.text import one_line

REHEARSE = "rehearse"
COMMANDS = {
    "init": "write a first quorumshift.toml, for a new service or one that runs",
    "doctor": "check everything that a deployment needs, and say how to fix it",
    "install": "put the guard of rolling deployments into your account, or upgrade it",
    "deploy": "deploy an image, a commit or a task definition, and follow it",
    "list": "show the guards of a region, and the clusters that have none",
    "status": "show what serves, the running deployment, and the cluster",
    "watch": "follow a deployment to its end",
    "wait": "run your own deployment, and end with the guard's verdict",
    "report": "write what happened in a deployment as one HTML page",
    "approve": "approve a waiting deployment",
    "reject": "roll back a deployment that waits for an approval",
    "verify": "run the Raft check of every deployment now",
    "stop": "stop a deployment and roll it back, at any stage",
    "pause": "stop a rolling deployment before its next node",
    "unlock": "overrule the guard, and let ECS stop some nodes",
    "resume": "go on after a hold, a pause or an unlock",
    "rollback": "deploy the previous revision, or another one, again",
    "replace": "replace one node, without a deployment",
    "recover": "plan the recovery of a lost quorum, ask twice, and carry it out",
    "history": "list the last deployments and how each ended",
    "plan": "show each step of a handover, and what losing a node would do",
    "uninstall": "remove the guard, and release its locks",
    "probe": "test ECS's undocumented behaviour in your account",
    "raft": "test whether a Raft of your own can be handed over",
    "synth": "write the CloudFormation templates",
    "package": "write the packages for Lambda",
    "schema": "print the JSON Schema of what a command prints as JSON",
    "complete": "have your shell complete commands and options",
    REHEARSE: "run a whole deployment on this machine, under load",
}
"""The summary of each command, in the order in which an operator needs them."""
_SHARED_MODULES = {
    "approval": ("approve", "reject"),
    "build": ("synth", "package"),
    "install": ("install", "uninstall"),
    "overrule": ("unlock", "pause"),
    "status": ("status", "verify", "history", "report"),
    "tooling": ("schema", "complete"),
    "undo": ("stop", "rollback"),
}
"""Module of :mod:`quorumshift.cli.commands` → the commands that it defines, each with a function
``add_NAME``. Every other command has a module of its own name, with a function ``add_to``."""
_ELSEWHERE = {
    "abort": "stop",
    "apply": "deploy",
    "cancel": "stop",
    "destroy": "uninstall",
    "diff": "plan",
    "logs": "report",
    "promote": "approve",
    "undo": "rollback",
}
"""A command of other tools (Argo Rollouts, ecspresso, Terraform) → our equivalent."""
_WEAKENING = frozenset(
    {
        *("--confirm", "--ignore-alarms", "--no-approval", "--no-irreversible", "--no-snapshot"),
        *("--now", "--override-freeze", "--replace", "--skip", "--skip-check", "--yes"),
    }
)
"""Options that switch a safeguard off. They are never suggested: a guess is pasted unread."""
_ALL = "`quorumshift --help` lists all commands"


class Parser(argparse.ArgumentParser):
    """Reports a usage error in one line, and exits with 2."""

    def error(self, message: str) -> NoReturn:
        self.exit(ExitCode.USAGE, one_line(f"{self.prog}: {message}") + "\n")


class _CommandList(argparse.HelpFormatter):
    """argparse forgets the indentation of the commands when it sizes their column."""

    def format_help(self) -> str:
        self._action_max_length = max(self._action_max_length, 4 + max(map(len, COMMANDS)))
        return super().format_help()


def parser(only: str | None = None) -> argparse.ArgumentParser:
    """Build the parser. With ``only``, just that command is imported and gets its options."""
    top = Parser(
        prog="quorumshift",
        usage="%(prog)s COMMAND [options]",
        description="Deployments on Amazon ECS for services whose tasks form a Raft cluster.",
        epilog="`quorumshift COMMAND --help` lists the options and exit codes of a command.",
        allow_abbrev=False,
        formatter_class=_CommandList,
    )
    top.add_argument("--version", action="store_true", help="show the version and exit")
    commands = top.add_subparsers(
        title="commands", dest="verb", metavar="COMMAND", parser_class=Parser
    )
    for command, does in COMMANDS.items():
        added = commands.add_parser(
            command, prog=f"quorumshift {command}", help=does, description=does, allow_abbrev=False
        )
        if only in (None, command) and (add := _adds(command)):
            add(added)
            _ignore_case(added)
    return top


def _ignore_case(command: argparse.ArgumentParser) -> None:
    """Take an option's fixed words in any case, as the configuration does."""
    for action in command._actions:
        if action.choices and action.type is None:
            spellings = {str(one).lower(): one for one in action.choices}
            action.type = lambda word, known=spellings: known.get(word.lower(), word)


def main(arguments: Sequence[str] | None = None) -> int:
    """Run one command and return its exit code."""
    given = sys.argv[1:] if arguments is None else list(arguments)
    if given[:1] == ["continue"]:  # AWS's word for it, with both engines
        given[0] = "approve"
    command = given[0] if given else ""
    if command == "--version":
        from importlib.metadata import version  # reading it takes time

        put_out(f"quorumshift {version('quorumshift')}")
        return ExitCode.DEPLOYED
    if command not in COMMANDS and command not in ("-h", "--help"):
        print(one_line(f"quorumshift: {_no_command(command)}"), file=sys.stderr, flush=True)
        return ExitCode.USAGE
    if command == REHEARSE and _adds(REHEARSE) is None:
        from quorumshift.cli.installation import why_no_rehearsals

        return say(REHEARSE, why_no_rehearsals(), ExitCode.USAGE)
    top = parser(command)
    options, unknown = top.parse_known_args(given)
    if unknown:
        return say(command, _no_option(command, unknown[0], _options(top, command)), ExitCode.USAGE)
    return int(options.run(options))


def _adds(command: str) -> Any:
    """Import the function that defines a command's options; ``None`` if it is not installed."""
    for module, commands in _SHARED_MODULES.items():
        if command in commands:
            return getattr(import_module(f"quorumshift.cli.commands.{module}"), f"add_{command}")
    if command != REHEARSE:
        return import_module(f"quorumshift.cli.commands.{command}").add_to
    from quorumshift.cli.installation import why_no_rehearsals

    return None if why_no_rehearsals() else import_module("quorumshift_rehearsal.verb").add_to


def _options(top: argparse.ArgumentParser, command: str) -> list[str]:
    (commands,) = (one for one in top._actions if isinstance(one, argparse._SubParsersAction))
    return [text for action in commands.choices[command]._actions for text in action.option_strings]


def _no_command(word: str) -> str:
    if not word:
        return f"name a command, as in `quorumshift doctor`. {_ALL}"
    if word.startswith("-"):
        return f"name a command before {word}, as in `quorumshift status {word}`. {_ALL}"
    return f"there is no command {word!r}.{_nearest(_ELSEWHERE.get(word, word), COMMANDS)} {_ALL}"


def _no_option(command: str, word: str, known: Iterable[str]) -> str:
    every = f"`quorumshift {command} --help` lists all options"
    if not word.startswith("-"):
        return f"{word!r} is one word too many. {every}"
    option = word.partition("=")[0]
    return f"there is no option {option}.{_nearest(option, known)} {every}"


def _nearest(word: str, known: Iterable[str]) -> str:
    from difflib import get_close_matches

    found = get_close_matches(word, known, 1)
    return f" Did you mean {found[0]}?" if found and found[0] not in _WEAKENING else ""


if __name__ == "__main__":
    sys.exit(main())
