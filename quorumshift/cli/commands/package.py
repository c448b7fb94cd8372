"""``quorumshift package``: the packages for Lambda."""

from __future__ import annotations

import argparse
from pathlib import Path
from typing import Any

from quorumshift.cli.installation import CODES, run_module


def add_to(verb: Any) -> None:
    """Add what the verb does, and its options."""
    verb.description = (
        "Write one zip for all functions and, for each processor, a layer with the libraries "
        "that some services need. No Docker is needed."
    )
    verb.epilog = CODES
    verb.add_argument(
        "--output",
        type=Path,
        default=Path("build"),
        metavar="FOLDER",
        help="where to write (default: build)",
    )
    verb.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Write the packages; return the exit code."""
    return run_module("package", "infra.packaging", "--output", str(options.output))
