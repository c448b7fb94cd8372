"""Tests that the dependencies install without a compiler on every supported Python version.

The README promises "Python 3.11 or newer". The tests run on only one version, so the other versions
are checked through ``uv.lock``.
"""

from __future__ import annotations

import re
import tomllib

import pytest
from packaging.tags import compatible_tags, cpython_tags
from packaging.utils import parse_wheel_filename
from packaging.version import Version

from tests.config.files import ROOT
from tests.python_versions import MINORS

pytestmark = pytest.mark.extended
LINUX = [f"manylinux{tag}_x86_64" for tag in (1, 2010, 2014, *(f"_2_{n}" for n in range(5, 35)))]
NEED_NO_WHEEL = {"pysyncobj", "stepfunctions", "pywin32"}
"""The first two are pure Python, and pywin32 is only installed on Windows."""
KNOWN_MISSING_WHEELS = {15: {"orjson"}}
"""By minor version. Only the tests need orjson, as CONTRIBUTING.md explains."""
ONLY_ON = {"pyyaml-ft": 13}
"""Packages that are installed on only one minor version. This one is for mutmut's parser."""


@pytest.mark.parametrize("minor", MINORS)
def test_every_locked_package_has_a_wheel(minor: int) -> None:
    python = (3, minor)
    supported_tags = {
        *cpython_tags(python, [f"cp3{minor}"], LINUX),
        *compatible_tags(python, None, LINUX),
    }
    lock = tomllib.loads((ROOT / "uv.lock").read_text(encoding="utf-8"))
    without = {
        package["name"]
        for package in lock["package"]
        if "registry" in package["source"]
        and ONLY_ON.get(package["name"], minor) == minor
        and not any(
            supported_tags & parse_wheel_filename(wheel["url"].rpartition("/")[2])[3]
            for wheel in package.get("wheels", ())
        )
    }
    assert without == NEED_NO_WHEEL | KNOWN_MISSING_WHEELS.get(minor, set())


def test_the_generated_code_runs_on_the_oldest_protobuf_that_is_allowed() -> None:
    """A newer generator writes code that refuses every protobuf older than itself."""
    (oldest,) = set(re.findall(r"protobuf>=([\d.]+),", (ROOT / "pyproject.toml").read_text()))
    files = (ROOT / "quorumshift").rglob("*_pb2.py")
    generator_versions = [
        re.findall(r"Protobuf Python Version: (.+)", file.read_text())[0] for file in files
    ]
    assert max(map(Version, generator_versions)) <= Version(oldest)
