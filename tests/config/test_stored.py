"""Tests reading the copy of the configuration that is stored in a guard's stack."""

import json
from pathlib import Path

import pytest

from quorumshift.config import load
from quorumshift.config.reading import as_stored, from_stored


@pytest.mark.guard
def test_unknown_keys_stored_by_a_later_release_are_ignored():
    stored = as_stored(load(Path(__file__).parents[1] / "releases/0.4.0/declared.toml"))
    tables = json.loads(stored)
    for table in (tables, tables["deployment"], tables["raft"]["declared"]):
        table["of_tomorrow"] = {"on": True}
    assert from_stored(json.dumps(tables), "stack") == from_stored(stored, "stack")
