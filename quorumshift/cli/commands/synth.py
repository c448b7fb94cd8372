"""``quorumshift synth``: the CloudFormation templates of a service, and the packages for Lambda."""

from __future__ import annotations

import argparse
from pathlib import Path
from typing import Any

from quorumshift.cli.errors import ExitCode
from quorumshift.cli.installation import CODES, run_module
from quorumshift.cli.output import put_out
from quorumshift.cli.service import default_configuration


def add_to(verb: Any) -> None:
    """Add what the verb does, and its options."""
    verb.description = (
        "Write the cloud assembly of a service: its templates, and the packages for Lambda. "
        "`npx aws-cdk deploy --app FOLDER --all` deploys it. AWS is asked nothing."
    )
    verb.epilog = CODES
    verb.add_argument(
        "--config",
        type=Path,
        action="append",
        metavar="FILE",
        help="the service's description (default: $QUORUMSHIFT_CONFIG, else ./quorumshift.toml); "
        "give it several times for several services",
    )
    verb.add_argument(
        "--output",
        type=Path,
        default=Path("cdk.out"),
        metavar="FOLDER",
        help="where to write (default: cdk.out)",
    )
    verb.add_argument(
        "--libraries",
        type=Path,
        metavar="FOLDER",
        help="a folder that contains python/: take the functions' libraries from there, not from "
        "the package registry",
    )
    verb.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Write the assembly; return the exit code."""
    libraries = ["--libraries", str(options.libraries)] if options.libraries else []
    files = options.config or [default_configuration()]
    described = [word for file in files for word in ("--config", str(file))]
    code = run_module("synth", "infra", *described, "--output", str(options.output), *libraries)
    if code == ExitCode.DEPLOYED:
        deploys = f"npx aws-cdk deploy --app {options.output} --all"
        put_out(f"written to {options.output}; `{deploys}` deploys it")
    return code
