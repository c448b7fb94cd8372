"""``quorumshift synth`` and ``package``: write the CloudFormation templates and the Lambda zip."""

from __future__ import annotations

import argparse
from pathlib import Path
from typing import Any

from quorumshift.cli.errors import ExitCode
from quorumshift.cli.installation import CODES, run_module
from quorumshift.cli.output import put_out
from quorumshift.cli.service import default_configuration


def add_synth(command: Any) -> None:
    """Define ``quorumshift synth``."""
    command.description = (
        "Write the cloud assembly of a service: its templates, and the packages for Lambda. "
        "`npx aws-cdk deploy --app FOLDER --all` deploys it. It does not call AWS."
    )
    command.epilog = CODES
    command.add_argument(
        "--config",
        type=Path,
        action="append",
        metavar="FILE",
        help="the service's configuration (default: $QUORUMSHIFT_CONFIG, else ./quorumshift.toml); "
        "give it several times for several services",
    )
    command.add_argument(
        "--output",
        type=Path,
        default=Path("cdk.out"),
        metavar="FOLDER",
        help="where to write (default: cdk.out)",
    )
    command.add_argument(
        "--libraries",
        type=Path,
        metavar="FOLDER",
        help="a folder that contains python/: take the functions' libraries from there, not from "
        "the package registry",
    )
    command.set_defaults(run=_synth)


def _synth(options: argparse.Namespace) -> int:
    libraries = ["--libraries", str(options.libraries)] if options.libraries else []
    files = options.config or [default_configuration()]
    described = [word for file in files for word in ("--config", str(file))]
    code = run_module("synth", "infra", *described, "--output", str(options.output), *libraries)
    if code == ExitCode.DEPLOYED:
        deploys = f"npx aws-cdk deploy --app {options.output} --all"
        put_out(f"written to {options.output}; `{deploys}` deploys it")
    return code


def add_package(command: Any) -> None:
    """Define ``quorumshift package``."""
    command.description = (
        "Write one zip for all functions and, for each processor, a layer with the libraries "
        "that some services need. No Docker is needed."
    )
    command.epilog = CODES
    command.add_argument(
        "--output",
        type=Path,
        default=Path("build"),
        metavar="FOLDER",
        help="where to write (default: build)",
    )
    command.set_defaults(run=_package)


def _package(options: argparse.Namespace) -> int:
    return run_module("package", "infra.packaging", "--output", str(options.output))
