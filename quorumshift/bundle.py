"""Locates the CDK app, the Lambda handlers and the rendered state machines.

In a checkout, their folders are beside this package. An installed distribution has them inside the
package, so that their names can't clash with other packages.
"""

import io
import zipfile
from collections.abc import Mapping
from pathlib import Path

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
    "guard/command_ports.py",
    "guard/commands.py",
    "guard/operator_overrides.py",
    "servers/declared/only_copy.py",
    "usecases/deployment/deployment_stopper.py",
)
"""Other modules that only the CLI or a CDK app loads."""


def root() -> Path:
    """Return the folder that holds ``infra``, ``tasks``, ``workflows`` and the examples."""
    return _INSTALLED_BUNDLE if _INSTALLED_BUNDLE.is_dir() else _PACKAGE.parent


def get_package_parent() -> Path:
    """Return the folder that holds the ``quorumshift`` package."""
    return _PACKAGE.parent


def list_lambda_sources(root: Path) -> dict[str, Path]:
    """Return the source files for the Lambda zip, keyed by their paths in the zip.

    ``root`` is the folder that holds ``tasks``. If it also has a ``quorumshift`` folder, that copy
    is used instead of the running package.
    """
    package = root / _PACKAGE.name if (root / _PACKAGE.name).is_dir() else _PACKAGE
    excluded_folders = {*NOT_FOR_LAMBDA, _INSTALLED_BUNDLE.name}
    return {
        file.relative_to(folder.parent).as_posix(): file
        for folder in (root / "tasks", package)
        for file in folder.rglob("*.py")
        if excluded_folders.isdisjoint(file.relative_to(folder).parts)
        and file.name not in _CLI_ONLY_FILE_NAMES
        if file.relative_to(folder).as_posix() not in _CLI_ONLY_MODULES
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
