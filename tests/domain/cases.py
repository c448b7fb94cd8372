"""Loads test cases from ``tests/testdata/<kind>/<name>/``, and compares results with golden files.

``QUORUMSHIFT_REGENERATE=1`` rewrites the golden files. Review the diff before you commit it.
"""

import json
import os
from pathlib import Path
from typing import Any

from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.serialization import from_json

TESTDATA = Path(__file__).parent.parent / "testdata"


def list_cases(kind: str) -> list[str]:
    return sorted(path.name for path in (TESTDATA / kind).iterdir() if path.is_dir())


def load_observation(kind: str, name: str) -> ClusterObservation:
    return from_json(ClusterObservation, _load(TESTDATA / kind / name / "observation.json"))


def load_inputs(kind: str, name: str) -> dict[str, Any]:
    """Load the other inputs, such as the policy. The ``teaches`` key explains the case."""
    inputs: dict[str, Any] = _load(TESTDATA / kind / name / "question.json")
    return inputs


def assert_matches_golden(kind: str, name: str, file_stem: str, actual: Any) -> None:
    """Compare the JSON value ``actual`` with the case's ``<file_stem>.json``."""
    path = TESTDATA / kind / name / f"{file_stem}.json"
    if os.environ.get("QUORUMSHIFT_REGENERATE"):
        path.write_text(json.dumps(actual, indent=2, ensure_ascii=False) + "\n")
    assert actual == _load(path)


def _load(path: Path) -> Any:
    return json.loads(path.read_text())
