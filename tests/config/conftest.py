"""Provides the ``write`` fixture for the configuration tests."""

from pathlib import Path
from typing import Any

import pytest

from tests.config.files import PLAIN_HTTP_TOML


@pytest.fixture
def write(tmp_path: Path) -> Any:
    """Return a function that writes text to quorumshift.toml and returns the path.

    If the text has no ``[load_balancer]`` table, one with ``plain_http = true`` is appended.
    """

    def write(text: str) -> Path:
        path = tmp_path / "quorumshift.toml"
        contents = text if "[load_balancer]" in text else text + PLAIN_HTTP_TOML
        path.write_text(contents, encoding="utf-8")
        return path

    return write
