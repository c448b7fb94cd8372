"""Loads the interface and the stored data that record.py saved for each release."""

from __future__ import annotations

import json
import lzma
from pathlib import Path

from tests.releases import record

RECORDS = {file.parent.name: file.parent for file in Path(__file__).parent.glob("*/interface.txt")}


def promised(release):
    return record.from_text((RECORDS[release] / "interface.txt").read_text())


def stored(release):
    return json.loads(lzma.decompress((RECORDS[release] / "stored.json.xz").read_bytes()))
