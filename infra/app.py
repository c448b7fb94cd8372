"""The CDK app that ``cdk.json`` runs: reads the arguments and reports errors in them."""

import argparse
import functools
import json
import os
import sys
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

from quorumshift import bundle, registry
from quorumshift.config import Configuration, load
from quorumshift.domain.errors import InvalidConfiguration
from quorumshift.domain.text import escape_control_characters
from quorumshift.install.rendered_workflows import refuse_stale_workflows

from .bundled_node import use_bundled_node
from .jsii_cache import disable_cache_unless_private
from .packaging import libraries


def main(arguments: Sequence[str] | None = None) -> None:
    """Write the configured services' stacks as a CDK cloud assembly or a Terraform module.

    Prints the error and exits with status 2 for an invalid configuration or outdated state
    machines, or with status 1 if the Lambda layer can't be built.
    """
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
        type=_parse_libraries_folder,
        help="a folder that contains python/, used instead of the libraries in libraries.txt",
    )
    parser.add_argument("--format", choices=("cdk", "terraform"), default="cdk")
    parser.add_argument(
        "--first-image",
        metavar="TAG",
        help="add the stack with which `quorumshift install` builds the first image",
    )
    options = parser.parse_args(arguments)
    output = Path(options.output)
    is_terraform = options.format == "terraform"
    files = options.config or [bundle.root() / "quorumshift.toml"]
    try:
        loaded_files = [(file, load(file, options.overrides)) for file in files]
        if is_terraform:
            terraform = registry.guard_module("infra.terraform")
            terraform.check_module_inputs(loaded_files, output)
        refuse_conflicts(loaded_files)
        refuse_stale_workflows(bundle.root() / "workflows" / "golden", bundle.root())
        if any(configuration.uses_guard for _, configuration in loaded_files):
            refuse_stale_workflows(registry.guard_module("workflows").GOLDEN, bundle.root())
    except InvalidConfiguration as error:
        print(escape_control_characters(str(error)), file=sys.stderr)
        raise SystemExit(2) from None
    use_bundled_node()
    disable_cache_unless_private()
    # These imports take seconds, so the arguments are checked first.
    from .first_image import add_first_image_stack
    from .stacks import synthesize

    try:
        configurations = [configuration for _, configuration in loaded_files]
        if is_terraform:
            with tempfile.TemporaryDirectory(prefix="quorumshift-assembly-") as folder:
                assembly = synthesize(configurations, Path(folder), layer=options.libraries)
                terraform.write_module(assembly, output)
        elif options.first_image:
            prepare = functools.partial(
                add_first_image_stack, configuration=configurations[0], tag=options.first_image
            )
            synthesize(configurations, output, layer=options.libraries, prepare=prepare)
        else:
            synthesize(configurations, output, layer=options.libraries)
    except libraries.CannotBuild as error:
        print(escape_control_characters(str(error)), file=sys.stderr)
        raise SystemExit(1) from None


def _parse_libraries_folder(text: str) -> Path:
    folder = Path(text)
    if not (folder / "python").is_dir():
        raise argparse.ArgumentTypeError(f"folder {folder / 'python'} does not exist")
    return folder


def refuse_conflicts(loaded_files: Sequence[tuple[Path, Configuration]]) -> None:
    """Raise ``InvalidConfiguration`` if two configurations name the same resource."""
    owners: dict[tuple[str, str], Path] = {}
    for path, configuration in loaded_files:
        for key, name, remedy in _list_exclusive_resources(configuration):
            first_path = owners.setdefault((key, name), path)
            # Compared by identity, so a file that is passed twice conflicts with itself.
            if first_path is not path:
                raise InvalidConfiguration(
                    f'{path}: {key} "{name}" is also used in {first_path}. {remedy}'
                )


def _list_exclusive_resources(configuration: Configuration) -> Iterator[tuple[str, str, str]]:
    """Yield (label, name, remedy for a conflict) for each resource that two services can't share.

    All other AWS names are derived from ``service.name``, so they need no check of their own.
    ``adopt`` lists the existing resources that the stacks use instead of creating their own.
    """
    names, adopt = configuration.names, configuration.adopt
    rename_remedy = "Rename one of them"
    yield "service.name", configuration.service.name, rename_remedy
    # This must be unique even across ECS clusters, because it names the evidence log and metrics.
    yield "names.service", names.store, rename_remedy
    for service in configuration.ecs_services:
        yield (
            "ECS service",
            f"{names.cluster}/{service}",
            "A service can be in only one configuration file",
        )
    yield "names.family", names.family, rename_remedy
    yield "names.application", names.application, rename_remedy
    if not configuration.notifications.topic:  # an existing topic can be shared
        yield "names.topic", names.topic, rename_remedy
    if not adopt.cluster:
        remedy = (
            "Only one stack can create the cluster, so change names.cluster in one file or set "
            "adopt.cluster = true"
        )
        yield "names.cluster", names.cluster, remedy
    if adopt.vpc and (namespace := configuration.discovery.cloud_map):
        yield "discovery.cloud_map", f"{namespace} in {adopt.vpc}", rename_remedy
    for key in ("blue_target_group", "green_target_group"):
        if group := getattr(adopt, key):
            yield "target group", group, "Each service needs its own two target groups"
    if not adopt.load_balancer:
        return
    balancer = configuration.load_balancer
    for port, listener in (
        (balancer.listener_port, adopt.production_listener),
        (balancer.test_listener_port, adopt.test_listener),
    ):
        if listener and configuration.created_for_ecs:
            # For a new service with the ``ecs`` engine, the stack only adds a rule to the listener,
            # so services can share the listener itself.
            rule = f"{listener} with priority {balancer.rule_priority}"
            yield "listener rule", rule, "Change load_balancer.rule_priority in one of the files"
            continue
        yield "listener", f"{adopt.load_balancer}:{port}", "Change the port in one of the files"
        if listener:
            yield "listener", listener, "Each service needs its own two listeners"
