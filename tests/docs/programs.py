"""Whether a program takes the words of a command: asked of its own parser, without running it."""

from __future__ import annotations

import argparse
import contextlib
import functools
import re
import runpy
import sys
from collections.abc import Callable, Sequence
from typing import Any

import pytest

from quorumshift.cli.main import COMMANDS, build_parser
from tests.docs.blocks import ROOT
from tests.parts.table import PARTS

CDK = {
    "bootstrap": set(),
    "deploy": {"--app", "--all"},
    "destroy": {"--app"},
    "diff": {"--app"},
}
"""What the pages use of the CDK's own command, which comes from npm."""
PLAIN = {
    *(".", "cd", "curl", "date", "docker", "export", "git", "gh", "jq", "kill"),
    *("done", "for", "./target/debug/kv"),
    *("mkdir", "openssl", "pip", "pipx", "printenv", "python3", "pytest", "uv", "vault"),
}
"""Anybody's programs. What the README does with them is run: tests/wheels/test_readme.py."""


def refusal(words: Sequence[str]) -> str:
    """Why the program would not take these words; empty if it would."""
    program, *rest = words
    if program == "do" or re.match(r"\w+\+?=\(", program):  # a loop's body, or an array assignment
        return refusal(rest) if rest else ""
    name = program.rpartition("/")[2]
    if name in _CHECKS:
        return _CHECKS[name](rest)
    return "" if program in PLAIN else f"nothing checks {program!r}; teach tests/docs/programs.py"


def _quorumshift(words: list[str]) -> str:
    if words[0] in ("--help", "--version") or words[0] == "COMMAND":
        return ""
    if words[0] not in COMMANDS:
        return f"there is no command {words[0]!r}"
    return _parsed(lambda: _without_unknown(words))


def _without_unknown(words: list[str]) -> None:
    _, unknown = build_parser(words[0]).parse_known_args(words)
    if unknown:
        raise ValueError(f"unknown: {unknown}")


def _make(words: list[str]) -> str:
    target, *variables = words
    recipes = dict(
        re.findall(r"^([\w-]+):.*\n((?:\t.*\n)+)", (ROOT / "Makefile").read_text(), re.M)
    )
    if target not in recipes:
        return f"there is no target {target!r}"
    for variable in variables:
        name, _, given = variable.partition("=")
        if name == "PART" and "$(PART)" in recipes[target]:
            return "" if set(given.split()) <= set(PARTS) else f"there is no part {given!r}"
        if name != "ARGS" or "$(ARGS)" not in recipes[target]:
            return f"{target} takes no {name}"
        (words,) = _split(given)
        if "quorumshift rehearse" in recipes[target]:
            return _quorumshift(["rehearse", *words])
        if module := re.search(r"python -m (\S+) \$\(ARGS\)", recipes[target]):
            return _module(module[1], words)
    return ""


def _split(given: str) -> list[list[str]]:
    from tests.docs.blocks import commands

    return list(commands(given)) or [[]]


class _Parsed(BaseException):
    """The program got as far as to have read its options."""


def _module(name: str, words: list[str]) -> str:
    """A module that is a program: run until it has parsed its options."""
    parse = argparse.ArgumentParser.parse_args

    def parse_and_leave(self: argparse.ArgumentParser, *_: Any) -> None:
        parse(self, words)
        raise _Parsed

    sys.modules.pop(f"{name}.__main__", None)  # runpy warns of one that is imported already
    with pytest.MonkeyPatch.context() as patched:
        patched.setattr(argparse.ArgumentParser, "parse_args", parse_and_leave)
        return _parsed(lambda: runpy.run_module(name, run_name="__main__"))


def _parsed(parse: Callable[[], Any]) -> str:
    """What a parser says, which ends the process when something is wrong."""
    try:
        with contextlib.suppress(_Parsed):
            parse()
    except SystemExit as exit:
        return "" if exit.code in (0, None) else "its parser refuses it"
    except ValueError as error:
        return str(error)
    return ""


@functools.cache
def _aws_services() -> Any:
    from awscli.clidriver import create_clidriver

    return create_clidriver()._get_command_table()


def _aws(words: list[str]) -> str:
    if words == ["login"]:  # of version 2 of the AWS CLI; it is no call of an API
        return ""
    service, operation, *rest = words
    if service not in _aws_services():
        return f"AWS's command knows no {service!r}"
    operations = _aws_services()[service]._get_command_table()
    if operation not in operations:
        return f"{service} has no {operation!r}"
    known = {"query", "output", "region", "profile", *operations[operation].arg_table}
    options = {word[2:] for word in rest if word.startswith("--")}
    return "" if options <= known else f"{service} {operation} has no {options - known}"


def _npx(words: list[str]) -> str:
    package, *rest = words
    verb = next((word for word in rest if word in CDK), "")
    options = {word for word in rest if word.startswith("--")}
    if package != "aws-cdk" or not verb or not options <= CDK[verb]:
        return f"{' '.join(words)} is not among what the pages use of the CDK"
    return ""


_CHECKS = {"quorumshift": _quorumshift, "make": _make, "aws": _aws, "npx": _npx}
