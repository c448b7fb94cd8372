"""``quorumshift init``: writes a first configuration for a service."""

from __future__ import annotations

import argparse
import contextlib
import re
import tomllib
from dataclasses import replace
from pathlib import Path
from typing import Any

from quorumshift import registry, starter
from quorumshift.adopt import git_settings
from quorumshift.cli.errors import ExitCode, add_debug, run_reporting_errors
from quorumshift.cli.options import command_line, default_configuration
from quorumshift.cli.output import print_wrapped, tell
from quorumshift.domain.environments import is_protected
from quorumshift.domain.errors import InvalidConfiguration, InvalidRequest
from quorumshift.domain.text import and_list, escape_control_characters

_SERVICE = re.compile(r"(?:arn:[\w-]+:ecs:([\w-]+):\d{12}:(?:service|cluster)/)?([\w-]+)/([\w-]+)")
"""Region, cluster and service."""


def add_to(verb: Any) -> None:
    """Define the command's description and options."""
    verb.description = (
        "Create a commented quorumshift.toml for a new or existing cluster. By default, it's for "
        "your own Raft service. A new service comes with a GitHub workflow that deploys it. In a "
        "terminal, this command asks for what you can't change later. It never overwrites a file, "
        "and changes nothing in AWS."
    )
    verb.epilog = (
        "exit codes: 0 file created; 1 couldn't read the ECS service; 2 bad usage, the file "
        "already exists, or the service isn't supported; 130 interrupted."
    )
    verb.add_argument(
        "--config",
        type=Path,
        default=default_configuration(),
        metavar="FILE",
        help="the file to create (default: $QUORUMSHIFT_CONFIG if set, otherwise "
        "./quorumshift.toml)",
    )
    what = verb.add_mutually_exclusive_group()
    what.add_argument(
        "--name",
        help="the value for service.name; ignored with --from-service (default: the name of the "
        "current folder, unless another service in the repository has it)",
    )
    what.add_argument(
        "--from-service",
        action="append",
        metavar="CLUSTER/SERVICE",
        help="generate the configuration from this existing ECS service, given by name or ARN. If "
        "each node has its own service, repeat the option or use CLUSTER/A,B,C",
    )
    verb.add_argument(
        "--server",
        choices=starter.list_servers(),
        metavar="NAME",
        help=f"the server that the cluster runs (default: {starter.DEFAULT_SERVER}, which is your "
        "own Raft service). For another server with built-in support, init also "
        "creates the files for building its container image. If it has a preset (a ready-made set "
        "of checks), init copies the preset into the configuration. With --from-service, you can "
        "choose only a server that has a preset. "
        f"NAME is one of {', '.join(starter.list_servers())}",
    )
    verb.add_argument(
        "--engine",
        choices=tuple(registry.ENGINES),
        help="the deployment engine to configure. The rolling engine doesn't need a load balancer",
    )
    verb.add_argument(
        "--environment",
        metavar="NAME",
        help="production (the default) or staging, which gets its own name, branch and workflow. "
        "If quorumshift.toml exists, staging's file is staging.toml, and starts with a copy of "
        "its settings",
    )
    verb.add_argument(
        "--host",
        metavar="NAME",
        help="a public hostname at which anyone can reach your own Raft service over HTTPS, or "
        "none (the default) for a private service",
    )
    verb.add_argument(
        "--vpc", metavar="ID", help="an existing VPC for the service, or new (the default)"
    )
    verb.add_argument(
        "--observe",
        action="store_true",
        help="configure an observe-only guard, which reports on deployments but has no permission "
        "to change the cluster; requires --from-service",
    )
    verb.add_argument(
        "--email",
        metavar="ADDRESS",
        help="the address that receives alerts, which a production service needs unless you use "
        "Slack or your own topic (default: ask, if there is a terminal)",
    )
    verb.add_argument(
        "--region",
        metavar="NAME",
        help="the AWS Region (default: the one in the service's ARN, or in your AWS environment or "
        "profile)",
    )
    verb.add_argument(
        "--profile", metavar="NAME", help="the AWS profile (default: the same as for the AWS CLI)"
    )
    add_debug(verb)
    verb.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Write the configuration; return the exit code."""
    return run_reporting_errors("init", options, _run)


def _run(options: argparse.Namespace) -> int:
    from quorumshift.adopt import presets
    from quorumshift.adopt.backups import explain_missing_backup
    from quorumshift.adopt.cost import describe_cost
    from quorumshift.adopt.github_workflow import Draft
    from quorumshift.adopt.running_service import short_name
    from quorumshift.adopt.team_tables import insert_email, insert_id
    from quorumshift.cli.new_starter import draft_new_service
    from quorumshift.cli.questions import ask, parse_email
    from quorumshift.config import load
    from quorumshift.doctor.preset_limits import describe_preset_limits

    target, server = Path(options.config), options.server or starter.DEFAULT_SERVER
    is_new = not options.from_service and starter.creates_service(server)
    _check_options(options, is_new=is_new)
    parse_email(options.email or "")  # before any question
    preset = "" if server in registry.SERVERS else server
    has_volumes = server in presets.list_names()  # an example that knows no service
    if is_new:
        draft = draft_new_service(options, server)
        target = options.config = draft.configuration
        then = f"run `{command_line('install', options, with_file=True)}`"
    else:
        starter.refuse_existing(target, "use --config to choose a different file")
        then = f"run `{command_line('doctor', options, with_file=True)}`"
        if options.from_service:
            text, left, preset, has_volumes = _from_service(options)
            content = escape_control_characters(text).encode()
        else:
            name, left = short_name(options.name or Path.cwd().name), presets.list_caveats(preset)
            content = starter.build_files(server, name, options.engine or "")[starter.CONFIGURATION]
            then = f"resolve the TO DO comments in the file, then {then}"
        draft = Draft(target, {target: content}, list(left))
    text = insert_id(draft.files[target].decode())
    is_needed = is_protected(tomllib.loads(text)["environment"]["name"])
    given = options.email if is_needed else options.email or ""
    if email := ask("Email address for alerts (or Enter to skip)", given, parse_email):
        text = insert_email(text, email)
    draft.files[target] = text.encode()
    starter.write_new_files(draft.files)
    if is_new or options.from_service:
        draft.to_dos += _unreadable(target, draft.to_dos)
        then = f"resolve the to-do items above, then {then}" if draft.to_dos else then
    for sentence in draft.to_dos:
        tell(f"to do: {sentence}")
    if limits := describe_preset_limits(preset):
        tell(f"note: {limits}")
    lines = [f"Created {and_list([str(file) for file in draft.files])}"]
    if draft.image_files:
        lines.append(git_settings.protect_files(draft.image_files))
    with contextlib.suppress(InvalidConfiguration):  # the next command reports it
        configuration = load(target)
        if warning := explain_missing_backup(configuration, has_volumes=has_volumes):
            lines.append(warning)
        if is_new:
            lines.append(describe_cost(configuration))
    print_wrapped("\n".join(filter(None, [*lines, draft.summary, f"Next: {then}"])))
    return ExitCode.DEPLOYED


def _check_options(options: argparse.Namespace, *, is_new: bool) -> None:
    """Raise ``InvalidRequest`` for options that don't go together."""
    from quorumshift.adopt import presets

    if options.from_service and options.server not in (None, *presets.list_names()):
        raise InvalidRequest(
            "a built-in --server is for new services, and cannot be combined with --from-service. "
            "Remove one of the two options"
        )
    if options.engine and options.from_service and not options.server:
        raise InvalidRequest("--from-service finds the engine itself. Remove --engine")
    if options.observe and not options.from_service:
        raise InvalidRequest(
            "--observe requires --from-service, because only a running cluster can be observed"
        )
    if not is_new and (options.environment or options.host or options.vpc):
        raise InvalidRequest(
            "--environment, --host and --vpc apply only to a new service. Remove them, and edit "
            "the configuration file instead"
        )


def _unreadable(file: Path, left: list[str]) -> tuple[str, ...]:
    """Return the draft's validation error, unless a to-do in ``left`` already names its key."""
    from quorumshift.config import load

    try:
        load(file)
    except InvalidConfiguration as error:
        keys = re.findall(r"\b[a-z_]+\.[a-z_]+\b", str(error).removeprefix(str(file)))
        if not any(key in sentence for key in keys for sentence in left):
            return (str(error),)
    return ()


def _named_services(given: list[str]) -> tuple[str | None, str, list[str]]:
    """Return region, cluster and services. A bare name is in the cluster of the one before it."""
    region, cluster, services = None, "", []
    for word in re.findall(r"[^,\s]+", ",".join(given)) or given:
        found = _SERVICE.fullmatch(word if "/" in word else f"{cluster}/{word}")
        if not found:
            raise InvalidRequest(
                f"invalid service {word!r}. Use CLUSTER/SERVICE, for example my-cluster/my-service"
            )
        if services and (found[2] != cluster or len({region, found[1]} - {None}) > 1):
            raise InvalidRequest(
                f"{word} and {cluster}/{services[0]} are in different ECS clusters, but all nodes "
                "must run in the same one. Nothing was written"
            )
        region, cluster = region or found[1], found[2]
        services.append(found[3])
    return region, cluster, list(dict.fromkeys(services))


def _from_service(options: argparse.Namespace) -> tuple[str, tuple[str, ...], str, bool]:
    """Return the drafted file, its to-dos, its preset's name, and whether all nodes have
    volumes."""
    from quorumshift.adapters.aws.account import Account, readable_errors
    from quorumshift.adopt.drafting import draft_running_service
    from quorumshift.adopt.obstacles import list_to_dos, refuse_unsupported
    from quorumshift.adopt.reading import read_running_service
    from quorumshift.adopt.running_service import short_name
    from quorumshift.names import Names

    region, cluster, services = _named_services(options.from_service)
    names = Names(short_name(services[0]))
    account = Account(names, options.region or region, options.profile)
    with readable_errors(names):
        seen = read_running_service(account.client, cluster, services)
    seen = replace(seen, chosen=options.server or "", observe_only=options.observe)
    refuse_unsupported(seen)
    if options.observe and not seen.rolls:
        raise InvalidRequest(
            f"--observe requires rolling deployments, which {services[0]} does not use"
        )
    has_volumes = not any(service.empty_disks for service in seen.services)
    return draft_running_service(seen), list_to_dos(seen), seen.preset, has_volumes
