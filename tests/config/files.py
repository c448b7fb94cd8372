"""Shared fragments of quorumshift.toml, and a helper for testing invalid files."""

from pathlib import Path
from typing import Any

import pytest

from quorumshift.config import load
from quorumshift.domain.errors import InvalidConfiguration

ROOT = Path(__file__).parents[2]


MINIMAL_TOML = '[service]\nname = "orders"\n'


PLAIN_HTTP_TOML = "\n[load_balancer]\nplain_http = true\n"


def load_expecting_error(path: Path, overrides: dict[str, Any] | None = None) -> str:
    """Assert that loading the configuration fails, and return the error message."""
    with pytest.raises(InvalidConfiguration) as caught:
        load(path, overrides)
    return str(caught.value)
