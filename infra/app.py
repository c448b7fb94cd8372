"""The CDK app that ``cdk.json`` runs: reads the arguments and reports errors in them."""

from __future__ import annotations

import argparse
import json
import os
import sys
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

from infra import terraform
from infra.bundled_node import use_bundled_node
from infra.jsii_cache import disable_cache_unless_private
from infra.packaging import libraries
from quorumshift import bundle
from quorumshift.config import Configuration, load
from quorumshift.domain.errors import InvalidConfiguration
from quorumshift.domain.text import escape_control_characters


def main(arguments: Sequence[str] | None = None) -> None:
    """Run the app. An error prints one message; an invalid configuration exits with status 2."""
    parser = argparse.ArgumentParser(prog="python -m infra", description=__doc__)
    parser.add_argument(
        "--config",
        type=Path,
        action="append",
        metavar="FILE",
        help="a service's configuration file; can be repeated (default: quorumshift.toml)",
    )
    # The command ``cdk`` passes the output folder in this variable.
    parser.add_argument("--output", type=Path, default=os.environ.get("CDK_OUTDIR", "cdk.out"))
    parser.add_argument(
        "--overrides",
        type=json.loads,
        default={},
        help='JSON overrides for every configuration file, such as {"service.desired_count": 5}',
    )
    parser.add_argument(
        "--libraries",
        type=_folder,
        help="a folder that contains python/, used instead of the libraries in libraries.txt",
    )
    parser.add_argument("--format", choices=("cdk", "terraform"), default="cdk")
    options = parser.parse_args(arguments)
    output, as_module = Path(options.output), options.format == "terraform"
    files = options.config or [bundle.root() / "quorumshift.toml"]
    try:
        loaded = [(file, load(file, options.overrides)) for file in files]
        if as_module:
            terraform.check(loaded, output)
        refuse_conflicts(loaded)
    except InvalidConfiguration as error:
        print(escape_control_characters(str(error)), file=sys.stderr)
        raise SystemExit(2) from None
    use_bundled_node()
    disable_cache_unless_private()
    from infra.stacks import synthesize  # takes seconds, so the arguments are checked first

    try:
        configurations = [configuration for _, configuration in loaded]
        if as_module:
            with tempfile.TemporaryDirectory(prefix="quorumshift-assembly-") as folder:
                assembly = synthesize(configurations, Path(folder), layer=options.libraries)
                terraform.write_module(assembly, output)
        else:
            synthesize(configurations, output, layer=options.libraries)
    except libraries.CannotBuild as error:
        print(escape_control_characters(str(error)), file=sys.stderr)
        raise SystemExit(1) from None


def _folder(text: str) -> Path:
    folder = Path(text)
    if not (folder / "python").is_dir():
        raise argparse.ArgumentTypeError(f"folder {folder / 'python'} does not exist")
    return folder


def refuse_conflicts(loaded: Sequence[tuple[Path, Configuration]]) -> None:
    """Raise ``InvalidConfiguration`` if two configurations name the same resource."""
    owners: dict[tuple[str, str], Path] = {}
    for path, configuration in loaded:
        for key, name, remedy in _taken(configuration):
            other = owners.setdefault((key, name), path)
            if other is not path:
                raise InvalidConfiguration(
                    f'{path}: {key} "{name}" is also used in {other}. {remedy}'
                )


def _taken(configuration: Configuration) -> Iterator[tuple[str, str, str]]:
    """List (key, name, remedy) for each resource that only one service may have. All other names in
    AWS are made from ``service.name``."""
    names, adopt = configuration.names, configuration.adopt
    another = "Rename one of them"
    yield "service.name", configuration.service.name, another
    # Even in two clusters: the log of the hooks and the metrics use this name.
    yield "names.service", names.store, another
    for service in configuration.ecs_services:
        yield (
            "ECS service",
            f"{names.cluster}/{service}",
            "A service can be in only one configuration file",
        )
    yield "names.family", names.family, another
    yield "names.application", names.application, another
    if not configuration.notifications.topic:
        yield "names.topic", names.topic, another
    if not adopt.cluster:
        remedy = (
            "Only one stack can create the cluster, so change names.cluster in one file or set "
            "adopt.cluster = true"
        )
        yield "names.cluster", names.cluster, remedy
    if adopt.vpc and (namespace := configuration.discovery.cloud_map):
        yield "discovery.cloud_map", f"{namespace} in {adopt.vpc}", another
    for key in ("blue_target_group", "green_target_group"):
        if group := getattr(adopt, key):
            yield "target group", group, "Each service needs its own two target groups"
    if not adopt.load_balancer:
        return
    ports = configuration.load_balancer
    for port, listener in (
        (ports.listener_port, adopt.production_listener),
        (ports.test_listener_port, adopt.test_listener),
    ):
        if listener and configuration.created_for_ecs:
            rule = f"{listener} with priority {ports.rule_priority}"
            yield "listener rule", rule, "Change load_balancer.rule_priority in one of the files"
            continue
        yield "listener", f"{adopt.load_balancer}:{port}", "Change the port in one of the files"
        if listener:
            yield "listener", listener, "Each service needs its own two listeners"
