"""Renders the state machines: ``python -m workflows`` writes the golden files,
``python -m workflows --check`` compares with them."""

from __future__ import annotations

import argparse
import json
import sys
from typing import Any

from workflows.deploy import deploy
from workflows.handover import handover
from workflows.rendered import GOLDEN
from workflows.rolling import guard, repair

MACHINES = {"deploy": deploy, "handover": handover}
VARIANTS = {"guard": guard, "repair": repair}


def render(definition: dict[str, Any]) -> str:
    """Render a state machine as the text of its golden file."""
    return json.dumps(definition, indent=2, ensure_ascii=False) + "\n"


def main(arguments: list[str] | None = None) -> int:
    """Write or check the golden files. Returns 1 if one differs, else 0."""
    parser = argparse.ArgumentParser(prog="python -m workflows", description=__doc__)
    parser.add_argument("--check", action="store_true", help="compare instead of writing")
    check = parser.parse_args(arguments).check
    outdated = []
    for name, build_definition in (VARIANTS | MACHINES).items():
        file = GOLDEN / f"{name}.asl.json"
        text = render(build_definition())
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
