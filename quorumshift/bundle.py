"""Where the CDK app, the handlers and the rendered state machines are.

In a checkout they are beside this package; an installed distribution holds them inside it, so that
their names cannot clash with other packages.
"""

from __future__ import annotations

import sys
from pathlib import Path

_PACKAGE = Path(__file__).resolve().parent
_INSIDE = _PACKAGE / "_bundle"
NOT_FOR_LAMBDA = ("adopt", "cli", "doctor", "install", "launcher", "probe", "report", "selftest")
"""The subpackages that stay out of the functions' zip, also inside a server kind. An import
contract keeps handlers from importing them."""
_PARTS = ("doctor.py", "restore.py")
"""An engine's or a server kind's part of ``doctor`` or of ``recover``."""
_OF_COMMANDS = (
    "cdk.py",
    "starter.py",
    "adapters/aws/ecs/architecture.py",
    "adapters/aws/ecs/paced.py",
    "config/drift.py",
    "config/reading.py",
    "domain/messages/unfinished_release.py",
    "domain/overview.py",
    "engines/codedeploy/adopt.py",
    "guard/commands.py",
    "guard/operator_overrides.py",
    "servers/declared/only_copy.py",
    "usecases/stopping.py",
)
"""Single modules that only the commands or a CDK app load."""


def root() -> Path:
    """The folder that holds ``infra``, ``tasks``, ``workflows`` and the examples."""
    return _INSIDE if _INSIDE.is_dir() else _PACKAGE.parent


def sources() -> Path:
    """The folder that holds this package."""
    return _PACKAGE.parent


def function_sources(root: Path) -> dict[str, Path]:
    """Name in the functions' zip → file. ``root``: the folder that holds ``tasks``."""
    package = root / _PACKAGE.name if (root / _PACKAGE.name).is_dir() else _PACKAGE
    left_out = {*NOT_FOR_LAMBDA, _INSIDE.name}
    return {
        file.relative_to(folder.parent).as_posix(): file
        for folder in (root / "tasks", package)
        for file in folder.rglob("*.py")
        if left_out.isdisjoint(file.relative_to(folder).parts) and file.name not in _PARTS
        if file.relative_to(folder).as_posix() not in _OF_COMMANDS
    }


def importable() -> None:
    """Make ``infra`` and ``tasks`` importable."""
    if str(root()) not in sys.path:
        sys.path.insert(0, str(root()))
