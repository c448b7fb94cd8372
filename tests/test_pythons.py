"""Tests that the dependencies install without a compiler, and that the launcher works on Debian's
Python, which is older than ours."""

import re
import subprocess
import tomllib

import pytest
from packaging.tags import compatible_tags, cpython_tags
from packaging.utils import parse_wheel_filename
from packaging.version import Version

from quorumshift.starter import build_launcher
from tests.source_files import ROOT, list_product_modules

pytestmark = pytest.mark.extended
LINUX = [f"manylinux{tag}_x86_64" for tag in (1, 2010, 2014, *(f"_2_{n}" for n in range(5, 35)))]
NEED_NO_WHEEL = {"pysyncobj", "stepfunctions", "pywin32"}
"""The first two are pure Python, and pywin32 is only installed on Windows."""
MISSING_WHEELS = {14: set(), 15: {"orjson"}}
"""By supported minor version. Only the tests need orjson, as CONTRIBUTING.md explains."""
DEBIAN_PYTHON = "/usr/bin/python3"


@pytest.mark.parametrize("minor", MISSING_WHEELS)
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
        and not any(
            supported_tags & parse_wheel_filename(wheel["url"].rpartition("/")[2])[3]
            for wheel in package.get("wheels", ())
        )
    }
    assert without == NEED_NO_WHEEL | MISSING_WHEELS[minor]


def test_the_generated_code_runs_on_the_oldest_protobuf_that_is_allowed() -> None:
    """A newer generator writes code that refuses every protobuf older than itself."""
    (oldest,) = set(re.findall(r"protobuf>=([\d.]+),", (ROOT / "pyproject.toml").read_text()))
    files = [file for name, file in list_product_modules().items() if name.endswith("_pb2")]
    generator_versions = [
        re.findall(r"Protobuf Python Version: (.+)", file.read_text())[0] for file in files
    ]
    assert max(map(Version, generator_versions)) <= Version(oldest)


def run_debian_python(*arguments, **variables):
    command = [DEBIAN_PYTHON, "-B", "-S", "-P", *arguments]
    return subprocess.run(command, env=variables, capture_output=True, text=True)


@pytest.mark.parametrize("server", ["etcd", pytest.param("zookeeper", marks=pytest.mark.guard)])
def test_the_launcher_loads_on_debians_python(tmp_path, server):
    launcher = tmp_path / "launcher.pyz"
    launcher.write_bytes(build_launcher(server))
    import_everything = (
        "import importlib, sys, zipfile\n"
        "for name in zipfile.ZipFile(sys.argv[1]).namelist():\n"
        "    if name.endswith('.py') and '__' not in name:\n"
        "        print(importlib.import_module(name[:-3].replace('/', '.')).__name__)"
    )
    ran = run_debian_python("-c", import_everything, launcher, PYTHONPATH=str(launcher))
    assert ran.returncode == 0, ran.stderr
    assert f".servers.{server}.launcher" in ran.stdout
