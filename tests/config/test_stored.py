"""The configuration that a guard's stack keeps."""

import json
from pathlib import Path

from quorumshift.config import load
from quorumshift.config.reading import as_stored, from_stored


def test_the_keys_and_tables_of_a_later_release_are_skipped():
    stored = as_stored(load(Path(__file__).parents[1] / "releases/0.4.0/declared.toml"))
    tables = json.loads(stored)
    for table in (tables, tables["deployment"], tables["raft"]["declared"]):
        table["of_tomorrow"] = {"on": True}
    assert from_stored(json.dumps(tables), "stack") == from_stored(stored, "stack")
