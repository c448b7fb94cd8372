"""Loads the pytest plugins for this repository."""

from importlib.util import find_spec

import pytest

if not find_spec("awsstage"):
    raise pytest.UsageError(
        "The test dependencies are not installed. Run `make test`, `uv sync`, or "
        "`pip install --no-deps -r requirements-dev.txt` in the repository's root directory."
    )

pytest_plugins = ["awsstage.testing.plugin", "tests.common_settings", "tests.suites"]
