"""Loads the interface and the stored data that record.py saved for each release."""

import json
import lzma
from pathlib import Path

from quorumshift.domain.releases import is_too_old
from tests.releases import record

RECORDS = {file.parent.name: file.parent for file in Path(__file__).parent.glob("*/stored.json.xz")}
SUPPORTED = sorted(release for release in RECORDS if not is_too_old(release))
"""The releases whose programs must still work. The others' stored data must only be readable."""


def load_recorded_interface(release):
    return record.parse_interface((RECORDS[release] / "interface.txt").read_text())


def load_recorded_data(release):
    return json.loads(lzma.decompress((RECORDS[release] / "stored.json.xz").read_bytes()))
