"""Writes the reference pages from the parser, the configuration's dataclasses and the grants.

``make golden`` runs this; test_reference.py holds that the pages are current.
"""

from __future__ import annotations

import argparse
import ast
import dataclasses
import inspect
import itertools
import json
import os
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

from infra.permissions import callers
from infra.permissions.actions import WITHOUT_RESOURCE
from quorumshift.cli.commands.manual import list_pages, resolve_link
from quorumshift.cli.errors import exit_code_for
from quorumshift.cli.main import build_parser
from quorumshift.config.effects import list_tables
from quorumshift.config.keys import PORT, KeyRule, get_key_fields, resolve_rule
from quorumshift.config.schema import MAX_LIST_ITEMS, MAX_VALUE_CHARACTERS, load_extensions
from quorumshift.doctor.diagnose import list_all_queries
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.messages.execution import ExecutionResult
from quorumshift.domain.releases import FORMAT
from quorumshift.engines.rolling.config import _UNUSED
from quorumshift.files import MAX_FILE_BYTES, MAX_NESTING_LEVELS
from quorumshift.function_specs import FunctionSpec, strip_grant_suffix
from tests.docs.blocks import ROOT
from tests.docs.workflow import readme
from tests.sample import EVERY_SPEC, FUNCTIONS_OF

_MARK = "<!-- Written by make golden, from tests/docs/reference.py. -->"
_COMMON_OPTIONS = ("--output", "--config", "--guard", "--region", "--profile", "--debug")
_COMMON_CODES = re.compile(r"; (1 the command failed|2 bad usage|130 interrupted)(?=[;.])")
_CHARACTERS_OF_A_NAME = re.compile(r"up to (100|255) characters from A-Z")
"""Of a name in AWS. The error states them to the few who exceed them."""
_READS = re.compile(r"\w[\w-]*:(BatchGet|Describe|Get|List)")


def _page(title: str, *parts: str) -> str:
    return "\n\n".join((f"# {title}", _MARK, *filter(None, parts))) + "\n"


def _markdown(text: str) -> str:
    """A docstring or a help text as one line, with links to the pages that it names."""
    line = " ".join(text.replace("``", "`").split())
    return "".join(
        part if part.startswith("`") else _linked(part.replace("<", r"\<").replace("*", r"\*"))
        for part in re.split(r"(`[^`]*`)", line)
    )


def _linked(text: str) -> str:
    def link(named: re.Match[str]) -> str:
        file = list_pages().get(resolve_link(named[0])[0], ROOT / named[0])
        return f"[{file.name}]({os.path.relpath(file, ROOT / 'docs' / 'reference')})"

    return re.sub(r"docs/[\w/-]+\.(?:md|yaml)", link, text)


def _codes(words: Iterable[str]) -> str:
    return ", ".join(f"`{word}`" for word in words)


def command_parsers() -> dict[str, argparse.ArgumentParser]:
    """Command → its parser."""
    (action,) = (
        one for one in build_parser()._actions if isinstance(one, argparse._SubParsersAction)
    )
    return dict(action.choices)


def _option(action: argparse.Action) -> tuple[str, str]:
    """How an option is typed, and what it does."""
    choices = "|".join(map(str, action.choices or ()))
    value = "" if action.nargs == 0 else str(action.metavar or choices or action.dest.upper())
    typed = f"{', '.join(action.option_strings)} {value}".strip()
    does = _markdown((action.help or "") % vars(action))
    return typed, does.replace("listed below", "listed by `--help`")


def commands() -> str:
    """docs/reference/commands.md. An option is explained at the first command that has it."""
    parsers = command_parsers()
    common = [_option(parsers["status"]._option_string_actions[name]) for name in _COMMON_OPTIONS]
    home = dict.fromkeys(common, "common-options")
    exits: dict[str, str] = {}
    parts = []
    for name, command in parsers.items():
        assert command.epilog, f"{name} is not installed; `quorumshift {name}` says why"
        own, shared = [], []
        has_common = set(common) <= set(map(_option, command._actions))
        for action in command._actions:
            if isinstance(action, argparse._HelpAction) or action.help == argparse.SUPPRESS:
                continue
            typed, does = option = _option(action)
            if home.setdefault(option, name) == name:
                own.append(f"- `{typed}`: {does}")
            elif not (has_common and option in common):
                shared.append(f"[`{typed.split()[0].rstrip(',')}`](#{home[option]})")
        if has_common:
            shared.append("[common options](#common-options)")
        also = f"{'Other options' if own else 'Options'}: {', '.join(shared)}." if shared else ""
        # The paragraphs before the last list the rehearsal's faults, which only --help shows.
        codes = _markdown((command.epilog or "").rpartition("\n\n")[2])
        codes = _COMMON_CODES.sub("", codes)
        first = exits.setdefault(codes, name)
        codes = (
            codes[:1].upper() + codes[1:]
            if first == name
            else f"The exit codes are the same as for `{first}`."
        )
        parts += [f"## {name}", _markdown(command.description or ""), "\n".join(own)]
        parts.append(f"{also} {codes}".strip())
    endings = itertools.groupby(sorted(ExecutionResult, key=exit_code_for), exit_code_for)
    return _page(
        "Commands",
        "This page lists every command and its options. For examples, see "
        "[Operations](operations.md). An option that several commands share is described once, "
        "and linked from the other commands. To print the version, run `quorumshift --version`.",
        "Commands write progress to standard error and results to standard output. Like the AWS "
        "CLI, they respect `AWS_ENDPOINT_URL`. With `--output json`, a command prints a single "
        "JSON document, whose format you can look up with [`schema`](#schema). If the command "
        "itself fails, it prints no JSON, so check the exit code before you parse the output.",
        "Every command exits with 1 if it fails with an error, 2 for invalid usage, and 130 if "
        "it's interrupted. Other exit codes are listed under each command. For a deployment, the "
        "exit code corresponds to the `ending` field in the JSON output:",
        "\n".join(f"- {code:d}: {_codes(same)}" for code, same in endings),
        "## Common options",
        "\n".join(f"- `{typed}`: {does}" for typed, does in common),
        *parts,
    )


def docstrings(kind: type[Any]) -> dict[str, str]:
    """Field → the docstring below it."""
    (source,) = ast.parse(inspect.getsource(kind)).body
    assert isinstance(source, ast.ClassDef)
    return {
        ast.unparse(field.target): ast.literal_eval(below.value)
        for field, below in itertools.pairwise(source.body)
        if isinstance(field, ast.AnnAssign) and isinstance(below, ast.Expr)
    }


def _toml(value: Any) -> str:
    if isinstance(value, Mapping):
        return "{" + ", ".join(f"{name} = {_toml(one)}" for name, one in value.items()) + "}"
    return json.dumps(value)


def _default(field: dataclasses.Field[Any]) -> str:
    if field.default_factory is not dataclasses.MISSING:
        return f"default `{_toml(field.default_factory())}`"
    if field.default is dataclasses.MISSING:
        return "required"
    return "" if field.default in ("", None) else f"default `{_toml(field.default)}`"


def _allowed(rule: KeyRule) -> str:
    if _CHARACTERS_OF_A_NAME.match(rule.allowed or ""):
        return ""
    if rule.allowed:
        text = re.sub(r"[,;] or empty$| in Secrets Manager", "", rule.allowed)
        return _markdown(text)
    if rule.most is None or rule == KeyRule(**PORT):
        return ""
    return f"{rule.least:,}\N{EN DASH}{rule.most:,}"


def _keys(table: str, kind: type[Any]) -> Iterator[str]:
    meanings = (docstrings(Policy) if table == "raft" else {}) | docstrings(kind)
    for field in get_key_fields(kind).values():
        assert field.name in meanings, f"{table}.{field.name} needs a docstring below it"
        effect = f"*{field.metadata['effect']}*"
        form = "; ".join(filter(None, (_default(field), _allowed(resolve_rule(field)), effect)))
        meaning = _markdown(meanings[field.name]).replace(r"\*\*", "**")  # keep warnings bold
        yield f"- `{field.name}` ({form}): {meaning}"


def _keys_of_a_guard() -> str:
    """Say which keys belong to which way to deploy, from the rules that refuse the others."""
    engines = dict(load_extensions("deployment"))
    own = engines.pop("rolling").exclusive
    others = {key for engine in engines.values() for key in engine.exclusive}
    others |= {"checks.holds", "checks.when", *" ".join(_UNUSED.values()).split()}
    return (
        'To configure a guard, set `deployment.engine = "rolling"`. The other two engines are '
        "blue/green. The keys listed below apply to only one of these deployment types. If you "
        "guard an existing service, the tasks' settings come from its current task definition, so "
        "keys such as `service.cpu` have no effect.\n\n"
        f"- **Only for a guard:** {_codes(sorted(own))}.\n"
        f"- **Only for blue/green:** {_codes(sorted(others))}."
    )


def configuration() -> str:
    """docs/reference/configuration.md."""
    parts = []
    for table, kind in list_tables():
        heading, _, about = _markdown(inspect.getdoc(kind) or "").partition(": ")
        parts += [f"## {heading}", about[:1].upper() + about[1:], "\n".join(_keys(table, kind))]
    return _page(
        "Configuration",
        "This page lists every key in `quorumshift.toml`, which configures one service. For "
        "complete files, see the [guard example](../guard-example.md) and the "
        "[blue/green tutorial](../blue-green/getting-started.md). The [glossary](glossary.md) "
        "defines terms such as *lock*, *handover* and *bake*.",
        f"Start the file with `format = {FORMAT}`, the "
        "[version of the file format](upgrading.md#versions).",
        "Each key's default and allowed values are shown in parentheses. If no default is shown, "
        "the key is empty or unset by default. For a list or a table, the allowed values apply to "
        "each item. `<name>` stands for your `service.name`, *the stacks* are quorumshift's "
        "CloudFormation stacks, and a *secret* is a secret in AWS Secrets Manager.",
        "The last item in the parentheses is the [effect of editing the key](changes.md) while the "
        "service is running: *safe* at once, applied by the *next deployment*, *checked* against "
        "the serving tasks, or *fixed* at creation.",
        "Whitespace around a value is ignored, and predefined values such as `rolling` aren't "
        "case-sensitive. The container's environment variables and commands are passed on exactly "
        "as you write them, and can total 64 KiB. The one exception is a `{{resolve:…}}` reference "
        "in `[service]`, which CloudFormation expands. Any other value can have up to "
        f"{MAX_VALUE_CHARACTERS:,} characters, and a list can have up to {MAX_LIST_ITEMS:,} items.",
        "This file, like any other that you pass to quorumshift, can be UTF-8 or UTF-16, with or "
        "without a byte-order mark, and can use any line endings. Files are limited to "
        f"{MAX_FILE_BYTES // 2**20} MiB and {MAX_NESTING_LEVELS} levels of nesting.",
        "## Which keys a guard reads",
        _keys_of_a_guard(),
        *parts,
    )


def _actions(actions: Iterable[str]) -> str:
    """Each prefix stands once, before the first of its actions."""
    groups = itertools.groupby(actions, lambda action: action.partition(":")[0])
    return "; ".join(
        _codes([first, *(one.partition(":")[2] for one in rest)]) for _, (first, *rest) in groups
    )


def _needs(needs: callers.CallerPermissions) -> str:
    if needs.note.endswith("prints the whole policy."):
        return needs.note
    others = " and ".join(f"`{name}`" for name in needs.includes)
    includes = f"The permissions for {others}, plus " if others else ""
    return f"{includes}{_actions(needs.list_actions())}.\n\n{needs.note}".strip()


def _commands() -> dict[tuple[str, ...], callers.CallerPermissions]:
    """Add the actions that the doctor's queries declare, unless `status` needs them too."""
    of_status = {
        one
        for names in (("status", "plan"), ("verify",))
        for one in callers.COMMANDS[names].list_actions()
    }
    declared = {action for query in list_all_queries() for action in query.actions} - of_status
    doctor = dataclasses.replace(callers.COMMANDS["doctor",], actions=" ".join(sorted(declared)))
    return {**callers.COMMANDS, ("doctor",): doctor}


def _granted_actions(specs: Iterable[FunctionSpec]) -> set[str]:
    return {strip_grant_suffix(action) for spec in specs for action in spec.actions}


def _list_writes(specs: Iterable[FunctionSpec]) -> str:
    return _actions(sorted(one for one in _granted_actions(specs) if not _READS.match(one)))


def permissions() -> str:
    """docs/reference/permissions.md. The text above the marker isn't generated, and is kept."""
    page = (ROOT / "docs/reference/permissions.md").read_text(encoding="utf-8")
    parts = (
        page[: page.index(_MARK)] + _MARK,
        "## Commands",
        "To keep the lists short, each service "
        "prefix appears once: `ecs:ListTasks`, `StopTask` means `ecs:ListTasks` and "
        "`ecs:StopTask`. `<name>` is your `service.name`. The *evidence log group*, "
        "`/quorumshift/<ECS service>/evidence`, records hook results, approvals and stops.",
        "The lists assume the `codedeploy` engine. Adjust them if you use "
        "[the `ecs` engine](#with-the-ecs-engine) or [the guard](#with-the-guard).",
        f"These commands don't need an AWS account: {_codes(callers.WITHOUT_AWS)}.",
        *(f"### {_codes(names)}\n\n{_needs(one)}" for names, one in _commands().items()),
        "### With the `ecs` engine",
        f"Replace the CodeDeploy actions above with {_needs(callers.ECS_ENGINE)}",
        "### With the guard",
        f"Replace the CodeDeploy and load balancer actions above with {_needs(callers.ROLLING)}",
        "## Functions",
        "The roles of quorumshift's Lambda functions are scoped to your service's resources "
        "wherever IAM allows it. Between them, they have the write permissions below. To see each "
        "role's policy, including read permissions and those that depend on your configuration, "
        "run `quorumshift synth` and read the templates.",
        f"- **Blue/green:** {_list_writes(EVERY_SPEC)}.\n"
        f"- **Guard:** {_list_writes(FUNCTIONS_OF['rolling'].values())}.",
        "These actions have to be granted on `*` rather than on specific resources: "
        f"{_actions(sorted(WITHOUT_RESOURCE & _granted_actions(EVERY_SPEC)))}.",
        "If other services share your ECS cluster, enable ECS managed tags on them. "
        "Otherwise the functions' `ecs:StopTask` permission covers their tasks too. On a shared "
        "load balancer, CodeDeploy or ECS is allowed to modify any listener rule, unless you "
        "adopt both listeners or let quorumshift's stacks create the rules.",
    )
    return "\n\n".join(parts) + "\n"


GENERATED: Mapping[str, Callable[[], str]] = {
    "README.md": readme,
    "docs/reference/commands.md": commands,
    "docs/reference/configuration.md": configuration,
    "docs/reference/permissions.md": permissions,
}

if __name__ == "__main__":
    for name, write in GENERATED.items():
        (ROOT / name).write_text(write(), encoding="utf-8")
