"""The command ``quorumshift``.

Only what the chosen verb needs is imported, so that ``--help`` answers at once.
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
VERBS = {
    "init": "write a first quorumshift.toml, for a new service or one that runs",
    "doctor": "check everything that a deployment needs, and say how to fix it",
    "deploy": "deploy an image, a commit or a task definition, and follow it",
    "status": "show what serves, the deployment under way, and the cluster",
    "watch": "follow a deployment to its end",
    "report": "write what happened in a deployment as one HTML page",
    "approve": "let a deployment go on that waits for an approval",
    "reject": "roll back a deployment that waits for an approval",
    "verify": "run the Raft check of every deployment now",
    "stop": "stop a deployment and roll it back, wherever it stands",
    "rollback": "deploy the previous revision, or another one, again",
    "replace": "replace one node, without a deployment",
    "recover": "plan the recovery of a lost quorum, ask twice, and carry it out",
    "history": "list the last deployments and how each ended",
    "plan": "show each step of a handover, and what a node's death would do",
    "probe": "find out how ECS behaves in your account where AWS does not say it",
    "raft": "test whether a Raft of your own can be handed over",
    "synth": "write the CloudFormation templates",
    "package": "write the packages for Lambda",
    "schema": "print the JSON Schema of what a verb prints as JSON",
    "complete": "have your shell complete verbs and options",
    REHEARSE: "run a whole deployment on this machine, under load",
}
"""What each verb does, in the order in which a person needs them. All but ``rehearse`` are modules
of :mod:`quorumshift.cli.commands`."""
_ELSEWHERE = {
    "abort": "stop",
    "apply": "deploy",
    "cancel": "stop",
    "diff": "plan",
    "logs": "report",
    "promote": "approve",
    "undo": "rollback",
    "wait": "watch",
}
"""What other tools call a verb (Argo Rollouts, ecspresso, Terraform), and what we do."""
_WEAKENING = frozenset(
    {
        *("--confirm", "--ignore-alarms", "--no-approval", "--no-irreversible", "--no-snapshot"),
        *("--now", "--override-freeze", "--replace", "--yes"),
    }
)
"""Options that switch a safeguard off. They are never suggested: a guess is pasted unread."""
_ALL = "`quorumshift --help` lists all verbs"


class Parser(argparse.ArgumentParser):
    """Says what is wrong in one line and exits with 2."""

    def error(self, message: str) -> NoReturn:
        self.exit(ExitCode.USAGE, one_line(f"{self.prog}: {message}") + "\n")


def parser(only: str | None = None) -> argparse.ArgumentParser:
    """The command line; with ``only`` just this verb has its options, as each takes time to
    import."""
    top = Parser(
        prog="quorumshift",
        usage="%(prog)s VERB [options]",
        description="Blue/green deployments on Amazon ECS for services whose tasks form a Raft "
        "cluster.",
        epilog="`quorumshift VERB --help` lists the options and exit codes of a verb.",
        allow_abbrev=False,
    )
    top.add_argument("--version", action="store_true", help="show the version and exit")
    verbs = top.add_subparsers(title="verbs", dest="verb", metavar="VERB", parser_class=Parser)
    for verb, does in VERBS.items():
        added = verbs.add_parser(
            verb, prog=f"quorumshift {verb}", help=does, description=does, allow_abbrev=False
        )
        if only in (None, verb) and (add := _adds(verb)):
            add(added)
    return top


def main(arguments: Sequence[str] | None = None) -> int:
    """Run one command and return its exit code."""
    given = sys.argv[1:] if arguments is None else list(arguments)
    if given[:1] == ["continue"]:  # AWS's word for it, with both engines
        given[0] = "approve"
    verb = given[0] if given else ""
    if verb == "--version":
        from importlib.metadata import version  # reading it takes time

        put_out(f"quorumshift {version('quorumshift')}")
        return ExitCode.DEPLOYED
    if verb not in VERBS and verb not in ("-h", "--help"):
        print(one_line(f"quorumshift: {_no_verb(verb)}"), file=sys.stderr, flush=True)
        return ExitCode.USAGE
    if verb == REHEARSE and _adds(REHEARSE) is None:
        from quorumshift.cli.installation import why_no_rehearsals

        return say(REHEARSE, why_no_rehearsals(), ExitCode.USAGE)
    top = parser(verb)
    options, unknown = top.parse_known_args(given)
    if unknown:
        return say(verb, _no_option(verb, unknown[0], _options(top, verb)), ExitCode.USAGE)
    return int(options.run(options))


def _adds(verb: str) -> Any:
    """What adds a verb's description and options to its parser; nothing if it is not installed."""
    if verb != REHEARSE:
        return import_module(f"quorumshift.cli.commands.{verb}").add_to
    from quorumshift.cli.installation import why_no_rehearsals

    return None if why_no_rehearsals() else import_module("quorumshift_rehearsal.verb").add_to


def _options(top: argparse.ArgumentParser, verb: str) -> list[str]:
    (verbs,) = (one for one in top._actions if isinstance(one, argparse._SubParsersAction))
    return [text for action in verbs.choices[verb]._actions for text in action.option_strings]


def _no_verb(word: str) -> str:
    if not word:
        return f"name a verb, as in `quorumshift doctor`. {_ALL}"
    if word.startswith("-"):
        return f"name a verb before {word}, as in `quorumshift status {word}`. {_ALL}"
    return f"there is no verb {word!r}.{_nearest(_ELSEWHERE.get(word, word), VERBS)} {_ALL}"


def _no_option(verb: str, word: str, known: Iterable[str]) -> str:
    every = f"`quorumshift {verb} --help` lists all options"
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
