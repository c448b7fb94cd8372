"""Parses the ``quorumshift`` command line, and runs the chosen command.

Only that command's modules are imported, so that ``--help`` responds quickly.
"""

import argparse
import re
import sys
from collections.abc import Iterable, Sequence
from importlib import import_module
from typing import Any, NoReturn

from quorumshift.cli.errors import ExitCode, report_exit
from quorumshift.cli.output import configure_output_encoding, print_result
from quorumshift.domain.text import one_line
from quorumshift.report.wrapping import wrap_for_terminal

REHEARSE = "rehearse"
COMMAND_GROUPS = {
    "set up": {
        "selftest": "test the guard or a blue/green engine in your AWS account",
        "init": "create a quorumshift.toml for a new or existing cluster",
        "doctor": "check the prerequisites for a deployment, and suggest fixes",
        "install": "create or update a blue/green service or a guard",
        "uninstall": "unlock all tasks and delete the stacks",
        "user": "create or rotate the secret of an etcd user",
        "policy": "print an IAM policy for installation, on-call or self-tests",
    },
    "inspect": {
        "list": "list the pipelines, guards and unguarded clusters",
        "status": "show the quorum, the nodes, and what to do next",
        "logs": "print the tasks' logs, merged by time",
        "watch": "follow a deployment until it finishes",
        "plan": "preview a deployment's steps and the effect of a node failure",
        "verify": "check whether the cluster is healthy enough to deploy",
        "history": "list recent deployments and their results",
        "report": "save a deployment report as an HTML file",
        "manual": "print a page of the manual, such as the runbook",
    },
    "deploy": {
        "deploy": "deploy an image, a commit or a task definition",
        "wait": "run your own deployment command and wait for the result",
        "approve": "approve a deployment that is waiting for approval",
        "reject": "reject a deployment that is waiting for approval",
        "pause": "pause a rolling deployment before the next node",
        "resume": "continue a held or paused deployment, or undo `unlock`",
    },
    "undo and repair": {
        "stop": "stop a deployment and roll it back",
        "rollback": "redeploy the previous version or an earlier one",
        "replace": "replace one node with a new task",
        "unlock": "override the guard so that ECS can stop the given nodes",
        "snapshot": "list the snapshots, or save one now",
        "recover": "recover a lost quorum, or restore a snapshot",
    },
    "test and build": {
        REHEARSE: "simulate a complete deployment locally, under load",
        "raft": "check your own server, or update its Go or Rust package",
        "probe": "test undocumented ECS behaviour in your AWS account",
        "synth": "generate CloudFormation templates or a Terraform module",
        "package": "build the Lambda deployment packages",
        "schema": "print the JSON Schema for a command's JSON output",
        "complete": "print a shell completion script",
    },
}
"""The headings in ``--help``, each with its commands and their summaries."""
COMMANDS = {
    name: summary for commands in COMMAND_GROUPS.values() for name, summary in commands.items()
}
_INTRODUCTION = """\
Deploy consensus clusters on Amazon ECS without losing quorum.

For blue/green deployments, create a pipeline. It starts new tasks, and hands
the Raft votes over to them before the old tasks stop. For example, to
configure a new etcd service and read how to deploy it:
    quorumshift init --server etcd
    quorumshift manual blue-green/getting-started

For rolling deployments, install the guard. It locks each voting node with ECS
task scale-in protection, and unlocks one at a time during a deployment.
For example, to guard services node-1 to node-3 in the ECS cluster named main:
    quorumshift init --from-service main/node-1,node-2,node-3
    quorumshift install
    quorumshift status"""
_SHARED_MODULES = {
    "approval": ("approve", "reject"),
    "build": ("synth", "package"),
    "history": ("history", "report"),
    "install": ("install", "uninstall"),
    "status": ("status", "verify"),
    "tooling": ("schema", "complete"),
    "undo": ("stop", "rollback"),
}
"""Module of :mod:`quorumshift.cli.commands` → the commands that it defines, each with a function
``add_NAME``. Every other command has a module of its own name, with a function ``add_to``."""
_GUARD_COMMANDS = {
    "pause": ("overrule", "add_pause"),
    "resume": ("resume", "add_to"),
    "unlock": ("overrule", "add_unlock"),
    "wait": ("wait", "add_to"),
}
"""Command → the module of the guard's ``cli`` package, and the function that defines it."""
_EQUIVALENT_COMMANDS = {
    "abort": "stop",
    "apply": "deploy",
    "backup": "snapshot",
    "cancel": "stop",
    "continue": "approve",
    "destroy": "uninstall",
    "diff": "plan",
    "tail": "logs",
    "promote": "approve",
    "undo": "rollback",
}
"""A command of other tools (Argo Rollouts, the AWS CLI, ecspresso, Terraform) → our equivalent."""
_UNSAFE_OPTIONS = frozenset(
    {
        *("--accept-cluster", "--allow-degraded", "--allow-downgrade", "--clean", "--confirm"),
        *("--delete-service", "--force", "--ignore-alarms", "--ignore-firing-alarms"),
        *("--no-approval", "--no-bake", "--no-irreversible", "--no-snapshot", "--now"),
        *("--override-freeze", "--overwrite", "--replace", "--skip", "--skip-check"),
        *("--skip-pre-deploy", "--skip-queue", "--yes", "--accept-data-loss", "--without-lock"),
    }
)
"""Options that delete something or turn off a safeguard. They're never suggested, since people
paste suggestions without reading them."""
_HELP_HINT = "Run `quorumshift --help` to list all commands"
_ECS_DEPLOYMENT_ID = re.compile(r"(?=.*[A-Z])[\w-]{21}")
"""Such an ID may begin with a hyphen. The capital letter distinguishes it from every option."""


class Parser(argparse.ArgumentParser):
    """Reports a usage error in one line, and exits with 2."""

    def error(self, message: str) -> NoReturn:
        self.exit(
            ExitCode.USAGE,
            wrap_for_terminal(one_line(f"{self.prog}: {message}"), sys.stderr) + "\n",
        )

    def _parse_optional(self, arg_string: str) -> Any:
        """Treat an ECS deployment ID as a value, even if it begins with a hyphen."""
        if _ECS_DEPLOYMENT_ID.fullmatch(arg_string):
            return None
        return super()._parse_optional(arg_string)


class _TopParser(Parser):
    """Lists the commands in groups, which argparse can't do."""

    def format_help(self, formatter: argparse.HelpFormatter | None = None) -> str:
        sections = (
            "\n".join(
                (f"{heading}:", *(f"    {name:<11}{summary}" for name, summary in commands.items()))
            )
            for heading, commands in COMMAND_GROUPS.items()
        )
        return "\n\n".join(
            (f"{self.format_usage()}\n{self.description}", *sections, f"{self.epilog}\n")
        )


def build_parser(only: str | None = None) -> argparse.ArgumentParser:
    """Build the parser. With ``only``, just that command is imported and gets its options."""
    top_parser = _TopParser(
        prog="quorumshift",
        usage="%(prog)s COMMAND [options]",
        description=_INTRODUCTION,
        epilog="`quorumshift COMMAND --help` lists the options and exit codes of a command.\n"
        "`quorumshift --version` shows the version.",
        allow_abbrev=False,
    )
    top_parser.add_argument("--version", action="store_true", help="show the version and exit")
    commands = top_parser.add_subparsers(
        title="commands", dest="verb", metavar="COMMAND", parser_class=Parser
    )
    for command, summary in COMMANDS.items():
        command_parser = commands.add_parser(
            command,
            prog=f"quorumshift {command}",
            help=summary,
            description=summary,
            allow_abbrev=False,
        )
        if only in (None, command) and (add_options := _import_option_adder(command)):
            add_options(command_parser)
            _ignore_case_of_choices(command_parser)
    return top_parser


def _ignore_case_of_choices(command: argparse.ArgumentParser) -> None:
    """Make each option's choices case-insensitive, as they are in the configuration file."""
    for action in command._actions:
        if action.choices and action.type is None:
            spellings = {str(choice).lower(): choice for choice in action.choices}
            action.type = lambda word, choices=spellings: choices.get(word.lower(), word)


def main(arguments: Sequence[str] | None = None) -> int:
    """Run one command and return its exit code."""
    configure_output_encoding()
    argv = sys.argv[1:] if arguments is None else list(arguments)
    command = argv[0] if argv else ""
    if command == "--version":
        from importlib.metadata import version  # reading it takes time

        print_result(f"quorumshift {version('quorumshift')}")
        return ExitCode.DEPLOYED  # 0, the same as OK
    if command not in COMMANDS and command not in ("-h", "--help"):
        line = one_line(f"quorumshift: {_explain_unknown_command(command)}")
        print(wrap_for_terminal(line, sys.stderr), file=sys.stderr, flush=True)
        return ExitCode.USAGE
    if command == REHEARSE and _import_option_adder(REHEARSE) is None:
        from quorumshift.cli.missing_extras import why_no_rehearsals

        return report_exit(REHEARSE, why_no_rehearsals(), ExitCode.USAGE)
    top_parser = build_parser(command)
    options, unknown = top_parser.parse_known_args(argv)
    if unknown:
        message = _explain_unknown_argument(command, unknown[0], _list_options(top_parser, command))
        return report_exit(command, message, ExitCode.USAGE)
    options.arguments = argv
    return int(options.run(options))


def _import_option_adder(command: str) -> Any:
    """Import the function that defines a command's options; ``None`` if it is not installed."""
    for module, commands in _SHARED_MODULES.items():
        if command in commands:
            return getattr(import_module(f"quorumshift.cli.commands.{module}"), f"add_{command}")
    if command in _GUARD_COMMANDS:
        from quorumshift import registry

        module, function = _GUARD_COMMANDS[command]
        is_installed = registry.has_guard()
        return getattr(registry.guard_module(f"cli.{module}"), function) if is_installed else None
    if command != REHEARSE:
        return import_module(f"quorumshift.cli.commands.{command}").add_to
    from quorumshift.cli.missing_extras import why_no_rehearsals

    return None if why_no_rehearsals() else import_module("quorumshift_rehearsal.cli").add_to


def _list_options(top_parser: argparse.ArgumentParser, command: str) -> list[str]:
    """Return every option that ``command`` accepts, such as ``--config``."""
    (commands,) = (
        action for action in top_parser._actions if isinstance(action, argparse._SubParsersAction)
    )
    return [
        option for action in commands.choices[command]._actions for option in action.option_strings
    ]


def _explain_unknown_command(word: str) -> str:
    if not word:
        return f"a command is required, such as `quorumshift doctor`. {_HELP_HINT}"
    if word.startswith("-"):
        return f"put the command before {word}, as in `quorumshift status {word}`. {_HELP_HINT}"
    suggestion = _suggest_closest(_EQUIVALENT_COMMANDS.get(word, word), COMMANDS)
    return f"unknown command {word!r}.{suggestion} {_HELP_HINT}"


def _explain_unknown_argument(command: str, word: str, valid_options: Iterable[str]) -> str:
    help_hint = f"Run `quorumshift {command} --help` to list all options"
    if not word.startswith("-"):
        return f"unexpected argument {word!r}. {help_hint}"
    option = word.partition("=")[0]
    return f"unknown option {option}.{_suggest_closest(option, valid_options)} {help_hint}"


def _suggest_closest(word: str, candidates: Iterable[str]) -> str:
    """Return a "Did you mean" sentence, or an empty string if there's no close and safe match."""
    from difflib import get_close_matches

    # Compare without the dashes, which make all options look alike.
    by_bare_name = {name.lstrip("-"): name for name in candidates}
    matches = [by_bare_name[name] for name in get_close_matches(word.lstrip("-"), by_bare_name, 1)]
    return f" Did you mean {matches[0]}?" if matches and matches[0] not in _UNSAFE_OPTIONS else ""


if __name__ == "__main__":
    sys.exit(main())
