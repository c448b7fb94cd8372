"""Renders the state machines: ``python -m workflows`` writes the golden files,
``python -m workflows --check`` compares with them."""

import argparse
import inspect
import json
import sys
from pathlib import Path
from typing import Any

from quorumshift.install.workflow_checksums import CHECKSUMS, format_checksums
from workflows.deploy import deploy
from workflows.handover import handover
from workflows.rendered import GOLDEN
from workflows.rolling import guard, repair
from workflows.sources import find_sources

ROOT = Path(__file__).parents[1]
MACHINES = {"deploy": deploy, "handover": handover}
VARIANTS = {"guard": guard, "repair": repair}


def render(definition: dict[str, Any]) -> str:
    """Render a state machine as the text of its golden file."""
    return json.dumps(definition, indent=2, ensure_ascii=False) + "\n"


def render_files() -> dict[str, str]:
    """Return the text of each golden file by name, including the checksums with which synthesis
    notices that the files are out of date."""
    builders = VARIANTS | MACHINES
    rendered = {f"{name}.asl.json": render(build()) for name, build in builders.items()}
    sources = find_sources(ROOT, [Path(inspect.getfile(build)) for build in builders.values()])
    sources.add(Path(__file__))  # but not its imports, which don't affect the definitions
    contents = {file.relative_to(ROOT).as_posix(): file.read_bytes() for file in sources}
    contents |= {f"workflows/golden/{name}": text.encode() for name, text in rendered.items()}
    return {CHECKSUMS: format_checksums(contents), **rendered}


def main(arguments: list[str] | None = None) -> int:
    """Write or check the golden files. Returns 1 if one differs, else 0."""
    parser = argparse.ArgumentParser(prog="python -m workflows", description=__doc__)
    parser.add_argument("--check", action="store_true", help="compare instead of writing")
    check = parser.parse_args(arguments).check
    outdated = []
    for name, text in render_files().items():
        file = GOLDEN / name
        if not check:
            file.parent.mkdir(exist_ok=True)
            file.write_text(text, encoding="utf-8")
        elif not file.exists() or file.read_text(encoding="utf-8") != text:
            outdated.append(name)
    if outdated:
        print(
            f"Out of date with workflows/*.py: {', '.join(outdated)}. Run `make golden` and review "
            "the diff before you commit",
            file=sys.stderr,
        )
    return 1 if outdated else 0


if __name__ == "__main__":
    sys.exit(main())
