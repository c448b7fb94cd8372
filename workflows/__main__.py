"""Renders the state machines: ``python -m workflows`` writes the golden files,
``python -m workflows --check`` compares with them."""

import argparse
import inspect
import json
import sys
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from quorumshift import registry
from quorumshift.install.workflow_checksums import CHECKSUMS, format_checksums
from workflows.deploy import deploy
from workflows.handover import handover
from workflows.rendered import GOLDEN
from workflows.sources import find_sources

ROOT = Path(__file__).parents[1]
MACHINES = {"deploy": deploy, "handover": handover}
Builders = Mapping[str, Callable[[], dict[str, Any]]]


def render(definition: dict[str, Any]) -> str:
    """Render a state machine as the text of its golden file."""
    return json.dumps(definition, indent=2, ensure_ascii=False) + "\n"


def render_files(golden: Path, builders: Builders) -> dict[Path, str]:
    """Return the text of each file in the folder ``golden``, including the checksums with which
    synthesis notices that the files are out of date."""
    rendered = {golden / f"{name}.asl.json": render(build()) for name, build in builders.items()}
    sources = find_sources(ROOT, [Path(inspect.getfile(build)) for build in builders.values()])
    sources.add(Path(__file__))  # but not its imports, which don't affect the definitions
    contents = {file: file.read_bytes() for file in sources}
    contents |= {file: text.encode() for file, text in rendered.items()}
    by_path = {
        file.relative_to(ROOT, walk_up=True).as_posix(): content
        for file, content in contents.items()
    }
    return {golden / CHECKSUMS: format_checksums(by_path), **rendered}


def list_machines() -> dict[Path, Builders]:
    """Map each golden folder to the state machines that are rendered into it."""
    folders: dict[Path, Builders] = {GOLDEN: MACHINES}
    if registry.has_guard():
        guard_folder = registry.guard_module("workflows").GOLDEN
        folders[guard_folder] = registry.guard_module("workflows.rolling").MACHINES
    return folders


def main(arguments: list[str] | None = None) -> int:
    """Write or check the golden files. Returns 1 if one differs, else 0."""
    parser = argparse.ArgumentParser(prog="python -m workflows", description=__doc__)
    parser.add_argument("--check", action="store_true", help="compare instead of writing")
    check = parser.parse_args(arguments).check
    outdated = []
    files: dict[Path, str] = {}
    for golden, builders in list_machines().items():
        files |= render_files(golden, builders)
    for file, text in files.items():
        if not check:
            file.parent.mkdir(exist_ok=True)
            file.write_text(text, encoding="utf-8")
        elif not file.exists() or file.read_text(encoding="utf-8") != text:
            outdated.append(file.name)
    if outdated:
        print(
            f"Out of date with workflows/*.py: {', '.join(outdated)}. Run `make golden` and review "
            "the diff before you commit",
            file=sys.stderr,
        )
    return 1 if outdated else 0


if __name__ == "__main__":
    sys.exit(main())
