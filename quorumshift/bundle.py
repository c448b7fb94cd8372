"""Locates the CDK app, the Lambda handlers and the rendered state machines.

In a checkout, their folders are beside this package. An installed distribution has them inside the
package, so that their names can't clash with other packages.
"""

import io
import zipfile
from collections.abc import Mapping
from pathlib import Path

from quorumshift.config.choices import GUARD

_PACKAGE = Path(__file__).resolve().parent
_INSTALLED_BUNDLE = _PACKAGE / "_bundle"
NOT_FOR_LAMBDA = ("adopt", "cli", "doctor", "install", "launcher", "probe", "report", "selftest")
"""The subpackages that are excluded from the Lambda zip, even within a server's package. An import
contract keeps handlers from importing them."""
_CLI_ONLY_FILE_NAMES = ("doctor.py", "restore.py")
"""The files in which an engine or a server extends the ``doctor`` or ``recover`` command."""
_CLI_ONLY_MODULES = (
    "_infra.py",
    "bundle.py",
    "cdk.py",
    "starter.py",
    "adapters/aws/formation.py",
    "adapters/aws/keep_revision.py",
    "config/drift.py",
    "config/edit_warnings.py",
    "config/folders.py",
    "config/github_trust.py",
    "config/inheritance.py",
    "config/migration.py",
    "config/reading.py",
    "domain/overview.py",
    "engines/codedeploy/adopt.py",
    "ports/guard.py",
    "usecases/deployment/deployment_stopper.py",
)
"""Other modules that only the CLI or a CDK app loads."""
_GUARD_NOT_FOR_LAMBDA = (
    "command_ports.py",
    "commands.py",
    "infra/",
    "operator_overrides.py",
    "servers/declared/only_copy.py",
    "servers/declared/sidecars.py",
    "workflows/",
)
_PLACES_IN_ZIP = {
    f"{GUARD}/tasks/release_locks": "tasks/release_locks",
    f"{GUARD}/tasks/": "tasks/rolling/",
}
"""The guard's handlers have these places in the zip. CloudFormation updates a function's handler
and its code in two calls, so moving a handler would fail the invocations between them."""


def root() -> Path:
    """Return the folder that holds ``infra``, ``tasks``, ``workflows`` and the examples."""
    return _INSTALLED_BUNDLE if _INSTALLED_BUNDLE.is_dir() else _PACKAGE.parent


def get_package_parent() -> Path:
    """Return the folder that holds the ``quorumshift`` package."""
    return _PACKAGE.parent


def find_module_path(module: str) -> Path:
    """Return the folder of one of our packages, or the path of a module without its suffix."""
    top, *rest = module.split(".")
    is_in_checkout = top == GUARD and not (_PACKAGE.parent / GUARD).is_dir()
    return _PACKAGE.parent.joinpath("packages/guard" if is_in_checkout else "", top, *rest)


def list_lambda_sources(root: Path, *, with_guard: bool) -> dict[str, Path]:
    """Return the source files for the Lambda zip, keyed by their paths in the zip.

    ``root`` is the folder that holds ``tasks``. If it also has a ``quorumshift`` folder, that copy
    is used instead of the running package.
    """
    package = root / _PACKAGE.name if (root / _PACKAGE.name).is_dir() else _PACKAGE
    sources = _list_modules(root / "tasks", ()) | _list_modules(package, _CLI_ONLY_MODULES)
    if with_guard:
        sources |= _list_modules(find_module_path(GUARD), _GUARD_NOT_FOR_LAMBDA)
    return {_place_in_zip(path): file for path, file in sources.items()}


def name_handler(module: str) -> str:
    """Return the ``Handler`` property of the Lambda function that this module implements."""
    return f"{_place_in_zip(module.replace('.', '/')).replace('/', '.')}.handler"


def _place_in_zip(path: str) -> str:
    for source, place in _PLACES_IN_ZIP.items():
        path = path.replace(source, place)
    return path


def _list_modules(package: Path, excluded_paths: tuple[str, ...]) -> dict[str, Path]:
    excluded_folders = {*NOT_FOR_LAMBDA, _INSTALLED_BUNDLE.name}
    return {
        file.relative_to(package.parent).as_posix(): file
        for file in package.rglob("*.py")
        if excluded_folders.isdisjoint(file.relative_to(package).parts)
        and file.name not in _CLI_ONLY_FILE_NAMES
        if not file.relative_to(package).as_posix().startswith(excluded_paths)
    }


def zip_files(sources: Mapping[str, bytes], first_line: bytes = b"") -> bytes:
    """Return a zip file that records no time, owner or operating system."""
    buffer = io.BytesIO()
    buffer.write(first_line)
    with zipfile.ZipFile(buffer, "w") as archive:
        for path, source in sources.items():
            entry = zipfile.ZipInfo(path)
            entry.create_system = 3  # Unix, even when built on Windows
            archive.writestr(entry, source, zipfile.ZIP_DEFLATED)
    return buffer.getvalue()
