"""Generates the reference pages from the CLI parser, the config dataclasses and the IAM grants.

``make golden`` runs this module, and test_reference.py checks that the pages are up to date.
"""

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
from quorumshift import registry
from quorumshift.cli.commands.manual import list_pages, resolve_link
from quorumshift.cli.errors import exit_code_for
from quorumshift.cli.main import build_parser
from quorumshift.config.effects import list_tables
from quorumshift.config.keys import PORT, KeyRule, get_key_fields, resolve_rule
from quorumshift.config.schema import MAX_LIST_ITEMS, MAX_VALUE_CHARACTERS, load_extensions
from quorumshift.doctor.diagnose import list_all_queries
from quorumshift.doctor.preset_limits import _UNCHECKED
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.messages.execution import ExecutionResult
from quorumshift.domain.releases import FORMAT
from quorumshift.files import MAX_FILE_BYTES, MAX_NESTING_LEVELS
from quorumshift.function_specs import FunctionSpec, strip_grant_suffix
from tests.docs.blocks import ROOT
from tests.docs.workflow import render_readme
from tests.sample import EVERY_SPEC, FUNCTIONS_OF

_GENERATED_MARKER = "<!-- Written by make golden, from tests/docs/reference.py. -->"
_COMMON_OPTIONS = ("--output", "--config", "--guard", "--region", "--profile", "--debug")
_COMMON_CODES = re.compile(r"; (1 the command failed|2 bad usage|130 interrupted)(?=[;.])")
_ONLY_COMMON_CODES = re.compile(r"exit codes: 0 success(; 1 AWS was unreachable)?\.", re.I)
_REFUSED = "a precondition wasn't met or you cancelled, so nothing was changed"
_DEFINITIONS = re.compile(r" \((ECS task scale-in protection|halt(ed|s it) without a rollback)\)")
"""Each command's ``--help`` defines *lock* and *held*. The page refers to the glossary."""
_ON_PATH = " (must be on your PATH)"
_AWS_NAME_RULE = re.compile(r"up to (100|255) characters from A-Z")
"""The page omits the limits on AWS names. The few users who exceed them see them in the error."""
_USUAL_FORMAT = re.compile(
    r"the name or ARN of a secret|a secret name or ARN|an IAM role ARN|an ID such as \S+"
    r"|a path that starts with /, with an optional query string|no shell expansion"
    r"|the ARN of (?!a managed IAM policy).+"
)
"""The formats that many keys share, which the introduction states once."""
_OBVIOUS_FORMAT = re.compile(
    r"an? (time zone|path|email address|AWS Region|image tag|IPv4 address"
    r"|(branch|stage|container|HTTP header|DNS|environment variable|Vault role) name)"
)
"""The formats that only repeat the key's description."""
_STATED_ELSEWHERE = re.compile(
    r"[,;] or empty$| in Secrets Manager|one of the command's arguments, with "
    r"| \(removal is required.*\)"
)
"""The parts of a key's allowed values that the introduction or the key's description covers."""
_READ_ACTION = re.compile(r"\w[\w-]*:(BatchGet|Describe|Get|List)")


def _format_page(title: str, *parts: str) -> str:
    return "\n\n".join((f"# {title}", _GENERATED_MARKER, *filter(None, parts))) + "\n"


def _to_markdown(text: str) -> str:
    """Convert a docstring or help text to one line of Markdown, with links to the manual."""
    line = " ".join(text.replace("``", "`").split())
    return "".join(
        part if part.startswith("`") else _link_pages(part.replace("<", r"\<").replace("*", r"\*"))
        for part in re.split(r"(`[^`]*`)", line)
    )


def _link_pages(text: str) -> str:
    def link(match: re.Match[str]) -> str:
        file = list_pages().get(resolve_link(match[0])[0], ROOT / match[0])
        return f"[{file.name}]({os.path.relpath(file, ROOT / 'docs' / 'reference')})"

    return re.sub(r"docs/[\w/-]+\.(?:md|yaml)", link, text)


def _format_code_list(words: Iterable[str]) -> str:
    return ", ".join(f"`{word}`" for word in words)


def get_command_parsers() -> dict[str, argparse.ArgumentParser]:
    """Return each CLI command's parser, by command name."""
    (action,) = (
        candidate
        for candidate in build_parser()._actions
        if isinstance(candidate, argparse._SubParsersAction)
    )
    return dict(action.choices)


def _describe_option(action: argparse.Action) -> tuple[str, str]:
    """Return an option's syntax and its description."""
    choices = "|".join(map(str, action.choices or ()))
    value = "" if action.nargs == 0 else str(action.metavar or choices or action.dest.upper())
    syntax = f"{', '.join(action.option_strings)} {value}".strip()
    description = _to_markdown((action.help or "") % vars(action))
    if _ON_PATH in description:
        description = description.replace(_ON_PATH, "")
        description += ". The servers without a description must be on your PATH"
    return syntax, description.replace("listed below", "listed by `--help`")


def render_commands_page() -> str:
    """Render docs/reference/commands.md. Each option is described under its first command."""
    parsers = get_command_parsers()
    common = [
        _describe_option(parsers["status"]._option_string_actions[name]) for name in _COMMON_OPTIONS
    ]
    section_by_option = dict.fromkeys(common, "common-options")
    first_command_by_codes: dict[str, str] = {}
    parts, with_common = [], []
    for name, command in parsers.items():
        assert command.epilog, f"{name} is not installed; `quorumshift {name}` says why"
        own, shared = [], []
        has_common = set(common) <= set(map(_describe_option, command._actions))
        for action in command._actions:
            if isinstance(action, argparse._HelpAction) or action.help == argparse.SUPPRESS:
                continue
            syntax, description = option = _describe_option(action)
            if section_by_option.setdefault(option, name) == name:
                own.append(f"- `{syntax}`: {description}")
            elif not (has_common and option in common):
                shared.append(f"[`{syntax.split()[0].rstrip(',')}`](#{section_by_option[option]})")
        if has_common:
            with_common.append(name)
        shared_line = (
            f"{'Other options' if own else 'Options'}: {', '.join(shared)}." if shared else ""
        )
        # The paragraphs before the last list the rehearsal's faults, which only --help shows.
        codes = _to_markdown((command.epilog or "").rpartition("\n\n")[2])
        codes = _COMMON_CODES.sub("", codes).replace(_REFUSED, "refused")
        codes = "" if _ONLY_COMMON_CODES.fullmatch(codes) else codes.replace("0 success; ", "")
        for shared_codes, other in first_command_by_codes.items():
            if shared_codes and f", {shared_codes}" in codes:
                codes = codes.replace(shared_codes, f"the exit codes are those of `{other}`.")
        first = first_command_by_codes.setdefault(codes, name)
        codes = (
            codes[:1].upper() + codes[1:]
            if first == name or not codes
            else f"The exit codes are the same as for `{first}`."
        )
        about = _DEFINITIONS.sub("", _to_markdown(command.description or ""))
        parts += [f"## {name}", about, "\n".join(own)]
        parts.append(f"{shared_line} {codes}".strip())
    endings = itertools.groupby(sorted(ExecutionResult, key=exit_code_for), exit_code_for)
    return _format_page(
        "Commands",
        "This page lists every command and its options. For examples, see "
        "[Operations](../guides/operations.md). The [glossary](glossary.md) defines terms such as "
        "*lock* and *held*. To print the version, run `quorumshift --version`.",
        "Commands write progress to standard error and results to standard output. Like the AWS "
        "CLI, they respect `AWS_ENDPOINT_URL`. With `--output json`, a command prints a single "
        "JSON document, whose format you can look up with [`schema`](#schema). If the command "
        "itself fails, it prints no JSON, so check the exit code before you parse the output.",
        "Every command exits with 0 on success, 1 if it fails with an error, 2 for invalid usage, "
        "and 130 if it's interrupted. Other exit codes are listed under each command, where "
        f"*refused* means that {_REFUSED}. For a deployment, the "
        "exit code corresponds to the `ending` field in the JSON output:",
        "\n".join(f"- {code:d}: {_format_code_list(results)}" for code, results in endings),
        "## Common options",
        f"These commands take all of the following options: {_format_code_list(with_common)}.",
        "\n".join(f"- `{syntax}`: {description}" for syntax, description in common),
        *parts,
    )


def read_field_docstrings(config_class: type[Any]) -> dict[str, str]:
    """Return the docstring below each of a dataclass's fields, by field name."""
    (source,) = ast.parse(inspect.getsource(config_class)).body
    assert isinstance(source, ast.ClassDef)
    return {
        ast.unparse(field.target): ast.literal_eval(below.value)
        for field, below in itertools.pairwise(source.body)
        if isinstance(field, ast.AnnAssign) and isinstance(below, ast.Expr)
    }


def _format_toml(value: Any) -> str:
    if isinstance(value, Mapping):
        return (
            "{" + ", ".join(f"{name} = {_format_toml(item)}" for name, item in value.items()) + "}"
        )
    return json.dumps(value)


def _describe_default(field: dataclasses.Field[Any]) -> str:
    if field.default_factory is not dataclasses.MISSING:
        default = field.default_factory()
    elif field.default is dataclasses.MISSING:
        return "required"
    else:
        default = field.default
    if default in ("", None):
        return ""
    value = _format_toml(default)
    return {"[]": "list", "{}": "table"}.get(value, f"default `{value}`")


def _describe_allowed_values(rule: KeyRule) -> str:
    if _AWS_NAME_RULE.match(rule.allowed or ""):
        return ""
    if rule.allowed:
        allowed = _STATED_ELSEWHERE.sub("", rule.allowed)
        if _USUAL_FORMAT.fullmatch(allowed) or _OBVIOUS_FORMAT.fullmatch(allowed):
            return ""
        return _to_markdown(allowed)
    if rule.most is None or rule == KeyRule(**PORT):
        return ""
    return f"{rule.least:,}\N{EN DASH}{rule.most:,}"


def _describe_keys(table: str, config_class: type[Any]) -> Iterator[str]:
    meanings = (read_field_docstrings(Policy) if table == "raft" else {}) | read_field_docstrings(
        config_class
    )
    for field in get_key_fields(config_class).values():
        assert field.name in meanings, f"{table}.{field.name} needs a docstring below it"
        effect = "" if field.metadata["effect"] == "safe" else f"*{field.metadata['effect']}*"
        details = "; ".join(
            filter(
                None,
                (_describe_default(field), _describe_allowed_values(resolve_rule(field)), effect),
            )
        )
        meaning = _to_markdown(meanings[field.name]).replace(r"\*\*", "**")  # keep warnings bold
        yield f"- `{field.name}` ({details}): {meaning}".replace("` ():", "`:", 1)


def _describe_engine_specific_keys() -> str:
    """List the guard-only and blue/green-only keys, based on the validation rules."""
    engines = dict(load_extensions("deployment"))
    guard_keys = engines.pop("rolling").exclusive
    blue_green_keys = {key for engine in engines.values() for key in engine.exclusive}
    unused = registry.guard_module("engine.config")._UNUSED
    blue_green_keys |= {"checks.holds", "checks.when", *" ".join(unused.values()).split()}
    return (
        'To configure a guard, set `deployment.engine = "rolling"`. The other two engines are '
        "blue/green. The keys listed below apply to only one of these deployment types. If you "
        "guard an existing service, the tasks' settings come from its current task definition, so "
        "keys such as `service.cpu` have no effect.\n\n"
        f"- **Only for a guard:** {_format_code_list(sorted(guard_keys))}.\n"
        f"- **Only for blue/green:** {_format_code_list(sorted(blue_green_keys))}."
    )


def render_configuration_page() -> str:
    """Render docs/reference/configuration.md."""
    parts = []
    for table, config_class in list_tables():
        heading, _, about = _to_markdown(inspect.getdoc(config_class) or "").partition(": ")
        parts += [
            f"## {heading}",
            about[:1].upper() + about[1:],
            "\n".join(_describe_keys(table, config_class)),
        ]
    return _format_page(
        "Configuration",
        "This page lists every key in `quorumshift.toml`, which configures one service. For "
        "complete files, see the [guard example](../guard/example.md) and the "
        "[blue/green tutorial](../blue-green/getting-started.md). The [glossary](glossary.md) "
        "defines terms such as *lock*, *handover* and *bake*.",
        f"Start the file with `format = {FORMAT}`, the "
        "[version of the file format](../guides/upgrading.md#versions). To share settings between "
        'environments, add `extends = "base.toml"` above the first table, and the file is '
        "[merged with that base file](../guides/environments.md#share-one-configuration).",
        "Each key's default and allowed values are shown in parentheses. If no default is shown, "
        "the key is empty or unset by default. For a list or a table, the allowed values apply to "
        "each item. `<name>` stands for your `service.name`, *the stacks* are quorumshift's "
        "CloudFormation stacks, and a *secret* is a secret in AWS Secrets Manager.",
        "Refer to an existing secret by its name or ARN, and to a VPC, subnet or security group by "
        "its ID. Use the ARN for an IAM role, KMS key, ACM certificate, CodeConnections "
        "connection, load balancer, listener or target group. An HTTP path starts with `/`, and "
        "can have a query string. A command is a list of arguments, without shell expansion.",
        "[Editing a key](../guides/changes.md) while the service is running is *safe*, unless the "
        "key is marked as applied by the *next deployment*, *checked* against the serving tasks, "
        "or *fixed* at creation.",
        "Whitespace around a value is ignored, and predefined values such as `rolling` aren't "
        "case-sensitive. The container's environment variables and commands are passed on exactly "
        "as you write them, and can total 64 KiB. The one exception is a `{{resolve:…}}` reference "
        "in `[service]`, which CloudFormation expands. Any other value can have up to "
        f"{MAX_VALUE_CHARACTERS:,} characters, and a list can have up to {MAX_LIST_ITEMS:,} items.",
        "This file, like any other that you pass to quorumshift, can be UTF-8 or UTF-16, with or "
        "without a byte-order mark, and can use any line endings. Files are limited to "
        f"{MAX_FILE_BYTES // 2**20} MiB and {MAX_NESTING_LEVELS} levels of nesting.",
        "## Which keys a guard reads",
        _describe_engine_specific_keys(),
        *parts,
    )


def _format_actions(actions: Iterable[str]) -> str:
    """Format IAM actions, with each service prefix only on the first of its actions."""
    groups = itertools.groupby(actions, lambda action: action.partition(":")[0])
    return "; ".join(
        _format_code_list([first, *(action.partition(":")[2] for action in rest)])
        for _, (first, *rest) in groups
    )


def _describe_permissions(needs: callers.CallerPermissions) -> str:
    if needs.note.endswith("prints the whole policy."):
        return needs.note
    others = " and ".join(f"`{name}`" for name in needs.includes)
    includes = f"The permissions for {others}, plus " if others else ""
    return f"{includes}{_format_actions(needs.list_actions())}.\n\n{needs.note}".strip()


def _collect_command_permissions() -> dict[tuple[str, ...], callers.CallerPermissions]:
    """Add the actions that the doctor's queries declare, unless `status` needs them too."""
    status_actions = {
        action
        for names in (("status", "plan"), ("verify",))
        for action in callers.COMMANDS[names].list_actions()
    }
    declared = {action for query in list_all_queries() for action in query.actions} - status_actions
    doctor = dataclasses.replace(callers.COMMANDS["doctor",], actions=" ".join(sorted(declared)))
    return {**callers.COMMANDS, ("doctor",): doctor}


def _granted_actions(specs: Iterable[FunctionSpec]) -> set[str]:
    return {strip_grant_suffix(action) for spec in specs for action in spec.actions}


def _list_writes(specs: Iterable[FunctionSpec]) -> str:
    return _format_actions(
        sorted(action for action in _granted_actions(specs) if not _READ_ACTION.match(action))
    )


def render_permissions_page() -> str:
    """Render docs/reference/permissions.md, keeping the existing text above the marker."""
    page = (ROOT / "docs/reference/permissions.md").read_text(encoding="utf-8")
    parts = (
        page[: page.index(_GENERATED_MARKER)] + _GENERATED_MARKER,
        "## Commands",
        "To keep the lists short, each service "
        "prefix appears once: `ecs:ListTasks`, `StopTask` means `ecs:ListTasks` and "
        "`ecs:StopTask`. `<name>` is your `service.name`. The monitoring guide has the name of the "
        "[*evidence log group*](../guides/monitoring.md#logs-and-records).",
        "The lists assume the `codedeploy` engine. Adjust them if you use "
        "[the `ecs` engine](#with-the-ecs-engine) or [the guard](#with-the-guard).",
        f"These commands don't need an AWS account: {_format_code_list(callers.WITHOUT_AWS)}.",
        *(
            f"### {_format_code_list(names)}\n\n{_describe_permissions(required)}"
            for names, required in _collect_command_permissions().items()
        ),
        "### With the `ecs` engine",
        f"Replace the CodeDeploy actions above with {_describe_permissions(callers.ECS_ENGINE)}",
        "### With the guard",
        "Replace the CodeDeploy and load balancer actions above with "
        f"{_describe_permissions(callers.ROLLING)}",
        "## Functions",
        "The roles of quorumshift's Lambda functions are scoped to your service's resources "
        "wherever IAM allows it. Between them, they have the write permissions below. To see each "
        "role's policy, including read permissions and those that depend on your configuration, "
        "run `quorumshift synth` and read the templates.",
        f"- **Blue/green:** {_list_writes(EVERY_SPEC)}.\n"
        f"- **Guard:** {_list_writes(FUNCTIONS_OF['rolling'].values())}.",
        "These actions have to be granted on `*` rather than on specific resources: "
        f"{_format_actions(sorted(WITHOUT_RESOURCE & _granted_actions(EVERY_SPEC)))}.",
        "If other services share your ECS cluster, enable ECS managed tags on them. "
        "Otherwise the functions' `ecs:StopTask` permission covers their tasks too. On a shared "
        "load balancer, CodeDeploy or ECS is allowed to modify any listener rule, unless you "
        "adopt both listeners or let quorumshift's stacks create the rules.",
    )
    return "\n\n".join(parts) + "\n"


def render_any_server_page() -> str:
    """Render docs/servers/any-server.md, in which only the table of blind spots is generated."""
    page = (ROOT / "docs/servers/any-server.md").read_text(encoding="utf-8")
    before, marker, rest = page.partition(f"{_GENERATED_MARKER}\n\n")
    _, _, after = rest.partition("\n\n")
    presets_by_limit: dict[str, list[str]] = {}
    for preset, limit in _UNCHECKED.items():
        presets_by_limit.setdefault(limit, []).append(preset)
    rows = "".join(
        f"| {_format_code_list(presets)} | {limit} |\n"
        for limit, presets in presets_by_limit.items()
    )
    return f"{before}{marker}| Preset | It doesn't check |\n| --- | --- |\n{rows}\n{after}"


GENERATED: Mapping[str, Callable[[], str]] = {
    "README.md": render_readme,
    "docs/reference/commands.md": render_commands_page,
    "docs/reference/configuration.md": render_configuration_page,
    "docs/reference/permissions.md": render_permissions_page,
    "docs/servers/any-server.md": render_any_server_page,
}

if __name__ == "__main__":
    for name, write in GENERATED.items():
        (ROOT / name).write_text(write(), encoding="utf-8")
