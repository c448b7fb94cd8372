"""Checks a documented command against its program's argument parser, without running the
command."""

import argparse
import contextlib
import functools
import re
import runpy
import sys
from collections.abc import Callable, Sequence
from fnmatch import fnmatch
from typing import Any

import pytest

from quorumshift.cli.main import COMMANDS, build_parser
from tests.docs.blocks import ROOT
from tests.parts.table import PARTS

CDK_OPTIONS = {
    "bootstrap": set(),
    "deploy": {"--app", "--all"},
    "destroy": {"--app"},
    "diff": {"--app"},
    "synth": set(),
}
"""The CDK CLI's commands and options that the manual uses. The CLI itself comes from npm."""
UNCHECKED_PROGRAMS = {
    *(".", "cd", "curl", "cut", "date", "docker", "export", "git", "gh", "jobs", "jq", "kill"),
    *("done", "for", "while", "./node", "./target/debug/kv", "cargo", "go"),
    *("port()", "port", "}"),  # a shell function, which test_from_a_repository.py runs
    *("mkdir", "openssl", "pip", "pipx", "printenv", "printf", "python3", "pytest", "uv", "vault"),
}
"""Programs whose arguments aren't checked. tests/wheels/test_readme.py runs the README's uses."""


def find_usage_error(words: Sequence[str]) -> str:
    """Return why the program would reject this command, or an empty string if it's valid."""
    program, *rest = words
    if program == "do" or re.match(r"\w+\+?=\(", program):  # a loop's body, or an array assignment
        return find_usage_error(rest) if rest else ""
    name = program.rpartition("/")[2]
    if name in _CHECKS:
        return _CHECKS[name](rest)
    return (
        ""
        if program in UNCHECKED_PROGRAMS
        else f"nothing checks {program!r}; teach tests/docs/programs.py"
    )


def _check_quorumshift(words: list[str]) -> str:
    if words[0] in ("--help", "--version") or words[0] == "COMMAND":
        return ""
    if words[0] not in COMMANDS:
        return f"there is no command {words[0]!r}"
    return _capture_parse_error(lambda: _parse_strictly(words))


def _parse_strictly(words: list[str]) -> None:
    _, unknown = build_parser(words[0]).parse_known_args(words)
    if unknown:
        raise ValueError(f"unknown: {unknown}")


def _check_make(words: list[str]) -> str:
    target, *variables = words
    recipes = dict(
        re.findall(r"^([\w-]+):.*\n((?:\t.*\n)+)", (ROOT / "Makefile").read_text(), re.M)
    )
    if target not in recipes:
        return f"there is no target {target!r}"
    for variable in variables:
        name, _, value = variable.partition("=")
        if name == "PART" and "$(PART)" in recipes[target]:
            return "" if set(value.split()) <= set(PARTS) else f"there is no part {value!r}"
        if name != "ARGS" or "$(ARGS)" not in recipes[target]:
            return f"{target} takes no {name}"
        (words,) = _split_arguments(value)
        if "quorumshift rehearse" in recipes[target]:
            return _check_quorumshift(["rehearse", *words])
        if module := re.search(r"python -m (\S+) \$\(ARGS\)", recipes[target]):
            return _check_python_module(module[1], words)
    return ""


def _split_arguments(text: str) -> list[list[str]]:
    from tests.docs.blocks import split_commands

    return list(split_commands(text)) or [[]]


class _Parsed(BaseException):
    """Stops a program as soon as it has parsed its options."""


def _check_python_module(name: str, words: list[str]) -> str:
    """Run a module as ``python -m`` would, but only until it has parsed its options."""
    parse = argparse.ArgumentParser.parse_args

    def parse_and_leave(self: argparse.ArgumentParser, *_: Any) -> None:
        parse(self, words)
        raise _Parsed

    sys.modules.pop(f"{name}.__main__", None)  # runpy warns if the module is already imported
    with pytest.MonkeyPatch.context() as patched:
        patched.setattr(argparse.ArgumentParser, "parse_args", parse_and_leave)
        return _capture_parse_error(lambda: runpy.run_module(name, run_name="__main__"))


def _capture_parse_error(parse: Callable[[], Any]) -> str:
    """Call a parser, which may try to exit, and return its error or an empty string."""
    try:
        with contextlib.suppress(_Parsed):
            parse()
    except SystemExit as exit:
        return "" if exit.code in (0, None) else "its parser refuses it"
    except ValueError as error:
        return str(error)
    return ""


@functools.cache
def _load_aws_services() -> Any:
    from awscli.clidriver import create_clidriver

    return create_clidriver()._get_command_table()


def _check_aws(words: list[str]) -> str:
    if words == ["login"]:  # only in version 2 of the AWS CLI, and not an API call
        return ""
    service, operation, *rest = words
    if service not in _load_aws_services():
        return f"AWS's command knows no {service!r}"
    operations = _load_aws_services()[service]._get_command_table()
    if operation not in operations:
        return f"{service} has no {operation!r}"
    valid_options = {"query", "output", "region", "profile", *operations[operation].arg_table}
    options = {word[2:] for word in rest if word.startswith("--")}
    return (
        ""
        if options <= valid_options
        else f"{service} {operation} has no {options - valid_options}"
    )


def _check_npx(words: list[str]) -> str:
    package, *rest = words
    verb = next((word for word in rest if word in CDK_OPTIONS), "")
    options = {word for word in rest if word.startswith("--")}
    if package != "aws-cdk" or not verb or not options <= CDK_OPTIONS[verb]:
        return f"{' '.join(words)} is not among what the pages use of the CDK"
    return ""


def _check_servers(names: list[str]) -> str:
    cases = re.findall(r"^    ([\w.-]+\*?)\)", (ROOT / "scripts/servers.sh").read_text(), re.M)
    unknown = [name for name in names if not any(fnmatch(name, case) for case in cases)]
    return f"servers.sh can't install {unknown}" if unknown else ""


_CHECKS = {
    "servers.sh": _check_servers,
    "quorumshift": _check_quorumshift,
    "make": _check_make,
    "python": lambda words: _check_python_module(words[1], words[2:]),  # always with -m
    "aws": _check_aws,
    "npx": _check_npx,
}
