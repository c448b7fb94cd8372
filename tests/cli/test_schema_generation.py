"""Tests how a document's dataclasses become its JSON Schema."""

import subprocess
import sys
from dataclasses import dataclass, field

import pytest

from quorumshift.cli.json_schema import build_schema
from quorumshift.domain.serialization import INLINE, OPTIONAL, stored_as


@dataclass(frozen=True)
class Size:
    """``node_count``: how many, or ``None``."""

    node_count: int | None


@dataclass(frozen=True)
class Owner:
    team: str


@dataclass(frozen=True)
class Document:
    size: Size = field(metadata=INLINE)
    old: str = field(metadata=stored_as("from"))
    """The previous revision."""
    owner: Owner | None = field(default=None, metadata=INLINE)
    note: str | None = field(default=None, metadata=OPTIONAL)


def test_schema_has_the_keys_that_are_written_and_requires_only_those_that_always_are():
    schema = build_schema("sample", Document)
    assert schema["$ref"] == "#/$defs/Document"
    assert list(schema["$defs"]) == ["Document"]
    assert schema["$defs"]["Document"]["required"] == ["nodeCount", "from"]
    assert schema["$defs"]["Document"]["properties"] == {
        "nodeCount": {"description": "how many, or `null`.", "type": ["integer", "null"]},
        "from": {"description": "The previous revision.", "type": "string"},
        "team": {"type": "string"},
        "note": {"type": "string"},
    }


@pytest.mark.extended
def test_defining_every_command_does_not_import_pydantic():
    code = (
        "import sys; from quorumshift.cli.main import build_parser; build_parser();"
        "assert 'pydantic' not in sys.modules"
    )
    subprocess.run([sys.executable, "-c", code], check=True)
