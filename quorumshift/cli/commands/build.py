"""``quorumshift synth`` and ``package``: write the CloudFormation templates and the Lambda zip."""

import argparse
from pathlib import Path
from typing import Any

from quorumshift.cli.errors import ExitCode
from quorumshift.cli.missing_extras import BUILD_EXIT_CODES_HELP, run_module
from quorumshift.cli.options import default_configuration
from quorumshift.cli.output import print_wrapped, tell
from quorumshift.domain.text import and_list

_DEFAULT_FOLDERS = {"cdk": Path("cdk.out"), "terraform": Path("quorumshift-guard")}
"""The default output folder for each format of ``synth``."""


def add_synth(command: Any) -> None:
    """Define ``quorumshift synth``."""
    command.description = (
        "Generate a service's CDK cloud assembly, which contains its CloudFormation templates and "
        "Lambda deployment packages. This command doesn't call AWS. To deploy the result, run `npx "
        "aws-cdk deploy --app FOLDER --all`."
    )
    command.epilog = BUILD_EXIT_CODES_HELP
    command.add_argument(
        "--config",
        type=Path,
        action="append",
        metavar="FILE",
        help="the service's configuration file; repeat the option for multiple services (default: "
        "$QUORUMSHIFT_CONFIG if set, otherwise ./quorumshift.toml)",
    )
    command.add_argument(
        "--format",
        choices=tuple(_DEFAULT_FOLDERS),
        default="cdk",
        help="cdk generates a cloud assembly; terraform generates a module that installs the guard "
        "on an existing cluster. The module requires the rolling engine, and doesn't need `cdk "
        "bootstrap` (default: cdk)",
    )
    command.add_argument(
        "--output",
        type=Path,
        metavar="FOLDER",
        help="the output folder (default: cdk.out, or quorumshift-guard with --format terraform)",
    )
    add_libraries_option(command)
    command.set_defaults(run=_run_synth)


def add_libraries_option(command: Any) -> None:
    """Add ``--libraries``, which ``synth`` and ``install`` share."""
    command.add_argument(
        "--libraries",
        type=Path,
        metavar="FOLDER",
        help="copy the Lambda functions' dependencies from this folder, which must contain "
        "python/, instead of downloading them from the package registry",
    )


def _run_synth(options: argparse.Namespace) -> int:
    """Generate the templates by running the CDK app in ``infra``, and print how to deploy them."""
    library_args = ["--libraries", str(options.libraries)] if options.libraries else []
    files = options.config or [default_configuration()]
    config_args = [arg for file in files for arg in ("--config", str(file))]
    output = options.output or _DEFAULT_FOLDERS[options.format]
    output_args = ("--format", options.format, "--output", str(output))
    exit_code = run_module("synth", "infra", *config_args, *output_args, *library_args)
    if exit_code == ExitCode.OK:
        for file in files:
            warn_about_todo_comments(file)
        print_wrapped(f"Generated {output}. {_describe_next_step(options.format, output)}.")
    return exit_code


def warn_about_todo_comments(file: Path) -> None:
    """Warn if a configuration file or its base file still has the ``# TO DO`` comments that
    ``init`` writes for settings that it couldn't work out."""
    from quorumshift.config.inheritance import read_config_file  # slow to import

    for path, text in read_config_file(file).texts.items():
        lines = enumerate(text.split("\n"), 1)
        numbers = [str(number) for number, line in lines if line.lstrip().startswith("# TO DO")]
        if numbers:
            tell(
                f"Resolve the remaining TO DO comments in {path} (line {and_list(numbers)}) "
                "before you install."
            )


def _describe_next_step(format_: str, output: Path) -> str:
    if format_ == "cdk":
        return f"To deploy, run `npx aws-cdk deploy --app {output} --all`"
    # Terraform treats a relative source without a leading dot as a registry address.
    source = output.as_posix() if output.is_absolute() else f"./{output.as_posix()}"
    block = f'module "guard" {{ source = "{source}" }}'
    return (
        f"Add `{block}` to your Terraform configuration, without depends_on, then run "
        "`terraform init` and `terraform apply`. The module requires AWS provider 5.0 or later"
    )


def add_package(command: Any) -> None:
    """Define ``quorumshift package``."""
    command.description = (
        "Build the .zip deployment package that all the Lambda functions share, and one Lambda "
        "layer per CPU architecture with the dependencies that some services need. Docker isn't "
        "required."
    )
    command.epilog = BUILD_EXIT_CODES_HELP
    command.add_argument(
        "--output",
        type=Path,
        default=Path("build"),
        metavar="FOLDER",
        help="the output folder (default: build)",
    )
    command.set_defaults(run=_run_package)


def _run_package(options: argparse.Namespace) -> int:
    return run_module("package", "infra.packaging", "--output", str(options.output))
