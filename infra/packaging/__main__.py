"""``python -m infra.packaging`` writes the packages for Lambda to ``build/``, without Docker.

``build/functions.zip`` holds all functions, for every processor. ``build/functions/<function>.zip``
are copies of it, for scripts that upload one file for each function.
``build/libraries-<processor>.zip`` is the layer for services that use gRPC or PostgreSQL.
"""

from __future__ import annotations

import argparse
import shutil
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

from quorumshift import bundle
from quorumshift.domain.text import escape_control_characters
from quorumshift.function_specs import PACKAGES
from quorumshift.names import to_kebab_case

from . import libraries, packages

ROOT = bundle.root()


def build(target: Path) -> list[Path]:
    """Write all packages to ``target`` and return them. Raises ``CannotBuild``."""
    shutil.rmtree(target / "functions", ignore_errors=True)
    (target / "functions").mkdir(parents=True)
    code = packages.write_code_zip(ROOT, target / "functions.zip", with_guard=True).file
    written = [code]
    for name in PACKAGES:
        written.append(shutil.copyfile(code, target / "functions" / f"{to_kebab_case(name)}.zip"))
    for architecture in libraries.PLATFORMS:
        with tempfile.TemporaryDirectory(prefix="quorumshift-layer-") as folder:
            layer = libraries.build_layer(ROOT, Path(folder) / "layer", architecture)
            name = target / f"libraries-{architecture}.zip"
            written.append(packages.zip_folder(layer, name))
    return written


def main(arguments: Sequence[str] | None = None) -> None:
    """The command line. It prints the size and the name of each package."""
    parser = argparse.ArgumentParser(prog="python -m infra.packaging", description=__doc__)
    parser.add_argument("--output", type=Path, default=ROOT / "build")
    options = parser.parse_args(arguments)
    try:
        written = build(options.output)
    except libraries.CannotBuild as error:
        print(escape_control_characters(str(error)), file=sys.stderr)
        raise SystemExit(1) from None
    for file in written:
        print(f"{file.stat().st_size:>9,}  {file.relative_to(options.output)}")


if __name__ == "__main__":
    main()
